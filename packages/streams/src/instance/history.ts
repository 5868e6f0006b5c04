/**
 * Decides whether an application can continue after a failover to a mirror, or a restore. Its
 * offsets, changelogs and outputs are committed together, so they are still consistent if all those
 * topics were cut off at the same moment.
 */
import type { Admin, DescribedTopic } from '@relevo/client';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { timelineForksSince, timelineIdsOf } from '@relevo/domain/timeline';
import { inputTopicsOf } from '../topology/graph.ts';
import type { TopologyGraph } from '../topology/graph.ts';
import type { TopologyPlan } from '../topology/plan.ts';
import { describeApplicationGroup } from './unread-events.ts';

/** Returns error messages if the application's topics were recreated, or failed over or restored inconsistently. */
export function topicDiscontinuityProblems(
  { topologyTopic, settings }: TopologyGraph,
  { topicIds = [], timelines = [], internalTopics }: StoredTopology,
  described: readonly DescribedTopic[],
  bound: readonly string[],
): string[] {
  const storedIds = new Map([...topicIds, ...timelines]);
  const topics = described.map((one) => {
    const id = storedIds.get(one.topic);
    return {
      ...one,
      forks: id === undefined ? one.timeline.ancestors : timelineForksSince(one, id),
    };
  });
  const replaced = topics.filter(
    ({ topic, forks }) =>
      !forks && bound.includes(topic) && topicIds.some(([name]) => name === topic),
  );
  if (replaced.length > 0)
    return replaced.map(({ topic }) => `"${topic}" was deleted and created again: use another id`);
  const forked = topics.filter(({ forks }) => forks?.length);
  // An input that was restored alone has a new id. Its offsets have gone back, but the state has not.
  const isRestoredInput = ({ topic, topicId }: DescribedTopic): boolean =>
    internalTopics.length > 0 &&
    bound.includes(topic) &&
    topicIds.some(([name, id]) => name === topic && id !== topicId);
  const moved =
    forked.find(({ topic }) => internalTopics.includes(topic)) ?? forked.find(isRestoredInput);
  // No check is needed if neither the state nor its input has gone back, or if the user accepts it.
  if (moved === undefined || moved.timeline.id === settings.acceptFork) return [];
  const unfit = topics.filter(({ topic, forks = [] }) =>
    forks.length === 0
      ? topic === topologyTopic || internalTopics.includes(topic)
      : forks.some(({ isConsistent }) => !isConsistent),
  );
  if (unfit.length === 0) return [];
  return [
    `its topics were not all promoted or restored at one moment (${unfit.map(({ topic }) => topic).join(', ')}), so records could count twice or not at all: to go on with the state as it is, set acceptFork: '${moved.timeline.id}'`,
  ];
}

/** Returns an error message if the application's offsets were mirrored or restored without its internal topics. */
export async function missingInternalTopicProblems(
  plan: TopologyPlan,
  admin: Admin,
): Promise<string[]> {
  const { id, internalTopics } = plan.describe();
  if (internalTopics.length === 0) return [];
  const inputs = await Promise.all(
    [...inputTopicsOf(plan.graph.steps)].map((topic) => admin.describeTopic(topic)),
  );
  if (inputs.every((input) => timelineIdsOf(input).length === 1)) return [];
  const group = await describeApplicationGroup(admin, id);
  // Offsets without our JSON metadata were set by a tool or Kafka Streams, so no state is missing.
  if (!group.partitions.some(({ metadata }) => metadata?.startsWith('{'))) return [];
  // Look for the topology topic again, because another instance may just have created it.
  if ((await admin.listTopics()).some(({ topic }) => topic === plan.graph.topologyTopic)) return [];
  return [
    `its offsets were mirrored or restored without its state: also bring the topics whose names begin with "${id}."`,
  ];
}
