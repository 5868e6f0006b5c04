/**
 * Chooses the offsets to which a topic's logs are truncated. A mirrored topic neither compacts nor
 * uploads past its failover point, so a failover can truncate exactly there. A former primary that
 * becomes a mirror had no such limit, and may have to truncate further:
 *
 *   - Transactions that were open when the clusters diverged may have ended differently in each.
 *     Compaction and uploads depend on that outcome, so those transactions are fetched again.
 *   - If the log was compacted past the truncation offset, a truncated record may have replaced any
 *     earlier one. So the whole log is fetched again.
 *
 * A replica that is down is not asked. If it has compacted too far, it is rebuilt from its leader.
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { MirrorDivergencePoint } from '@relevo/controller/parts/mirrors';
import { ReplicationService as methods } from '@relevo/rpc/gen/cluster/replication';
import type { BrokerCalls } from '../broker-services.ts';

const DEADLINE_MS = 5_000;

export interface TruncationOffsetsDeps {
  readonly image: () => ClusterImage;
  readonly brokerCalls: BrokerCalls;
}

/**
 * Returns the offset to which each partition's log can safely be truncated: the one in `wanted`, or
 * a lower one. In both lists, -1 means no truncation. Retry if it rejects. The topic must be
 * waiting for its truncation, except in a dry run, for which `plannedCut` is given.
 */
export async function safeTruncationOffsets(
  deps: TruncationOffsetsDeps,
  topicId: Uuid,
  wanted: readonly number[],
  plannedCut?: MirrorDivergencePoint,
): Promise<number[]> {
  const image = deps.image();
  const [entry, topic] = [image.mirroredTopics.get(topicId), image.topicsById.get(topicId)];
  if (entry?.phase === 'rewinding') return [...wanted];
  const isForecast = plannedCut !== undefined;
  if ((entry?.phase !== 'rejoining' && !isForecast) || topic === undefined)
    throw new ApiError('LEADER_NOT_AVAILABLE', `topic ${topicId} awaits no rewind`);
  const holders = topic.partitions.flatMap(({ replicas }, at) =>
    (wanted[at] ?? -1) > 0 ? replicas : [],
  );
  const live = [...new Set(holders)].filter((id) => image.brokers.get(id)?.fenced === false);
  const answers = await Promise.all(
    live.map(async (broker) => {
      const { replicas } = await deps.brokerCalls.call(
        broker,
        methods.describeCompaction,
        { topicId, isForecast },
        DEADLINE_MS,
      );
      return replicas.map((replica) => ({ ...replica, broker }));
    }),
  );
  const all = answers.flat();
  return wanted.map((end, number) => {
    if (end <= 0) return end;
    const replicas = all.filter(({ partition }) => partition === number);
    const isLed = replicas.some(({ broker }) => broker === topic.partitions[number]?.leader);
    if (!isLed || archivePointerOf(image, topicId, number).seed !== undefined)
      throw new ApiError(
        'LEADER_NOT_AVAILABLE',
        `${topic.name}-${number} has no working leader yet`,
      );
    const reach = Math.max(...replicas.map((replica) => replica.reach));
    const usesOutcomes =
      image.archive !== undefined || reach > 0 || replicas.some((one) => one.isCompacted);
    const offset = usesOutcomes
      ? Math.min(end, (plannedCut ?? entry?.cut)?.stables[number] ?? end)
      : end;
    return reach > offset ? 0 : offset;
  });
}
