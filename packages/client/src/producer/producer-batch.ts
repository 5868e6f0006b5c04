/**
 * A batch of records for one partition, from the first append until all its records are settled.
 *
 *   open --seal--> sealed --encode--> encoded --settle--> settled
 */
import { assert } from '@relevo/base/assert';
import { BatchBuilder } from '@relevo/record/batch-builder';
import type { RecordFieldInput, HeaderInput } from '@relevo/record/batch-builder';
import { patchBatchProducer, readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs, CompressionType } from '@relevo/record/compression';
import { writeReceiptTokensOf } from '@relevo/record/receipt-token';
import { RecordCursor, decodeRecords, recordsSection } from '@relevo/record/records';
import type { Crc32c } from '@relevo/base/ports';
import type { BatchProducerFields } from '@relevo/client-core/partition-producer';
import type { ProduceResponse } from '@relevo/rpc/gen/client/produce';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { Delivery, Receipt } from './producer-options.ts';
import type { ProducerBufferShare } from './share.ts';

/** The promise of one `send` call. */
export interface SendHandle {
  resolve: (receipt: Receipt) => void;
  reject: (error: RelevoError) => void;
  timestamp: number;
  /** The producer that sent the record, if several producers share the accumulator. */
  share?: ProducerBufferShare | undefined;
}

/** Called with the outcome of a batch. */
export type ProducedBatchOutcomeCallback = (delivery: Delivery) => void;

export class ProducerBatch {
  readonly topic: string;
  readonly partition: number;
  /** When the batch was created, in ms on the monotonic clock. */
  readonly createdMs: number;
  readonly deadlineMs: number;
  readonly needsTokens: boolean;
  /** The linger time is over: send it as soon as possible. */
  due = false;
  bytes: Uint8Array | undefined;
  /** The size of the records that were taken out because the broker rejected them. `sizeInBytes` still counts them. */
  removedBytes = 0;
  #numbers: BatchProducerFields | undefined;
  #builder: BatchBuilder | undefined;
  #compressed: { type: CompressionType; records: Uint8Array } | undefined;
  /** The uncompressed records of a compressed batch, kept only to compute receipt tokens. */
  #uncompressed: Uint8Array | undefined;
  #packing = false;
  #wasPacked = false;
  /** The send promises, by position in the batch. Records from `enqueue` have none, so the array may be shorter. */
  #handles: (SendHandle | undefined)[] = [];
  #recordCount = 0;
  #sizeInBytes: number;
  #settled = false;
  readonly #settledListeners: (() => void)[] = [];

  constructor(place: ProducerBatchTargetAndDeadline, builder: BatchBuilder) {
    this.topic = place.topic;
    this.partition = place.partition;
    this.createdMs = place.createdMs;
    this.deadlineMs = place.deadlineMs;
    this.needsTokens = place.needsTokens;
    this.#builder = builder;
    this.#sizeInBytes = builder.sizeInBytes;
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  /** Uncompressed, including the header. This size counts towards the producer's buffer. */
  get sizeInBytes(): number {
    return this.#sizeInBytes;
  }

  /** Whether the batch is ready to send, which it is not while it is being compressed or rebuilt. */
  get isPacked(): boolean {
    return !this.#packing;
  }

  /** Whether all records of the batch belong to producers that are closed. */
  get isAbandoned(): boolean {
    return this.#handles.every((handle) => handle?.share?.isClosed === true);
  }

  get isShared(): boolean {
    return this.#handles.some((handle) => handle?.share !== this.#handles[0]?.share);
  }

  /** Rejects the `send` promises of one of the producers that share this batch. Its records stay in the batch. */
  rejectSendsOf(share: ProducerBufferShare, error: RelevoError): void {
    for (const handle of this.#handles) if (handle?.share === share) handle.reject(error);
  }

  /** Returns false if there is no room. `handle` is undefined for enqueued records. */
  tryAppend(
    key: RecordFieldInput,
    value: RecordFieldInput,
    headers: readonly HeaderInput[],
    timestampMs: number,
    handle: SendHandle | undefined,
    maxBytes: number,
  ): boolean {
    const builder = this.#builder;
    assert(builder !== undefined, 'records can only be added to an open batch');
    if (!builder.tryAppend(key, value, headers, timestampMs, maxBytes)) return false;
    if (handle !== undefined) {
      while (this.#handles.length < this.#recordCount) this.#handles.push(undefined);
      this.#handles.push(handle);
    }
    this.#recordCount++;
    this.#sizeInBytes = builder.sizeInBytes;
    return true;
  }

  /** Compresses the records, unless that makes them larger. If it fails, they are sent uncompressed. */
  async pack(
    type: CompressionType,
    compress: (type: CompressionType, bytes: Uint8Array) => Promise<Uint8Array>,
  ): Promise<void> {
    const builder = this.#builder;
    assert(builder !== undefined, 'a batch must be compressed before it is encoded');
    this.#packing = true;
    this.#wasPacked = true;
    try {
      const records = await compress(type, builder.records());
      if (records.length < builder.sizeInBytes) this.#compressed = { type, records };
    } finally {
      this.#packing = false;
    }
  }

  /** Encodes the batch with the producer id, epoch and sequence in `numbers` (undefined without idempotence). */
  encode(numbers: BatchProducerFields | undefined, crc32c: Crc32c): Uint8Array {
    if (this.bytes === undefined) {
      this.bytes = this.#build(numbers, crc32c);
    } else if (numbers !== undefined && numbers !== this.#numbers) {
      // Write the new producer fields into a copy, because an earlier send may still use the
      // buffer.
      this.bytes = this.bytes.slice();
      patchBatchProducer(this.bytes, 0, numbers, crc32c);
    }
    this.#numbers = numbers;
    return this.bytes;
  }

  #build(numbers: BatchProducerFields | undefined, crc32c: Crc32c): Uint8Array {
    const builder = this.#builder;
    assert(builder !== undefined && !this.#packing, 'a batch must be encoded after compression');
    const compressed = this.#compressed;
    if (compressed && this.needsTokens) this.#uncompressed = new Uint8Array(builder.records());
    this.#builder = undefined;
    this.#compressed = undefined;
    return builder.build(
      compressed === undefined ? { ...numbers } : { ...numbers, compressed },
      crc32c,
    );
  }

  /** Splits a batch that is too large for the broker in two. Undefined if it cannot be split. */
  split(): ProducerBatch[] | undefined {
    const count = this.#recordCount;
    return count < 2 ? undefined : this.#divide([Math.ceil(count / 2), count]);
  }

  /** Returns a new batch with the same records, for a retry with compression. Undefined if that was already tried. */
  reopen(): ProducerBatch | undefined {
    return this.#wasPacked ? undefined : this.#divide([this.#recordCount])?.[0];
  }

  /** Splits the batch; `ends` of [3, 5] gives records 0-2 and 3-4. Returns undefined if it is compressed. */
  #divide(ends: readonly number[]): ProducerBatch[] | undefined {
    const { bytes } = this;
    assert(bytes !== undefined, 'only an encoded batch can be divided');
    const header = readBatchHeader(bytes);
    if (header.compression !== 'none') return undefined;
    const records = decodeRecords(bytes, 0, header);
    let unsettled = ends.length;
    let bytesLeft = this.#sizeInBytes;
    return ends.map((to, part) => {
      const from = ends[part - 1] ?? 0;
      const batch = new ProducerBatch(this, new BatchBuilder(bytes.length));
      for (const [index, { key, value, headers, timestamp }] of records.slice(from, to).entries()) {
        const handle = this.#handles[from + index];
        batch.tryAppend(key, value, headers, timestamp, handle, Infinity);
      }
      // The last part takes the remainder, so the parts free exactly what this batch had reserved.
      if (part === ends.length - 1) batch.#sizeInBytes = bytesLeft;
      bytesLeft -= batch.#sizeInBytes;
      batch.onSettled(() => {
        if (--unsettled === 0) this.#notifySettled();
      });
      return batch;
    });
  }

  /** Removes records that the broker rejected, and returns their promises. Call `rebuild` before sending again. */
  remove(indexes: ReadonlySet<number>): (SendHandle | undefined)[] {
    const removed = [...indexes].map((index) => this.#handles[index]);
    this.#handles = this.#handles.filter((_, index) => !indexes.has(index));
    this.#recordCount -= indexes.size;
    this.#packing = true;
    return removed;
  }

  /** Writes the records again without the removed ones. */
  async rebuild(
    removed: ReadonlySet<number>,
    codecs: Pick<CompressionCodecs, 'compress' | 'decompress'>,
  ): Promise<void> {
    const { bytes } = this;
    if (bytes === undefined) return;
    const header = readBatchHeader(bytes);
    const { compression } = header;
    const plain =
      compression === 'none'
        ? undefined
        : await codecs.decompress(
            compression,
            recordsSection(bytes, 0, header),
            DECOMPRESSED_BYTES_MAX,
          );
    const builder = new BatchBuilder(bytes.length);
    const cursor = new RecordCursor(bytes, 0, header, plain);
    for (let index = 0; cursor.next(); index++) {
      if (removed.has(index)) continue;
      builder.tryAppend(cursor.key, cursor.value, cursor.headers, cursor.timestamp, Infinity);
    }
    this.bytes = undefined;
    this.#uncompressed = undefined;
    this.#builder = builder;
    this.#packing = false;
    this.removedBytes = this.#sizeInBytes - builder.sizeInBytes;
    if (plain !== undefined) await this.pack(compression, (...args) => codecs.compress(...args));
  }

  onSettled(listener: () => void): void {
    if (this.#settled) listener();
    else this.#settledListeners.push(listener);
  }

  /** Builds each record's `Receipt.token`. Returns undefined if `receiptTokens` is off or the offsets are unknown. */
  receiptTokens(topicId: string, answer: ProduceResponse, crc32c: Crc32c): string[] | undefined {
    if (!this.needsTokens || answer.baseOffset < 0) return undefined;
    const { topic, partition, bytes } = this;
    assert(bytes !== undefined, 'an acknowledged batch is encoded');
    const sent = { topic, topicId, partition, bytes, uncompressed: this.#uncompressed };
    return writeReceiptTokensOf(sent, answer, crc32c);
  }

  succeed(
    answer: ProduceResponse,
    deliver: ProducedBatchOutcomeCallback,
    tokens?: readonly string[],
  ): void {
    this.#settle();
    const { topic, partition } = this;
    const { baseOffset, leaderEpoch, logAppendTimeMs, syncedOn } = answer;
    for (let index = 0; index < this.#handles.length; index++) {
      const handle = this.#handles[index];
      if (handle === undefined) continue;
      const receipt = {
        topic,
        partition,
        offset: baseOffset < 0 ? -1 : baseOffset + index,
        leaderEpoch,
        timestamp: logAppendTimeMs >= 0 ? logAppendTimeMs : handle.timestamp,
        syncedOn,
      };
      const token = tokens?.[index];
      handle.resolve(token === undefined ? receipt : Object.assign(receipt, { token }));
    }
    if (this.#enqueuedCount() > 0) {
      const recordCount = this.#recordCount;
      deliver({
        topic,
        partition,
        recordCount,
        baseOffset,
        leaderEpoch,
        syncedOn,
        ...(tokens !== undefined && { tokens }),
        error: undefined,
      });
    }
    this.#notifySettled();
  }

  fail(error: RelevoError, deliver: ProducedBatchOutcomeCallback): void {
    this.#settle();
    this.#builder = undefined;
    this.#compressed = undefined;
    for (const handle of this.#handles) handle?.reject(error);
    if (this.#enqueuedCount() > 0) {
      const { topic, partition } = this;
      deliver({ topic, partition, recordCount: this.#recordCount, error });
    }
    this.#notifySettled();
  }

  #settle(): void {
    assert(!this.#settled, 'a batch must be settled only once', {
      topic: this.topic,
      partition: this.partition,
    });
    this.#settled = true;
    this.bytes = undefined;
    this.#uncompressed = undefined;
  }

  #notifySettled(): void {
    for (const listener of this.#settledListeners) listener();
  }

  #enqueuedCount(): number {
    let sent = 0;
    for (const handle of this.#handles) if (handle !== undefined) sent++;
    return this.#recordCount - sent;
  }
}

export interface ProducerBatchTargetAndDeadline {
  readonly topic: string;
  readonly partition: number;
  /** When the batch was created, in ms on the monotonic clock. */
  readonly createdMs: number;
  readonly deadlineMs: number;
  readonly needsTokens: boolean;
}
