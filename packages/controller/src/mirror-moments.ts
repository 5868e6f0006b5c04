/**
 * The controller's part in a mirror's moments. A moment is a state of the source that the copy can
 * go back to in a failover; `@relevo/mirrors` finds them, and the metadata has the latest.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from './image.ts';
import type { MomentCommit } from './mirror-changes.ts';
import { followsSource, topicsOfMirror } from './parts/mirrors.ts';
import type { Cut, MirroredTopic, MirrorMoment, TopicMoment } from './parts/mirrors.ts';
import type { MetadataRecord } from './records.ts';

export const NO_CUT: Cut = {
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

export const NO_MOMENT: MirrorMoment = {
  kind: 'mirrorMoment',
  mirror: '',
  version: 0,
  timeMs: -1,
  committed: [],
  stateId: '0',
  stateChunks: 0,
  hasAllTopics: false,
};

/** The offsets to fail over to for a topic that was created after the mirror's failover point. */
export const EMPTY_AT_MOMENT: TopicMoment = {
  starts: [0],
  stables: [0],
  ends: [0],
  isReached: true,
};

/** Builds the id for a snapshot of a mirror source's coordinator state. The metadata index orders these ids. */
export const stateIdAt = ({ index }: ClusterImage, unique: string): string => `${index}-${unique}`;

/** Whether a snapshot of the source cluster's coordinator state is older than any that a failover could use. */
export function isObsoleteState(image: ClusterImage, mirror: string, stateId: string): boolean {
  const inUse = image.mirrors.has(mirror)
    ? (image.mirrorMoments.get(mirror) ?? NO_MOMENT).stateId
    : stateIdAt(image, '');
  return Number.parseInt(stateId, 10) < Number.parseInt(inUse, 10);
}

/** Returns records that clear the failover point of each mirror that has stopped copying all of its topics. */
export const unusedMoments = (image: ClusterImage): MetadataRecord[] =>
  [...image.mirrorMoments.values()]
    .filter(
      ({ mirror, timeMs }) =>
        timeMs >= 0 &&
        topicsOfMirror(image, mirror).every(
          ({ phase }) => phase === 'sealing' || phase === 'promoted',
        ),
    )
    .map(({ mirror, version }) => ({
      ...NO_MOMENT,
      mirror,
      version: version + 1,
      stateId: stateIdAt(image, ''),
    }));

/** Stores a mirror's new failover point ("moment"). Throws while a failover to the current one is running. */
export function commitMoment(
  image: ClusterImage,
  mirror: string,
  { moment, topics }: MomentCommit,
): MetadataRecord[] {
  const entries = topicsOfMirror(image, mirror);
  const isLive = ({ topicId }: MirroredTopic): boolean => image.topicsById.has(topicId);
  const given = new Map(topics.map((one) => [one.topicId, one.moment]));
  // Detect a failover point with lower offsets than the stored one, which a deposed mirror
  // coordinator may send. Compaction may already have removed records that it needs.
  const goesBack = ({ topicId, moment: held }: MirroredTopic): boolean => {
    const next = given.get(topicId);
    return (
      next?.isReached === true && (held?.ends.some((end, at) => end > (next.ends[at] ?? 0)) ?? true)
    );
  };
  if (
    moment?.version !== (image.mirrorMoments.get(mirror) ?? NO_MOMENT).version + 1 ||
    isObsoleteState(image, mirror, moment.stateId) ||
    entries.some(
      (one) => (isLive(one) && one.phase === 'rewinding') || (followsSource(one) && goesBack(one)),
    )
  )
    throw new ApiError('NOT_COORDINATOR', `the moment of mirror "${mirror}" has changed meanwhile`);
  // When a former source cluster becomes the mirror (a rejoin), its own state is the first failover
  // point. Topics that it has only received from the other cluster count as empty at that point.
  const rejoins = ({ topicId, phase }: MirroredTopic): boolean =>
    phase === 'rejoining' && given.has(topicId);
  if (entries.some(rejoins))
    for (const one of entries)
      if (isLive(one) && one.cut === undefined) given.set(one.topicId, EMPTY_AT_MOMENT);
  const changed = entries
    .filter((entry) => followsSource(entry) || rejoins(entry))
    .filter((entry) => given.has(entry.topicId) || !isLive(entry))
    .filter((entry) => JSON.stringify(entry.moment) !== JSON.stringify(given.get(entry.topicId)));
  return [
    { ...moment, kind: 'mirrorMoment', mirror },
    ...changed.map((entry) => ({ ...entry, moment: given.get(entry.topicId) })),
  ];
}

/** Clears `hasAllTopics` when a mirror's topic selection changes, as it may now match long-existing topics. */
export function selectionChanged(image: ClusterImage, mirror: string): MetadataRecord[] {
  const moment = image.mirrorMoments.get(mirror);
  return moment?.hasAllTopics === true ? [{ ...moment, hasAllTopics: false }] : [];
}

/** Returns the offsets to which a failover truncates the topic; none if it has no usable failover point. */
export function cutAt(mirror: MirrorMoment | undefined, { moment }: MirroredTopic): Cut {
  if (mirror === undefined) return NO_CUT;
  const { timeMs, committed } = mirror;
  if (moment?.isReached !== true) return { ...NO_CUT, timeMs };
  const { ends, stables } = moment;
  return { ...NO_CUT, timeMs, committed, ends, stables, isConsistent: true };
}
