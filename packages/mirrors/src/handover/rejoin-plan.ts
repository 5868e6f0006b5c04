/**
 * Plans a rejoin, in which a former primary cluster becomes a mirror of the one that took over.
 * Finds the topics that both clusters have, and the offsets at which their logs diverge.
 */
import { Semaphore } from '@relevo/base/semaphore';
import { STRANDED_TOPIC_PREFIX } from '@relevo/domain/stranded-topics';
import type { MirroredTopicTransition } from '@relevo/controller/mirrors/mirror-changes';
import { NO_MIRROR_DIVERGENCE_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import type { MirrorDivergencePoint } from '@relevo/controller/parts/mirrors';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import { firstTimeline, timelineForkBetween } from '@relevo/domain/timeline';
import type { MirrorPlan } from '@relevo/rpc/gen/client/mirrors';
import type { DescribedTopic } from '@relevo/rpc/gen/cluster/mirror-source';
import { topicNotAdoptedMessage } from '../mirror-coordinator.ts';
import { formatMessageWithNames } from '../copy-support.ts';
import { formatOffsetCount } from '../leftovers.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { describeMirrorSourceTopics, NEEDS_RELEVO_SOURCE_MESSAGE } from '../moments/ask-source.ts';
import { planMirrorDefinition } from '../mirror-plans.ts';
import type { MirrorPlansDeps } from '../mirror-plans.ts';
import { fetchSourceOffsets, topicsSelectedByMirror } from '../source-topics.ts';
import { undefinedOnApiError } from '../source/source.ts';
import type { SourceMetadata } from '../source/source.ts';
import {
  sumOffsetRangeLengths,
  planPartitionRejoin,
  mirrorRejoinWarnings,
} from './partition-rejoin-plan.ts';
import { wrongSiteBlockers } from './rejoin-direction.ts';
import type { RejoinPair } from './rejoin-direction.ts';
import { safeTruncationOffsets } from './rewind-offsets.ts';
import { strandedRecordBackupTopicName } from './stranded-records.ts';

const TOPICS_AT_ONCE = 16;

export interface MirrorRejoinPlan extends MirrorPlan {
  readonly transitions: readonly MirroredTopicTransition[];
}

type Forecast = Pick<MirrorPlan, 'topics' | 'warnings'>;

export async function planMirrorRejoin(
  deps: MirrorPlansDeps,
  link: MirrorLink,
  metadata: SourceMetadata,
  endDrill: boolean,
): Promise<MirrorRejoinPlan> {
  const image = deps.image();
  const selected = topicsSelectedByMirror(link, metadata);
  const described = await describeMirrorSourceTopics(link.source, selected);
  if (described === undefined)
    return {
      topics: [],
      groups: [],
      warnings: [],
      transitions: [],
      blockers: [NEEDS_RELEVO_SOURCE_MESSAGE],
    };
  const own = [...image.topicsById.values()].filter(
    ({ id, name, internal }) =>
      !internal && link.selectsTopic(name) && !unpromotedMirrorTopic(image, id),
  );
  // `planMirrorDefinition` skips topics that were mirrored in the past and are writable now. They are to
  // be mirrored again, so remove them from its metadata, which makes it check them as new topics.
  const mirroredTopics = new Map(
    [...image.mirroredTopics].filter(([, { phase }]) => phase !== 'promoted'),
  );
  const usual = await planMirrorDefinition(
    { ...deps, image: () => ({ ...image, mirroredTopics }) },
    link,
    metadata,
  );
  const expected = new Set(selected.map(({ name }) => topicNotAdoptedMessage(name)));
  const blockers = usual.blockers.filter((one) => !expected.has(one));
  for (const { name, topicId, mirror } of mirroredTopics.values())
    if (mirror !== link.name && described.has(name) && image.topicsById.has(topicId))
      blockers.push(
        `topic "${name}" still follows another source: first run "relevo mirror failover ${mirror}", or use --exclude`,
      );
  const alone = own
    .map(({ name }) => name)
    .filter((name) => !described.has(name) && !name.startsWith(STRANDED_TOPIC_PREFIX));
  const warnings = [
    ...usual.warnings,
    ...formatMessageWithNames('these topics exist only here, and stay as they are', alone),
  ];
  const topics = usual.topics.filter(({ name }) => !image.topicsByName.has(name));
  const transitions: MirroredTopicTransition[] = [];
  const sourceEnds = await fetchSourceOffsets(link.source, selected, 'latest');
  const slots = new Semaphore(TOPICS_AT_ONCE);
  const forecasts: Promise<Forecast>[] = [];
  const pairs: RejoinPair[] = [];
  for (const topic of own) {
    const { id: topicId, name } = topic;
    const [successor, ends = []] = [described.get(name), sourceEnds.get(name)];
    if (successor === undefined) continue;
    const cut = cutBetween(topic, successor, ends.length, image.mirroredTopics.get(topicId)?.cut);
    if (typeof cut === 'string') {
      blockers.push(`topic "${name}": ${cut}`);
      continue;
    }
    forecasts.push(slots.run(() => forecast(deps, link, topic, cut, ends)));
    pairs.push([topic, successor]);
    const savedTopic = strandedRecordBackupTopicName({ name, topicId }, deps);
    transitions.push({
      topicId,
      sourceTopicId: successor.id,
      ends: [],
      cut: { ...cut, savedTopic },
    });
  }
  blockers.push(...wrongSiteBlockers(image, pairs, endDrill));
  for (const one of await Promise.all(forecasts)) {
    topics.push(...one.topics);
    warnings.push(...one.warnings);
  }
  return { groups: usual.groups, topics, warnings, blockers, transitions };
}

/** Dry run of turning a local topic into a mirror: estimates how much would be fetched and truncated. */
async function forecast(
  deps: MirrorPlansDeps,
  { source }: MirrorLink,
  { id, name, partitions }: LiveTopic,
  cut: MirrorDivergencePoint,
  sourceEnds: readonly number[],
): Promise<Forecast> {
  const logs = await Promise.all(
    partitions.map(async (_, partition) => ({
      partition,
      startOffset: await deps.offsets.find(name, partition, 'earliest'),
      endOffset: await deps.offsets.find(name, partition, 'latest'),
    })),
  );
  const warnings: string[] = [];
  // Ask the brokers where the logs can be truncated. If one cannot answer, warn and go on.
  const reachable = async (wanted: readonly number[]): Promise<readonly number[]> => {
    const offsets = await undefinedOnApiError(safeTruncationOffsets(deps, id, wanted, cut));
    if (offsets === undefined)
      warnings.push(
        `topic "${name}" may have to be saved and copied whole: a broker here does not tell how far it has compacted`,
      );
    return offsets ?? wanted;
  };
  const course = await planPartitionRejoin(
    { name, cut, logs },
    { source, clock: deps.clock, reachable },
  );
  warnings.push(...mirrorRejoinWarnings(name, cut, course));
  const stranded = sumOffsetRangeLengths(course, ({ startOffset, endOffset }, at) => [
    Math.max(startOffset, cut.ends[at] ?? 0),
    endOffset,
  ]);
  if (stranded > 0)
    warnings.push(
      `topic "${name}" has ${formatOffsetCount(stranded)} that the source lacks: their records move to a topic "${STRANDED_TOPIC_PREFIX}…", unless they are aborted or expire first`,
    );
  const shared = sumOffsetRangeLengths(course, ({ startOffset, endOffset, copyFrom }, at) => [
    Math.max(startOffset, copyFrom),
    Math.min(endOffset, cut.ends[at] ?? 0),
  ]);
  if (shared > 0)
    warnings.push(
      `topic "${name}" gets ${formatOffsetCount(shared)} again from the source: the old copy is saved first in a topic "${STRANDED_TOPIC_PREFIX}…", which needs room here`,
    );
  const lag = sumOffsetRangeLengths(sourceEnds, (end, at) => [course[at]?.copyFrom ?? 0, end]);
  return { topics: [{ name, partitions: sourceEnds.length, lag }], warnings };
}

/** Returns where a local topic diverges from its remote counterpart, or the reason why it cannot be a mirror. */
function cutBetween(
  topic: LiveTopic,
  successor: DescribedTopic,
  partitions: number,
  lastCut: MirrorDivergencePoint | undefined,
): MirrorDivergencePoint | string {
  const [own, timeline] = [
    topicTimelineOf(topic),
    successor.timeline ?? firstTimeline(successor.id),
  ];
  if (successor.isMirrored || own.id === timeline.id)
    return 'it is not promoted at the source: switch or fail over there first';
  if (successor.isFrozen)
    return 'it is frozen at the source, which is the old site: run this command there';
  const fork = timelineForkBetween(own, timeline);
  if (fork === undefined)
    return 'it shares no history with the topic at the source: use --exclude, or delete it here if nobody needs its records';
  if (topic.partitions.length > partitions)
    return `it has ${topic.partitions.length} partitions here: first add as many at the source`;
  let timeMs = timeline.ancestors.at(-1)?.id === own.id ? successor.promotedMs : -1;
  // If an earlier failover moved the topic to this cluster, the two logs diverged at the time to
  // which it rolled back. Use that time if the failover (`lastCut`) ended at the same offsets.
  if (
    own.ancestors.at(-1)?.id === timeline.id &&
    lastCut?.isConsistent === true &&
    lastCut.ends.join() === fork.ends.join()
  )
    timeMs = lastCut.timeMs;
  return { ...NO_MIRROR_DIVERGENCE_POINT, ...fork, timeMs, timeline };
}
