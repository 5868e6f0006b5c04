/**
 * Queues produced batches that cannot be appended at once: they must first be decompressed or
 * validated, or their log's files must be created. Later batches of the same partition must not
 * overtake them, or a producer's sequence numbers would have gaps. So while a partition has such a
 * queue (a "lane"), all its batches go through it:
 *
 *     put ──> lane of the partition: [checking] [ready] [checking] … ──> from the front, when ready
 *                      ├─> create the files of the log, if there are none yet
 *                      └─> decompress within the broker's budget ─> check ─> write again, if needed
 *
 * For a partition without a lane, the cost is one lookup in an empty map.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Crc32c, Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import {
  COMPACTION_RECORDS_PER_STEP,
  reencodeRecordsForBaseTimestamp,
  batchWithSurvivingRecords,
} from '@relevo/log/compaction/compacted-batch';
import type { DecompressedBatch } from '@relevo/log/compaction/compacted-batch';
import { BatchError } from '@relevo/record/batch-error';
import { BASE_TIMESTAMP_AT, BATCH_OVERHEAD } from '@relevo/record/batch-header';
import {
  DECOMPRESSED_BYTES_MAX,
  DecompressionReservation,
  decompressedTooLargeError,
} from '@relevo/record/compression';
import type {
  CompressionCodecs,
  CompressionCompatibilityProblem,
} from '@relevo/record/compression';
import { setInt64 } from '@relevo/record/ints';
import { RecordCursor, recordsSection } from '@relevo/record/records';
import { DecompressedRecordsCheck } from '@relevo/record/validate';
import type { BatchLimits, ValidatedBatchHeader } from '@relevo/record/validate';
import type { AppendOptions, PreAppendCheck } from './partition-io.ts';
import type { Partition } from './partition.ts';

/** Records checked per event-loop turn: a fraction of a millisecond. */
const RECORDS_PER_TURN = 10_000;
const LINKED_BLOCKS =
  "its LZ4 frame has linked blocks, which Kafka's Java consumers cannot read: set the compressor " +
  'to independent blocks, or use another codec';

export interface BatchAwaitingAppend {
  readonly bytes: Uint8Array;
  readonly header: ValidatedBatchHeader;
  readonly limits: BatchLimits;
  /** When the batch's produce request times out, in ms of the monotonic clock. */
  readonly deadlineMs: number;
  readonly options: Pick<AppendOptions, 'check'>;
  /** Set once `options.check` has inspected the records. It is called just before the append, and may refuse it. */
  readonly preAppendCheck?: PreAppendCheck | undefined;
}

/**
 * Whether a batch that `validateBatch` has accepted must still be decompressed, checked or
 * rewritten before its append.
 */
export const needsDecompressionOrRewrite = (
  { compression, newBaseTimestamp }: ValidatedBatchHeader,
  { check }: BatchAwaitingAppend['options'],
): boolean => compression !== 'none' || newBaseTimestamp !== undefined || check !== undefined;

export interface DecompressionQueuesDeps<Batch extends BatchAwaitingAppend> {
  readonly timers: Timers;
  readonly crc32c: Crc32c;
  readonly codecs: CompressionCodecs;
  /**
   * Called when a batch has been validated and all earlier batches of its partition are done.
   * `failure` is its validation error, if any. Must not throw.
   */
  readonly ready: (partition: Partition, batch: Batch, failure: Error | undefined) => void;
}

interface Entry<Batch> {
  readonly partition: Partition;
  batch: Batch;
  state: 'checking' | 'ready' | 'gone';
  failure: Error | undefined;
  readonly hold: DecompressionReservation;
}

export class DecompressionQueues<Batch extends BatchAwaitingAppend> {
  readonly #deps: DecompressionQueuesDeps<Batch>;
  readonly #queues = new Map<Partition, Entry<Batch>[]>();

  constructor(deps: DecompressionQueuesDeps<Batch>) {
    this.#deps = deps;
  }

  /** Whether new batches of the partition must wait for earlier ones. */
  isBusy(partition: Partition): boolean {
    return this.#queues.size > 0 && this.#queues.has(partition);
  }

  /** Queues a batch for validation. The `ready` callback later gets each partition's batches in their queued order. */
  enqueue(partition: Partition, batch: Batch): void {
    const mustMakeFiles = !partition.log.acceptsNow(batch.bytes.length);
    const state =
      needsDecompressionOrRewrite(batch.header, batch.options) || mustMakeFiles
        ? 'checking'
        : 'ready';
    const entry: Entry<Batch> = {
      partition,
      batch,
      state,
      failure: undefined,
      hold: new DecompressionReservation(),
    };
    this.#queues.getOrInsert(partition, []).push(entry);
    if (state === 'checking') void this.#check(entry, mustMakeFiles);
  }

  /** Removes the queued batches whose produce requests have timed out, and calls `gone` for each. */
  expire(nowMs: number, gone: (partition: Partition, batch: Batch) => void): void {
    this.#remove(({ batch }) => batch.deadlineMs <= nowMs, gone);
  }

  /** Removes all queued batches without appending them, and calls `gone` for each. */
  drain(gone: (partition: Partition, batch: Batch) => void): void {
    this.#remove(() => true, gone);
  }

  #remove(
    isWanted: (entry: Entry<Batch>) => boolean,
    gone: (partition: Partition, batch: Batch) => void,
  ): void {
    for (const [partition, lane] of [...this.#queues]) {
      const taken = lane.filter(isWanted);
      if (taken.length === 0) continue;
      for (const entry of taken) {
        entry.state = 'gone';
        entry.hold.end();
      }
      for (const { batch } of taken) gone(partition, batch);
      this.#releaseReady(partition);
    }
  }

  async #check(entry: Entry<Batch>, mustMakeFiles: boolean): Promise<void> {
    try {
      if (mustMakeFiles) await entry.partition.log.prepareForAppends();
      if (needsDecompressionOrRewrite(entry.batch.header, entry.batch.options))
        await this.#decompress(entry);
    } catch (error) {
      entry.failure = error instanceof Error ? error : new Error(errorMessageOf(error));
    }
    entry.hold.end();
    if (entry.state !== 'checking') return;
    entry.state = 'ready';
    this.#releaseReady(entry.partition);
  }

  async #decompress(entry: Entry<Batch>): Promise<void> {
    const { codecs, crc32c } = this.#deps;
    const { bytes, limits, options } = entry.batch;
    let { header } = entry.batch;
    let isIrregular = false;
    const onProblem = (problem: CompressionCompatibilityProblem): void => {
      if (problem === 'linkedBlocks') throw new BatchError('BAD_RECORD', LINKED_BLOCKS);
      isIrregular = true;
    };
    const decompressed = await codecs.decompress(
      header.compression,
      recordsSection(bytes, 0, header),
      DECOMPRESSED_BYTES_MAX,
      { hold: entry.hold, onProblem },
    );
    if (header.compression !== 'none') {
      const check = new DecompressedRecordsCheck(decompressed, header, limits);
      while (entry.state === 'checking' && !check.step(RECORDS_PER_TURN)) await this.#pause();
      if (entry.state !== 'checking') return;
      header = check.correctHeader(bytes, crc32c);
    }
    if (options.check !== undefined) {
      const preAppendCheck = await options.check(
        () => new RecordCursor(bytes, 0, header, decompressed),
      );
      if (entry.state !== 'checking') return;
      entry.batch = { ...entry.batch, preAppendCheck };
    }
    if (!isIrregular && header.newBaseTimestamp === undefined) return;
    const baseTimestamp = header.newBaseTimestamp ?? header.baseTimestamp;
    const rewritten = await this.#reencode({ bytes, header, decompressed }, baseTimestamp);
    entry.batch = { ...entry.batch, bytes: rewritten };
  }

  /**
   * Encodes a batch again with the same records and timestamps, in a form that every reader
   * understands.
   */
  async #reencode(batch: DecompressedBatch, baseTimestamp: number): Promise<Uint8Array> {
    const { codecs, crc32c } = this.#deps;
    const { compression, recordCount: count, maxTimestamp } = batch.header;
    const work = reencodeRecordsForBaseTimestamp(batch, [0, Infinity], baseTimestamp);
    let next = work.next();
    for (
      let done = COMPACTION_RECORDS_PER_STEP;
      next.done !== true;
      done += COMPACTION_RECORDS_PER_STEP
    ) {
      if (done % RECORDS_PER_TURN === 0) await this.#pause();
      next = work.next();
    }
    const records = next.value.subarray(BATCH_OVERHEAD);
    if (records.length > DECOMPRESSED_BYTES_MAX)
      throw decompressedTooLargeError(compression, DECOMPRESSED_BYTES_MAX);
    const compressed =
      compression === 'none' ? undefined : await codecs.compress(compression, records);
    const head = Uint8Array.from(batch.bytes.subarray(0, BATCH_OVERHEAD));
    setInt64(head, BASE_TIMESTAMP_AT, baseTimestamp);
    const left = { batch: next.value, count, maxTimestamp, deleteHorizonMs: undefined };
    return batchWithSurvivingRecords(head, { kind: 'some', ...left }, crc32c, compressed);
  }

  #pause(): Promise<void> {
    return sleep(this.#deps.timers, 0);
  }

  /**
   * Hands the partition's queued batches to the `ready` callback, in order, and stops at the first
   * one that is still being validated.
   */
  #releaseReady(partition: Partition): void {
    const lane = this.#queues.get(partition);
    if (lane === undefined) return;
    for (;;) {
      const first = lane[0];
      if (first === undefined) break;
      if (first.state === 'checking') return;
      lane.shift();
      if (first.state === 'ready') this.#deps.ready(partition, first.batch, first.failure);
    }
    // Delete the partition's queue only now, because the `ready` callback may have added batches.
    this.#queues.delete(partition);
  }
}
