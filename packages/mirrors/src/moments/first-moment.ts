/**
 * Makes a switch the first moment of the site that rejoins. That site has stood still since, so its
 * own groups, queues and sessions fit its records. They are stored before they begin to follow the
 * new source, and a failover can go back to them while the copy is still catching up.
 *
 * A rejoin that removes records has no such moment, because the state here counts on those records.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import { NO_MOMENT } from '@relevo/controller/mirror-moments';
import { followsSource, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic, MirrorEntry } from '@relevo/controller/parts/mirrors';
import { timelineOf } from '@relevo/controller/topic-image';
import type { Link } from '../link.ts';
import type { MetadataChanges } from '../metadata-changes.ts';
import { readOwnState } from '../state/own-state.ts';
import type { OwnStateDeps } from '../state/own-state.ts';
import type { SourceMoments } from './source-moments.ts';
import { StateWriter } from './stored-state.ts';
import type { StoredStateDeps } from './stored-state.ts';

export interface FirstMomentDeps extends OwnStateDeps, StoredStateDeps {
  readonly changes: MetadataChanges;
  readonly sourceMoments: SourceMoments;
}

/** Takes the rejoining topics, whose logs must stand still and keep all records. It can be repeated. */
export async function keepFirstMoment(
  deps: FirstMomentDeps,
  link: Link,
  { name, changeId }: Pick<MirrorEntry, 'name' | 'changeId'>,
  entries: readonly MirroredTopic[],
): Promise<void> {
  const image = deps.image();
  const before = image.mirrorMoments.get(name) ?? NO_MOMENT;
  const timeMs = Math.max(...entries.map(({ cut }) => cut?.timeMs ?? -1));
  const hasOthers = topicsOfMirror(image, name).some(
    (one) => followsSource(one) && image.topicsById.has(one.topicId),
  );
  const hasMoment = before.timeMs === timeMs || (before.timeMs >= 0 && hasOthers);
  if (hasMoment || !entries.every((one) => wasHandedOver(image, one))) return;
  const own = await deps.sourceMoments.ownMoment(entries.map((one) => one.name));
  if (!own.topics.every(({ isSettled }) => isSettled)) return;
  const state = await readOwnState(deps, link, own, entries);
  const stored = await new StateWriter(name, deps).write(state).catch((error: unknown) => {
    // With too few brokers no moment can be stored at all, and the copy must not wait for them.
    const cause = error instanceof ApiError && error.cause;
    if (!(cause instanceof ApiError && cause.code === 'INVALID_REPLICATION_FACTOR')) throw error;
  });
  if (!stored) return;
  const value = {
    moment: { ...NO_MOMENT, ...stored, version: before.version + 1, timeMs, hasAllTopics: true },
    topics: own.topics.map(({ id: topicId, starts, stables, ends }) => ({
      topicId,
      moment: { starts, stables, ends, isReached: true },
    })),
  };
  const change = { case: 'moment', value } as const;
  await deps.changes.alter({ name, basis: changeId, id: changeId, change });
}

/** Whether the source has taken the topic over from here. After a drill, the work done here must not count. */
function wasHandedOver({ topicsById }: ClusterImage, { topicId, cut }: MirroredTopic): boolean {
  const topic = topicsById.get(topicId);
  if (topic === undefined || cut === undefined || cut.timeMs < 0) return false;
  return cut.timeline?.ancestors.at(-1)?.id === timelineOf(topic).id;
}
