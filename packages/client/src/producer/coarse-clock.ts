/** A clock that is read only once for a burst of records: reading it costs as much as encoding one. */
import type { Clock } from '@relevo/base/ports';

/** How many times the cached time is used before the clock is read again. */
const USES_MAX = 64;

export class CoarseClock {
  readonly #clock: Clock;
  readonly #kind: 'wallMs' | 'monotonicMs';
  #nowMs = 0;
  #usesLeft = 0;
  #isFresh = false;

  constructor(clock: Clock, kind: 'wallMs' | 'monotonicMs' = 'wallMs') {
    this.#clock = clock;
    this.#kind = kind;
  }

  nowMs(): number {
    if (this.#usesLeft === 0) this.#read();
    this.#usesLeft--;
    return this.#nowMs;
  }

  #read(): void {
    this.#nowMs = this.#clock[this.#kind]();
    this.#usesLeft = USES_MAX;
    if (this.#isFresh) return;
    this.#isFresh = true;
    // Invalidate the cached time once the currently running synchronous code has finished.
    void Promise.resolve().then(() => {
      this.#isFresh = false;
      this.#usesLeft = 0;
    });
  }
}
