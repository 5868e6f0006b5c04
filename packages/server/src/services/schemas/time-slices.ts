/**
 * Runs work with schemas in slices, so that other nodes never miss this one. All such work of a broker shares one slice per
 * turn of the event loop: many slow requests at once then stall it no longer than a single step does.
 */
import type { Ports } from '@relevo/base/ports';

const SLICE_MS = 8;

/** It yields after each step. */
export type Work<Result> = Generator<void, Result, void>;

export class TimeSlices {
  readonly #deps: Pick<Ports, 'clock' | 'timers'>;
  /** Each does one step, and says whether it was the last. The limits on open requests bound their number. */
  readonly #jobs = new Set<() => boolean>();

  constructor(deps: Pick<Ports, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  run<Result>(work: Iterator<void, Result, void>): Promise<Result> {
    return new Promise((resolve, reject: (error: unknown) => void) => {
      if (this.#jobs.size === 0) this.#deps.timers.soon(this.#slice);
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

  /** For work that has a single step. */
  step<Result>(work: () => Result): Promise<Result> {
    return this.run({ next: () => ({ done: true, value: work() }) });
  }

  readonly #slice = (): void => {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + SLICE_MS;
    for (const job of this.#jobs) {
      let isDone = job();
      while (!isDone && clock.monotonicMs() < endMs) isDone = job();
      this.#jobs.delete(job);
      if (!isDone) this.#jobs.add(job);
      if (clock.monotonicMs() >= endMs) break;
    }
    if (this.#jobs.size > 0) timers.soon(this.#slice);
  };
}
