/**
 * A node that stalls again and again cannot tell a dead peer from its own slowness, and its peers
 * may share its machine. So it waits longer before it gives up on them (local health in
 * "Lifeguard", Dadgar et al., 2018). It measures stalls by how late its timers run.
 */
import type { Ports, Timers } from '@relevo/base/ports';

/** A timer that is later than this shows a stall. The default timeouts cope with shorter ones. */
const STALL_MS = 200;
/** Fewer stalls than this change nothing. */
const STALLS_MIN = 3;
/** A stall is forgotten after this time. */
const WINDOW_MS = 20_000;
const FACTOR_MAX = 8;

export interface LocalHealthDeps {
  /** Without it, timeouts are fixed. */
  readonly localHealth?: LocalHealth;
}

/** A timeout for failure detection, as it applies now. Safety must not depend on it. */
export const stretched = ({ localHealth }: LocalHealthDeps, timeoutMs: number): number =>
  timeoutMs * (localHealth?.timeoutFactor ?? 1);

type Deps = Pick<Ports, 'clock' | 'timers' | 'logger'>;

export class LocalHealth {
  /** Timers whose lateness is measured. */
  readonly timers: Timers;
  readonly #deps: Deps;
  /** Oldest first. They do not overlap, so the window limits their number. */
  readonly #stalls: { readonly endMs: number; readonly lateMs: number }[] = [];
  #factor = 1;

  constructor(deps: Deps) {
    const { clock, timers } = deps;
    this.#deps = deps;
    this.timers = {
      soon: (run) => timers.soon(run),
      after: (delayMs, run) => {
        const dueMs = clock.monotonicMs() + delayMs;
        return timers.after(delayMs, () => {
          this.#observe(dueMs, clock.monotonicMs());
          run();
        });
      },
    };
  }

  /** From 1 (healthy) to 8. */
  get timeoutFactor(): number {
    return this.#factor;
  }

  #observe(dueMs: number, nowMs: number): void {
    const stalls = this.#stalls;
    // One stall makes many timers late, and counts once.
    const lateMs = nowMs - Math.max(dueMs, stalls.at(-1)?.endMs ?? -Infinity);
    if (lateMs > STALL_MS) stalls.push({ endMs: nowMs, lateMs });
    while (nowMs - (stalls[0]?.endMs ?? nowMs) > WINDOW_MS) stalls.shift();
    const before = this.#factor;
    this.#factor = 1;
    if (stalls.length >= STALLS_MIN) {
      // The longest one may be a single freeze.
      const [, secondMs = STALL_MS] = stalls.map((stall) => stall.lateMs).sort((a, b) => b - a);
      this.#factor = Math.min(secondMs / STALL_MS, FACTOR_MAX);
    }
    const { logger } = this.#deps;
    if (before === 1 && this.#factor > 1) {
      logger.warn('this node stalls repeatedly: it waits longer for other nodes', {
        do: 'check whether the machine has enough CPU and memory',
      });
    } else if (before > 1 && this.#factor === 1) {
      logger.info('this node no longer stalls: its timeouts are back to normal');
    }
  }
}
