/** The delayed jobs of one share partition, stored in encoded chunks (pages) that a heap orders by due time. */
import { assert } from '@relevo/base/assert';
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import type { CoordinatorTime } from '../shard.ts';
import {
  jobBlocksItsKey,
  decodeDelayedJobsPage,
  encodeJobDelays,
  encodeDelayedJobsPage,
} from './delay-page.ts';
import type { DelayedJob } from './delay-page.ts';
import { FutureDatedJobBackoffs } from './future-backoffs.ts';
import { firstIndexWhere } from './offset-ranges.ts';
import { EncodedDelayedJobsPageStore, copyStoredDelayedJobsPage } from './page-table.ts';
import type { StoredDelayedJobsPage } from './share-calls.ts';

/** The most delayed jobs in one stored chunk (page). A larger page is split. */
const PAGE_JOBS_MAX = 64;
const PAGE_JOBS_MIN = 16;

export class DelayedJobs {
  readonly #pages = new EncodedDelayedJobsPageStore();
  readonly #delays = new EncodedDelayedJobsPageStore();
  readonly #future = new FutureDatedJobBackoffs();
  readonly #numbers: number[] = [];
  readonly #times = new DeadlineQueue<number>((page, other) => page < other);
  /** When the failed job of each key hash is retried. It is used to keep jobs in order per key. */
  readonly #retries = new Map<number, number>();
  /** The offset of the job that each key hash in `#retries` waits for. */
  readonly #retryOffsets = new Map<number, number>();
  readonly #changed = new Set<number>();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get pageCount(): number {
    return this.#pages.size;
  }

  get changedPageCount(): number {
    return this.#changed.size;
  }

  get firstOffset(): number {
    return this.#jobsOf(this.#numbers[0] ?? -1)[0]?.offset ?? Infinity;
  }

  /** No job is due before this time. */
  get nextDueMs(): number {
    return this.#times.get(this.#times.first() ?? -1) ?? Infinity;
  }

  /** Returns when the failed job with this key hash is retried, or undefined if there is none. */
  retryMsOf(key: number): number | undefined {
    return this.#retries.get(key);
  }

  /** Returns the failed or postponed job that later jobs with this key hash wait for. */
  retryOf(key: number): DelayedJob | undefined {
    const offset = this.#retryOffsets.get(key);
    const [job] = offset === undefined ? [] : this.between(offset, offset + 1);
    return job;
  }

  load({ page, jobs: bytes, delays }: StoredDelayedJobsPage): void {
    const jobs = decodeDelayedJobsPage(page, bytes, delays ?? undefined);
    for (const job of jobs) this.#added(job);
    this.#store(page, jobs, bytes);
    this.#changed.delete(page);
  }

  add(jobs: readonly DelayedJob[]): void {
    const pages = new Map<number, DelayedJob[]>();
    for (const job of jobs) {
      const page = this.#pageOf(job.offset);
      pages.getOrInsertComputed(page, () => this.#jobsOf(page)).push(job);
      this.#added(job);
    }
    for (const [page, all] of pages) this.#storeGrown(page, all.sort(byOffset));
  }

  /** Removes the earliest job if it is due. Of jobs with the same time, the lowest offset is first. */
  takeDue(wallMs: number): DelayedJob | undefined {
    const page = this.#times.first();
    if (page === undefined || this.nextDueMs > wallMs) return undefined;
    const jobs = this.#jobsOf(page);
    const dueMs = earliestMs(jobs);
    const job = jobs.find((each) => each.dueMs === dueMs);
    assert(job !== undefined, 'a page of delayed jobs is empty');
    jobs.splice(jobs.indexOf(job), 1);
    this.#removed(job);
    this.#storeShrunk(page, jobs);
    return job;
  }

  /** When to call `endFutureBackoff`, in monotonic time. */
  futureDeadlineMs(now: CoordinatorTime): number {
    return this.#future.nextDeadlineMs(now);
  }

  /** Makes one job due whose back-off is dated in the future, and has been counted out. Returns whether there was one. */
  endFutureBackoff(now: CoordinatorTime): boolean {
    this.#future.startCounting(() => this.between(0, Infinity), now);
    const offset = this.#future.takeExpired(now.monotonicMs);
    if (offset === undefined) return false;
    const [job] = this.between(offset, offset + 1);
    assert(job !== undefined, 'a counted job is delayed', { offset });
    this.removeSome(offset, offset + 1);
    this.add([{ ...job, dueMs: Math.min(job.dueMs, Math.floor(now.wallMs)), delayMs: undefined }]);
    return true;
  }

  /** Removes delayed jobs with offsets in [from, to), one stored chunk per call. Returns how many it removed. */
  removeSome(from: number, to: number, onRemoved?: (offset: number) => void): number {
    const [first] = this.between(from, to);
    if (first === undefined) return 0;
    const before = this.#count;
    const page = this.#pageOf(first.offset);
    const left: DelayedJob[] = [];
    for (const job of this.#jobsOf(page)) {
      if (job.offset < from || job.offset >= to) left.push(job);
      else {
        this.#removed(job);
        onRemoved?.(job.offset);
      }
    }
    this.#storeShrunk(page, left);
    return before - this.#count;
  }

  /** Yields the delayed jobs with offsets in [from, to) that are due by `untilMs`, in order of offset. */
  *between(from: number, to: number, untilMs: number = Infinity): Generator<DelayedJob> {
    for (let index = this.#indexOf(this.#pageOf(from)); ; index++) {
      const page = this.#numbers[index];
      if (page === undefined || page >= to) return;
      if ((this.#times.get(page) ?? 0) > untilMs) continue;
      for (const job of this.#jobsOf(page)) {
        if (job.offset >= from && job.offset < to && job.dueMs <= untilMs) yield job;
      }
    }
  }

  /** Returns the chunks (pages) of delayed jobs that have changed since the last call, and must be persisted. */
  takeChanges(): StoredDelayedJobsPage[] {
    const pages = [...this.#changed];
    this.#changed.clear();
    return pages.map((page) => copyStoredDelayedJobsPage(page, this.#pages, this.#delays));
  }

  #jobsOf(page: number): DelayedJob[] {
    return this.#pages.has(page)
      ? decodeDelayedJobsPage(page, this.#pages.get(page), this.#delays.get(page))
      : [];
  }

  #indexOf(page: number): number {
    return firstIndexWhere(this.#numbers, (number) => number >= page);
  }

  /** Returns the number of the page (chunk of delayed jobs) that covers this offset, or 0 if none does. */
  #pageOf(offset: number): number {
    return this.#numbers[this.#indexOf(offset + 1) - 1] ?? 0;
  }

  /** Stores a chunk (page) of delayed jobs after jobs were added to it, and splits it if it is too large. */
  #storeGrown(page: number, jobs: readonly DelayedJob[]): void {
    const isLast = page >= (this.#numbers.at(-1) ?? 0);
    const size = isLast
      ? PAGE_JOBS_MAX
      : Math.ceil(jobs.length / Math.ceil(jobs.length / PAGE_JOBS_MAX));
    for (const [at, { offset }] of jobs.entries()) {
      if (at % size === 0) this.#store(at === 0 ? page : offset, jobs.slice(at, at + size));
    }
  }

  /** Stores a chunk (page) of delayed jobs after removals. If it is too small, it may be merged into the previous. */
  #storeShrunk(page: number, jobs: readonly DelayedJob[]): void {
    const mustMerge = jobs.length < PAGE_JOBS_MIN && page !== this.#numbers.at(-1);
    const before = mustMerge ? this.#numbers[this.#indexOf(page) - 1] : undefined;
    if (before === undefined) return this.#store(page, jobs);
    this.#store(page, []);
    this.#storeGrown(before, [...this.#jobsOf(before), ...jobs]);
  }

  #store(page: number, jobs: readonly DelayedJob[], bytes?: Uint8Array): void {
    this.#changed.add(page);
    if (!this.#pages.has(page)) this.#numbers.splice(this.#indexOf(page), 0, page);
    this.#pages.set(page, bytes ?? encodeDelayedJobsPage(page, jobs));
    this.#delays.set(page, encodeJobDelays(jobs));
    if (jobs.length > 0) this.#times.set(page, earliestMs(jobs));
    else {
      this.#numbers.splice(this.#indexOf(page), 1);
      this.#times.delete(page);
    }
  }

  #added(job: DelayedJob): void {
    this.#count++;
    this.#future.added(job);
    if (jobBlocksItsKey(job)) this.#retries.set(job.key, job.dueMs);
    if (jobBlocksItsKey(job)) this.#retryOffsets.set(job.key, job.offset);
  }

  #removed(job: DelayedJob): void {
    this.#count--;
    this.#future.removed(job);
    if (jobBlocksItsKey(job)) this.#retries.delete(job.key);
    if (jobBlocksItsKey(job)) this.#retryOffsets.delete(job.key);
  }
}

const byOffset = (a: DelayedJob, b: DelayedJob): number => a.offset - b.offset;

const earliestMs = (jobs: readonly DelayedJob[]): number =>
  jobs.reduce((least, { dueMs }) => Math.min(least, dueMs), Infinity);
