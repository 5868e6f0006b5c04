/**
 * Plans the way back of an old site: which of its topics have a successor at the source, and where
 * their timelines part.
 */
import { forkBetween, timelineOf } from '@relevo/base/timeline';
import type { TopicTransition } from '@relevo/controller/mirror-changes';
import { NO_CUT } from '@relevo/controller/mirror-moments';
import { readOnlyTopic } from '@relevo/controller/parts/mirrors';
import type { Cut } from '@relevo/controller/parts/mirrors';
import type { LiveTopic } from '@relevo/controller/topic-image';
import type { MirrorPlan } from '@relevo/rpc/gen/client/mirrors';
import type { DescribedTopic } from '@relevo/rpc/gen/cluster/mirror-source';
import { notAdopted } from '../coordinator.ts';
import { finding } from '../copy-support.ts';
import { offsetsText } from '../leftovers.ts';
import type { Link } from '../link.ts';
import { describeAtSource, NEEDS_RELEVO } from '../moments/ask-source.ts';
import { planDefinition } from '../plans.ts';
import type { PlansDeps } from '../plans.ts';
import { boundsOf, selectedTopics } from '../source-topics.ts';
import type { SourceMetadata } from '../source/source.ts';
import { savedTopicFor, STRANDED_PREFIX } from './stranded-records.ts';

export interface RejoinPlan extends MirrorPlan {
  readonly transitions: readonly TopicTransition[];
}

export async function planRejoin(
  deps: PlansDeps,
  link: Link,
  metadata: SourceMetadata,
): Promise<RejoinPlan> {
  const image = deps.image();
  const selected = selectedTopics(link, metadata);
  const described = await describeAtSource(link.source, selected);
  if (described === undefined)
    return { topics: [], groups: [], warnings: [], transitions: [], blockers: [NEEDS_RELEVO] };
  const own = [...image.topicsById.values()].filter(
    ({ id, name, internal }) => !internal && link.selectsTopic(name) && !readOnlyTopic(image, id),
  );
  // The topics that were promoted here get the checks of new ones, before any log is cut.
  const mirroredTopics = new Map(
    [...image.mirroredTopics].filter(([, { phase }]) => phase !== 'promoted'),
  );
  const usual = await planDefinition(
    { ...deps, image: () => ({ ...image, mirroredTopics }) },
    link,
    metadata,
  );
  const expected = new Set(selected.map(({ name }) => notAdopted(name)));
  const blockers = usual.blockers.filter((one) => !expected.has(one));
  for (const { name, topicId, mirror } of mirroredTopics.values())
    if (mirror !== link.name && described.has(name) && image.topicsById.has(topicId))
      blockers.push(
        `topic "${name}" still follows another source: first run "relevo mirror failover ${mirror}", or use --exclude`,
      );
  const alone = own
    .map(({ name }) => name)
    .filter((name) => !described.has(name) && !name.startsWith(STRANDED_PREFIX));
  const warnings = [
    ...usual.warnings,
    ...finding('these topics exist only here, and stay as they are', alone),
  ];
  const topics = usual.topics.filter(({ name }) => !image.topicsByName.has(name));
  const transitions: TopicTransition[] = [];
  const sourceEnds = await boundsOf(link.source, selected, 'latest');
  for (const topic of own) {
    const { id: topicId, name } = topic;
    const [successor, ends = []] = [described.get(name), sourceEnds.get(name)];
    if (successor === undefined) continue;
    const cut = cutBetween(topic, successor, ends.length, image.mirroredTopics.get(topicId)?.cut);
    if (typeof cut === 'string') {
      blockers.push(`topic "${name}": ${cut}`);
      continue;
    }
    const beyondCut = (offsets: readonly number[]): number =>
      offsets.reduce((sum, end, at) => sum + Math.max(end - (cut.ends[at] ?? 0), 0), 0);
    const stranded = beyondCut(
      await Promise.all(topic.partitions.map((_, at) => deps.offsets.find(name, at, 'latest'))),
    );
    if (stranded > 0)
      warnings.push(
        `topic "${name}" has ${offsetsText(stranded)} that the source lacks: their records move to a topic "${STRANDED_PREFIX}…"`,
      );
    if (timelineOf(topic).ancestors.some(({ id }) => id === successor.timeline?.id))
      warnings.push(
        `topic "${name}" was promoted HERE, and goes back to its old source: unless you are ending a drill, run this command at the other site`,
      );
    topics.push({ name, partitions: ends.length, lag: beyondCut(ends) });
    const savedTopic = savedTopicFor({ name, topicId }, deps);
    transitions.push({
      topicId,
      sourceTopicId: successor.id,
      ends: [],
      cut: { ...cut, savedTopic },
    });
  }
  return { groups: usual.groups, topics, warnings, blockers, transitions };
}

/** Returns where the topic must be cut to follow `successor`, or why it cannot. */
function cutBetween(
  topic: LiveTopic,
  successor: DescribedTopic,
  partitions: number,
  lastCut: Cut | undefined,
): Cut | string {
  const [own, timeline] = [timelineOf(topic), timelineOf(successor)];
  if (successor.isMirrored || own.id === timeline.id)
    return 'it is not promoted at the source: switch or fail over there first';
  if (successor.isFrozen)
    return 'it is frozen at the source, which is the old site: run this command there';
  const fork = forkBetween(own, timeline);
  if (fork === undefined)
    return 'it shares no history with the topic at the source: delete it here, or use --exclude';
  if (topic.partitions.length > partitions)
    return `it has ${topic.partitions.length} partitions here: first add as many at the source`;
  let timeMs = timeline.ancestors.at(-1)?.id === own.id ? successor.promotedMs : -1;
  // After a drill, this site knows when it last had all records, unless a restore has moved the fork.
  if (
    own.ancestors.at(-1)?.id === timeline.id &&
    lastCut?.isConsistent === true &&
    lastCut.ends.join() === fork.ends.join()
  )
    timeMs = lastCut.timeMs;
  return { ...NO_CUT, ...fork, timeMs, timeline };
}
