/** Keeps handlers that never wait for I/O from blocking the event loop. */
import type { Timers } from '@relevo/base/ports';

/** After running handlers for this long without a break, the client yields to the event loop for network I/O. */
const TURN_MS = 4;

export class TimeSlicer {
  readonly #timers: Timers;
  readonly #onNext: () => void;
  #startMs: number | undefined;

  /** `onNext` is called once the event loop has handled pending I/O, so that handlers may start again. */
  constructor(timers: Timers, onNext: () => void) {
    this.#timers = timers;
    this.#onNext = onNext;
  }

  /** Whether handlers have used up their time slice. If so, start none until the event loop has run (`onNext`). */
  isSliceUsedUp(nowMs: number): boolean {
    return nowMs - (this.#startMs ?? nowMs) > TURN_MS;
  }

  /** Call it whenever a handler starts. The first call in an event-loop turn begins the handlers' time slice. */
  started(nowMs: number): void {
    if (this.#startMs !== undefined) return;
    this.#startMs = nowMs;
    this.#timers.soon(() => {
      this.#startMs = undefined;
      this.#onNext();
    });
  }
}
