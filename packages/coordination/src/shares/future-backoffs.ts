/**
 * Counts the back-offs and postponements that began at a date in the future, from when that was
 * noticed (`base/src/future-dates.ts`). A job with a producer's `deliverAt` has no such beginning.
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import { isFutureDate } from '@relevo/base/future-dates';
import type { CoordinatorTime } from '../shard.ts';
import { jobBlocksItsKey } from './delay-page.ts';
import type { DelayedJob } from './delay-page.ts';

/** The most back-offs that are counted at a time. Further ones are noticed when half of them are over. */
const COUNTED_MAX = 100_000;

export class FutureDatedJobBackoffs {
  /** When each counted job is due on the monotonic clock, by offset. */
  readonly #deadlines = new DeadlineQueue<number>((offset, other) => offset < other);
  /** By key hash: the counted job that the key's later jobs wait for. */
  readonly #blockers = new Map<number, DelayedJob>();
  /** No back-off that is not counted began after this date. */
  #latestStartMs = -Infinity;

  added(job: DelayedJob): void {
    this.#latestStartMs = Math.max(this.#latestStartMs, startOf(job));
    this.#countIfBlocked(job);
  }

  removed(job: DelayedJob): void {
    this.#deadlines.delete(job.offset);
    if (jobBlocksItsKey(job)) this.#blockers.delete(job.key);
  }

  /** When to call `startCounting` and `takeExpired`, in monotonic time. */
  nextDeadlineMs(now: CoordinatorTime): number {
    return this.#hasUncountedBackoffs(now)
      ? now.monotonicMs
      : (this.#deadlines.nextMs() ?? Infinity);
  }

  /** Begins to count the back-offs that are dated in the future. `jobs` yields all delayed jobs. */
  startCounting(jobs: () => Iterable<DelayedJob>, now: CoordinatorTime): void {
    if (!this.#hasUncountedBackoffs(now)) return;
    for (const job of jobs()) {
      const { offset, delayMs = 0 } = job;
      if (this.#deadlines.size >= COUNTED_MAX) break;
      if (!isFutureDate(startOf(job), now.wallMs) || this.#deadlines.get(offset) !== undefined)
        continue;
      this.#deadlines.set(offset, now.monotonicMs + delayMs);
      if (jobBlocksItsKey(job)) this.#blockers.set(job.key, job);
    }
    if (this.#deadlines.size < COUNTED_MAX) this.#latestStartMs = now.wallMs;
    if (this.#blockers.size > 0) for (const job of jobs()) this.#countIfBlocked(job);
  }

  /** Returns the offset of a job whose counted back-off is over. */
  takeExpired(monotonicMs: number): number | undefined {
    return this.#deadlines.takeExpired(monotonicMs);
  }

  #hasUncountedBackoffs({ wallMs }: CoordinatorTime): boolean {
    return isFutureDate(this.#latestStartMs, wallMs) && this.#deadlines.size <= COUNTED_MAX / 2;
  }

  /** A job that waits for the retry of another with its key has that retry's date, and so shares its count. */
  #countIfBlocked({ offset, key, dueMs }: DelayedJob): void {
    const blocker = this.#blockers.get(key);
    const deadlineMs = blocker?.dueMs === dueMs ? this.#deadlines.get(blocker.offset) : undefined;
    if (deadlineMs !== undefined) this.#deadlines.set(offset, deadlineMs);
  }
}

const startOf = ({ dueMs, delayMs }: DelayedJob): number =>
  delayMs === undefined ? -Infinity : dueMs - delayMs;
