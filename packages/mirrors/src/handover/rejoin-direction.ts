/**
 * Checks that a rejoin runs at the site that the applications have left. That is normally the site
 * that was not promoted. After a drill it is the promoted one, and the logs look the same, so the
 * operator must say that it was a drill.
 */
import type { ClusterImage } from '@relevo/controller/image';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import type { TopicTimeline } from '@relevo/domain/timeline';
import type { DescribedTopic } from '@relevo/rpc/gen/cluster/mirror-source';
import { formatMessageWithNames } from '../copy-support.ts';

/** A topic that would rejoin, and the source's topic that it would follow. */
export type RejoinPair = readonly [own: LiveTopic, theirs: DescribedTopic];

/** Returns the blockers of a rejoin that would make the active site follow the other one. */
export function wrongSiteBlockers(
  image: ClusterImage,
  pairs: readonly RejoinPair[],
  endDrill: boolean,
): string[] {
  const namesOf = (some: readonly RejoinPair[]): string[] => some.map(([{ name }]) => name);
  const promoted = pairs.filter((pair) => isPromotedHere(image, pair));
  if (!endDrill)
    return formatMessageWithNames(
      'this site has taken over from the source, so run rejoin there. Only if the applications use the source, as in a drill, add --end-drill. These topics were promoted here',
      namesOf(promoted),
    );
  return formatMessageWithNames(
    'no drill has run here, so end it at the other site. If that has really taken over, leave out --end-drill. These topics were promoted there',
    promoted.length > 0 ? [] : namesOf(pairs.filter(isPromotedThere)),
  );
}

const isPromotedThere = ([own, theirs]: RejoinPair): boolean =>
  descends(theirs.timeline, topicTimelineOf(own));

function isPromotedHere({ mirroredTopics }: ClusterImage, pair: RejoinPair): boolean {
  const [own, theirs] = pair;
  // If the source was restored since the promotion, neither timeline descends from the other.
  const wasItsCopy = mirroredTopics.get(own.id)?.sourceTopicId === theirs.id;
  return descends(topicTimelineOf(own), theirs.timeline) || (wasItsCopy && !isPromotedThere(pair));
}

const descends = (child: TopicTimeline | undefined, parent: TopicTimeline | undefined): boolean =>
  child?.ancestors.some(({ id }) => id === parent?.id) === true;
