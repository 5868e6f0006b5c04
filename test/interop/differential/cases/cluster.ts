/** The cluster, its topics and their settings. */
import type { Message } from '../messages.ts';
import { TOPIC, configsOf } from '../scene.ts';
import type { Scene } from '../scene.ts';
import { asked, isOwn } from '../variations.ts';
import type { Base } from '../variations.ts';

const timeoutMs = 30_000;
const [BROKER, GROUP] = [4, 32];
const own = (scene: Scene): Promise<void> => scene.ownTopic();
/** With so little time, the outcome is a race. After the others, Kafka's controller resigns, which disturbs other cases. */
const DISTURBING = /timeoutMs=(0|-\d|min)|32767 long|configOperation=(-|m|\+)/;
const DIRECTORY_ID = 'ZGlyZWN0b3J5LW9mLW9uZQ';

async function partitions(scene: Scene): Promise<string> {
  await scene.caughtUp();
  const request = { topics: [{ name: scene.topic }], responsePartitionLimit: 10 };
  const without = [
    'leaderId',
    'leaderEpoch',
    'isrNodes',
    'eligibleLeaderReplicas',
    'lastKnownElr',
    'offlineReplicas',
  ];
  return asked(scene, 'DescribeTopicPartitions', request, {
    without: [...without, 'topicAuthorizedOperations', 'isInternal', 'nextCursor', 'topicId'],
  });
}

/** Of settings, only those that were set on the topic or group. */
const isSet = ({ configSource }: Message): boolean =>
  [undefined, 1, 8].includes(configSource as number);

const settingsOf =
  (resourceType: number) =>
  async (scene: Scene): Promise<string> => {
    await scene.caughtUp();
    const resources = [
      { resourceType, resourceName: resourceType === TOPIC ? scene.topic : scene.group },
    ];
    const without = [
      'resourceType',
      'resourceName',
      'readOnly',
      'isSensitive',
      'synonyms',
      'configType',
    ];
    return asked(scene, 'DescribeConfigs', { resources }, { shows: isSet, without });
  };

const creation = (title: string, topic: Message): Base => ({
  api: 'CreateTopics',
  title,
  prepare: (scene) => Promise.resolve((scene.topic = `${scene.name}-new`)),
  request: (scene) => ({ topics: [{ name: scene.topic, ...topic }], timeoutMs }),
  effect: partitions,
  shows: isSet,
  also: { name: ['.', '..'], numPartitions: [10_001] },
  except: DISTURBING,
});

const alteration = (api: string, title: string, config: Message): Base => ({
  api,
  title,
  prepare: own,
  request: ({ topic }) => ({
    resources: [{ resourceType: TOPIC, resourceName: topic, configs: [config] }],
  }),
  effect: settingsOf(TOPIC),
  also: { resourceType: [4, 8, 16, 32], configOperation: [1, 2, 3] },
  except: DISTURBING,
});

export const CLUSTER: readonly Base[] = [
  {
    api: 'ApiVersions',
    request: () => ({ clientSoftwareName: 'test', clientSoftwareVersion: '1.0' }),
    without: ['apiKeys', 'supportedFeatures', 'finalizedFeatures'],
  },
  {
    api: 'ApiVersions',
    title: 'of a known broker',
    versions: [5],
    prepare: async (scene) => {
      scene.clusterId = String(
        (await scene.must('DescribeCluster', { endpointType: 1 }))['clusterId'],
      );
    },
    request: ({ clusterId }) => ({
      clientSoftwareName: 'test',
      clientSoftwareVersion: '1.0',
      clusterId,
      nodeId: 1,
    }),
    without: ['apiKeys', 'supportedFeatures', 'finalizedFeatures'],
    except: /^clientSoftware/,
  },
  {
    api: 'Metadata',
    title: 'by name',
    request: ({ topic }) => ({ topics: [{ name: topic }], allowAutoTopicCreation: false }),
    shows: (item, scene) => item['errorCode'] !== 0 || isOwn(item, scene),
    also: { name: ['.', '..'] },
  },
  {
    api: 'Metadata',
    title: 'by id',
    versions: [10, 11, 12, 13],
    request: ({ topicId }) => ({
      topics: [{ topicId, name: null }],
      allowAutoTopicCreation: false,
    }),
    shows: (item, scene) => item['errorCode'] !== 0 || isOwn(item, scene),
  },
  { api: 'DescribeCluster', request: () => ({}) },
  {
    api: 'DescribeTopicPartitions',
    request: ({ topic }) => ({ topics: [{ name: topic }], responsePartitionLimit: 10 }),
    also: { responsePartitionLimit: [1, 2] },
    except: /topics=\[\]/,
  },
  {
    api: 'DescribeTopicPartitions',
    title: 'second page',
    request: ({ topic }) => ({
      topics: [{ name: topic }],
      responsePartitionLimit: 1,
      cursor: { topicName: topic, partitionIndex: 1 },
    }),
    except: /topics=\[\]/,
  },
  creation('counts', {
    numPartitions: 1,
    replicationFactor: 1,
    configs: configsOf({ 'retention.ms': '5' }),
  }),
  creation('replicas', {
    numPartitions: -1,
    replicationFactor: -1,
    assignments: [{ brokerIds: [1] }],
  }),
  {
    api: 'DeleteTopics',
    title: 'by name',
    prepare: own,
    request: ({ topic }) => ({ topics: [{ name: topic }], topicNames: [topic], timeoutMs }),
    effect: partitions,
    except: DISTURBING,
  },
  {
    api: 'DeleteTopics',
    title: 'by id',
    versions: [6],
    prepare: own,
    request: ({ topicId }) => ({ topics: [{ topicId }], timeoutMs }),
    effect: partitions,
    except: DISTURBING,
  },
  {
    api: 'CreatePartitions',
    prepare: own,
    request: ({ topic }) => ({
      topics: [{ name: topic, count: 2, assignments: [{ brokerIds: [1] }] }],
      timeoutMs,
    }),
    effect: partitions,
    also: { count: [1] },
    except: DISTURBING,
  },
  {
    api: 'DescribeConfigs',
    request: ({ topic }) => ({
      resources: [
        { resourceType: TOPIC, resourceName: topic, configurationKeys: ['retention.ms'] },
      ],
    }),
    shows: isSet,
    also: { resourceType: [4, 8, 16, 32] },
  },
  // Kafka never answers if a resource is repeated.
  {
    ...alteration('AlterConfigs', 'topic', { name: 'segment.ms', value: '60000' }),
    except: /32767|resources=twice/,
  },
  alteration('IncrementalAlterConfigs', 'set', { name: 'segment.ms', value: '60000' }),
  ...['delete', 'append', 'subtract'].map((title, index) => ({
    ...alteration('IncrementalAlterConfigs', title, {
      name: 'cleanup.policy',
      value: 'delete',
      configOperation: index + 1,
    }),
    versions: [1],
    also: { value: ['compact', 'compact,delete', 'compact, compact'] },
    except: /resourceType|resourceName|configOperation|32767/,
  })),
  {
    api: 'IncrementalAlterConfigs',
    title: 'group',
    versions: [1],
    request: ({ group }) => ({
      resources: [
        {
          resourceType: GROUP,
          resourceName: group,
          configs: configsOf({ 'share.auto.offset.reset': 'earliest' }),
        },
      ],
    }),
    effect: settingsOf(GROUP),
    also: { value: ['latest', 'EARLIEST', 'by_duration:PT1H', 'none'] },
    except: /resourceType|configOperation=(-|m)|32767/,
  },
  // The admin test of librdkafka asks for these two.
  ...Object.entries({
    group: [GROUP, { name: 'consumer.session.timeout.ms', value: '50000' }],
    broker: [BROKER, { name: 'log.cleanup.policy', value: 'compact', configOperation: 2 }],
  } as const).map(([title, [resourceType, config]]): Base => ({
    api: 'IncrementalAlterConfigs',
    title: `librdkafka ${title}`,
    versions: [1],
    request: ({ group }) => ({
      resources: [
        { resourceType, resourceName: resourceType === GROUP ? group : '1', configs: [config] },
      ],
      validateOnly: true,
    }),
    except: /=/,
  })),
  ...['Create', 'Renew', 'Expire', 'Describe'].map((verb): Base => ({
    api: `${verb}DelegationToken`,
    request: () => ({}),
    // Clients read only the error.
    without: [
      ...['principal', 'tokenRequesterPrincipal'].flatMap((of) => [`${of}Type`, `${of}Name`]),
      ...['issue', 'expiry', 'max'].map((of) => `${of}TimestampMs`),
    ],
    except: /=/,
  })),
  {
    api: 'ListConfigResources',
    request: () => ({ resourceTypes: [TOPIC] }),
    shows: isOwn,
    also: { resourceTypes: [4, 8, 16, 32] },
  },
  {
    api: 'AlterReplicaLogDirs',
    request: ({ topic }) => ({
      dirs: [{ path: '/no/such/directory', topics: [{ name: topic, partitions: [0] }] }],
    }),
  },
  {
    api: 'DescribeLogDirs',
    request: ({ topic }) => ({ topics: [{ topic, partitions: [0] }] }),
    shows: isOwn,
  },
  {
    api: 'ElectLeaders',
    request: ({ topic }) => ({ topicPartitions: [{ topic, partitions: [0] }], timeoutMs }),
    shows: (item, scene) =>
      (item['partitionResult'] as unknown[] | undefined)?.length !== 0 || isOwn(item, scene),
    except: DISTURBING,
  },
  ...([[1], null] as const).map((replicas): Base => ({
    api: 'AlterPartitionReassignments',
    title: replicas === null ? 'cancel' : 'start',
    prepare: own,
    request: ({ topic }) => ({
      topics: [{ name: topic, partitions: [{ partitionIndex: 0, replicas }] }],
      timeoutMs,
    }),
    except: replicas === null ? new RegExp(`${DISTURBING.source}|replicas=`) : DISTURBING,
  })),
  {
    api: 'ListPartitionReassignments',
    request: ({ topic }) => ({ topics: [{ name: topic, partitionIndexes: [0] }], timeoutMs }),
    except: DISTURBING,
  },
  {
    api: 'DescribeQuorum',
    request: () => ({ topics: [{ topicName: '__cluster_metadata', partitions: [{}] }] }),
    without: ['leaderEpoch', 'highWatermark', 'logEndOffset', 'listeners'],
  },
  { api: 'UnregisterBroker', runsAlone: true, request: () => ({ brokerId: 77 }) },
  {
    api: 'AddRaftVoter',
    runsAlone: true,
    request: () => ({
      clusterId: null,
      timeoutMs,
      voterId: 1,
      voterDirectoryId: DIRECTORY_ID,
      listeners: [{ name: 'CONTROLLER', host: '127.0.0.1', port: 1 }],
    }),
    // Kafka would connect to a node that is not a voter. Relevo does not use the listeners.
    except: /voterId=|timeoutMs=|listeners\./,
  },
  {
    api: 'RemoveRaftVoter',
    runsAlone: true,
    request: () => ({ clusterId: null, voterId: 77, voterDirectoryId: DIRECTORY_ID }),
  },
];
