/**
 * A topic is outside its mirror's moment until its first copy has caught up. Otherwise one large
 * topic would take all others back to the time at which it was added.
 */
import { isEmptyTopicFailoverPoint } from '@relevo/controller/mirrors/mirror-moments';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import type { MirrorClusterProgress } from '../status.ts';

/** How long a moment waits for a first copy that is about to catch up, beyond the time that schemas take. */
const WAIT_MS = 5_000;

const isInside = ({ moment }: MirroredTopic): boolean =>
  moment?.isReached === true && !isEmptyTopicFailoverPoint(moment);

/**
 * Returns the topics that an exact moment of the age `ageMs` does not wait for. A topic that has
 * rejoined is no first copy. Nor are the topics of a mirror that has given its moment up.
 */
export function firstCopiesNotAwaited(
  entries: readonly MirroredTopic[],
  { hadMoment, ageMs }: { readonly hadMoment: boolean; readonly ageMs: number },
  progress: MirrorClusterProgress,
): MirroredTopic[] {
  const hasMoment = entries.some(isInside);
  if (hadMoment && !hasMoment) return [];
  return entries
    .filter((one) => !isInside(one) && one.cut === undefined)
    .filter((one) => ageMs >= WAIT_MS || (hasMoment && !hasPassedHold(one, progress)));
}

/** Whether the copy has reached the earlier offsets of the source at which its compaction is held. */
export const hasPassedHold = (
  { topicId, moment }: MirroredTopic,
  { partitionAt }: MirrorClusterProgress,
): boolean =>
  (moment?.ends ?? []).every(
    (end, at) => end <= (partitionAt(topicId, at)?.endOffset ?? 0) || end === 0,
  );
