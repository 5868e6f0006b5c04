/** A leader's view of a share partition's unfinished jobs, and the changes that it has yet to persist. */
import { PossibleJobLockHolders } from './claimants.ts';
import { DelayedJobs } from './delayed-jobs.ts';
import { JobWindow } from './job-window.ts';
import {
  appendOffsetRange,
  firstIndexWhere,
  offsetsInRange,
  offsetRangeSize,
  singleOffsetRange,
} from './offset-ranges.ts';
import type { DeadLetterBatch, DeletedJobs, JobEvent, ShareStateChange } from './share-calls.ts';
import type { AcquiredRange, JobStatus, OffsetRange } from './share-types.ts';

/** The target size of one write to the share coordinator. Further changes go into the next write. */
const CHANGE_BYTES_MAX = 512 * 1024;
/** The estimated stored size of a full chunk (page) of delayed jobs. */
const PAGE_BYTES = 1_024;
const EVENT_BYTES = 256;
/** The estimated size of the record that stores a job's final failure, including its last error text. */
const FAILED_EVENT_BYTES = 2_048;

export class UnfinishedJobs {
  readonly window: JobWindow = new JobWindow();
  readonly delayed: DelayedJobs = new DelayedJobs();
  readonly claimants: PossibleJobLockHolders = new PossibleJobLockHolders(this.window, () =>
    this.changed(),
  );
  /** The sorted offsets of cancelled jobs that still run, or that were not read from the log yet. */
  cancelled: number[] = [];
  /** The first offset that the share partition has not yet read from the log. */
  endOffset = 0;
  deadLetters: DeadLetterBatch | undefined;
  /** How many deleted jobs are listed with the failures. */
  deletedCount = 0;
  readonly #sealed: ShareStateChange[] = [];
  #events: JobEvent[] = [];
  #deleted: DeletedJobs[] = [];
  #eventBytes = 0;
  #isChanged = false;

  get startOffset(): number {
    const first = this.window.ranges[0]?.firstOffset ?? this.endOffset;
    return Math.min(first, this.delayed.firstOffset);
  }

  /** How many writes it takes to store the current state. */
  get pendingChangeCount(): number {
    return this.#sealed.length + (this.#isChanged ? 1 : 0);
  }

  /** Queues an event, such as an error or a result, for each job in `range`, to be sent to the share coordinator. */
  report(type: JobEvent['type'], range: AcquiredRange, data?: Uint8Array): void {
    const { deliveryCount } = range;
    for (const offset of offsetsInRange(range))
      this.#events.push({ type, offset, deliveryCount, data });
    const bytes = type === 'failed' ? FAILED_EVENT_BYTES : EVENT_BYTES + (data?.length ?? 0);
    this.#eventBytes += offsetRangeSize(range) * bytes;
  }

  /** Queues the news that a job is cancelled. Undefined takes an earlier cancellation back. */
  reportCancellation(
    offset: number,
    cancellation: JobEvent['cancellation'],
    deliveryCount = 0,
  ): void {
    this.#events.push({ type: 'done', offset, deliveryCount, cancellation });
    this.#eventBytes += EVENT_BYTES;
  }

  /** Queues the news that the records of these unfinished jobs are gone. A cancelled job stays cancelled. */
  reportDeleted({ firstOffset, lastOffset }: OffsetRange, isListed = true): void {
    const { cancelled } = this;
    let index = firstIndexWhere(cancelled, (offset) => offset >= firstOffset);
    for (let from = firstOffset; from <= lastOffset; index++) {
      const to = Math.min(cancelled[index] ?? Infinity, lastOffset + 1);
      const before = this.#deleted.length;
      const range = { firstOffset: from, lastOffset: to - 1, isListed };
      if (to > from) appendOffsetRange(this.#deleted, range, (a, b) => a.isListed === b.isListed);
      if (isListed) this.deletedCount += to - from;
      this.#eventBytes += EVENT_BYTES * (this.#deleted.length - before);
      from = to + 1;
    }
  }

  /** Marks the state as needing to be persisted. This may snapshot it, so call it only when it is consistent. */
  changed(): void {
    this.#isChanged = true;
    const bytes = this.#eventBytes + this.delayed.changedPageCount * PAGE_BYTES;
    if (bytes >= CHANGE_BYTES_MAX) this.#sealed.push(this.#seal());
  }

  /** Returns the next change to send to the share coordinator, if any. Send changes in the order returned. */
  takeChange(): ShareStateChange | undefined {
    return this.#sealed.shift() ?? (this.#isChanged ? this.#seal() : undefined);
  }

  /** Drops the jobs with offsets in [from, to), except those that a member has acquired. Returns how many. */
  drop(from: number, to: number, onDropped?: (range: OffsetRange) => void): number {
    let dropped = 0;
    for (const range of this.window.isolate({ firstOffset: from, lastOffset: to - 1 })) {
      if (range.state === 'acquired' && range.member !== undefined) continue;
      this.window.remove(range);
      dropped += offsetRangeSize(range);
      onDropped?.(range);
      this.changed();
    }
    for (;;) {
      const removed = this.delayed.removeSome(from, to, (at) => onDropped?.(singleOffsetRange(at)));
      if (removed === 0) return dropped;
      dropped += removed;
      this.changed();
    }
  }

  isCancelled(offset: number): boolean {
    const { cancelled } = this;
    return (
      cancelled.length > 0 &&
      cancelled[firstIndexWhere(cancelled, (each) => each >= offset)] === offset
    );
  }

  /** Returns the offsets in `cancelled` that the queue has read from the log. */
  cancelledInReach(): number[] {
    return this.cancelled.slice(
      0,
      firstIndexWhere(this.cancelled, (offset) => offset >= this.endOffset),
    );
  }

  lag(highWatermark: number): number {
    const { available, acquired, archiving } = this.window.counts;
    const cancelledUnseen = this.cancelled.length - this.cancelledInReach().length;
    const unseen = Math.max(0, highWatermark - this.endOffset - cancelledUnseen);
    return available + acquired + archiving + this.delayed.count + unseen;
  }

  statusOf(offset: number, highWatermark: number): JobStatus {
    if (offset >= this.endOffset) {
      if (this.isCancelled(offset)) return { state: 'done', deliveryCount: 0 };
      return { state: offset < highWatermark ? 'waiting' : 'unknown', deliveryCount: 0 };
    }
    const range = this.window.find(offset);
    if (range !== undefined) {
      const { state, deliveryCount, member } = range;
      if (state === 'acquired') return { state: 'held', deliveryCount, member };
      return { state: state === 'available' ? 'waiting' : 'failed', deliveryCount };
    }
    const [job] = this.delayed.between(offset, offset + 1);
    if (job === undefined) return { state: 'done', deliveryCount: 0 };
    return { state: 'delayed', deliveryCount: job.deliveryCount, deliverAtMs: job.dueMs };
  }

  /** Returns the lowest offsets of unfinished jobs, starting at `from`, and only those in `state` if that is given. */
  firstOffsets(limit: number, highWatermark: number, from = 0, state?: string): number[] {
    const firstOffset = Math.max(from, this.endOffset);
    const lastOffset = Math.min(highWatermark, firstOffset + limit + this.cancelled.length) - 1;
    const unseen = { firstOffset, lastOffset };
    const delayed: number[] = [];
    for (const { offset } of this.delayed.between(from, Infinity)) {
      if (delayed.push(offset) >= limit) break;
    }
    const others = [...this.window.ranges, unseen]
      .flatMap(offsetsInRange)
      .filter((offset) => offset >= from && (offset < this.endOffset || !this.isCancelled(offset)));
    return [...delayed, ...others]
      .filter(
        (offset) => state === undefined || this.statusOf(offset, highWatermark).state === state,
      )
      .sort((a, b) => a - b)
      .slice(0, limit);
  }

  #seal(): ShareStateChange {
    const { startOffset, endOffset, deadLetters } = this;
    const events = this.#events;
    this.#events = [];
    const deleted = this.#deleted.length === 0 ? undefined : this.#deleted;
    if (deleted !== undefined) this.#deleted = [];
    this.#eventBytes = 0;
    this.#isChanged = false;
    const window = { startOffset, endOffset, ranges: this.window.stored() };
    const pages = this.delayed.takeChanges();
    return {
      window,
      pages,
      events,
      deleted,
      deadLetters,
      claimants: this.claimants.unstored,
    };
  }
}
