/**
 * A node's `Clock`: the machine's clock plus a correction, which the `ClockSynchronizer` sets.
 *
 *   state    │ becomes │ when
 *   ─────────┼─────────┼──────────────────────────────────────────────────────────────────────────
 *   starting │ settled │ `settle` is called
 *   settled  │ jumped  │ a reading finds that the machine's clock has left the monotonic one, or
 *            │         │ `unsettle` is called
 *   jumped   │ settled │ `settle` is called. Until then, the time goes on as if nothing had jumped
 */
import type { Clock } from '@relevo/base/ports';
import { clocksAgree } from './vote.ts';

/** Smaller changes of the correction are errors of measurement, and would only make the time jitter. */
const CORRECTION_STEP_MIN_MS = 1000;

export class ClusterClock implements Clock {
  readonly host: Clock;
  #state: 'starting' | 'settled' | 'jumped' = 'starting';
  /** The origin of the machine's clock when the time was last settled. */
  #hostOriginMs = 0;
  #correctionMs = 0;
  #onJump: (byMs: number) => void = () => undefined;
  readonly #waiters: (() => void)[] = [];

  constructor(host: Clock) {
    this.host = host;
  }

  monotonicMs(): number {
    return this.host.monotonicMs();
  }

  wallMs(): number {
    const hostMs = this.#readHost();
    if (this.#state === 'jumped') return Math.floor(this.originMs + this.monotonicMs());
    return hostMs + this.#correctionMs;
  }

  isSettled(): boolean {
    this.#readHost();
    return this.#state === 'settled';
  }

  untilSettled(): Promise<void> {
    if (this.isSettled()) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** The date at which the monotonic clock was zero, by the time that was last settled. */
  get originMs(): number {
    return this.#hostOriginMs + this.#correctionMs;
  }

  /** Sets the one listener for jumps of the machine's clock. It runs inside a reading, and may call `settle`. */
  onJump(listener: (byMs: number) => void): void {
    this.#onJump = listener;
  }

  /** Makes a settled time unsettled, as a jump does. */
  unsettle(): void {
    if (this.#state === 'settled') this.#state = 'jumped';
  }

  /** Takes the time `originMs`, given that the machine's clock has the origin `hostOriginMs`. */
  settle(originMs: number, hostOriginMs: number): void {
    const correctionMs = Math.round(originMs - hostOriginMs);
    const isJitter = Math.abs(correctionMs - this.#correctionMs) < CORRECTION_STEP_MIN_MS;
    if (!isJitter || correctionMs === 0) this.#correctionMs = correctionMs;
    this.#hostOriginMs = hostOriginMs;
    this.#state = 'settled';
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  #readHost(): number {
    const hostMs = this.host.wallMs();
    if (this.#state !== 'settled') return hostMs;
    const hostOriginMs = hostMs - this.host.monotonicMs();
    if (!clocksAgree(hostOriginMs, this.#hostOriginMs)) {
      this.#state = 'jumped';
      this.#onJump(hostOriginMs - this.#hostOriginMs);
    }
    return hostMs;
  }
}
