import type { Clock, Timers } from '@relevo/base/ports';
import type { YieldPolicy } from '@relevo/log/files/steps';

const SLICE_MS = 8;

/** Paces long computations: after each time slice, it yields to the event loop. */
export class TimeSlicer implements YieldPolicy {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #sliceMs: number;
  #lastYieldMs = 0;

  /** `sliceMs` is how long a computation may run before it yields to the event loop. */
  constructor(
    { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
    sliceMs: number = SLICE_MS,
  ) {
    this.#clock = clock;
    this.#timers = timers;
    this.#sliceMs = sliceMs;
  }

  yieldIfDue(): Promise<void> | undefined {
    if (this.#clock.monotonicMs() - this.#lastYieldMs < this.#sliceMs) return undefined;
    return new Promise((resume) => {
      this.#timers.soon(() => {
        this.#lastYieldMs = this.#clock.monotonicMs();
        resume();
      });
    });
  }
}
