/**
 * Stores each mirror's failover point ("moment") in the metadata. That is the latest consistent
 * state of the source cluster that has been fully copied. A failover can roll the copy back to it.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '../image.ts';
import type { FailoverPointCommit } from './mirror-changes.ts';
import { isTopicStillMirrored, topicsOfMirror } from '../parts/mirrors.ts';
import type {
  MirrorDivergencePoint,
  MirroredTopic,
  MirrorFailoverPoint,
  TopicFailoverPoint,
} from '../parts/mirrors.ts';
import type { MetadataRecord } from '../records.ts';

export const NO_MIRROR_DIVERGENCE_POINT: MirrorDivergencePoint = {
  timeMs: -1,
  isConsistent: false,
  ends: [],
  stables: [],
  committed: [],
  timeline: undefined,
  savedTopic: '',
  savedRecords: 0,
  notes: [],
};

export const NO_FAILOVER_POINT: MirrorFailoverPoint = {
  kind: 'mirrorMoment',
  mirror: '',
  version: 0,
  timeMs: -1,
  committed: [],
  stateId: '0',
  stateChunks: 0,
  hasAllTopics: false,
};

/** When a failover rolls back to a time before a topic existed, these offsets truncate that topic to empty. */
export const EMPTY_TOPIC_FAILOVER_POINT: TopicFailoverPoint = {
  starts: [],
  stables: [0],
  ends: [0],
  isReached: true,
};

/** Whether a topic is newer than its mirror's failover point. Offsets that the source has reported list their starts. */
export const isEmptyTopicFailoverPoint = ({ starts }: TopicFailoverPoint): boolean =>
  starts.length === 0;

/** Builds an id for a mirror's snapshot of group state. It starts with the metadata log index, to order the ids. */
export const mirrorGroupSnapshotId = ({ index }: ClusterImage, unique: string): string =>
  `${index}-${unique}`;

/** Whether a mirror's snapshot of the source cluster's groups has been superseded, or its mirror was removed. */
export function isMirrorSnapshotObsolete(
  image: ClusterImage,
  mirror: string,
  stateId: string,
): boolean {
  const inUse = image.mirrors.has(mirror)
    ? (image.mirrorMoments.get(mirror) ?? NO_FAILOVER_POINT).stateId
    : mirrorGroupSnapshotId(image, '');
  return Number.parseInt(stateId, 10) < Number.parseInt(inUse, 10);
}

/** Returns metadata records that discard the rollback point of each mirror that no longer copies any topic. */
export const discardUnusedFailoverPoints = (image: ClusterImage): MetadataRecord[] =>
  [...image.mirrorMoments.values()]
    .filter(
      ({ mirror, timeMs }) =>
        timeMs >= 0 &&
        topicsOfMirror(image, mirror).every(
          ({ phase }) => phase === 'sealing' || phase === 'promoted',
        ),
    )
    .map(({ mirror, version }) => ({
      ...NO_FAILOVER_POINT,
      mirror,
      version: version + 1,
      stateId: mirrorGroupSnapshotId(image, ''),
    }));

/**
 * Stores a mirror's new failover point: the consistent state of the source cluster that a failover
 * would roll back to. Throws if the request is outdated, or a failover is running.
 */
export function commitFailoverPoint(
  image: ClusterImage,
  mirror: string,
  { moment, topics }: FailoverPointCommit,
): MetadataRecord[] {
  const entries = topicsOfMirror(image, mirror);
  const isLive = ({ topicId }: MirroredTopic): boolean => image.topicsById.has(topicId);
  const given = new Map(topics.map((one) => [one.topicId, one.moment]));
  // Detect a request that lowers the offsets to which a failover would truncate the topic, as a
  // deposed mirror coordinator might send. That is unsafe, because the log may already be compacted
  // up to the stored offsets.
  const goesBack = ({ topicId, moment: held }: MirroredTopic): boolean => {
    const next = given.get(topicId);
    return (
      next?.isReached === true && (held?.ends.some((end, at) => end > (next.ends[at] ?? 0)) ?? true)
    );
  };
  if (
    moment?.version !== (image.mirrorMoments.get(mirror) ?? NO_FAILOVER_POINT).version + 1 ||
    isMirrorSnapshotObsolete(image, mirror, moment.stateId) ||
    entries.some(
      (one) =>
        (isLive(one) && one.phase === 'rewinding') || (isTopicStillMirrored(one) && goesBack(one)),
    )
  )
    throw new ApiError('NOT_COORDINATOR', `the moment of mirror "${mirror}" has changed meanwhile`);
  // This cluster was the source, and is now becoming the mirror. Until it has caught up, a failover
  // returns it to its own last state. Topics that exist only because the other cluster created them
  // had no records in that state, so record them as empty.
  const rejoins = ({ topicId, phase }: MirroredTopic): boolean =>
    phase === 'rejoining' && given.has(topicId);
  if (entries.some(rejoins))
    for (const one of entries)
      if (isLive(one) && one.cut === undefined) given.set(one.topicId, EMPTY_TOPIC_FAILOVER_POINT);
  const changed = entries
    .filter((entry) => isTopicStillMirrored(entry) || rejoins(entry))
    .filter((entry) => given.has(entry.topicId) || !isLive(entry))
    .filter((entry) => JSON.stringify(entry.moment) !== JSON.stringify(given.get(entry.topicId)));
  return [
    { ...moment, kind: 'mirrorMoment', mirror },
    ...changed.map((entry) => ({ ...entry, moment: given.get(entry.topicId) })),
  ];
}

/**
 * Called when a mirror's topic filter changes. Marks the mirror's stored failover offsets as
 * incomplete, because the new filter may match topics for which no offsets were recorded.
 */
export function markFailoverPointIncomplete(image: ClusterImage, mirror: string): MetadataRecord[] {
  const moment = image.mirrorMoments.get(mirror);
  return moment?.hasAllTopics === true ? [{ ...moment, hasAllTopics: false }] : [];
}

/** Returns the offsets to which a failover truncates a mirrored topic. The lists are empty if none are known. */
export function failoverTruncationOf(
  mirror: MirrorFailoverPoint | undefined,
  { moment }: MirroredTopic,
): MirrorDivergencePoint {
  if (mirror === undefined) return NO_MIRROR_DIVERGENCE_POINT;
  const { timeMs, committed } = mirror;
  if (moment?.isReached !== true) return { ...NO_MIRROR_DIVERGENCE_POINT, timeMs };
  const { ends, stables } = moment;
  return { ...NO_MIRROR_DIVERGENCE_POINT, timeMs, committed, ends, stables, isConsistent: true };
}
