/** Estimates how many jobs a worker will start soon. Fast jobs are fetched ahead; slow ones are left to other workers. */

/** Jobs are fetched for this much work. It hides a round trip, and lets one message carry several jobs. */
const AHEAD_MS = 80;
/** If no job has finished for this long, the estimate starts again. */
const STALE_MS = 200;
const AHEAD_BYTES_MAX = 8 * 1024 * 1024;
/** The weight of the latest job in the averages. */
const WEIGHT = 1 / 8;

export class Prefetch {
  readonly #max: number;
  #jobMs = 0;
  #jobBytes = 0;
  /** The prefetch grows by at most one with each finished job, so a few fast jobs cannot make it large. */
  #finished = 0;
  #finishedMs = -Infinity;

  constructor(max: number) {
    this.#max = max;
  }

  finished(job: { readonly startedMs: number; readonly bytes: number }, nowMs: number): void {
    if (nowMs - this.#finishedMs > STALE_MS) this.#finished = 0;
    this.#finishedMs = nowMs;
    const weight = Math.max(WEIGHT, 1 / ++this.#finished);
    this.#jobMs += (nowMs - job.startedMs - this.#jobMs) * weight;
    this.#jobBytes += (job.bytes - this.#jobBytes) * weight;
  }

  /** `loops`: how many jobs run side by side. */
  count(loops: number, nowMs: number): number {
    if (nowMs - this.#finishedMs > STALE_MS) return 0;
    const byTime = this.#jobMs > 0 ? (loops * AHEAD_MS) / this.#jobMs : Infinity;
    const byBytes = AHEAD_BYTES_MAX / Math.max(1, this.#jobBytes);
    return Math.floor(Math.min(this.#max, this.#finished, byTime, byBytes));
  }
}
