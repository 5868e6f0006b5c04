/**
 * Groups the log appends of a broker's coordinators into rounds, so that they share fsyncs and
 * replication messages. The next round starts once the previous round's appends are committed, so
 * an idle broker appends at once. It starts after `roundMs` at the latest, so that one slow
 * partition cannot hold up the others.
 */
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';

/** Appends a coordinator's pending records to its log, and calls `done` when all are committed or have failed. */
type Append = (done: () => void) => void;

export class CoordinatorAppendScheduler {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #roundMs: number;
  #waiting: Append[] = [];
  #round = { startedMs: 0, unfinished: 0 };
  #timer: TimerHandle | undefined;

  constructor(
    { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
    roundMs: number,
  ) {
    this.#roundMs = roundMs;
    this.#clock = clock;
    this.#timers = timers;
  }

  /**
   * Schedules `append` for the next round, in which all waiting coordinators append together. That
   * is at the end of this event-loop turn at the earliest.
   */
  next(append: Append): void {
    this.#waiting.push(append);
    if (this.#waiting.length > 1) return;
    const { startedMs, unfinished } = this.#round;
    const waitMs = startedMs + this.#roundMs - this.#clock.monotonicMs();
    if (unfinished === 0 || waitMs <= 0) this.#timers.soon(this.#run);
    else this.#timer = this.#timers.after(waitMs, this.#run);
  }

  readonly #run = (): void => {
    const waiting = this.#waiting;
    const round = { startedMs: this.#clock.monotonicMs(), unfinished: waiting.length };
    this.#waiting = [];
    this.#round = round;
    this.#timer = undefined;
    const done = (): void => {
      round.unfinished -= 1;
      if (this.#round.unfinished > 0 || this.#timer === undefined) return;
      this.#timer.cancel();
      this.#timer = undefined;
      this.#timers.soon(this.#run);
    };
    for (const append of waiting) append(done);
  };
}
