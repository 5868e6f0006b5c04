/**
 * Reads the records of a batch lazily: key, value and headers are created as views when accessed.
 */
import { ByteReader, BytesError, bytesEqual, utf8Decode } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { BatchError } from './batch-error.ts';
import { BATCH_OVERHEAD, readBatchHeader } from './batch-header.ts';
import type { BatchHeader } from './batch-header.ts';
import type { CompressionCodecs, DecompressOptions } from './compression.ts';

export type RecordHeaderView = readonly [name: string, value: Uint8Array | null];

const NO_HEADERS: readonly RecordHeaderView[] = [];

/** One record. Its views share the memory of the batch: copy what you keep longer. */
export interface RecordView {
  readonly offset: Offset;
  /** Ms since 1970 UTC; -1: none. */
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeaderView[];
}

/** What is needed to create subarrays of a byte array quickly. `View` is its class: Uint8Array or Buffer. */
interface ViewedMemory {
  readonly View: new (buffer: ArrayBufferLike, byteOffset: number, length: number) => Uint8Array;
  readonly buffer: ArrayBufferLike;
  readonly byteOffset: number;
}

const memoryOf = ({ constructor, buffer, byteOffset }: Uint8Array): ViewedMemory => ({
  View: Reflect.get(constructor, Symbol.species) as ViewedMemory['View'],
  buffer,
  byteOffset,
});

/**
 * Iterates over the records of a batch. The cursor itself is the current record, so no object is
 * created per record. Views that it returned stay valid after `next`.
 */
export class RecordCursor implements RecordView {
  readonly #reader: ByteReader;
  readonly #bytes: Uint8Array;
  readonly #header: BatchHeader;
  #memory: ViewedMemory | undefined;
  #read = 0;
  #offset: number;
  #timestamp = -1;
  #keyAt = 0;
  #keyLength = -1;
  #valueAt = 0;
  #valueLength = -1;
  #headersAt = 0;
  #start = 0;
  #offsetDeltaAt = 0;
  #end = 0;
  #key: Uint8Array | undefined;
  #value: Uint8Array | undefined;

  /**
   * Reads the uncompressed batch at `at`, or `decompressed`: the decompressed records section of a
   * compressed one. Call `next` to move to the first record. Throws a BatchError.
   */
  constructor(
    bytes: Uint8Array,
    at = 0,
    header: BatchHeader = readBatchHeader(bytes, at),
    decompressed?: Uint8Array,
  ) {
    if (header.compression !== 'none' && decompressed === undefined) {
      const message = `${header.compression} records must be decompressed first`;
      throw new BatchError('BAD_COMPRESSED_DATA', message);
    }
    const end = at + header.sizeInBytes;
    if (end > bytes.length) {
      throw new BatchError('TRUNCATED', `${end - bytes.length} bytes missing`);
    }
    this.#reader =
      decompressed === undefined
        ? new ByteReader(bytes, at + BATCH_OVERHEAD, end)
        : new ByteReader(decompressed);
    this.#bytes = this.#reader.bytes;
    this.#header = header;
    this.#offset = header.baseOffset;
  }

  /**
   * Moves to the next record; false at the end. Throws a BatchError if the bytes are not valid
   * records. Does not check the CRC.
   */
  next(): boolean {
    if (this.#read === this.#header.recordCount) {
      const { remaining } = this.#reader;
      if (remaining === 0) return false;
      throw new BatchError('BAD_COUNT', `${remaining} bytes follow the last record`);
    }
    this.#key = this.#value = undefined;
    try {
      this.#readOne();
    } catch (error) {
      throw this.#asBatchError(error);
    }
    this.#read++;
    return true;
  }

  #asBatchError(error: unknown): unknown {
    if (!(error instanceof BytesError)) return error;
    return new BatchError('BAD_LENGTH', `record ${this.#read}: ${error.message}`, { cause: error });
  }

  get offset(): Offset {
    // Safe: readBatchHeader has checked the batch's offset range.
    return this.#offset as Offset;
  }

  get timestamp(): number {
    return this.#timestamp;
  }

  get key(): Uint8Array | null {
    if (this.#keyLength < 0) return null;
    return (this.#key ??= this.#view(this.#keyAt, this.#keyLength));
  }

  get value(): Uint8Array | null {
    if (this.#valueLength < 0) return null;
    return (this.#value ??= this.#view(this.#valueAt, this.#valueLength));
  }

  /** A faster `subarray`. The built-in looks up the array's memory each time, which costs a consumer 10%. */
  #view(at: number, length: number): Uint8Array {
    const { View, buffer, byteOffset } = (this.#memory ??= memoryOf(this.#bytes));
    return new View(buffer, byteOffset + at, length);
  }

  // The array that `start`, `end` and `keyAt` refer to. Compaction copies raw records from it.

  get bytes(): Uint8Array {
    return this.#bytes;
  }
  /** Where the length field of the record begins. */
  get start(): number {
    return this.#start;
  }
  get end(): number {
    return this.#end;
  }
  /** The byte position of the current record's offset delta field, which follows its timestamp delta. */
  get offsetDeltaAt(): number {
    return this.#offsetDeltaAt;
  }
  get keyAt(): number {
    return this.#keyAt;
  }
  /** -1: the record has no key. */
  get keyLength(): number {
    return this.#keyLength;
  }
  /** False for a tombstone, whose value is null. */
  get hasValue(): boolean {
    return this.#valueLength >= 0;
  }

  get hasHeaders(): boolean {
    return this.#bytes[this.#headersAt] !== 0;
  }

  /** The value of the last header with this UTF-8 name; null: there is none. Faster than `headers`. */
  lastHeader(name: Uint8Array): Uint8Array | null {
    const reader = this.#reader;
    let found: Uint8Array | null = null;
    reader.position = this.#headersAt;
    for (let left = reader.varint(); left > 0; left--) {
      const nameLength = reader.varint();
      // Most names differ in length, and then need no view.
      const isWanted = nameLength === name.length && bytesEqual(reader.view(nameLength), name);
      if (nameLength !== name.length) reader.skip(nameLength);
      const length = reader.varint();
      if (isWanted) found = length < 0 ? null : reader.view(length);
      else if (length > 0) reader.skip(length);
    }
    reader.position = this.#end;
    return found;
  }

  get headers(): readonly RecordHeaderView[] {
    return this.firstHeaders(Infinity);
  }

  /** Decodes at most `countMax` headers, so that a record with very many tiny headers cannot exhaust memory. */
  firstHeaders(countMax: number): readonly RecordHeaderView[] {
    // Fast path: the header count is 0 for most records.
    if (!this.hasHeaders) return NO_HEADERS;
    try {
      return this.#readHeaders(countMax);
    } catch (error) {
      throw this.#asBatchError(error);
    }
  }

  #readHeaders(countMax: number): RecordHeaderView[] {
    const reader = new ByteReader(this.#bytes, this.#headersAt, this.#end);
    const count = Math.min(reader.varint(), countMax);
    const headers: RecordHeaderView[] = [];
    for (let index = 0; index < count; index++) {
      const name = utf8Decode(reader.view(reader.varint()));
      const valueLength = reader.varint();
      headers.push([name, valueLength < 0 ? null : reader.view(valueLength)]);
    }
    return headers;
  }

  #readOne(): void {
    const reader = this.#reader;
    const header = this.#header;
    this.#start = reader.position;
    const length = reader.varint();
    const end = reader.position + length;
    if (length < 1 || end > reader.end) {
      throw new BytesError(`its length ${length} is past the end of the batch`);
    }
    reader.skip(1);
    if (header.timestampType === 'createTime') {
      this.#timestamp = header.baseTimestamp + reader.varlong();
    } else {
      // With log append time, skip the timestamp delta: it has no meaning, and may have any size.
      while (reader.uint8() >= 0x80);
      this.#timestamp = header.maxTimestamp;
    }
    this.#offsetDeltaAt = reader.position;
    const offsetDelta = reader.varint();
    if (offsetDelta < 0 || offsetDelta > header.lastOffsetDelta) {
      throw new BatchError('BAD_OFFSET', `offset delta ${offsetDelta}`);
    }
    this.#keyLength = reader.varint();
    this.#keyAt = reader.position;
    if (this.#keyLength > 0) reader.skip(this.#keyLength);
    this.#valueLength = reader.varint();
    this.#valueAt = reader.position;
    if (this.#valueLength > 0) reader.skip(this.#valueLength);
    this.#headersAt = reader.position;
    if (this.#headersAt >= end) throw new BytesError('a field is longer than the record');
    this.#end = end;
    reader.position = end;
    this.#offset = header.baseOffset + offsetDelta;
  }
}

/** Whether the current records have equal keys, values and headers. Times and offsets may differ. */
export function haveSameRecordContent(one: RecordCursor, other: RecordCursor): boolean {
  const a = new ByteReader(one.bytes, one.offsetDeltaAt, one.end);
  const b = new ByteReader(other.bytes, other.offsetDeltaAt, other.end);
  const haveSameFields = (count: number): boolean => {
    for (let left = count; left > 0; left--) {
      const length = a.varint();
      if (length !== b.varint()) return false;
      if (length > 0 && !bytesEqual(a.view(length), b.view(length))) return false;
    }
    return true;
  };
  // The offset delta is followed by key and value, and by a name and a value for each header.
  a.varint();
  b.varint();
  if (!haveSameFields(2)) return false;
  const headerCount = a.varint();
  return headerCount === b.varint() && haveSameFields(2 * headerCount);
}

/** The bytes after the header, compressed or not: a view. */
export const recordsSection = (bytes: Uint8Array, at: number, header: BatchHeader): Uint8Array =>
  bytes.subarray(at + BATCH_OVERHEAD, at + header.sizeInBytes);

/** All records of a batch. Parameters as for RecordCursor. Throws a BatchError. */
export function decodeRecords(
  bytes: Uint8Array,
  at = 0,
  header: BatchHeader = readBatchHeader(bytes, at),
  decompressed?: Uint8Array,
): RecordView[] {
  return allOf(new RecordCursor(bytes, at, header, decompressed));
}

/**
 * Like `decodeRecords`, but also for compressed batches. `maxBytes` limits the decompressed size.
 */
export async function decompressRecords(
  bytes: Uint8Array,
  at: number,
  codecs: Pick<CompressionCodecs, 'decompress'>,
  maxBytes: number,
): Promise<RecordView[]> {
  return allOf(await openRecordCursor(bytes, at, codecs, maxBytes));
}

/** Like `decompressRecords`, but returns a cursor. */
export async function openRecordCursor(
  bytes: Uint8Array,
  at: number,
  codecs: Pick<CompressionCodecs, 'decompress'>,
  maxBytes: number,
  options?: DecompressOptions,
): Promise<RecordCursor> {
  const header = readBatchHeader(bytes, at);
  if (header.compression === 'none') return new RecordCursor(bytes, at, header);
  const compressed = recordsSection(bytes, at, header);
  const decompressed = await codecs.decompress(header.compression, compressed, maxBytes, options);
  return new RecordCursor(bytes, at, header, decompressed);
}

function allOf(cursor: RecordCursor): RecordView[] {
  const records: RecordView[] = [];
  while (cursor.next()) {
    const { offset, timestamp, key, value, headers } = cursor;
    records.push({ offset, timestamp, key, value, headers });
  }
  return records;
}
