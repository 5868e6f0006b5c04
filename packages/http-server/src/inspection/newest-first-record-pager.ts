/**
 * Pages back through a topic. A log can only be read forwards, so each partition is read in windows
 * that move towards its start. A page merges the partitions by timestamp, newest first.
 */
import type { Clock } from '@relevo/base/ports';
import type { LiveTopic } from '@relevo/controller/image';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type {
  PartitionSearchRange,
  SearchSkippedOffsetRange,
} from '@relevo/node/peers/calls/search';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { copyRecord } from '@relevo/services/relay/decoded-batches';
import { RECORD_PAGE_BYTES } from '../stateless/record-pager.ts';
import type { RecordPager } from '../stateless/record-pager.ts';
import { mergeSkippedRanges, skippedRange, skippedPartition } from '../stateless/skipped.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

/**
 * How many offsets are read at a time when a partition is read backwards. This window starts at
 * `first` and doubles up to `max`. While it finds no records, it may grow beyond `max`, as long as
 * one fetch covers it.
 */
const WINDOW_OFFSETS = { first: 8, max: 16_384 };
const PARALLEL_READS = 16;
const BUDGET_MS = 5_000;
/** How long records are counted before a read of the last N begins. */
const COUNT_BUDGET_MS = 2_000;
/**
 * Timestamps can be out of order. So a query for the records older than a time T does not end at
 * the first record whose timestamp is T or later, but examines this many further offsets.
 */
const LATE_OFFSETS = 2_000;

export interface NewestRecordsRequest {
  readonly topic: LiveTopic;
  /**
   * The offset before which records are read, by partition. It may be beyond the end of the log.
   */
  readonly ends: ReadonlyMap<number, number>;
  readonly beforeMs: number | undefined;
  readonly limit: number;
  readonly reservation: MemoryReservation;
}

export interface NewestRecordsPage extends Pick<NewestRecordsRequest, 'ends'> {
  readonly records: readonly ConsumedRecord[];
  readonly skipped: readonly SearchSkippedOffsetRange[];
  readonly hasMore: boolean;
}

export interface LastRecordsRange extends PartitionSearchRange {
  readonly isExact: boolean;
}

export interface NewestFirstRecordPagerDeps {
  readonly clock: Clock;
  readonly access: AccessControl;
  readonly offsets: LogOffsetLookup;
  readonly pages: RecordPager;
  readonly scanner: ThrottledPartitionScanner;
}

/**
 * The state of reading one partition backwards, for a page of a topic's newest records. The offsets
 * from `from` up to `end` are still unread. `records` were read, but are not on the page yet.
 */
interface Tail {
  readonly partition: number;
  readonly from: number;
  end: number;
  window: number;
  records: ConsumedRecord[];
  hasFailed?: true;
}

interface Reading extends Pick<NewestRecordsRequest, 'topic' | 'beforeMs'> {
  /** The most bytes of records that one partition buffers. */
  readonly bytesMax: number;
  readonly upTo?: ReadIsolation;
  readonly skipped: SearchSkippedOffsetRange[];
  readonly deadlineMs: number;
}

export class NewestFirstRecordPager {
  readonly #deps: NewestFirstRecordPagerDeps;

  constructor(deps: NewestFirstRecordPagerDeps) {
    this.#deps = deps;
  }

  async read(caller: Caller, request: NewestRecordsRequest): Promise<NewestRecordsPage> {
    const { access, clock } = this.#deps;
    access.check(caller, 'fetch', 'topic', request.topic.name);
    const { tails, skipped } = await this.#locate(request);
    const reading = {
      ...request,
      skipped,
      bytesMax: RECORD_PAGE_BYTES / request.ends.size,
      deadlineMs: clock.monotonicMs() + BUDGET_MS,
    };
    let candidates: Tail[] = [];
    for (let at = 0; at < tails.length; at += PARALLEL_READS) {
      const some = tails.slice(at, at + PARALLEL_READS);
      await Promise.all(some.map((tail) => this.#fill(tail, reading)));
      candidates = thoseThatFit([...candidates, ...some]);
    }
    const records: ConsumedRecord[] = [];
    for (let bytes = 0; records.length < request.limit && bytes < RECORD_PAGE_BYTES;) {
      const [tail] = candidates.sort(newestFirst);
      const record = tail?.records.pop();
      if (tail === undefined || record === undefined) break;
      records.push(record);
      request.reservation.set((bytes += maxEncodedRecordBytes(record)));
      await this.#fill(tail, reading);
    }
    for (const tail of tails) putBack(tail);
    return {
      records,
      skipped: mergeSkippedRanges(skipped),
      ends: new Map([...request.ends, ...tails.map((tail) => [tail.partition, tail.end] as const)]),
      hasMore:
        tails.some(({ from, end }) => from < end) ||
        skipped.some(({ reason }) => reason === 'unavailable'),
    };
  }

  /**
   * Narrows each range to its last `count` records. Offsets do not tell where those begin, because
   * markers, aborted records and compaction leave gaps. If time runs out or a read fails, each
   * remaining offset counts as a record, and `isExact` is false. The caller checks the right to read.
   */
  async lastRanges(
    topic: LiveTopic,
    ranges: readonly PartitionSearchRange[],
    count: number,
    upTo: ReadIsolation,
  ): Promise<LastRecordsRange[]> {
    const reading = {
      topic,
      upTo,
      beforeMs: undefined,
      skipped: [],
      bytesMax: RECORD_PAGE_BYTES / Math.min(ranges.length, PARALLEL_READS),
      deadlineMs: this.#deps.clock.monotonicMs() + COUNT_BUDGET_MS,
    };
    const narrowed: LastRecordsRange[] = [];
    for (let at = 0; at < ranges.length; at += PARALLEL_READS) {
      const some = ranges.slice(at, at + PARALLEL_READS);
      narrowed.push(...(await Promise.all(some.map((one) => this.#last(one, count, reading)))));
    }
    return narrowed;
  }

  async #last(
    range: PartitionSearchRange,
    count: number,
    reading: Reading,
  ): Promise<LastRecordsRange> {
    const tail: Tail = { ...range, window: Math.min(count, WINDOW_OFFSETS.max), records: [] };
    let left = count;
    while (left > 0 && left < tail.end - tail.from) {
      if (tail.hasFailed || this.#deps.clock.monotonicMs() >= reading.deadlineMs)
        return { ...range, from: tail.end - left, isExact: false };
      await this.#fill(tail, reading);
      left -= tail.records.splice(-left).length;
      putBack(tail);
    }
    return { ...range, from: left === 0 ? tail.end : tail.from, isExact: true };
  }

  async #locate({
    topic,
    ends,
    beforeMs,
  }: NewestRecordsRequest): Promise<{ tails: Tail[]; skipped: SearchSkippedOffsetRange[] }> {
    const { pages, offsets } = this.#deps;
    const { ranges, skipped } = await pages.readable(topic, 'earliest', [...ends.keys()]);
    const tails = await Promise.all(
      ranges.map(async ({ partition, from, end: logEnd }): Promise<Tail> => {
        const reached =
          beforeMs === undefined ? -1 : await offsets.find(topic.name, partition, beforeMs);
        const last = reached < 0 ? logEnd : Math.min(logEnd, reached + LATE_OFFSETS);
        const end = Math.min(last, ends.get(partition) ?? last);
        skipped.push(...skippedRange('afterEndTime', partition, last, logEnd));
        if (end < from) skipped.push(...skippedRange('deleted', partition, 0, end));
        return { partition, from, end, window: WINDOW_OFFSETS.first, records: [] };
      }),
    );
    return { tails, skipped };
  }

  /**
   * Reads a partition backwards until a record is buffered or the deadline has passed. At least one
   * range of offsets is read, so that every request makes progress.
   */
  async #fill(tail: Tail, reading: Reading): Promise<void> {
    try {
      while (needsRead(tail)) {
        await this.#readWindow(tail, reading);
        if (this.#deps.clock.monotonicMs() >= reading.deadlineMs) return;
      }
    } catch (error) {
      reading.skipped.push({
        ...skippedPartition(tail.partition, error),
        from: tail.from,
        to: tail.end,
      });
      tail.hasFailed = true;
    }
  }

  async #readWindow(
    tail: Tail,
    { topic, bytesMax, upTo, beforeMs = Infinity, skipped }: Reading,
  ): Promise<void> {
    const { partition, end } = tail;
    const kept: ConsumedRecord[] = [];
    let start = Math.max(tail.from, end - tail.window);
    let bytes = 0;
    for (let to = start; to < end;) {
      const read = await this.#deps.scanner.next({
        topicId: topic.id,
        partition,
        to,
        end,
        bytes: 0,
        upTo,
      });
      to = read.next;
      if (to < end && end - start > WINDOW_OFFSETS.max) {
        tail.window = Math.ceil((end - start) / 2);
        return;
      }
      skipped.push(...read.skipped);
      for (const record of read.records) {
        if (record.offset >= end || record.timestampMs >= beforeMs) continue;
        kept.push(copyRecord(record));
        bytes += maxEncodedRecordBytes(record);
      }
      // Drop the oldest records until the rest fit into this partition's share of the page size.
      // The dropped offsets count as unread again.
      for (let [first] = kept; first && kept.length > 1 && bytes > bytesMax; [first] = kept) {
        kept.shift();
        bytes -= maxEncodedRecordBytes(first);
        start = first.offset + 1;
      }
    }
    tail.records = kept;
    tail.end = start;
    tail.window = Math.min(2 * (end - start), kept.length === 0 ? Infinity : WINDOW_OFFSETS.max);
  }
}

const needsRead = ({ records, from, end, hasFailed }: Tail): boolean =>
  records.length === 0 && from < end && !hasFailed;

/**
 * The sort key for merging partitions, newest first: the timestamp of the partition's last buffered
 * record. A partition that could not be read in time gets Infinity and ends the page, because its
 * unread records may be the newest.
 */
const timeOf = (tail: Tail): number =>
  tail.records.at(-1)?.timestampMs ?? (needsRead(tail) ? Infinity : -Infinity);

const newestFirst = (a: Tail, b: Tail): number =>
  timeOf(b) - timeOf(a) || a.partition - b.partition;

function putBack(tail: Tail): void {
  const last = tail.records.splice(0).at(-1);
  if (last !== undefined) tail.end = last.offset + 1;
}

/**
 * Frees the buffered records of partitions that cannot appear on this page, and returns the other
 * partitions. A partition cannot appear if the page would already be filled by taking one record
 * from each partition that has a newer one.
 */
function thoseThatFit(tails: Tail[]): Tail[] {
  let bytes = 0;
  const full = tails.sort(newestFirst).findIndex(({ records }) => {
    const last = records.at(-1);
    return (bytes += last ? maxEncodedRecordBytes(last) : 0) >= RECORD_PAGE_BYTES;
  });
  if (full >= 0) for (const tail of tails.splice(full + 1)) putBack(tail);
  return tails;
}
