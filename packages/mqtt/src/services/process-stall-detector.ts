/**
 * Detects pauses (stalls) of this broker's process. During one, devices may have reconnected to
 * other brokers, and left stale packets in this broker's sockets.
 */
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';

const TICK_MS = 250;
const STALL_MS = 1_000;
/**
 * The time that the broker needs after a stall to read the packets that have waited in its sockets.
 */
const BACKLOG_MS = 1_000;

export class ProcessStallDetector {
  readonly #deps: Pick<InjectableIoPorts, 'clock' | 'timers'>;
  #timer: TimerHandle | undefined;
  #awakeMs = 0;
  #startMs = -Infinity;
  #endMs = -Infinity;

  constructor(deps: Pick<InjectableIoPorts, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  /**
   * Returns when this process last woke from a freeze (stall). It first checks for a new one,
   * because after a freeze, socket events may run before the timer that detects it.
   */
  lastEndMs(): number {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - this.#awakeMs > STALL_MS && this.#timer !== undefined)
      [this.#startMs, this.#endMs] = [this.#awakeMs, nowMs];
    this.#awakeMs = nowMs;
    return this.#endMs;
  }

  /**
   * Returns the earliest time at which a packet that was read at `readMs` may have arrived. If the
   * process was frozen just before, the packet may have waited in the socket since the freeze
   * began.
   */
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
