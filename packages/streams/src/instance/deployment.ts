/** The start of an application: checks its topology against the cluster and the stored one, and creates its topics. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { StoredTopology } from '@relevo/base/stream-topology';
import type { ListedTopic, Relevo, TopicConfig } from '@relevo/client';
import { readTopology } from '@relevo/client/stored-topology';
import { decodeMessage } from '../task/repartition-format.ts';
import { DEFAULT_LIMITS } from '../task/task-state.ts';
import type { TopicLimits } from '../task/task-state.ts';
import { conflicts } from '../topology/compatibility.ts';
import { inputTopicsOf, mistake } from '../topology/graph.ts';
import type { Graph } from '../topology/graph.ts';
import { Plan } from '../topology/plan.ts';
import type { PlannedTopic } from '../topology/plan.ts';
import { inputsTopicOf } from './continuity.ts';

export interface DeployedTopic extends TopicLimits {
  readonly topicId: string;
  /** Short, because it begins each key of a local store. */
  readonly id: string;
  readonly tombstoneRetentionMs: number;
}

export interface Deployment {
  readonly plan: Plan;
  /** Those that it writes. */
  readonly topics: ReadonlyMap<string, DeployedTopic>;
  /** Of its inputs, changelogs and repartition topics. */
  readonly topicIds: ReadonlyMap<string, string>;
}

/** Small segments, because the newest one is neither compacted nor deleted. */
const INTERNAL = { 'segment.bytes': 64 * 1024 * 1024, 'max.message.bytes': BATCH_BYTES_MAX };
const CONFIGS: Readonly<Record<PlannedTopic['role'], TopicConfig>> = {
  changelog: { ...INTERNAL, 'cleanup.policy': 'compact' },
  // Its readers delete what they have committed.
  repartition: {
    ...INTERNAL,
    'cleanup.policy': 'delete',
    'retention.ms': -1,
    'retention.bytes': -1,
  },
  output: {},
};

/** Changes nothing if it finds a mistake. */
export async function deploy(graph: Graph, relevo: Relevo): Promise<Deployment> {
  const { admin } = relevo;
  const { id, onError } = graph.settings;
  const existing = await listTopics(relevo);
  const plan = new Plan(graph, (topic) => existing.get(topic)?.partitions);
  const stored = existing.has(graph.topologyTopic) ? await readTopology(relevo, id) : undefined;
  const problems = stored === undefined ? [] : await problemsOf(plan, stored, existing, relevo);
  if (problems.length > 0) {
    const lines = problems.map((problem) => `- ${problem}\n`).join('');
    throw mistake(
      `the topology of "${id}" does not fit its stored state:\n${lines}Or compute everything anew: relevo streams reset ${id}`,
    );
  }
  const create = async (topic: string, partitions: number, config: TopicConfig): Promise<void> => {
    if (!existing.has(topic))
      await admin.createTopic({ topic, partitions, config, ifNotExists: true });
  };
  await create(graph.topologyTopic, 1, { 'cleanup.policy': 'compact' });
  const topics = new Map<string, DeployedTopic>();
  for (const [topic, { role, partitions }] of plan.topics) {
    // A dead letter is larger than its record.
    const isForDeadLetters = typeof onError === 'object' && onError.deadLetterTopic === topic;
    await create(
      topic,
      partitions,
      isForDeadLetters ? { 'max.message.bytes': BATCH_BYTES_MAX } : CONFIGS[role],
    );
    topics.set(
      topic,
      await describe(relevo, id, topic, role === 'output' ? undefined : partitions),
    );
  }
  const next = plan.describe();
  const internalTopics = new Set([...(stored?.internalTopics ?? []), ...next.internalTopics]);
  if (next.stores.length > 0) {
    await create(inputsTopicOf(graph), 1, { 'cleanup.policy': 'compact' });
    internalTopics.add(inputsTopicOf(graph));
  }
  const topicIds = new Map(stored?.topicIds);
  for (const topic of boundTopics(plan))
    topicIds.set(topic, (topics.get(topic) ?? existing.get(topic))?.topicId ?? '');
  const value = JSON.stringify({
    ...next,
    internalTopics: [...internalTopics],
    topicIds: [...topicIds],
  });
  if (value !== JSON.stringify(stored)) {
    const producer = relevo.producer();
    try {
      await producer.send({ topic: graph.topologyTopic, key: id, value });
    } finally {
      await producer.close();
    }
  }
  return { plan, topics, topicIds };
}

const listTopics = async ({ admin }: Relevo): Promise<ReadonlyMap<string, ListedTopic>> =>
  new Map((await admin.listTopics()).map((listed) => [listed.topic, listed]));

/** Offsets and state mean nothing in another topic of the same name. */
const boundTopics = (plan: Plan): string[] => [
  ...inputTopicsOf(plan.graph.steps),
  ...plan.describe().internalTopics,
];

async function problemsOf(
  plan: Plan,
  stored: StoredTopology,
  existing: ReadonlyMap<string, ListedTopic>,
  relevo: Relevo,
): Promise<string[]> {
  const { id, retired } = plan.graph.settings;
  const problems = conflicts(stored, plan.describe(), retired);
  // Another instance may have created them a moment ago.
  const present = stored.internalTopics.every((topic) => existing.has(topic))
    ? existing
    : await listTopics(relevo);
  const bound = boundTopics(plan);
  for (const [topic, topicId] of stored.topicIds ?? []) {
    if (bound.includes(topic) && (present.get(topic)?.topicId ?? topicId) !== topicId)
      problems.push(`"${topic}" was deleted and created again: use another id`);
  }
  for (const topic of stored.internalTopics) {
    if (plan.topics.has(topic) && !present.has(topic))
      problems.push(`its topic "${topic}" was deleted`);
    const isDropped =
      !plan.topics.has(topic) &&
      present.has(topic) &&
      stored.steps.some(({ reads }) => reads === topic);
    const isRetired = retired.some((name) =>
      ['', '-left', '-right'].some(
        (side) => topic === plan.graph.internalTopic(name + side, 'repartition'),
      ),
    );
    if (isDropped && !isRetired && (await hasUnreadEvents(relevo, id, topic))) {
      problems.push(
        `"${topic}" is not read any more, but has records: run the old topology until it has no lag`,
      );
    }
  }
  return problems;
}

async function hasUnreadEvents(relevo: Relevo, group: string, topic: string): Promise<boolean> {
  const ends = (await relevo.admin.listOffsets({ topic })).filter(({ offset }) => offset > 0);
  if (ends.length === 0) return false;
  const committed = (await relevo.admin.describeGroup(group)).partitions.filter(
    (each) => each.topic === topic,
  );
  const partitions = ends.map(({ partition, offset: until }) => {
    const offset = committed.find((each) => each.partition === partition)?.offset ?? 0;
    return { topic, partition, until, from: { offset } };
  });
  for await (const { value } of relevo.consumer({ partitions }))
    if (decodeMessage(String(value)).length === 5) return true;
  return false;
}

async function describe(
  { admin }: Relevo,
  id: string,
  topic: string,
  neededPartitions: number | undefined,
): Promise<DeployedTopic> {
  const { topicId, partitions, config } = await admin.describeTopic(topic);
  if (neededPartitions !== undefined && partitions.length !== neededPartitions) {
    throw mistake(
      `"${topic}" has ${partitions.length} partitions, but the topology needs ${neededPartitions}; use another id, or relevo streams reset ${id}`,
    );
  }
  const setting = (wanted: string): string | undefined =>
    config.find(({ name }) => name === wanted)?.value;
  return {
    topicId,
    id: topicId.slice(-10),
    bytesMax: Math.min(
      Number(setting('max.message.bytes') ?? DEFAULT_LIMITS.bytesMax),
      BATCH_BYTES_MAX,
    ),
    needsKey: setting('cleanup.policy')?.includes('compact') === true,
    tombstoneRetentionMs: Number(setting('delete.retention.ms') ?? 86_400_000),
  };
}
