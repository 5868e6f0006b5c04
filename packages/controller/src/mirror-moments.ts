/**
 * The controller's part in a mirror's moments. A moment is a state of the source that the copy can
 * go back to in a failover; `@relevo/mirrors` finds them, and the metadata has the latest.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from './image.ts';
import type { MomentCommit } from './mirror-changes.ts';
import { followsSource, topicsOfMirror } from './parts/mirrors.ts';
import type { Cut, MirroredTopic, MirrorMoment } from './parts/mirrors.ts';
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

/** Replaces a mirror's moment. That is refused while a failover still needs the present one. */
export function commitMoment(
  image: ClusterImage,
  mirror: string,
  { moment, topics }: MomentCommit,
): MetadataRecord[] {
  const entries = topicsOfMirror(image, mirror);
  const live = entries.filter(({ topicId }) => image.topicsById.has(topicId));
  if (
    moment?.version !== (image.mirrorMoments.get(mirror)?.version ?? 0) + 1 ||
    live.some(({ phase }) => phase === 'rewinding')
  )
    throw new ApiError('NOT_COORDINATOR', `the moment of mirror "${mirror}" has changed meanwhile`);
  const given = new Map(topics.map((one) => [one.topicId, one.moment]));
  const changed = entries
    .filter(followsSource)
    .filter((entry) => JSON.stringify(entry.moment) !== JSON.stringify(given.get(entry.topicId)));
  return [
    { ...moment, kind: 'mirrorMoment', mirror },
    ...changed.map((entry) => ({ ...entry, moment: given.get(entry.topicId) })),
  ];
}

/** Notes that the mirror may now add topics that are older than its moment. */
export function selectionChanged(image: ClusterImage, mirror: string): MetadataRecord[] {
  const moment = image.mirrorMoments.get(mirror);
  return moment?.hasAllTopics === true ? [{ ...moment, hasAllTopics: false }] : [];
}

/** Returns where a failover cuts the topic. Without a moment of its own, it keeps all records. */
export function cutAt(mirror: MirrorMoment | undefined, { moment }: MirroredTopic): Cut {
  if (mirror === undefined) return NO_CUT;
  const { timeMs, committed } = mirror;
  if (moment?.isReached !== true) return { ...NO_CUT, timeMs };
  const { ends, stables } = moment;
  return { ...NO_CUT, timeMs, committed, ends, stables, isConsistent: true };
}
