/** Estimates how many jobs a worker will start soon. Fast jobs are fetched ahead; slow ones are left to other workers. */

/** A worker prefetches as many jobs as it can process in this time, so it need not wait for a round trip. */
const AHEAD_MS = 80;
/** The prefetch estimate is reset if the worker is busy for this long without finishing a job. */
const SLOW_JOB_MS = 200;
/** The average job duration is forgotten after this much idle time. It must be longer than a slow fetch of jobs. */
const IDLE_MS = 2000;
const AHEAD_BYTES_MAX = 8 * 1024 * 1024;
/** The weight of the latest job in the moving averages of job duration and size. */
const WEIGHT = 1 / 8;

export class PrefetchEstimator {
  readonly #max: number;
  #jobMs = 0;
  #jobBytes = 0;
  /** How many jobs the averages are based on. No more are prefetched, so that a few fast jobs do not mislead. */
  #finished = 0;
  /** If no job finishes by this time, the average job duration counts as outdated, and prefetching stops. */
  #staleMs = -Infinity;

  constructor(max: number) {
    this.#max = max;
  }

  started(nowMs: number): void {
    this.#staleMs = Math.min(this.#staleMs, nowMs + SLOW_JOB_MS);
  }

  finished(job: { readonly startedMs: number; readonly bytes: number }, nowMs: number): void {
    if (nowMs > this.#staleMs) this.#finished = 0;
    this.#staleMs = nowMs + IDLE_MS;
    const weight = Math.max(WEIGHT, 1 / ++this.#finished);
    this.#jobMs += (nowMs - job.startedMs - this.#jobMs) * weight;
    this.#jobBytes += (job.bytes - this.#jobBytes) * weight;
  }

  /** Returns how many jobs to prefetch. `loops` is the number of jobs that run concurrently. */
  count(loops: number, nowMs: number): number {
    if (nowMs > this.#staleMs) return 0;
    const byTime = this.#jobMs > 0 ? (loops * AHEAD_MS) / this.#jobMs : Infinity;
    const byBytes = AHEAD_BYTES_MAX / Math.max(1, this.#jobBytes);
    return Math.floor(Math.min(this.#max, this.#finished, byTime, byBytes));
  }
}
