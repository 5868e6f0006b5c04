/**
 * Judges by the true time when things go: records, tombstones, restore points, deleted topics and offsets that are deleted,
 * and jobs and ticks that run. None may go before its time, and each must go within a delay after it.
 *
 * The delay counts from the end of the latest fault. A pause of deletion moves both limits to its end.
 */

/** How far the cluster's time may be from the true time. */
export const CLUSTER_TIME_ERROR_TOLERANCE_MS = 1_000;

/** For each kind, how long after its time a thing may still be there, with the settings of `DataExpiryWorkload`. */
const DELAYS_MS = {
  record: 10_000,
  /** Its lifetime begins at its first compaction, and again at a restart. */
  tombstone: 25_000,
  'restore point': 10_000,
  'deleted topic': 5_000,
  'idle group': 10_000,
  'delayed job': 10_000,
  'back-off': 10_000,
  tick: 10_000,
};

export type ExpectedExpiryKind = keyof typeof DELAYS_MS;

/** These kinds run when they are due. All others are deleted. */
const RUNNING: ReadonlySet<ExpectedExpiryKind> = new Set(['delayed job', 'back-off', 'tick']);

/** `going`: some replicas have deleted it. */
export type ExpiringItemPresence = 'kept' | 'going' | 'gone';

export interface ExpectedExpiry {
  readonly kind: ExpectedExpiryKind;
  readonly name: string;
  /** It becomes due between these true times, because the call that made it took a while. */
  readonly earliestMs: number;
  readonly latestMs: number;
  readonly presence: () => ExpiringItemPresence;
}

export interface ExpiryPause {
  /** What was not due at this time must stay until `untilMs`. */
  readonly sinceMs: number;
  readonly untilMs: number;
  /** The pause may end this much after `untilMs`. Default: 0. */
  readonly slackMs?: number;
  /** What was due at this time must go in spite of the pause. Default: nothing must. */
  readonly catchUpMs?: number;
}

export class ExpiryTimingInvariantChecker {
  pause: ExpiryPause | undefined;
  /** The things that have not gone yet. */
  #items: ExpectedExpiry[] = [];
  #calmSinceMs = -Infinity;
  #faults = 0;
  readonly #nowMs: () => number;
  readonly #count: (what: string) => void;

  constructor(deps: { nowMs: () => number; count: (what: string) => void }) {
    this.#nowMs = deps.nowMs;
    this.#count = deps.count;
  }

  add(thing: ExpectedExpiry): void {
    this.#items.push(thing);
  }

  /** Whether something is still there that is due at `timeMs`. */
  hasDue(timeMs: number): boolean {
    return this.#items.some(({ latestMs }) => latestMs <= timeMs);
  }

  /** Nothing counts as late while `fault` lasts, nor within its delay afterwards. */
  async exemptDuring(fault: () => Promise<void> | void): Promise<void> {
    this.#faults++;
    await fault();
    this.#faults--;
    this.#calmSinceMs = this.#nowMs();
  }

  /** Stops judging the jobs and ticks so far. Without a right majority they follow a wrong clock. */
  forgetRunning(): void {
    this.#items = this.#items.filter(({ kind }) => !RUNNING.has(kind));
  }

  /** Returns the anomalies since the last call. */
  check(): string[] {
    const anomalies: string[] = [];
    const nowMs = this.#nowMs();
    this.#items = this.#items.filter((thing) => {
      const { kind, name } = thing;
      const presence = thing.presence();
      const [earlyMs, lateMs] = [this.#firstMs(thing) - nowMs, nowMs - this.#lastMs(thing)];
      if (presence !== 'kept' && earlyMs > CLUSTER_TIME_ERROR_TOLERANCE_MS)
        anomalies.push(`early ${kind}: ${name} went ${Math.round(earlyMs)} ms before its time`);
      else if (presence === 'gone') this.#count(`gone in time: ${kind}`);
      else if (this.#faults === 0 && lateMs > DELAYS_MS[kind])
        anomalies.push(`late ${kind}: ${name} is there ${Math.round(lateMs)} ms after its time`);
      else return true;
      return false;
    });
    return anomalies;
  }

  #firstMs({ kind, earliestMs }: ExpectedExpiry): number {
    const { pause } = this;
    const isHeld =
      pause && !RUNNING.has(kind) && earliestMs > pause.sinceMs + CLUSTER_TIME_ERROR_TOLERANCE_MS;
    return isHeld ? Math.max(earliestMs, pause.untilMs) : earliestMs;
  }

  #lastMs({ kind, latestMs }: ExpectedExpiry): number {
    const { untilMs = -Infinity, slackMs = 0, catchUpMs = -Infinity } = this.pause ?? {};
    // A tombstone's lifetime may have begun later than `latestMs` assumes.
    const mayWait = kind === 'tombstone' || (!RUNNING.has(kind) && latestMs > catchUpMs);
    return Math.max(latestMs, this.#calmSinceMs, mayWait ? untilMs + slackMs : -Infinity);
  }
}
