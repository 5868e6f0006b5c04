import type { Clock, Timers } from '@relevo/base/ports';

/**
 * How long a coordinator may replay its log before yielding to the event loop. After a failover,
 * each yield costs 10 ms or more, so a much lower value would make loading several times slower.
 */
const SLICE_MS = 20;
/** How many records are loaded between two readings of the clock. */
const RECORDS_PER_LOOK = 50;
/** A time slice ends after this many records, even if it has time left. */
const RECORDS_PER_SLICE = 10_000;

/**
 * Shares CPU time among the coordinators that are loading their state: one of them gets a time
 * slice in each event-loop turn. So heartbeats are answered in time, however many coordinators move
 * to this broker.
 */
export class CoordinatorLoadTimeSlicer {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #waiting: (() => void)[] = [];
  #scheduled = false;

  constructor({ clock, timers }: { readonly clock: Clock; readonly timers: Timers }) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** Resolves with a time slice when it is the caller's turn to load records. */
  next(): Promise<CoordinatorLoadTimeSlice> {
    return new Promise((resolve) => {
      this.#waiting.push(() => resolve(new CoordinatorLoadTimeSlice(this.#clock)));
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#scheduled || this.#waiting.length === 0) return;
    this.#scheduled = true;
    this.#timers.soon(() => {
      this.#scheduled = false;
      this.#waiting.shift()?.();
      this.#schedule();
    });
  }
}

export class CoordinatorLoadTimeSlice {
  readonly #clock: Clock;
  readonly #endMs: number;
  #records = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#endMs = clock.monotonicMs() + SLICE_MS;
  }

  /** Counts one loaded record, and returns whether the time slice is used up. */
  isOver(): boolean {
    this.#records += 1;
    if (this.#records % RECORDS_PER_LOOK > 0) return false;
    return this.#records >= RECORDS_PER_SLICE || this.#clock.monotonicMs() >= this.#endMs;
  }
}
