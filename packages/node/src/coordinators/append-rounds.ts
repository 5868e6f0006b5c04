/**
 * Schedules when the coordinators of a broker append their records. Each append costs a sync on
 * every replica, and messages between the brokers. So under load the coordinators append together,
 * once per round, and share that cost. A round ends when its appends are committed, or after
 * `roundMs`: a single caller never waits, and one slow partition delays the others only a little.
 */
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';

/** Appends a coordinator's pending records to its log, and calls `done` when all are committed or have failed. */
type Append = (done: () => void) => void;

export class AppendRounds {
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
