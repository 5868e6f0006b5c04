/** Chooses the settings of the topics that an application creates, and checks the settings of existing topics. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { DescribedTopic, TopicConfig } from '@relevo/client';
import { DEFAULT_OUTPUT_TOPIC_LIMITS } from '../task/task-state.ts';
import type { OutputTopicLimits } from '../task/task-state.ts';
import { inputTopicsOf, upstreamStepsOf } from '../topology/graph.ts';
import type { TopologyStep } from '../topology/graph.ts';
import type { TopologyPlan } from '../topology/plan.ts';

export interface ExistingTopologyTopic extends OutputTopicLimits {
  readonly topicId: string;
  readonly timelineId: string;
  /** Identifies the topic in local stores. It changes at a failover or restore, so that old state is not reused. */
  readonly id: string;
  readonly partitions: number;
  readonly tombstoneRetentionMs: number;
  /** Whether retention deletes records, by age or by size. */
  readonly expires: boolean;
  readonly keepsTimestamps: boolean;
}

const COMPACT = { 'cleanup.policy': 'compact' };
/** Internal topics get small segments, because a partition's active segment is neither compacted nor deleted. */
const INTERNAL = { 'segment.bytes': 64 * 1024 * 1024, 'max.message.bytes': BATCH_BYTES_MAX };
const CONFIGS = {
  bookkeeping: COMPACT,
  changelog: { ...INTERNAL, ...COMPACT },
  // Retention is unlimited, because the application itself deletes the records it has processed.
  repartition: {
    ...INTERNAL,
    'cleanup.policy': 'delete',
    'retention.ms': -1,
    'retention.bytes': -1,
  },
  table: COMPACT,
  // Allow the maximum size, because a dead letter is the failed record plus error headers.
  deadLetters: { 'max.message.bytes': BATCH_BYTES_MAX },
  late: {},
  stream: {},
} satisfies Record<string, TopicConfig>;

export const topicConfigForTopology = (plan: TopologyPlan, topic: string): TopicConfig =>
  CONFIGS[contentOf(plan, topic)];

export function toExistingTopologyTopic({
  topicId,
  timeline,
  partitions,
  config,
}: DescribedTopic): ExistingTopologyTopic {
  const settings = new Map(config.map(({ name, value }) => [name, value]));
  const limit = (name: string, otherwise = Infinity): number =>
    Number(settings.get(name) ?? -1) >= 0 ? Number(settings.get(name)) : otherwise;
  const policy = settings.get('cleanup.policy') ?? '';
  const deletes = policy.includes('delete');
  const keepsTimestamps = settings.get('message.timestamp.type') !== 'LogAppendTime';
  return {
    topicId,
    timelineId: timeline.id,
    id: timeline.id.slice(-10),
    partitions: partitions.length,
    bytesMax: Math.min(
      limit('max.message.bytes', DEFAULT_OUTPUT_TOPIC_LIMITS.bytesMax),
      BATCH_BYTES_MAX,
    ),
    needsKey: policy.includes('compact'),
    tombstoneRetentionMs: limit('delete.retention.ms', 86_400_000),
    expires: deletes && Math.min(limit('retention.ms'), limit('retention.bytes')) < Infinity,
    keepsTimestamps,
    ageMaxMs: keepsTimestamps ? limit('message.timestamp.before.max.ms') : Infinity,
    aheadMaxMs: Math.min(
      DEFAULT_OUTPUT_TOPIC_LIMITS.aheadMaxMs,
      limit('message.timestamp.after.max.ms') / 2,
    ),
  };
}

export function topologyTopicMismatch(
  plan: TopologyPlan,
  topic: string,
  found: ExistingTopologyTopic,
): string | undefined {
  const content = contentOf(plan, topic);
  const planned = plan.topics.get(topic);
  if (planned && planned.role !== 'output' && found.partitions !== planned.partitions)
    return `"${topic}" has ${found.partitions} partitions, but the topology needs ${planned.partitions}; use another id, or relevo streams reset ${plan.graph.settings.id}`;
  if ((content === 'changelog' || content === 'bookkeeping') && found.expires)
    return advice(
      topic,
      'holds state, which retention would delete',
      'cleanup.policy=compact --execute',
    );
  if (content === 'repartition' && (found.needsKey || found.expires))
    return advice(
      topic,
      `holds unread events, which ${found.needsKey ? 'compaction' : 'retention'} would delete`,
      'cleanup.policy=delete --config retention.ms=-1 --config retention.bytes=-1',
    );
  if ((content === 'late' || content === 'deadLetters') && found.needsKey)
    return advice(topic, 'keeps only the last event of each key', 'cleanup.policy=delete');
  // A global table is read anew at each start. With "compact,delete", its rows are meant to expire.
  const isGlobal = plan.graph.globalTables.some((table) => table.topic === topic);
  if (isGlobal && found.expires && !found.needsKey)
    return advice(
      topic,
      'holds a global table, whose old rows retention deletes',
      'cleanup.policy=compact --execute',
    );
  const feedsWindow = firstStoresOf(plan, topic).some(({ graceMs }) => graceMs !== undefined);
  if (planned?.role === 'output' && feedsWindow && !found.keepsTimestamps)
    return advice(
      topic,
      'replaces the event time of results that a window reads',
      'message.timestamp.type=CreateTime',
    );
  return undefined;
}

/** Yields warnings about topic settings that can lose data, such as retention on a table's topic. */
export function* topicDataLossWarnings(
  plan: TopologyPlan,
  topic: string,
  found: ExistingTopologyTopic,
): Generator<string> {
  const content = contentOf(plan, topic);
  const { expires, needsKey: isCompacted, keepsTimestamps } = found;
  const stores = firstStoresOf(plan, topic);
  if (expires && (content === 'table' || feedsTable(plan, topic)))
    yield advice(
      topic,
      'holds a table, whose old rows retention deletes',
      'cleanup.policy=compact --execute',
    );
  if (isCompacted && stores.some(({ label }) => label !== 'table'))
    yield advice(topic, 'keeps only the last event of each key', 'cleanup.policy=delete');
  if (!keepsTimestamps && plan.topics.has(topic) && (content === 'stream' || content === 'table'))
    yield advice(topic, 'replaces the event time of results', 'message.timestamp.type=CreateTime');
}

export const feedsTable = (plan: TopologyPlan, topic: string): boolean =>
  firstStoresOf(plan, topic).some(({ label }) => label === 'table');

/** The first step with a state store on each path from this topic through the topology. */
const firstStoresOf = ({ graph }: TopologyPlan, topic: string): TopologyStep[] =>
  graph.steps.filter(
    (step) =>
      step.store !== undefined &&
      inputTopicsOf(
        upstreamStepsOf(step, (each) => (each !== step && each.store ? [] : each.inputs)),
      ).includes(topic),
  );

const advice = (topic: string, why: string, setting: string): string =>
  `"${topic}" ${why}: relevo topic alter ${topic} --config ${setting}`;

function contentOf({ graph, topics }: TopologyPlan, topic: string): keyof typeof CONFIGS {
  if (topic === graph.topologyTopic || topic === graph.inputsTopic) return 'bookkeeping';
  const role = topics.get(topic)?.role;
  if (role !== 'output') return role ?? 'stream';
  const writers = graph.steps.filter(({ writes }) => writes === topic);
  if (graph.settings.deadLetterTopics.includes(topic)) return 'deadLetters';
  if (writers.some(({ store }) => store !== undefined)) return 'late';
  return writers.every(({ writesTable }) => writesTable) ? 'table' : 'stream';
}
