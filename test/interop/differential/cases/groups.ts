/** Groups of both consumer protocols, and their offsets. */
import { encodeAssignment } from '@relevo/kafka-protocol/consumer-protocol';
import { ConsumerProtocolSubscriptionCodec } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { valuesOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import type { Scene } from '../scene.ts';
import { asked, isOwn } from '../variations.ts';
import type { Base } from '../variations.ts';

const join = ({ group, topic, memberId }: Scene): Message => {
  const subscription = {
    topics: [topic],
    userData: null,
    ownedPartitions: [],
    generationId: -1,
    rackId: null,
  };
  const metadata = ConsumerProtocolSubscriptionCodec.encodeAfter(0, subscription, 0);
  return {
    groupId: group,
    memberId,
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    protocolType: 'consumer',
    protocols: [{ name: 'range', metadata }],
  };
};

const member = ({ group, memberId, epoch }: Scene): Message => ({
  groupId: group,
  memberId,
  generationId: epoch,
  generationIdOrMemberEpoch: epoch,
  memberEpoch: epoch,
});

const sync = (scene: Scene): Message => {
  const assignedPartitions = [{ topic: scene.topic, partitions: [0] }];
  const assignment = encodeAssignment({ assignedPartitions, userData: null }, 0);
  const assignments = [{ memberId: scene.memberId, assignment }];
  return { ...member(scene), protocolType: 'consumer', protocolName: 'range', assignments };
};

async function joined(scene: Scene): Promise<void> {
  const answer = await scene.must('JoinGroup', join(scene), { version: 3 });
  scene.memberId = String(answer['memberId']);
  scene.epoch = Number(answer['generationId']);
}

export async function stable(scene: Scene): Promise<void> {
  await joined(scene);
  await scene.must('SyncGroup', sync(scene));
}

const firstHeartbeat = ({ group, topic, name }: Scene): Message => ({
  groupId: group,
  memberId: `${name}-member`,
  memberEpoch: 0,
  rebalanceTimeoutMs: 60_000,
  subscribedTopicNames: [topic],
  topicPartitions: [],
});

const heartbeat = (scene: Scene): Message => ({
  ...member(scene),
  topicPartitions: [{ topicId: scene.topicId, partitions: [0, 1] }],
});

export async function consuming(scene: Scene): Promise<void> {
  const until = (answer: Message): boolean => valuesOf(answer, 'partitions').length > 0;
  const answer = await scene.must('ConsumerGroupHeartbeat', firstHeartbeat(scene), { until });
  scene.memberId = String(answer['memberId']);
  scene.epoch = Number(answer['memberEpoch']);
  await scene.must('ConsumerGroupHeartbeat', heartbeat(scene));
}

export const offsetsOf = ({ topic, topicId }: Scene): Message[] => [
  { name: topic, topicId, partitions: [{ committedOffset: 2, committedMetadata: 'note' }] },
];

const commit = (scene: Scene): Message => ({ groupId: scene.group, topics: offsetsOf(scene) });
export const committed = (scene: Scene): Promise<Message> =>
  scene.must('OffsetCommit', commit(scene));

export const offsets = (scene: Scene): Promise<string> =>
  asked(
    scene,
    'OffsetFetch',
    { groups: [{ groupId: scene.group }] },
    { without: ['groupId', 'topicId'] },
  );

const state = (scene: Scene): Promise<string> =>
  asked(
    scene,
    'ListGroups',
    {},
    { shows: (item) => item['groupId'] === scene.group, without: ['groupId'] },
  );

const members = (scene: Scene): Promise<string> =>
  asked(
    scene,
    'DescribeGroups',
    { groups: [scene.group] },
    {
      without: [
        'groupId',
        'protocolType',
        'protocolData',
        'clientId',
        'clientHost',
        'memberMetadata',
        'authorizedOperations',
      ],
    },
  );

function offsetFetch(scene: Scene): Message {
  const { group: groupId, topic: name, topicId } = scene;
  const topics = [{ name, topicId, partitionIndexes: [0] }];
  return { groupId, topics, groups: [{ groupId, topics }] };
}

/** Kafka never answers a first join with a repeated protocol. */
const UNANSWERED = /protocols=twice/;

export const GROUPS: readonly Base[] = [
  {
    api: 'FindCoordinator',
    request: ({ group }) => ({ key: group, coordinatorKeys: [group] }),
    also: { keyType: [2, 3] },
  },
  {
    api: 'JoinGroup',
    title: 'new member',
    versions: [0, 1, 2, 4, 5, 6, 7, 8, 9, 3],
    request: join,
    also: { sessionTimeoutMs: [5999, 6000, 1_800_000, 1_800_001] },
    except: UNANSWERED,
  },
  { api: 'JoinGroup', title: 'first request', versions: [9], request: join },
  { api: 'JoinGroup', title: 'again', versions: [5, 9], prepare: stable, request: join },
  { api: 'SyncGroup', prepare: joined, request: sync, effect: members },
  { api: 'Heartbeat', prepare: stable, request: member },
  {
    api: 'LeaveGroup',
    prepare: stable,
    request: (scene) => ({ ...member(scene), members: [member(scene)] }),
    effect: members,
  },
  { api: 'DescribeGroups', prepare: stable, request: ({ group }) => ({ groups: [group] }) },
  {
    api: 'DescribeGroups',
    title: 'consumer protocol',
    versions: [5, 6],
    prepare: consuming,
    request: ({ group }) => ({ groups: [group] }),
    except: /=/,
  },
  {
    api: 'ListGroups',
    prepare: stable,
    request: () => ({ statesFilter: ['Stable'], typesFilter: ['classic'] }),
    shows: isOwn,
    also: {
      statesFilter: ['STABLE', ' stable ', 'Empty'],
      typesFilter: ['Classic', 'consumer', 'streams'],
    },
  },
  {
    api: 'DeleteGroups',
    prepare: committed,
    request: ({ group }) => ({ groupsNames: [group] }),
    effect: offsets,
  },
  {
    api: 'DeleteGroups',
    title: 'in use',
    versions: [2],
    prepare: stable,
    request: ({ group }) => ({ groupsNames: [group] }),
    effect: state,
    except: /=/,
  },
  {
    api: 'OffsetCommit',
    title: 'no member',
    request: commit,
    effect: offsets,
    also: { committedMetadata: ['x'.repeat(4096), 'x'.repeat(4097)], partitionIndex: [2] },
    except: /retentionTimeMs=(0|\+1|-2|min)/,
  },
  ...Object.entries({ classic: stable, consumer: consuming }).map(([title, prepare]): Base => ({
    api: 'OffsetCommit',
    title,
    versions: [8, 9],
    prepare,
    request: (scene) => ({ ...commit(scene), ...member(scene) }),
    effect: offsets,
    except: /^topics/,
  })),
  {
    api: 'OffsetFetch',
    prepare: committed,
    request: offsetFetch,
    shows: (item, scene) =>
      item['errorCode'] !== 0 || item['groupId'] !== undefined || isOwn(item, scene),
  },
  {
    api: 'OffsetFetch',
    title: 'consumer',
    versions: [9],
    prepare: consuming,
    request: (scene) => ({ groups: [{ ...offsetFetch(scene), ...member(scene) }] }),
  },
  ...Object.entries({ empty: committed, 'in use': stable }).map(([title, prepare]): Base => ({
    api: 'OffsetDelete',
    title,
    prepare,
    request: commit,
    effect: offsets,
  })),
  {
    api: 'ConsumerGroupHeartbeat',
    title: 'join',
    request: firstHeartbeat,
    also: {
      serverAssignor: ['range', 'uniform'],
      subscribedTopicNames: ['^jobs$'],
      subscribedTopicRegex: ['(', 'none.*'],
    },
    without: ['heartbeatIntervalMs'],
  },
  {
    api: 'ConsumerGroupHeartbeat',
    title: 'member',
    versions: [1],
    prepare: consuming,
    request: heartbeat,
    without: ['heartbeatIntervalMs'],
  },
  {
    api: 'ConsumerGroupDescribe',
    prepare: consuming,
    request: ({ group }) => ({ groupIds: [group] }),
  },
  {
    api: 'ConsumerGroupDescribe',
    title: 'classic',
    versions: [1],
    prepare: stable,
    request: ({ group }) => ({ groupIds: [group] }),
    except: /=/,
  },
];
