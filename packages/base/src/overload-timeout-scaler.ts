/**
 * Lengthens a node's failure-detection timeouts while the node is overloaded, so that it does not
 * mistake its own slowness for dead peers ("Lifeguard", Dadgar et al., 2018).
 *
 * A timer that fires late reveals a stall of the event loop. Recent stalls are added up, because a
 * call between nodes takes many event-loop turns, so even short stalls can delay it by seconds.
 */
import type { InjectableIoPorts, Timers } from './ports.ts';

/** The event loop counts as stalled if a timer fires more than this late. */
const STALL_MS = 50;
/** How many of the longest event-loop stalls are ignored as outliers when judging whether the node is overloaded. */
const STALLS_IGNORED = 2;
/** Converts recent event-loop stalls to a factor for timeouts: stalls that add up to 3 × `STEP_MS` triple them. */
const STEP_MS = 150;
/** A stall is forgotten after this time. */
const WINDOW_MS = 20_000;
/** The largest factor by which a node lengthens its timeouts while its event loop has only short stalls. */
const SHORT_STALLS_FACTOR_MAX = 8;
const LONG_STEP_MS = 75;
const FACTOR_MAX = 24;
/** For this long after an event-loop stall, election timeouts are multiplied by at least `ONSET_FACTOR`. */
const ONSET_MS = 1_000;
const ONSET_FACTOR = 4;
/** A node logs a warning once event-loop stalls have made it lengthen its timeouts by this factor. */
const FACTOR_LOGGED = 4;

export interface OverloadTimeoutScalerDeps {
  /** Lengthens timeouts while this node is overloaded. If it is missing, timeouts are fixed. */
  readonly localHealth?: OverloadTimeoutScaler;
}

/** Lengthens a failure-detection timeout while this node is overloaded. Do not use it where safety is at stake. */
export const overloadAdjustedTimeoutMs = (
  { localHealth }: OverloadTimeoutScalerDeps,
  timeoutMs: number,
): number => timeoutMs * (localHealth?.timeoutFactor ?? 1);

type Deps = Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'>;

export class OverloadTimeoutScaler {
  /** Timers that also measure how late they fire, to detect stalls of the event loop. */
  readonly timers: Timers;
  readonly #deps: Deps;
  /** The recent event-loop stalls, oldest first. They do not overlap, so `WINDOW_MS` limits their number. */
  readonly #stalls: { readonly endMs: number; readonly lateMs: number }[] = [];
  #factor = 1;
  #hasWarned = false;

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

  /** The multiplier for failure-detection timeouts: 1 while this node is healthy, and up to 24 under overload. */
  get timeoutFactor(): number {
    return this.#factor;
  }

  /** The factor by which election timeouts are lengthened. A single event-loop stall is enough to raise it. */
  get electionFactor(): number {
    const sinceMs = this.#deps.clock.monotonicMs() - (this.#stalls.at(-1)?.endMs ?? -Infinity);
    return sinceMs < ONSET_MS ? Math.max(this.#factor, ONSET_FACTOR) : this.#factor;
  }

  /** How long the event loop was blocked between two times. Stalls older than `WINDOW_MS` are forgotten. */
  stalledMs(sinceMs: number, untilMs: number = Infinity): number {
    return this.#stalls.reduce(
      (sum, { endMs, lateMs }) =>
        sum + Math.max(0, Math.min(endMs, untilMs) - Math.max(endMs - lateMs, sinceMs)),
      0,
    );
  }

  #observe(dueMs: number, nowMs: number): void {
    const stalls = this.#stalls;
    // One event-loop stall delays many timers. To count it only once, ignore the part of this
    // timer's delay that the last recorded stall already covers.
    const lateMs = nowMs - Math.max(dueMs, stalls.at(-1)?.endMs ?? -Infinity);
    if (lateMs > STALL_MS) stalls.push({ endMs: nowMs, lateMs });
    while (nowMs - (stalls[0]?.endMs ?? nowMs) > WINDOW_MS) stalls.shift();
    const excessesMs = stalls
      .map((stall) => stall.lateMs - STALL_MS)
      .sort((a, b) => b - a)
      .slice(STALLS_IGNORED);
    const lostMs = excessesMs.reduce((sum, ms) => sum + ms, 0);
    const most = Math.max(SHORT_STALLS_FACTOR_MAX, (excessesMs[0] ?? 0) / LONG_STEP_MS);
    this.#factor = Math.max(1, Math.min(lostMs / STEP_MS, most, FACTOR_MAX));
    const { logger } = this.#deps;
    if (!this.#hasWarned && this.#factor >= FACTOR_LOGGED) {
      this.#hasWarned = true;
      logger.warn('this node stalls repeatedly: it waits longer for other nodes', {
        do: 'check whether the machine has enough CPU and memory',
      });
    } else if (this.#hasWarned && this.#factor === 1) {
      this.#hasWarned = false;
      logger.info('this node no longer stalls: its timeouts are back to normal');
    }
  }
}
