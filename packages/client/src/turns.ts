/** Keeps handlers that never wait for I/O from blocking the event loop. */
import type { Timers } from '@relevo/base/ports';

/** Handlers run this long in a row. Then the event loop sends and receives messages. */
const TURN_MS = 4;

export class Turns {
  readonly #timers: Timers;
  readonly #onNext: () => void;
  #startMs: number | undefined;

  /** `onNext`: the event loop has run, so handlers may start again. */
  constructor(timers: Timers, onNext: () => void) {
    this.#timers = timers;
    this.#onNext = onNext;
  }

  /** True: start no handler before `onNext` is called. */
  isOver(nowMs: number): boolean {
    return nowMs - (this.#startMs ?? nowMs) > TURN_MS;
  }

  /** Call it when a handler starts. */
  started(nowMs: number): void {
    if (this.#startMs !== undefined) return;
    this.#startMs = nowMs;
    this.#timers.soon(() => {
      this.#startMs = undefined;
      this.#onNext();
    });
  }
}
