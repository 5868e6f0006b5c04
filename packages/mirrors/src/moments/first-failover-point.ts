/**
 * When a former primary cluster becomes a mirror, this saves its own end offsets, groups, queues
 * and MQTT sessions. If the new source fails before the mirror has caught up, a failover rolls back
 * to this snapshot (a "moment").
 *
 * This is not possible if the logs must be truncated, because the state refers to the removed
 * records.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import { NO_FAILOVER_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic, MirrorEntry } from '@relevo/controller/parts/mirrors';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { MirrorLink } from '../mirror-link.ts';
import type { MirrorMetadataWriter } from '../mirror-metadata-writer.ts';
import { replayLocalCoordinatorState } from '../state/own-state.ts';
import type { ReplayLocalStateDeps } from '../state/own-state.ts';
import type { FailoverPointSnapshotter } from './failover-point-snapshotter.ts';
import { MirroredStateWriter } from './stored-state.ts';
import type { MirroredStateStorageDeps } from './stored-state.ts';

export interface FirstFailoverPointDeps extends ReplayLocalStateDeps, MirroredStateStorageDeps {
  readonly changes: MirrorMetadataWriter;
  readonly sourceMoments: FailoverPointSnapshotter;
}

/**
 * Saves this cluster's end offsets and group state, so that a failover can roll back to them.
 * Idempotent. The logs must get no appends during the call, and must need no truncation.
 */
export async function saveFirstFailoverPoint(
  deps: FirstFailoverPointDeps,
  link: MirrorLink,
  { name, changeId }: Pick<MirrorEntry, 'name' | 'changeId'>,
  entries: readonly MirroredTopic[],
): Promise<void> {
  const image = deps.image();
  const before = image.mirrorMoments.get(name) ?? NO_FAILOVER_POINT;
  const timeMs = Math.max(...entries.map(({ cut }) => cut?.timeMs ?? -1));
  const hasOthers = topicsOfMirror(image, name).some(
    (one) => isTopicStillMirrored(one) && image.topicsById.has(one.topicId),
  );
  const hasMoment = before.timeMs === timeMs || (before.timeMs >= 0 && hasOthers);
  if (hasMoment || !entries.every((one) => wasHandedOver(image, one))) return;
  const own = await deps.sourceMoments.localFailoverPoint(entries.map((one) => one.name));
  if (!own.topics.every(({ isSettled }) => isSettled)) return;
  const state = await replayLocalCoordinatorState(deps, link, own, entries);
  const stored = await new MirroredStateWriter(name, deps).write(state).catch((error: unknown) => {
    // If there are too few brokers to store a failover point, start mirroring without one.
    const cause = error instanceof ApiError && error.cause;
    if (!(cause instanceof ApiError && cause.code === 'INVALID_REPLICATION_FACTOR')) throw error;
  });
  if (!stored) return;
  const value = {
    moment: {
      ...NO_FAILOVER_POINT,
      ...stored,
      version: before.version + 1,
      timeMs,
      hasAllTopics: true,
    },
    topics: own.topics.map(({ id: topicId, starts, stables, ends }) => ({
      topicId,
      moment: { starts, stables, ends, isReached: true },
    })),
  };
  const change = { case: 'moment', value } as const;
  await deps.changes.alter({ name, basis: changeId, id: changeId, change });
}

/** Whether the topic was first written in this cluster, and then moved to the cluster that is now the source. */
function wasHandedOver({ topicsById }: ClusterImage, { topicId, cut }: MirroredTopic): boolean {
  const topic = topicsById.get(topicId);
  if (topic === undefined || cut === undefined || cut.timeMs < 0) return false;
  return cut.timeline?.ancestors.at(-1)?.id === topicTimelineOf(topic).id;
}
