/** Each user of `users.ts` sends the valid request of each API, and some that list, lack or mix resources. */
import { versionsOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import { configsOf } from '../scene.ts';
import type { Scene } from '../scene.ts';
import { USERS } from '../users.ts';
import { caseOf, isOwn } from '../variations.ts';
import type { Base, Case } from '../variations.ts';

const WITH_OPERATIONS = {
  includeAuthorizedOperations: true,
  includeTopicAuthorizedOperations: true,
  includeClusterAuthorizedOperations: true,
};
/** These also send the oldest version, which may have its errors in other fields. */
const WITH_OLD_CLIENTS = new Set(['nobody', 'no-topic']);
/** Other cases of their APIs need the same rights. */
const REDUNDANT =
  /^(JoinGroup (first|again)|IncrementalAlterConfigs (delete|append|subtract)|CreateTopics replicas|EndTxn empty|OffsetCommit c|AlterUserScramCredentials delete|\w+ (second page|cancel|in use|parts|batched|librdkafka))/;
/** The answers must not tell a stranger whether a topic exists. */
const ABOUT_TOPICS = [
  'Metadata',
  'DescribeTopicPartitions',
  'Produce',
  'Fetch',
  'ListOffsets',
  'DeleteTopics',
  'CreatePartitions',
  'DescribeConfigs',
  'DeleteRecords',
  'DescribeProducers',
  'OffsetCommit',
];
const LAST_WITH_NAMES: Readonly<Record<string, number>> = { Fetch: 12, OffsetCommit: 9 };
const RESOURCES = { broker: 4, logger: 8, 'client metrics': 16, group: 32 };

function further(bases: readonly Base[]): Base[] {
  const like = (
    api: string,
    title: string,
    fields: (scene: Scene) => Message,
    more: Partial<Base> = {},
  ): Base => {
    const base = bases.find((one) => one.api === api);
    if (base === undefined) throw new Error(`${api} has no case`);
    return {
      ...base,
      title,
      request: (scene) => ({ ...base.request(scene), ...fields(scene) }),
      ...more,
    };
  };
  const missing = (scene: Scene): Promise<string> =>
    Promise.resolve((scene.topic = `${scene.name}-topic`));
  const allOfGroup = ({ group }: Scene): Message => ({
    groups: [{ groupId: group, topics: null }],
  });
  return [
    ...ABOUT_TOPICS.map((api): Base => {
      const { effect: _, ...base } = like(api, 'no such topic', () => ({}), { prepare: missing });
      const version = LAST_WITH_NAMES[api];
      return version === undefined ? base : { ...base, versions: [version] };
    }),
    like('Metadata', 'all', () => ({ topics: null }), { versions: [10], shows: isOwn }),
    like('Metadata', 'creating', () => ({ allowAutoTopicCreation: true }), { prepare: missing }),
    like('DescribeTopicPartitions', 'all', () => ({ topics: [], responsePartitionLimit: 2000 }), {
      shows: isOwn,
    }),
    like('OffsetFetch', 'all', allOfGroup, { versions: [9] }),
    like('DescribeShareGroupOffsets', 'all', allOfGroup),
    like(
      'FindCoordinator',
      'transaction',
      ({ transactionalId }) => ({ keyType: 1, coordinatorKeys: [transactionalId] }),
      { versions: [6] },
    ),
    like('AddPartitionsToTxn', 'with an internal topic', ({ topic }) => ({
      v3AndBelowTopics: [topic, '__consumer_offsets'].map((name) => ({ name, partitions: [0] })),
    })),
    ...Object.entries(RESOURCES).map(([title, resourceType]) =>
      like(
        'DescribeConfigs',
        title,
        ({ group }) => ({
          resources: [{ resourceType, resourceName: title === 'group' ? group : '1' }],
        }),
        { without: ['configs'] },
      ),
    ),
    {
      api: 'IncrementalAlterConfigs',
      title: 'brokers',
      request: () => ({
        resources: [
          {
            resourceType: RESOURCES.broker,
            configs: configsOf({ 'log.retention.ms': '86400000' }),
          },
        ],
        validateOnly: true,
      }),
    },
  ];
}

export function rightsCases(bases: readonly Base[]): Case[] {
  const all = [
    ...bases.filter(({ api, title }) => !REDUNDANT.test(`${api} ${title}`)),
    ...further(bases),
  ].map((base): Base => ({
    ...base,
    request: (scene) => ({ ...base.request(scene), ...WITH_OPERATIONS }),
  }));
  return [...USERS.keys()].flatMap((user) =>
    all.flatMap((base) => {
      const { versions = versionsOf(base.api) } = base;
      return versions
        .filter((_, at) => at === versions.length - 1 || (at === 0 && WITH_OLD_CLIENTS.has(user)))
        .map((version) => ({ ...caseOf(base, version, [`as ${user}`, (old) => old]), user }));
    }),
  );
}
