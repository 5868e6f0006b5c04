/** The recent lag of the groups that this broker coordinates. It is in memory only, so a failover starts it anew. */
import { totalLag } from '@relevo/domain/group-lag';
import { consumerProblemsOf } from '@relevo/domain/reader-report';
import type { GroupLag } from '@relevo/node/peers/calls/inspection';
import type { GroupStatus } from './group-status.ts';

const POINTS_MAX = 90;
const TREND_MS = 60_000;

export class LagHistory {
  #groups: ReadonlyMap<string, GroupLag> = new Map();

  get groups(): ReadonlyMap<string, GroupLag> {
    return this.#groups;
  }

  /** Adds a point to the history of each group. Groups that are not in `statuses` are forgotten. */
  record(statuses: readonly GroupStatus[], timeMs: number): void {
    this.#groups = new Map(statuses.map((status) => [status.group, this.#next(status, timeMs)]));
  }

  #next({ group, members, partitions }: GroupStatus, timeMs: number): GroupLag {
    const before = this.#groups.get(group);
    const total = { ...totalLag(partitions), cause: consumerProblemsOf(members)[0]?.cause };
    const { lag, maxLag, lagMs, unavailablePartitions } = total;
    // Add no sample to the lag history if a partition's leader did not answer: without that
    // partition's lag, the total would drop, and look like progress.
    if (before !== undefined && unavailablePartitions > 0)
      return { ...before, ...total, lagPerSecond: undefined, caughtUpInMs: undefined };
    const earlier = before?.history.slice(1 - POINTS_MAX) ?? [];
    // Compute the trend from `maxLag`, which includes partitions without a committed offset. `lag`
    // omits those, so it jumps at a partition's first commit, as if the group were falling behind.
    const unread = maxLag ?? lag;
    const base = earlier.find((point) => point.timeMs >= timeMs - TREND_MS) ?? earlier.at(-1);
    const lagPerSecond =
      base && (1000 * (unread - (base.maxLag ?? base.lag))) / Math.max(1, timeMs - base.timeMs);
    return {
      group,
      ...total,
      lagPerSecond,
      caughtUpInMs:
        lagPerSecond !== undefined && lagPerSecond < 0
          ? Math.round((-1000 * unread) / lagPerSecond)
          : undefined,
      topics: [...new Set(partitions.map(({ topic }) => topic))],
      history: [...earlier, { timeMs, lag, maxLag, lagMs }],
    };
  }
}
