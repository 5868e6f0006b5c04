/** Notices that this broker has stood still. Its devices may have gone on elsewhere meanwhile, and left packets in its sockets. */
import { isMutated } from '@relevo/base/mutations';
import type { Ports, TimerHandle } from '@relevo/base/ports';

const TICK_MS = 250;
const STALL_MS = 1_000;
/** The time that the broker needs to read what has waited. */
const BACKLOG_MS = 1_000;

export class Stalls {
  readonly #deps: Pick<Ports, 'clock' | 'timers'>;
  #timer: TimerHandle | undefined;
  #awakeMs = 0;
  #startMs = -Infinity;
  #endMs = -Infinity;

  constructor(deps: Pick<Ports, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  /** When the last stall ended. Sockets may be served before timers, so it looks at the clock itself. */
  lastEndMs(): number {
    const nowMs = this.#deps.clock.monotonicMs();
    if (
      nowMs - this.#awakeMs > STALL_MS &&
      this.#timer !== undefined &&
      !isMutated('mqtt-stall-unnoticed')
    )
      [this.#startMs, this.#endMs] = [this.#awakeMs, nowMs];
    this.#awakeMs = nowMs;
    return this.#endMs;
  }

  /** The earliest time at which a packet may have arrived. */
  arrivalMs(readMs: number): number {
    return readMs < this.lastEndMs() + BACKLOG_MS ? Math.min(readMs, this.#startMs) : readMs;
  }

  watch(): void {
    this.lastEndMs();
    this.#timer = this.#deps.timers.after(TICK_MS, () => this.watch());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
