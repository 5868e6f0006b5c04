/** An instance's periodic jobs: advancing the time of idle partitions, and purging repartition topics. */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import type { Admin } from '@relevo/client';
import type { TransactionalMember } from '@relevo/client/internal';
import { freshestPeerEventTimeLagMs, idleInputPartitions } from '../task/idle-inputs.ts';
import type { InputTopicCommitMetadata } from '../task/idle-inputs.ts';
import type { StreamTask } from '../task/task.ts';
import type { TopologyPlan } from '../topology/plan.ts';

export interface StreamsMaintenanceDeps {
  readonly plan: TopologyPlan;
  readonly admin: Admin;
  readonly member: TransactionalMember;
  readonly signal: AbortSignal;
  tasks(): readonly StreamTask[];
}

const QUIET_INTERVAL_MAX_MS = 1_000;
/** A longer gap between two checks for idle partitions means that the cluster was down, or this process paused. */
const OUTAGE_MS = 3_000;
const PURGE_INTERVAL_MS = 30_000;

/**
 * Periodically advances the event time of idle partitions, so that they do not keep windows open.
 * It first reads how far the other partitions have got, and only then checks that the idle one has
 * no new records. That way, event time never passes an unread record. After a cluster outage, the
 * idle timeout starts over, because producers may still have buffered records.
 */
export function advanceIdlePartitionEventTime(deps: StreamsMaintenanceDeps): void {
  const { plan, admin, member, signal } = deps;
  const { idleMs } = plan.graph.settings;
  if (idleMs === Infinity || plan.timePeers.size === 0) return;
  let committed: readonly InputTopicCommitMetadata[] = [];
  let answeredMs = Date.now();
  let healthySinceMs = answeredMs;
  void runPeriodically(
    deps,
    Math.min(QUIET_INTERVAL_MAX_MS, idleMs / 2),
    'could not look for quiet partitions',
    async () => {
      const sinceMs = Date.now() - idleMs;
      const inputs = idleInputPartitions(plan, deps.tasks(), sinceMs);
      for (const topic of new Set(inputs.map(({ source }) => source.topic))) {
        const own = new Map(
          inputs
            .filter(({ source }) => source.topic === topic)
            .map((input) => [input.source.partition, input]),
        );
        const ends = await admin.listOffsets({
          topic,
          partitions: [...own.keys()],
          signal,
          timeoutMs: OUTAGE_MS,
        });
        if (Date.now() - answeredMs > OUTAGE_MS) healthySinceMs = Date.now();
        if (healthySinceMs > sinceMs) continue;
        const delayMs = freshestPeerEventTimeLagMs(plan, topic, committed);
        for (const { partition, offset: endOffset } of ends) {
          const input = own.get(partition);
          if (input !== undefined) input.quiet = { endOffset, sinceMs, peersDelayMs: delayMs };
        }
      }
      answeredMs = Date.now();
      committed = inputs.length > 0 ? await member.groupOffsets() : [];
    },
  );
}

/** Deletes the records of repartition topics below the committed offsets. */
export function purgeRepartitionTopics(deps: StreamsMaintenanceDeps): void {
  const { plan, admin, member, signal } = deps;
  const purged = new Map<string, number>();
  void runPeriodically(
    deps,
    PURGE_INTERVAL_MS,
    'could not delete the read records of a repartition topic',
    async () => {
      const own = member
        .assignment()
        .filter(({ topic }) => plan.topics.get(topic)?.role === 'repartition');
      if (own.length === 0) return;
      for (const { topic, partition, offset } of await member.groupOffsets()) {
        const name = `${topic}-${partition}`;
        if (
          purged.get(name) === offset ||
          !own.some((each) => each.topic === topic && each.partition === partition)
        )
          continue;
        await admin.deleteRecords({ topic, partitions: [partition], before: offset, signal });
        purged.set(name, offset);
      }
    },
  );
}

export async function runPeriodically(
  { member, signal }: StreamsMaintenanceDeps,
  intervalMs: number,
  failure: string,
  round: () => Promise<void>,
): Promise<void> {
  for (let failedInARow = 0; !signal.aborted;) {
    try {
      await sleep(intervalMs, undefined, { signal });
      await round();
      failedInARow = 0;
    } catch (error) {
      if (!signal.aborted && failedInARow++ % 100 === 1)
        member.logger.warn(failure, { why: errorMessageOf(error) });
    }
  }
}
