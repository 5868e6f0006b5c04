/**
 * Reads the log for one share partition, and caches the records (jobs) that will be delivered soon.
 * Delayed jobs can be spread over the whole log, so they are read shortly before they are due. One
 * read of a batch then serves all its jobs that are due in the next seconds.
 */
import { ApiError } from '@relevo/base/errors';
import { fillKeyHashes } from '@relevo/coordination/shares/job-intake';
import type { RecordBatchJobs } from '@relevo/coordination/shares/job-intake';
import { NO_KEY_HASH } from '@relevo/coordination/shares/job-window';
import { singleOffsetRange } from '@relevo/coordination/shares/offset-ranges';
import type { SharePartition } from '@relevo/coordination/shares/share-partition';
import type { OffsetRange } from '@relevo/coordination/shares/share-types';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { PartitionReaderId } from '@relevo/record/job-copies';
import { decodeRecords, recordsSection } from '@relevo/record/records';
import type { RecordView } from '@relevo/record/records';
import type { PartitionAddressWithEpoch } from '@relevo/replicas/partition-io';
import { SHARE_BATCH_CACHE_BYTES_MAX } from './share-partition-batch-cache.ts';
import type { CachedBatches } from './share-partition-batch-cache.ts';
import { RandomAccessRecordBatch, countRecordsInSpans } from './random-access-record-batch.ts';
import type { RecordIndexRange } from './random-access-record-batch.ts';
import { nextTurn } from '@relevo/base/sleep';
import { readMonotonicAndWallTime } from './share-deps.ts';
import type { SharePartitionDeps } from './share-deps.ts';

const SCAN_BYTES = 256 * 1024;
const LOOKUP_BYTES = 4 * 1024;
/** Delayed jobs are read into the cache this long before they are due. */
const SOON_MS = 20_000;

/**
 * A callback for each record batch that is read from the log. `batch` is undefined for offsets that
 * have no jobs, such as transaction markers, which begin at `hiddenOffset`. Return false to stop reading.
 */
type Visitor = (
  batch: RandomAccessRecordBatch | undefined,
  nextOffset: number,
  hiddenOffset?: number,
) => boolean;

export interface CollectedJobRecords {
  readonly batches: readonly Uint8Array[];
  /** The uncompressed size of the record batches, in bytes. */
  readonly plainBytes: number;
  /** The offset of the first record that was left out for lack of room; Infinity if none was. */
  readonly endOffset: number;
}

export class JobReader {
  readonly #at: PartitionAddressWithEpoch & PartitionReaderId;
  readonly #core: SharePartition;
  readonly #deps: SharePartitionDeps;
  readonly #cached: CachedBatches = [];
  /** The delayed jobs that are due up to this time have already been read into the cache. */
  #readAheadToMs = 0;
  #isReadingAhead = false;
  #isClosed = false;

  constructor(
    at: PartitionAddressWithEpoch & PartitionReaderId,
    core: SharePartition,
    deps: SharePartitionDeps,
  ) {
    this.#at = at;
    this.#core = core;
    this.#deps = deps;
  }

  close(): void {
    this.#isClosed = true;
    this.#deps.cache.dropBelow(this.#cached, Infinity);
  }

  /**
   * Reads the next batches of the log, and adds their records to the share partition as jobs. Like
   * all reads of this class, it rejects with an ApiError if it fails.
   */
  scan(upTo: 'stable' | 'committed'): Promise<void> {
    const core = this.#core;
    this.#deps.cache.dropBelow(this.#cached, core.jobs.startOffset);
    return this.#read(core.jobs.endOffset, SCAN_BYTES, upTo, (batch, nextOffset, hiddenOffset) => {
      const now = readMonotonicAndWallTime(this.#deps);
      const isComplete = core.scan(
        batch?.jobs(now.wallMs, this.#at) ?? { ...noJobs(nextOffset), hiddenOffset },
        now,
      );
      if (batch !== undefined) this.#cacheNeededRecords(batch);
      return isComplete;
    });
  }

  readKeys(offset: number): Promise<void> {
    const { jobs } = this.#core;
    let from = offset;
    return this.#read(offset, SCAN_BYTES, 'committed', (batch, nextOffset) => {
      fillKeyHashes(jobs, from, batch?.jobs(0, this.#at) ?? noJobs(nextOffset));
      if (batch !== undefined) this.#cacheNeededRecords(batch);
      from = nextOffset;
      return jobs.window.counts.unknownKeys > 0;
    });
  }

  /**
   * Reads as many records of `ranges` as fit into `maxBytes`. Jobs whose records are no longer in
   * the log are dropped from the unfinished jobs.
   */
  async collect(
    ranges: readonly OffsetRange[],
    maxBytes: number,
    atLeastOne: boolean,
  ): Promise<CollectedJobRecords> {
    const parts: { batch: RandomAccessRecordBatch; spans: RecordIndexRange[] }[] = [];
    let room = maxBytes;
    let plainBytes = 0;
    const upTo = (endOffset: number): CollectedJobRecords => ({
      batches: parts.map(({ batch, spans }) => batch.select(spans, this.#deps.crc32c)),
      plainBytes,
      endOffset,
    });
    for (const { firstOffset, lastOffset } of ranges) {
      for (let offset = firstOffset; offset <= lastOffset;) {
        const rest = { firstOffset: offset, lastOffset };
        const batch = this.#deps.cache.find(this.#cached, offset) ?? (await this.#lookUp(rest));
        if (typeof batch === 'number') {
          offset = batch;
          continue;
        }
        const last = parts.at(-1);
        if (last?.batch !== batch) room -= BATCH_OVERHEAD;
        const span = batch.runOf(rest, room);
        room -= batch.bytesOf(span);
        if (room < 0 && !(atLeastOne && last === undefined)) return upTo(offset);
        if (last?.batch === batch) last.spans.push(span);
        else parts.push({ batch, spans: [span] });
        plainBytes = maxBytes - room;
        offset += span.to - span.from;
      }
    }
    return upTo(Infinity);
  }

  /**
   * Reads the record of one job. If the record is no longer in the log, removes the job from the
   * unfinished jobs, and returns undefined.
   */
  async record(offset: number): Promise<RecordView | undefined> {
    const batch =
      this.#deps.cache.find(this.#cached, offset) ??
      (await this.#lookUp(singleOffsetRange(offset), false));
    if (typeof batch === 'number') return undefined;
    return decodeRecords(
      batch.cut([batch.spanOf(singleOffsetRange(offset))], this.#deps.crc32c),
    )[0];
  }

  /**
   * Caches the delayed jobs that are due soon. Call it regularly. It reads one batch per event-loop
   * turn, and uses at most half of the cache.
   */
  async readAhead(): Promise<void> {
    const { cache, timers } = this.#deps;
    const { delayed } = this.#core.jobs;
    const untilMs = this.#readAheadHorizonMs;
    if (this.#isReadingAhead || delayed.nextDueMs > untilMs) return;
    if (Math.abs(untilMs - this.#readAheadToMs) < SOON_MS / 2) return;
    this.#isReadingAhead = true;
    try {
      for (let from = 0, bytes = 0; bytes < SHARE_BATCH_CACHE_BYTES_MAX / 2 && !this.#isClosed;) {
        const [job] = delayed.between(from, Infinity, untilMs);
        if (job === undefined) break;
        const known = cache.find(this.#cached, job.offset);
        const visit: Visitor = (batch, nextOffset) => {
          bytes +=
            (batch === known ? batch : batch && this.#cacheNeededRecords(batch))?.memoryBytes ?? 0;
          from = nextOffset;
          return false;
        };
        if (known !== undefined && this.#hasAllNeeded(known)) visit(known, known.header.nextOffset);
        else await this.#read(job.offset, 1, 'committed', visit, false);
        await nextTurn(timers);
      }
      this.#readAheadToMs = untilMs;
    } finally {
      this.#isReadingAhead = false;
    }
  }

  /**
   * Delayed jobs that are due up to this time are read into the cache. If some jobs are overdue, it
   * is counted from the earliest due time instead of from now.
   */
  get #readAheadHorizonMs(): number {
    return Math.min(this.#deps.clock.wallMs(), this.#core.jobs.delayed.nextDueMs) + SOON_MS;
  }

  /** Reads the batch that has the record at `firstOffset`. If that record is gone, returns the next offset to try. */
  async #lookUp(
    { firstOffset, lastOffset }: OffsetRange,
    hasTurn = true,
  ): Promise<RandomAccessRecordBatch | number> {
    let found: RandomAccessRecordBatch | number | undefined;
    const visit: Visitor = (batch, nextOffset) => {
      const kept = batch && this.#cacheNeededRecords(batch);
      if (found !== undefined) return true;
      const next = batch?.offsets[batch.spanOf(singleOffsetRange(firstOffset)).from] ?? nextOffset;
      if (next > firstOffset)
        this.#core.dropCompacted({ firstOffset, lastOffset: Math.min(lastOffset, next - 1) });
      found = kept?.has(firstOffset) === true ? kept : Math.max(next, firstOffset + 1);
      return true;
    };
    await this.#read(firstOffset, LOOKUP_BYTES, 'committed', visit, hasTurn);
    return found ?? lastOffset + 1;
  }

  #needed({ baseOffset, lastOffset, nextOffset }: BatchHeader): OffsetRange[] {
    const { window, delayed } = this.#core.jobs;
    const ranges: OffsetRange[] = window.overlapping({ firstOffset: baseOffset, lastOffset });
    for (const job of delayed.between(baseOffset, nextOffset, this.#readAheadHorizonMs))
      ranges.push(singleOffsetRange(job.offset));
    return ranges.sort((a, b) => a.firstOffset - b.firstOffset);
  }

  #hasAllNeeded(batch: RandomAccessRecordBatch): boolean {
    return this.#needed(batch.header).every(({ firstOffset }) => batch.has(firstOffset));
  }

  #cacheNeededRecords(batch: RandomAccessRecordBatch): RandomAccessRecordBatch | undefined {
    const spans = this.#needed(batch.header).map((range) => batch.spanOf(range));
    const count = countRecordsInSpans(spans);
    if (count === 0) return undefined;
    const { cache, crc32c } = this.#deps;
    const kept =
      2 * count >= batch.offsets.length
        ? batch.detach()
        : new RandomAccessRecordBatch(batch.cut(spans, crc32c));
    cache.put(this.#cached, kept);
    return kept;
  }

  /**
   * Reads batches from `offset` on, and passes them to `visit`, which must not keep their bytes.
   * `visit` is called at least once, unless the reader is closed. Concurrent reads are limited by a
   * semaphore; `hasTurn` says that the caller already holds a permit.
   */
  async #read(
    offset: number,
    maxBytes: number,
    upTo: 'stable' | 'committed',
    visit: Visitor,
    hasTurn = true,
  ): Promise<void> {
    const { partitions, memory, codecs, reads } = this.#deps;
    const logStartOffset = partitions.led(this.#at)?.logStartOffset ?? 0;
    if (offset < logStartOffset) {
      this.#core.onLogStartAdvanced(logStartOffset);
      return void visit(undefined, logStartOffset);
    }
    const taken: Uint8Array[] = [];
    const allocate = (length: number): Uint8Array => {
      const bytes = memory.acquire(length);
      taken.push(bytes);
      return bytes;
    };
    const { leaderEpoch } = this.#at;
    const read = await partitions.read(this.#at, {
      offset,
      leaderEpoch,
      maxBytes,
      atLeastOne: true,
      upTo,
      allocate,
      waitsForStore: false,
    });
    if (read.kind === 'records' && read.loading !== undefined) {
      const { ready } = read.loading;
      await (hasTurn ? reads.yieldUntil(ready) : ready);
      return this.#isClosed ? undefined : this.#read(offset, maxBytes, upTo, visit, hasTurn);
    }
    if (read.kind === 'refused') throw new ApiError(read.code, read.message);
    if (read.kind !== 'records' || read.batches.length === 0) {
      throw new ApiError(
        'OFFSET_NOT_AVAILABLE',
        `the leader cannot read offset ${offset} yet: try again shortly`,
      );
    }
    const filter = new ReadBatchFilter(read.aborted);
    for (let at = 0; at < read.batches.length;) {
      const header = readBatchHeader(read.batches, at);
      const bytes = read.batches.subarray(at, at + header.sizeInBytes);
      at += bytes.length;
      const hasJobs = header.recordCount > 0 && filter.isVisible(header);
      const decompressed =
        hasJobs && header.compression !== 'none'
          ? await codecs.decompress(
              header.compression,
              recordsSection(bytes, 0, header),
              DECOMPRESSED_BYTES_MAX,
            )
          : undefined;
      const batch = hasJobs ? new RandomAccessRecordBatch(bytes, header, decompressed) : undefined;
      const hiddenOffset = hasJobs || header.recordCount === 0 ? undefined : header.baseOffset;
      if (this.#isClosed || !visit(batch, header.nextOffset, hiddenOffset)) break;
    }
    for (const bytes of taken) memory.release(bytes);
  }
}

const noJobs = (nextOffset: number): RecordBatchJobs => ({
  nextOffset,
  offsets: [],
  dueMsAt: () => 0,
  keyAt: () => NO_KEY_HASH,
});
