/** The recent lag of the groups that this broker coordinates. It is in memory only, so a failover starts it anew. */
import type { GroupStatus } from './group-status.ts';

const POINTS_MAX = 90;
const TREND_MS = 60_000;

export interface LagPoint {
  readonly timeMs: number;
  readonly lag: number;
  readonly lagMs: number;
}

export interface GroupLag extends Omit<LagPoint, 'timeMs'> {
  readonly group: string;
  readonly topics: readonly string[];
  readonly stalls: number;
  readonly lagPerSecond: number | undefined;
  readonly caughtUpInMs: number | undefined;
  readonly history: readonly LagPoint[];
}

export class LagHistory {
  #groups: ReadonlyMap<string, GroupLag> = new Map();

  get groups(): ReadonlyMap<string, GroupLag> {
    return this.#groups;
  }

  /** Groups that are missing here are forgotten. */
  record(statuses: readonly GroupStatus[], timeMs: number): void {
    this.#groups = new Map(statuses.map((status) => [status.group, this.#next(status, timeMs)]));
  }

  #next({ group, partitions }: GroupStatus, timeMs: number): GroupLag {
    const before = this.#groups.get(group);
    // A leader that did not answer would look like progress.
    if (before !== undefined && partitions.some(({ log }) => log === undefined)) return before;
    const earlier = before?.history.slice(1 - POINTS_MAX) ?? [];
    const lag = partitions.reduce((sum, at) => sum + (at.lag ?? 0), 0);
    const lagMs = partitions.reduce((most, at) => Math.max(most, at.lagMs ?? 0), 0);
    const base = earlier.find((point) => point.timeMs >= timeMs - TREND_MS) ?? earlier.at(-1);
    const lagPerSecond = base && (1000 * (lag - base.lag)) / Math.max(1, timeMs - base.timeMs);
    return {
      group,
      lag,
      lagMs,
      lagPerSecond,
      caughtUpInMs:
        lagPerSecond !== undefined && lagPerSecond < 0
          ? Math.round((-1000 * lag) / lagPerSecond)
          : undefined,
      topics: [...new Set(partitions.map(({ topic }) => topic))],
      stalls: partitions.filter(({ stall }) => stall !== undefined).length,
      history: [...earlier, { timeMs, lag, lagMs }],
    };
  }
}
