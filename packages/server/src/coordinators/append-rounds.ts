/**
 * When the coordinators of a broker append what they have decided. Each append costs a sync on every replica, and messages
 * between the brokers. So under load they append together, once per round, and the decisions of a round share that. After a
 * quiet moment, an append does not wait.
 */
import type { Clock, Timers } from '@relevo/base/ports';

export class AppendRounds {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #roundMs: number;
  #waiting: (() => void)[] = [];
  #lastMs = -Infinity;

  constructor(
    { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
    roundMs: number,
  ) {
    this.#roundMs = roundMs;
    this.#clock = clock;
    this.#timers = timers;
  }

  /** Calls `append` in the next round: at the end of this event-loop turn at the earliest. */
  next(append: () => void): void {
    this.#waiting.push(append);
    if (this.#waiting.length > 1) return;
    const waitMs = this.#lastMs + this.#roundMs - this.#clock.monotonicMs();
    if (waitMs <= 0) this.#timers.soon(this.#run);
    else this.#timers.after(waitMs, this.#run);
  }

  readonly #run = (): void => {
    this.#lastMs = this.#clock.monotonicMs();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const append of waiting) append();
  };
}
