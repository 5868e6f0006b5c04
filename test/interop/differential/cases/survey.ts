/**
 * A client that asks about everything, as monitors and consoles do. It visits a new cluster three
 * times: when it is empty, when it has one thing of each kind, and when it is large.
 */
import { answerText } from '../answer-text.ts';
import type { View } from '../answer-text.ts';
import { valuesOf, versionsOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import { Scene, TOPIC } from '../scene.ts';
import type { Lane } from '../scene.ts';
import { isOwn } from '../variations.ts';
import type { Case } from '../variations.ts';
import { committed, consuming, stable } from './groups.ts';
import { created, joined } from './shares.ts';
import { begun } from './transactions.ts';

export interface Visit {
  /** The start of the names of its groups and topics. */
  readonly name: string;
  readonly prepare: (scene: Scene, lane: Lane) => Promise<unknown>;
  /** They run in this order. */
  readonly cases: readonly Case[];
}

type Question = readonly [api: string, request: Message, more?: View & { versions?: number[] }];

const timeoutMs = 120_000;
const [BROKER, LOGGER, GROUP] = [4, 8, 32];
const INTERNAL = ['__consumer_offsets', '__transaction_state'];
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

const casesOf = (about: string, questions: readonly Question[], view: View = {}): Case[] =>
  questions.flatMap(([api, request, { versions = versionsOf(api).slice(-1), ...own } = {}]) =>
    versions.map((version): Case => {
      const without = [...(view.without ?? []), ...(own.without ?? [])];
      const shown = { ...view, ...own, without, api, version };
      return {
        api,
        name: `${api} v${version} survey of ${about}`,
        run: async (scene) => answerText(scene, shown, await scene.ask(api, request, version)),
      };
    }),
  );

/** Each system has further internal topics of its own. */
const isCommon = (item: Message): boolean => {
  const name = item['name'] ?? item['resourceName'];
  return typeof name !== 'string' || !name.startsWith('__') || INTERNAL.includes(name);
};

const LISTINGS: readonly Question[] = [
  ['Metadata', { topics: null }, { versions: [1, 13], without: ['partitions'] }],
  ['DescribeTopicPartitions', { responsePartitionLimit: 2000 }, { without: ['partitions'] }],
  ['DescribeLogDirs', { topics: null }, { without: ['partitions', 'totalBytes'] }],
  ['ListPartitionReassignments', { topics: null, timeoutMs }],
  ['ListGroups', {}, { versions: [0, 5] }],
  ['ListTransactions', {}],
  ['ListConfigResources', {}],
];

const OF_CLUSTER: readonly Question[] = [
  ['DescribeCluster', { includeClusterAuthorizedOperations: true }],
  [
    'DescribeQuorum',
    { topics: [{ topicName: '__cluster_metadata', partitions: [{}] }] },
    {
      without: ['leaderEpoch', 'highWatermark', 'logEndOffset', 'listeners', 'replicaDirectoryId'],
    },
  ],
  [
    'DescribeConfigs',
    {
      resources: [
        { resourceType: BROKER, resourceName: '' },
        { resourceType: BROKER, resourceName: '1' },
        { resourceType: LOGGER, resourceName: '1' },
      ],
    },
    { without: ['configs'] },
  ],
  [
    'DescribeAcls',
    { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 },
  ],
  ['DescribeClientQuotas', {}],
  ['DescribeUserScramCredentials', {}],
  ['DescribeDelegationToken', {}],
  // Kafbat UI takes this for the version of Kafka.
  [
    'ApiVersions',
    { clientSoftwareName: 'test', clientSoftwareVersion: '1' },
    { without: ['apiKeys', 'supportedFeatures'], shows: ({ name }) => name === 'metadata.version' },
  ],
];

function aboutGroups(ids: readonly string[], topic: string): Question[] {
  const groups = ids.map((groupId) => ({ groupId, topics: null }));
  const topics = [{ name: topic, partitionIndexes: [0, 1] }];
  const resources = ids.map((resourceName) => ({ resourceType: GROUP, resourceName }));
  return [
    ['DescribeGroups', { groups: ids }, { versions: [0, 5, 6] }],
    ['ConsumerGroupDescribe', { groupIds: ids }],
    ['ShareGroupDescribe', { groupIds: ids }, { without: ['assignorName'] }],
    ['OffsetFetch', { groupId: ids[0], topics }, { versions: [1, 5] }],
    ['OffsetFetch', { groupId: ids[0], topics: null, groups }, { versions: [7, 8, 10] }],
    ['DescribeShareGroupOffsets', { groups }, { without: ['leaderEpoch'] }],
    ['DescribeConfigs', { resources }, { without: ['configs'] }],
  ];
}

/** The requests that name partitions. `group` has offsets, and `queue` is a share group. */
function aboutPartitions(
  names: readonly string[],
  count: number,
  { group: groupId, queue }: { readonly group: string; readonly queue: string },
): Question[] {
  const indexes = range(count);
  const plain = names.map((name) => ({
    name,
    topic: name,
    topicName: name,
    partitions: indexes,
    partitionIndexes: indexes,
  }));
  const partitions = indexes.map((at) => ({ partitionIndex: at, partition: at, timestamp: -2 }));
  const topics = plain.map((topic) => ({ ...topic, partitions }));
  return [
    ['ListOffsets', { replicaId: -1, topics }],
    ['OffsetForLeaderEpoch', { topics }, { without: ['endOffset'] }],
    ['DescribeProducers', { topics: plain }, { without: ['activeProducers'] }],
    ['DescribeLogDirs', { topics: plain }, { without: ['partitionSize', 'totalBytes'] }],
    ['ListPartitionReassignments', { topics: plain, timeoutMs }],
    [
      'OffsetFetch',
      { groupId, topics: plain, groups: [{ groupId, topics: plain }] },
      { versions: [5, 9] },
    ],
    [
      'DescribeShareGroupOffsets',
      { groups: [{ groupId: queue, topics: plain }] },
      { without: ['leaderEpoch'] },
    ],
  ];
}

function aboutTopics(names: readonly string[]): Question[] {
  const topics = names.map((name) => ({ name }));
  const resources = names.map((resourceName) => ({ resourceType: TOPIC, resourceName }));
  const without = ['partitions', 'nextCursor'];
  return [
    ['Metadata', { topics, allowAutoTopicCreation: false }, { versions: [4, 13], without }],
    ['DescribeTopicPartitions', { topics, responsePartitionLimit: 1500 }, { without }],
    ['DescribeConfigs', { resources }, { without: ['configs'] }],
  ];
}

/** Burrow starts with this request, and repeats it a few times. */
const creation = (name: string): Case => ({
  api: 'Metadata',
  name: `Metadata v5 survey of an empty cluster: waiting for ${name}`,
  async run(scene) {
    const request = { topics: [{ name }], allowAutoTopicCreation: true };
    const view = { api: 'Metadata', version: 5, without: ['partitions'] };
    return answerText(scene, view, await scene.must('Metadata', request, view));
  },
});

const EMPTY: Visit = {
  name: 'nothing',
  prepare: () => Promise.resolve(),
  cases: [
    ...casesOf('an empty cluster', LISTINGS),
    ...casesOf('an empty cluster: itself', OF_CLUSTER),
    ...casesOf('an empty cluster: internal topics', aboutTopics(INTERNAL)),
    ...INTERNAL.map(creation),
  ],
};

const deleteTopic = (scene: Scene): Promise<Message> =>
  scene.must('DeleteTopics', { topics: [{ name: scene.topic }], timeoutMs });

/** How each kind of group comes about. Its scene starts with a topic that all share. */
const GROUP_KINDS: Readonly<Record<string, (scene: Scene) => Promise<unknown>>> = {
  classic: (scene) => committed(scene).then(() => stable(scene)),
  consumer: (scene) => committed(scene).then(() => consuming(scene)),
  memberless: committed,
  share: joined,
  'idle-share': created,
  deleted: (scene) =>
    committed(scene).then(() => scene.must('DeleteGroups', { groupsNames: [scene.group] })),
  unknown: () => Promise.resolve(),
  async orphaned(scene) {
    await scene.ownTopic();
    await committed(scene);
    await stable(scene);
    await deleteTopic(scene);
    const until = (answer: Message): boolean => valuesOf(answer, 'committedOffset').length === 0;
    await scene.must('OffsetFetch', { groups: [{ groupId: scene.group }] }, { until });
  },
};

const TOPIC_KINDS = {
  'a topic': 'some-records',
  'a deleted topic': 'some-orphaned-topic',
  'the topic of groups': '__consumer_offsets',
  'the topic of transactions': '__transaction_state',
  'the metadata log': '__cluster_metadata',
};

const SMALL: Visit = {
  name: 'some',
  async prepare(scene, lane) {
    for (const keyType of [0, 1]) {
      await scene.must('FindCoordinator', { keyType, coordinatorKeys: [scene.name] });
    }
    for (const [kind, create] of Object.entries({ ...GROUP_KINDS, open: begun })) {
      const own = new Scene(lane, `${scene.name}-${kind}`);
      await own.sharedTopic('records');
      await create(own);
      own.disconnect();
    }
  },
  cases: [
    ...casesOf('a small cluster', LISTINGS, { shows: isCommon }),
    ...Object.keys(GROUP_KINDS).flatMap((kind) =>
      casesOf(`a group: ${kind}`, aboutGroups([`some-${kind}-group`], 'some-records')),
    ),
    ...Object.entries(TOPIC_KINDS).flatMap(([kind, name]) =>
      casesOf(kind, [
        ...aboutTopics([name]),
        ...aboutPartitions([name], 1, { group: 'some-classic-group', queue: 'some-share-group' }),
      ]),
    ),
    ...casesOf('transactions', [
      ['DescribeTransactions', { transactionalIds: ['some-open-transaction', 'some-other'] }],
    ]),
  ],
};

const MANY_TOPICS = range(5100).map((at) => `many-${at}`);
const MANY_GROUPS = range(300).map((at) => `many-${at}-group`);
const QUEUE = 'many-share-group';
/** The answers say only how many items are alike. */
const COUNTED: View = {
  isCounted: true,
  without: ['name', 'topic', 'topicName', 'resourceName', 'groupId', 'partitionIndex', 'partition'],
};

const LARGE: Visit = {
  name: 'many',
  async prepare(scene) {
    const partitions = range(3).map((partitionIndex) => ({ partitionIndex, timestamp: -1 }));
    for (let at = 0; at < MANY_TOPICS.length; at += 300) {
      const topics = MANY_TOPICS.slice(at, at + 300).map((name) => ({ name, partitions }));
      const created = topics.map((topic) => ({ ...topic, numPartitions: 3, replicationFactor: 1 }));
      await scene.must('CreateTopics', { topics: created, timeoutMs });
      await scene.must('ListOffsets', { replicaId: -1, topics });
    }
    // The first and the last topic, so that no part of a long request can go missing unseen.
    const topics = ['many-0', 'many-5099'].map((name) => ({
      name,
      topicName: name,
      partitions: [{ committedOffset: 7, committedMetadata: '', startOffset: 0 }],
    }));
    for (const groupId of MANY_GROUPS) {
      await scene.must('OffsetCommit', { groupId, topics }, { version: 9 });
    }
    await scene.must('AlterShareGroupOffsets', { groupId: QUEUE, topics });
  },
  cases: [
    ...casesOf(
      'a large cluster',
      LISTINGS.filter(([api]) => api !== 'DescribeTopicPartitions'),
      { ...COUNTED, shows: isOwn },
    ),
    ...casesOf('a large cluster: each group', aboutGroups(MANY_GROUPS, 'many-0'), COUNTED),
    ...casesOf('a large cluster: each topic', aboutTopics(MANY_TOPICS), COUNTED),
    // 20 of each topic are as many as the largest tested cluster has.
    ...[3, 20].flatMap((count) =>
      casesOf(
        `a large cluster: ${count} partitions of each topic`,
        aboutPartitions(MANY_TOPICS, count, { group: 'many-0-group', queue: QUEUE })
          // Kafka takes too long for that many.
          .filter(([api]) => count === 3 || api !== 'DescribeShareGroupOffsets'),
        COUNTED,
      ),
    ),
  ],
};

export const SHORT_SURVEY: readonly Visit[] = [EMPTY, SMALL];
export const SURVEY: readonly Visit[] = [...SHORT_SURVEY, LARGE];
