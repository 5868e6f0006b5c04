/** Runs when an application starts: validates its topology, creates its topics, and saves the topology in a topic. */
import type { ListedTopic, Relevo, RelevoError } from '@relevo/client';
import { ioPortsOfClient, readTopology, tagErrorWithHealthProblem } from '@relevo/client/internal';
import { topologyEpochOf } from '@relevo/domain/stream-topology';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { topologyConflicts, topologyEndpointsConflict } from '../topology/compatibility.ts';
import { unsafeStoreChanges } from '../topology/crossings.ts';
import { inputTopicsOf, topologyError } from '../topology/graph.ts';
import type { TopologyGraph } from '../topology/graph.ts';
import { TopologyPlan } from '../topology/plan.ts';
import {
  abandonedRepartitionTopics,
  findMatchingTopologyVersion,
  nextStoredTopology,
} from '../topology/versions.ts';
import {
  topicConfigForTopology,
  toExistingTopologyTopic,
  topologyTopicMismatch,
  topicDataLossWarnings,
} from './topic-settings.ts';
import type { ExistingTopologyTopic } from './topic-settings.ts';
import { topicDiscontinuityProblems, missingInternalTopicProblems } from './history.ts';
import { admitTopologyRevision, areSameTopologyRevisions } from './revisions.ts';
import { describeApplicationGroup, hasEventsAfterCommittedOffsets } from './unread-events.ts';

export interface TopologyDeployment {
  readonly plan: TopologyPlan;
  readonly topics: ReadonlyMap<string, ExistingTopologyTopic>;
  readonly topology: StoredTopology;
  /** The topology that was stored when this instance started. */
  readonly previous: StoredTopology | undefined;
}

/** Validates the topology, creates its topics, and stores it. Changes nothing if the validation fails. */
export async function deployTopology(
  graph: TopologyGraph,
  relevo: Relevo,
): Promise<TopologyDeployment> {
  const { id } = graph.settings;
  const existing = await listTopics(relevo);
  const plan = new TopologyPlan(graph, (topic) => existing.get(topic)?.partitions);
  const previous = existing.has(graph.topologyTopic) ? await readTopology(relevo, id) : undefined;
  const described = plan.describe();
  if (previous !== undefined) {
    refuseCopy(graph, previous, described);
    refuse(id, await problemsOf(plan, previous, existing, relevo));
  } else refuse(id, await missingInternalTopicProblems(plan, relevo.admin));
  const revisions = await admitTopologyRevision(previous, described, relevo);
  const internalTopics = [...described.internalTopics];
  if (described.stores.length > 0) internalTopics.push(graph.inputsTopic);
  const names = [
    graph.topologyTopic,
    ...plan.topics.keys(),
    ...internalTopics,
    ...boundTopics(plan),
    ...plan.globalPartitions.keys(),
  ];
  const topics = await prepareTopics(plan, [...new Set(names)], existing, relevo);
  const topicIds = boundTopics(plan).map(
    (topic) => [topic, topics.get(topic)?.topicId ?? ''] as const,
  );
  const timelines = [...new Set(names)].map(
    (topic) => [topic, topics.get(topic)?.timelineId ?? ''] as const,
  );
  const next = { ...described, internalTopics, topicIds, timelines, revisions };
  const topology = nextStoredTopology(previous ?? next, next);
  // Do not overwrite the topology that a newer version of the application has saved. If this is a
  // rollback, `saveTopologyUnlessSuperseded` overwrites it later, once this instance is assigned partitions.
  const isOlder = (topology.epoch ?? 0) < (previous?.epoch ?? 0);
  if (!isOlder && JSON.stringify(topology) !== JSON.stringify(previous))
    await store(relevo, graph, topology);
  return { plan, topics, topology, previous };
}

/** After a rebalance, makes our topology the saved one, unless a newer version of the application is running. */
export async function saveTopologyUnlessSuperseded(
  { plan, topology, previous }: TopologyDeployment,
  relevo: Relevo,
  ownId: string,
): Promise<void> {
  const { id, epoch = 0 } = topology;
  const stored = await readTopology(relevo, id);
  if (stored === undefined) return;
  // Check again what `deployTopology` has checked, because another topology may have started at the same time.
  refuseCopy(plan.graph, stored, topology);
  const hasVersions = (stored.versions?.length ?? 1) > 1;
  const members = hasVersions ? (await relevo.admin.describeGroup(id)).members : [];
  if (members.some(({ memberId }) => topologyEpochOf(memberId) > epoch)) return;
  if (
    members.some(({ memberId, target }) => target.length > 0 && topologyEpochOf(memberId) < epoch)
  ) {
    throw topologyError(
      `instances of "${id}" with other stores or topics are running, and the brokers are too old to take their partitions away; stop those instances first, or upgrade the brokers`,
    );
  }
  if (hasVersions) {
    const replaced = stored.epoch === epoch ? (previous ?? stored) : stored;
    const existing = await listTopics(relevo);
    const abandoned = abandonedRepartitionTopics(replaced, topology).filter((topic) =>
      existing.has(topic),
    );
    refuse(id, await unreadProblems(plan.graph, abandoned, relevo));
  }
  const revisions = await admitTopologyRevision(stored, topology, relevo, ownId);
  if ((stored.epoch ?? 0) !== epoch)
    await store(relevo, plan.graph, nextStoredTopology(stored, { ...topology, revisions }));
  else if (!areSameTopologyRevisions(revisions, stored.revisions))
    await store(relevo, plan.graph, { ...stored, revisions });
}

/** Logs a refusal, which a restart would only meet again, and marks it as one for `health()`. Its text must quote no record. */
export function reportRefusedDeployment(
  error: RelevoError,
  group: string,
  relevo: Relevo,
): RelevoError {
  ioPortsOfClient(relevo).logger.error('the application is refused', { group, why: error.message });
  return tagErrorWithHealthProblem(error, { cause: 'refused', message: error.message });
}

/** Refuses what may be another service. The message offers no reset, which would delete the state of the first. */
function refuseCopy(
  { settings }: TopologyGraph,
  stored: StoredTopology,
  next: StoredTopology,
): void {
  const conflict = findMatchingTopologyVersion(stored, next)
    ? undefined
    : topologyEndpointsConflict(stored, next, settings.retiredTopics);
  if (conflict !== undefined) throw topologyError(`the id "${settings.id}" is taken: ${conflict}`);
}

function refuse(id: string, problems: readonly string[]): void {
  if (problems.length === 0) return;
  const lines = problems.map((problem) => `- ${problem}\n`).join('');
  throw topologyError(
    `the topology of "${id}" does not fit its stored state:\n${lines}Or compute everything anew: relevo streams reset ${id}`,
  );
}

async function store(
  relevo: Relevo,
  graph: TopologyGraph,
  topology: StoredTopology,
): Promise<void> {
  const producer = relevo.producer();
  try {
    const value = JSON.stringify(topology);
    await producer.send({ topic: graph.topologyTopic, partition: 0, key: topology.id, value });
  } finally {
    await producer.close();
  }
}

/** Checks the topics that exist, and then creates the others. */
async function prepareTopics(
  plan: TopologyPlan,
  names: readonly string[],
  existing: ReadonlyMap<string, ListedTopic>,
  relevo: Relevo,
): Promise<TopologyDeployment['topics']> {
  const { admin } = relevo;
  const topics = new Map<string, ExistingTopologyTopic>();
  const check = async (wanted: readonly string[]): Promise<void> => {
    for (const topic of wanted)
      topics.set(topic, toExistingTopologyTopic(await admin.describeTopic(topic)));
    const problems = [...topics].flatMap(
      ([topic, found]) => topologyTopicMismatch(plan, topic, found) ?? [],
    );
    if (problems.length > 0) throw topologyError(problems.join('\n'));
  };
  await check(names.filter((topic) => existing.has(topic)));
  const missing = names.filter((topic) => !existing.has(topic));
  for (const topic of missing) {
    const partitions = plan.topics.get(topic)?.partitions ?? 1;
    await admin.createTopic({
      topic,
      partitions,
      config: topicConfigForTopology(plan, topic),
      ifNotExists: true,
    });
  }
  await check(missing);
  const logger = ioPortsOfClient(relevo).logger.child({ group: plan.graph.settings.id });
  for (const [topic, found] of topics)
    for (const why of topicDataLossWarnings(plan, topic, found))
      logger.warn('a setting of a topic can lose data', { why });
  return topics;
}

const listTopics = async ({ admin }: Relevo): Promise<ReadonlyMap<string, ListedTopic>> =>
  new Map((await admin.listTopics()).map((listed) => [listed.topic, listed]));

/** The topics whose ids are stored, because offsets and state are invalid in a recreated topic of the same name. */
const boundTopics = (plan: TopologyPlan): string[] => [
  ...inputTopicsOf(plan.graph.steps),
  ...plan.describe().internalTopics,
];

async function problemsOf(
  plan: TopologyPlan,
  stored: StoredTopology,
  existing: ReadonlyMap<string, ListedTopic>,
  relevo: Relevo,
): Promise<string[]> {
  const next = plan.describe();
  // Skip the compatibility check when rolling back to a topology that has run before.
  const isKnown = findMatchingTopologyVersion(stored, next) !== undefined;
  const problems = isKnown ? [] : topologyConflicts(stored, next, plan.graph.settings.retired);
  problems.push(...unsafeStoreChanges(stored, next));
  // If internal topics are missing, list again: another instance may have just created them.
  const present = stored.internalTopics.every((topic) => existing.has(topic))
    ? existing
    : await listTopics(relevo);
  const used = new Set([plan.graph.topologyTopic, ...boundTopics(plan), ...plan.topics.keys()]);
  const described = await Promise.all(
    [...used]
      .filter((topic) => present.has(topic))
      .map((topic) => relevo.admin.describeTopic(topic)),
  );
  problems.push(...topicDiscontinuityProblems(plan.graph, stored, described, boundTopics(plan)));
  for (const topic of stored.internalTopics) {
    if (plan.topics.has(topic) && !present.has(topic))
      problems.push(`its topic "${topic}" was deleted, or a mirror or restore has left it out`);
  }
  const dropped = isKnown
    ? abandonedRepartitionTopics(stored, next)
    : stored.internalTopics.filter(
        (topic) => !plan.topics.has(topic) && stored.steps.some(({ reads }) => reads === topic),
      );
  const left = dropped.filter((topic) => present.has(topic));
  return [...problems, ...(await unreadProblems(plan.graph, left, relevo))];
}

async function unreadProblems(
  { settings }: TopologyGraph,
  repartitionTopics: readonly string[],
  relevo: Relevo,
): Promise<string[]> {
  const { id, retired } = settings;
  const problems: string[] = [];
  for (const topic of repartitionTopics) {
    const name = topic.slice(id.length + 1, topic.lastIndexOf('.'));
    const isRetired =
      retired.includes(name) || retired.includes(name.replace(/-(left|right)$/, ''));
    if (isRetired) continue;
    const ends = await relevo.admin.listOffsets({ topic });
    if (
      !(await hasEventsAfterCommittedOffsets(
        relevo,
        await describeApplicationGroup(relevo.admin, id),
        topic,
        ends,
      ))
    )
      continue;
    problems.push(
      `"${topic}" is not read any more, but has records: run the old topology until it has no lag, or give them up with retired: ['${name}']`,
    );
  }
  return problems;
}
