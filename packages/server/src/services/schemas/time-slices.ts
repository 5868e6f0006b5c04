/**
 * Runs work with schemas in slices, so that this node keeps answering other nodes in time. All such
 * work of a broker shares one slice per turn of the event loop: many slow requests at once then
 * stall it no longer than a single step does.
 *
 * A step cannot be interrupted, and the costliest take hundreds of milliseconds. A call to another node needs many turns,
 * and would time out if each of them had such a step. So a pause follows each long slice.
 */
import type { Ports } from '@relevo/base/ports';

const SLICE_MS = 8;
/**
 * If schema work runs this long without yielding to the event loop, it then pauses for half the
 * time that it ran.
 */
const LONG_SLICE_MS = 50;
/**
 * Limit for the pause after a long time slice. A slice also seems long if the whole process was
 * suspended during it.
 */
const PAUSE_MAX_MS = 250;

/** Work that `TimeSlices` can interrupt: a generator that yields after each step. */
export type Work<Result> = Generator<void, Result, void>;

export class TimeSlices {
  readonly #deps: Pick<Ports, 'clock' | 'timers'>;
  /**
   * The unfinished jobs. Each call of a job does one step, and returns whether that was the last.
   * The limits on open requests bound the number of jobs.
   */
  readonly #jobs = new Set<() => boolean>();
  #pauseEndMs = -Infinity;

  constructor(deps: Pick<Ports, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  run<Result>(work: Iterator<void, Result, void>): Promise<Result> {
    return new Promise((resolve, reject: (error: unknown) => void) => {
      if (this.#jobs.size === 0) this.#scheduleSlice();
      this.#jobs.add(() => {
        try {
          const next = work.next();
          if (next.done !== true) return false;
          resolve(next.value);
        } catch (error) {
          reject(error);
        }
        return true;
      });
    });
  }

  /** Queues `work` with the broker's other schema work, and runs it without yielding in between. */
  step<Result>(work: () => Result): Promise<Result> {
    return this.run({ next: () => ({ done: true, value: work() }) });
  }

  #scheduleSlice(): void {
    const { clock, timers } = this.#deps;
    const pauseMs = this.#pauseEndMs - clock.monotonicMs();
    if (pauseMs > 0) timers.after(pauseMs, this.#slice);
    else timers.soon(this.#slice);
  }

  readonly #slice = (): void => {
    const { clock } = this.#deps;
    const startMs = clock.monotonicMs();
    const endMs = startMs + SLICE_MS;
    for (const job of this.#jobs) {
      let isDone = job();
      while (!isDone && clock.monotonicMs() < endMs) isDone = job();
      this.#jobs.delete(job);
      if (!isDone) this.#jobs.add(job);
      if (clock.monotonicMs() >= endMs) break;
    }
    const nowMs = clock.monotonicMs();
    const tookMs = nowMs - startMs;
    if (tookMs >= LONG_SLICE_MS) this.#pauseEndMs = nowMs + Math.min(tookMs / 2, PAUSE_MAX_MS);
    if (this.#jobs.size > 0) this.#scheduleSlice();
  };
}
