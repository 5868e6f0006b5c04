/**
 * Prepares batches fetched from a mirror's source for one append (a "run") to the local log. Only
 * their leader epochs change, which the CRC does not cover. Gaps in the offsets are filled with
 * empty batches, like those that compaction leaves, so the log stays contiguous:
 *
 *     source          [5..7]          [12]
 *     run     (0..4)  [5..7]  (8..11) [12]
 */
import { ByteWriter, concatBytes } from '@relevo/base/bytes';
import type { LeaderEpoch, Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { NO_COORDINATOR_EPOCH } from '@relevo/log/segment/markers';
import { BatchError } from '@relevo/record/batch-error';
import {
  BATCH_OVERHEAD,
  LOG_OVERHEAD,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  patchBaseOffsetAndEpoch,
  readBatchHeader,
  writeCrc,
} from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';
import type { KnownProducer } from '@relevo/replicas/partition-io';

/**
 * The most offsets of a gap that one empty batch fills. A segment spans at most 2^31 offsets, so a
 * wide gap needs several batches, and several segments.
 */
const FILLER_OFFSETS_MAX = 2 ** 30;
const GAP_FILLERS_MAX = 16;

/** Thrown when the copy of a partition must stop, and a retry cannot help. The message says why. */
export class MirrorCopyStoppedError extends Error {
  override readonly name = 'CopyStop';
}

type RunDeps = Pick<InjectableIoPorts, 'clock' | 'crc32c'>;

export class MirrorAppendBuilder {
  /**
   * The source's leader epochs for these batches. A gap in the offsets has the epoch of the batch
   * after it.
   */
  readonly epochs: { readonly epoch: number; readonly startOffset: number }[] = [];
  /** Whether the source has removed records from the offsets that these batches cover. */
  isCompacted = false;
  readonly #leaderEpoch: LeaderEpoch;
  readonly #deps: RunDeps;
  readonly #parts: Uint8Array[] = [];
  #end: number;

  constructor(
    log: { readonly logEndOffset: number; readonly leaderEpoch: LeaderEpoch },
    deps: RunDeps,
  ) {
    this.#end = log.logEndOffset;
    this.#leaderEpoch = log.leaderEpoch;
    this.#deps = deps;
  }

  get endOffset(): number {
    return this.#end;
  }

  get bytes(): Uint8Array {
    const [first, second] = this.#parts;
    return first !== undefined && second === undefined ? first : concatBytes(this.#parts);
  }

  /**
   * Adds fetched batches to the pending append, if they end at or before the offset `limit`. Throws
   * a CopyStop if the first one can never be copied.
   */
  add(batches: Uint8Array, limit: number): void {
    let [from, at] = [0, 0];
    const cut = (): void => {
      if (at > from) this.#parts.push(batches.subarray(from, at));
      from = at;
    };
    while (at < batches.length) {
      const header = this.#headerAt(batches, at);
      if (typeof header === 'string' && at === 0) throw new MirrorCopyStoppedError(header);
      if (typeof header === 'string' || header.nextOffset > limit) break;
      const { baseOffset, nextOffset, recordCount, partitionLeaderEpoch: epoch } = header;
      if (this.epochs.at(-1)?.epoch !== epoch) this.epochs.push({ epoch, startOffset: this.#end });
      this.isCompacted ||= recordCount < nextOffset - this.#end;
      // If the source is a mirror too, it may send an empty, gap-filling batch that begins below
      // the local log end. That batch is replaced by an empty batch that begins at the local log
      // end.
      const isReplaced = baseOffset < this.#end;
      if (baseOffset !== this.#end) cut();
      if (!this.fillTo(isReplaced ? nextOffset : baseOffset, header.maxTimestamp)) break;
      patchBaseOffsetAndEpoch(batches, at, { baseOffset, leaderEpoch: this.#leaderEpoch });
      this.#end = Math.max(this.#end, nextOffset);
      at += header.sizeInBytes;
      if (isReplaced) from = at;
    }
    cut();
  }

  /**
   * Fills the gap up to `offset` with empty batches. Returns false if the gap is too wide for one
   * append. Without `timestampMs`, retention would treat these batches as new.
   */
  fillTo(offset: number, timestampMs = -1): boolean {
    for (let count = 0; count < GAP_FILLERS_MAX && this.#end < offset; count++) {
      const offsets = Math.min(offset - this.#end, FILLER_OFFSETS_MAX);
      this.#addOwn(emptyBatch(offsets, timestampMs, this.#deps), offsets);
    }
    return this.#end >= offset;
  }

  /**
   * Adds a marker that ends the producer's transaction. Like an operator's marker, it has no
   * coordinator epoch, and so fences no coordinator.
   */
  endTransaction({ producerId, producerEpoch }: KnownProducer, type: 'commit' | 'abort'): void {
    const batch = {
      producerId: producerId as ProducerId,
      producerEpoch: producerEpoch as ProducerEpoch,
      timestampMs: this.#deps.clock.wallMs(),
    };
    const record = { type, coordinatorEpoch: NO_COORDINATOR_EPOCH } as const;
    this.#addOwn(encodeControlBatch(record, batch, this.#deps.crc32c), 1);
  }

  #addOwn(batch: Uint8Array, offsets: number): void {
    patchBaseOffsetAndEpoch(batch, 0, {
      baseOffset: this.#end as Offset,
      leaderEpoch: this.#leaderEpoch,
    });
    this.#parts.push(batch);
    this.#end += offsets;
  }

  /**
   * Returns the batch's header, or a text that says why the batch cannot be copied. The CRC is
   * checked later, by the log.
   */
  #headerAt(batches: Uint8Array, at: number): BatchHeader | string {
    const unfit = (why: string): string =>
      `the source's next batch from offset ${this.#end} on ${why}: delete the records up to it at the source, if its readers there no longer need them`;
    if (batches[at + MAGIC_AT] !== RECORD_BATCH_MAGIC)
      return unfit('has a format from before Kafka 0.11');
    try {
      const header = readBatchHeader(batches, at);
      const { sizeInBytes, baseOffset, recordCount } = header;
      if (sizeInBytes > BATCH_BYTES_MAX)
        return unfit(`has ${sizeInBytes} bytes, and the limit is ${BATCH_BYTES_MAX}`);
      return baseOffset < this.#end && recordCount > 0 ? sourceDivergedMessage(baseOffset) : header;
    } catch (error) {
      if (error instanceof BatchError && error.code === 'BAD_TIMESTAMP')
        return unfit(`has timestamps that are not in milliseconds (${error.message})`);
      if (error instanceof BatchError) return unfit(`cannot be stored (${error.message})`);
      throw error;
    }
  }
}

export const SOURCE_DIVERGED = 'the source has diverged';

export const sourceDivergedMessage = (offset: number): string =>
  `${SOURCE_DIVERGED}: it has lost or replaced records that were copied, at least from offset ${offset} on`;

/**
 * Builds a batch without records or producer that spans this many offsets.
 * `@relevo/record/batch-header` has the layout.
 */
function emptyBatch(offsets: number, timestampMs: number, { crc32c }: RunDeps): Uint8Array {
  const writer = new ByteWriter(BATCH_OVERHEAD);
  writer.int64(0).int32(BATCH_OVERHEAD - LOG_OVERHEAD);
  writer.int32(0).int8(RECORD_BATCH_MAGIC).int32(0).int16(0);
  writer.int32(offsets - 1);
  writer.int64(-1).int64(timestampMs);
  const batch = writer.int64(-1).int16(-1).int32(-1).int32(0).finish();
  writeCrc(batch, 0, batch.length, crc32c);
  return batch;
}
