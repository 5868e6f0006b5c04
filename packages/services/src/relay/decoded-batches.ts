/** Decodes the batches of a fetch response into records. Consumers that share a response share the result too. */
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { Crc32c, Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { FetchedBatches } from '@relevo/node/peers/leaders';
import { BatchError } from '@relevo/record/batch-error';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { ATTRIBUTES_AT, COMPRESSION_MASK, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX, DecompressionReservation } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import type { RecordCursor } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import { OVERSIZED_HEADER_COUNT, maxEncodedRecordBytes } from './consumed-messages.ts';

export interface DecodedBatch {
  /**
   * The offset after the decoded records. It is within the batch if the rest of the batch is left
   * for the next fetch.
   */
  readonly nextOffset: number;
  readonly leaderEpoch: number;
  /** The records from the wanted offset on; empty for a marker or an aborted batch. */
  readonly records: readonly ConsumedRecord[];
  readonly isAborted?: boolean;
}

export interface DecodedBatches {
  readonly batches: readonly DecodedBatch[];
  /** The error for the corrupt batch at which decoding stopped, or undefined if there was none. */
  readonly damage: BatchError | undefined;
  /** The offset after the damaged batch; undefined if its header cannot be read. */
  readonly afterDamage: number | undefined;
  /** The estimated memory of the decoded records, not counting the fetch response's own buffer. */
  readonly memoryBytes: number;
}

/** Records decoded per event-loop turn: a small batch may decompress to a million records. */
export const DECODED_RECORDS_PER_TURN = 2_000;
const NO_HEADERS: ConsumedRecord['headers'] = [];
const SKIPPED_PER_TURN = 30_000;
/** Decoding of a fetch response stops once the decoded batches reach this many bytes. */
const EXPANDED_BYTES_AIM = 8 * 1024 * 1024;

/** The estimated memory of a decoded record or header. */
const OBJECT_BYTES = 256;
/** The assumed minimum size of an encoded record or header, used to estimate how many a batch can contain. */
const ENCODED_BYTES_MIN = 8;
/** The decoded records of a fetch response are cached for other consumers only up to this size. */
const SHARED_BYTES_MAX = 1024 * 1024;

/**
 * Estimates the memory to reserve for decoding the fetched batches. One large record can exceed the
 * estimate.
 */
export function estimateDecodedBytes({ batches }: FetchedBatches): number {
  try {
    for (const { at, complete } of batchesOf(batches)) {
      if (complete && ((batches[at + ATTRIBUTES_AT + 1] ?? 0) & COMPRESSION_MASK) !== 0)
        return 2 * EXPANDED_BYTES_AIM;
    }
  } catch (error) {
    // Ignore a damaged batch here: `BatchDecoder.decode` reports it.
    if (!(error instanceof BatchError)) throw error;
  }
  return Math.min(EXPANDED_BYTES_AIM, (batches.length * OBJECT_BYTES) / ENCODED_BYTES_MIN);
}

/** Looks at the current record of a batch. */
export type RecordTest = (cursor: RecordCursor) => boolean;

export interface BatchDecoderDeps {
  readonly timers: Timers;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly crc32c: Crc32c;
}

export class BatchDecoder {
  readonly #deps: BatchDecoderDeps;
  /**
   * The decoded form of each fetch response. An entry lives as long as a consumer holds the
   * response.
   */
  readonly #decoded = new WeakMap<
    FetchedBatches,
    { from: number; result: Promise<DecodedBatches> }
  >();

  constructor(deps: BatchDecoderDeps) {
    this.#deps = deps;
  }

  /**
   * Decodes a fetch response from the offset `from` on, and stops after about `bytesAim` decoded
   * bytes. The result is shared between consumers, so callers must not change it.
   */
  decode(
    fetched: FetchedBatches,
    from: number,
    bytesAim: number = Infinity,
  ): Promise<DecodedBatches> {
    const known = this.#decoded.get(fetched);
    if (known?.from === from) return known.result;
    const result = this.#decode(fetched, from, Math.min(bytesAim, EXPANDED_BYTES_AIM));
    this.#decoded.set(fetched, { from, result });
    return result;
  }

  /** Like `decode`, but leaves out the records that fail the test. They cost much less. */
  decodeOnly(fetched: FetchedBatches, from: number, isWanted: RecordTest): Promise<DecodedBatches> {
    return this.#decode(fetched, from, EXPANDED_BYTES_AIM, isWanted);
  }

  async #decode(
    fetched: FetchedBatches,
    from: number,
    room: number,
    isWanted?: RecordTest,
  ): Promise<DecodedBatches> {
    const { partition, aborted, batches: bytes } = fetched;
    const batches: DecodedBatch[] = [];
    const progress = { partition, from, room, isWanted, memoryBytes: 0 };
    const filter = new ReadBatchFilter(aborted);
    let damage: BatchError | undefined;
    let after: number | undefined;
    try {
      for (const { at, complete } of batchesOf(bytes)) {
        if (!complete) break;
        const header = readBatchHeader(bytes, at);
        // Verify the CRC here. Clients receive only the decoded records, so they cannot verify it.
        if (!verifyCrc(bytes, at, header.sizeInBytes, this.#deps.crc32c)) {
          throw new BatchError('BAD_CRC', 'its CRC does not match');
        }
        after = header.nextOffset;
        const { nextOffset, partitionLeaderEpoch: leaderEpoch } = header;
        batches.push(
          filter.isVisible(header)
            ? await this.#batch(bytes.subarray(at, at + header.sizeInBytes), header, progress)
            : { nextOffset, leaderEpoch, records: [], isAborted: !header.isControl },
        );
        after = undefined;
        if (progress.room <= 0) break;
      }
    } catch (error) {
      if (!(error instanceof BatchError)) throw error;
      damage = error;
    }
    const { memoryBytes } = progress;
    // Do not cache a large result: a slow consumer that holds the response would keep it alive.
    if (memoryBytes > SHARED_BYTES_MAX) this.#decoded.delete(fetched);
    return { batches, damage, afterDamage: after, memoryBytes };
  }

  async #batch(
    bytes: Uint8Array,
    { compression, nextOffset, partitionLeaderEpoch: leaderEpoch }: BatchHeader,
    progress: {
      readonly partition: number;
      readonly from: number;
      readonly isWanted: RecordTest | undefined;
      room: number;
      memoryBytes: number;
    },
  ): Promise<DecodedBatch> {
    const { codecs, timers } = this.#deps;
    const origin = { partition: progress.partition, leaderEpoch };
    const records: ConsumedRecord[] = [];
    const hold = new DecompressionReservation();
    try {
      const cursor = await openRecordCursor(bytes, 0, codecs, DECOMPRESSED_BYTES_MAX, { hold });
      const isHuge = compression !== 'none' && cursor.bytes.length > EXPANDED_BYTES_AIM;
      if (compression !== 'none' && !isHuge) progress.memoryBytes += cursor.bytes.length;
      for (let count = 1; cursor.next(); count++) {
        const isSkipped = cursor.offset < progress.from;
        if (count % (isSkipped ? SKIPPED_PER_TURN : DECODED_RECORDS_PER_TURN) === 0)
          await nextTurn(timers);
        if (isSkipped) continue;
        if (progress.room <= 0) return { nextOffset: cursor.offset, leaderEpoch, records };
        if (progress.isWanted?.(cursor) === false) {
          progress.room -= cursor.end - cursor.start;
          continue;
        }
        const record = consumedRecordAtBatchCursor(cursor, origin);
        const size = maxEncodedRecordBytes(record);
        const objectBytes = OBJECT_BYTES * (1 + record.headers.length);
        progress.room -= Math.max(size, objectBytes);
        progress.memoryBytes += objectBytes + (isHuge ? size : 0);
        // Copy records out of a huge batch, because a reference into its buffer would keep the
        // whole batch in memory. A record that is too large to send needs no copy: the request
        // fails on it.
        records.push(isHuge && size <= RPC_MESSAGE_BYTES_MAX ? copyRecord(record) : record);
      }
      return { nextOffset, leaderEpoch, records };
    } finally {
      hold.end();
    }
  }
}

export function copyRecord(record: ConsumedRecord): ConsumedRecord {
  const copy = (bytes: Uint8Array | undefined): Uint8Array | undefined =>
    bytes && new Uint8Array(bytes);
  const headers = record.headers.map(({ key, value }) => ({ key, value: copy(value) }));
  return { ...record, key: copy(record.key), value: copy(record.value), headers };
}

/**
 * Returns the record at the cursor. Its headers are cut off at `OVERSIZED_HEADER_COUNT`; a record with
 * that many is too large to be sent anyway.
 */
export function consumedRecordAtBatchCursor(
  cursor: RecordCursor,
  { partition, leaderEpoch }: Pick<ConsumedRecord, 'partition' | 'leaderEpoch'>,
): ConsumedRecord {
  const headers = cursor.firstHeaders(OVERSIZED_HEADER_COUNT);
  return {
    partition,
    leaderEpoch,
    offset: cursor.offset,
    timestampMs: cursor.timestamp,
    key: cursor.key ?? undefined,
    value: cursor.value ?? undefined,
    headers:
      headers.length === 0
        ? NO_HEADERS
        : headers.map(([name, of]) => ({ key: name, value: of ?? undefined })),
  };
}
