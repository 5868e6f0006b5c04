import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ConsumerGroupDescribeResponse } from '@relevo/kafka-protocol/gen/consumer-group-describe-response';
import { consumerGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-request';
import type { ConsumerGroupHeartbeatResponse } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-response';
import type { DeleteGroupsResponse } from '@relevo/kafka-protocol/gen/delete-groups-response';
import type { DescribeGroupsResponse } from '@relevo/kafka-protocol/gen/describe-groups-response';
import type { ListGroupsResponse } from '@relevo/kafka-protocol/gen/list-groups-response';
import { offsetCommitRequest } from '@relevo/kafka-protocol/gen/offset-commit-request';
import type { OffsetCommitResponse } from '@relevo/kafka-protocol/gen/offset-commit-response';
import type { OffsetDeleteResponse } from '@relevo/kafka-protocol/gen/offset-delete-response';
import { offsetFetchRequest } from '@relevo/kafka-protocol/gen/offset-fetch-request';
import type { OffsetFetchResponse } from '@relevo/kafka-protocol/gen/offset-fetch-response';
import { KAFKA_OFFSET_COMMIT_API } from '#compiled/apis/08-offset-commit';
import { kafkaOffsetFetchApi } from '#compiled/apis/09-offset-fetch';
import { kafkaDescribeGroupsApi } from '#compiled/apis/15-describe-groups';
import { kafkaListGroupsApi } from '#compiled/apis/16-list-groups';
import { OPERATIONS_NOT_REQUESTED } from '#compiled/authorized-operations';
import { kafkaDeleteGroupsApi } from '#compiled/apis/42-delete-groups';
import { KAFKA_OFFSET_DELETE_API } from '#compiled/apis/47-offset-delete';
import { KAFKA_CONSUMER_GROUP_HEARTBEAT_API } from '#compiled/apis/68-consumer-group-heartbeat';
import { kafkaConsumerGroupDescribeApi } from '#compiled/apis/69-consumer-group-describe';
import { describe, expect, test } from 'vitest';
import { GroupWorld, ask } from './group-world.ts';

const code = (name: ErrorCode): number => ERROR_CODE_TABLE[name].number;

/** With an id in the versions that have ids, and a name in the others. */
function topicIn(
  world: GroupWorld,
  version: number,
  name = 'orders',
): { readonly name: string; readonly topicId: string } {
  const topicId = world.coordinator.topics.find(name)?.topicId ?? 'x'.repeat(21) + 'A';
  return version >= 10 ? { topicId, name: '' } : { topicId: '', name };
}

const commit = async (
  world: GroupWorld,
  version: number,
  offset: number,
  { generation = -1, memberId = '', topic = 'orders' } = {},
): Promise<number | undefined> => {
  const partition = { partitionIndex: 2, committedOffset: offset, committedMetadata: 'half' };
  const { topics } = await ask<OffsetCommitResponse>(
    world.api(KAFKA_OFFSET_COMMIT_API),
    version,
    offsetCommitRequest({
      groupId: 'billing',
      generationIdOrMemberEpoch: generation,
      memberId,
      topics: [
        {
          ...topicIn(world, version, topic),
          partitions: [{ committedLeaderEpoch: -1, ...partition }],
        },
      ],
    }),
  );
  return topics[0]?.partitions[0]?.errorCode;
};

/** The committed offsets of partitions 2 and 3 of `orders`, or an error. */
async function fetched(world: GroupWorld, version: number, all = false): Promise<unknown> {
  const topics = all ? null : [{ ...topicIn(world, version), partitionIndexes: [2, 3] }];
  const response = await ask<OffsetFetchResponse>(
    kafkaOffsetFetchApi(world.deps),
    version,
    offsetFetchRequest({
      groupId: 'billing',
      topics,
      requireStable: version >= 7,
      groups: [{ groupId: 'billing', memberId: null, memberEpoch: -1, topics }],
    }),
  );
  const group = version >= 8 ? response.groups[0] : response;
  if (group === undefined || group.errorCode !== 0) return group?.errorCode;
  return group.topics.flatMap(({ partitions }) =>
    partitions.map(({ partitionIndex, committedOffset, metadata, errorCode }) =>
      [partitionIndex, committedOffset, metadata, errorCode].join(' '),
    ),
  );
}

describe('offsets', () => {
  const commits = Array.from({ length: 9 }, (_, index) => index + 2);
  const fetches = Array.from({ length: 10 }, (_, index) => index + 1);

  test.each(commits)('committed with version %i are found with all versions', async (version) => {
    const world = new GroupWorld();
    expect(await commit(world, version, 42)).toBe(0);
    for (const with_ of fetches) {
      expect([with_, await fetched(world, with_)]).toEqual([with_, ['2 42 half 0', '3 -1  0']]);
      if (with_ >= 2) expect(await fetched(world, with_, true)).toEqual(['2 42 half 0']);
    }
  });

  test('of topics that do not exist have the error of the version', async () => {
    const world = new GroupWorld();
    expect(await commit(world, 9, 1, { topic: 'gone' })).toBe(code('UNKNOWN_TOPIC_OR_PARTITION'));
    expect(await commit(world, 10, 1, { topic: 'gone' })).toBe(code('UNKNOWN_TOPIC_ID'));
  });

  test('by a member of a group that is gone: old clients join again', async () => {
    const world = new GroupWorld();
    const member = { generation: 3, memberId: 'a' };
    expect(await commit(world, 8, 1, member)).toBe(code('ILLEGAL_GENERATION'));
    expect(await commit(world, 9, 1, member)).toBe(code('GROUP_ID_NOT_FOUND'));
  });

  test('below 0 are found again, but the group has read nothing', async () => {
    const world = new GroupWorld();
    await commit(world, 5, 42);
    for (const mark of [-2, -1]) {
      expect(await commit(world, 5, mark)).toBe(0);
      expect(await fetched(world, 5)).toEqual([`2 ${mark} half 0`, '3 -1  0']);
      expect(await fetched(world, 5, true)).toEqual([`2 ${mark} half 0`]);
      const [partition] = world.coordinator.describe('billing').partitions;
      expect(partition).toMatchObject({ partition: 2, committed: undefined });
    }
  });

  test('expire when an old client says so', async () => {
    const world = new GroupWorld();
    const request = offsetCommitRequest({
      groupId: 'billing',
      retentionTimeMs: 60_000,
      topics: [
        {
          name: 'orders',
          topicId: '',
          partitions: [
            {
              partitionIndex: 2,
              committedOffset: 7,
              committedLeaderEpoch: -1,
              committedMetadata: '',
            },
          ],
        },
      ],
    });
    await ask(world.api(KAFKA_OFFSET_COMMIT_API), 4, request);
    expect(await fetched(world, 5, true)).toEqual(['2 7  0']);
    world.coordinator.advance(world.coordinator.settings.offsetsRetentionCheckIntervalMs + 1);
    expect(await fetched(world, 5, true)).toEqual([]);
  });
});

test('a group, topic or partition that a request repeats is in the response once', async () => {
  const world = new GroupWorld();
  await commit(world, 9, 42);
  const orders = { ...topicIn(world, 9), partitionIndexes: [2, 2, 3] };
  const askFor = async (...topics: (readonly (typeof orders)[] | null)[]): Promise<unknown> => {
    const groups = topics.map((some) => ({
      groupId: 'billing',
      memberId: null,
      memberEpoch: -1,
      topics: some,
    }));
    const request = offsetFetchRequest({ groups });
    const response = await ask<OffsetFetchResponse>(kafkaOffsetFetchApi(world.deps), 9, request);
    return response.groups.map((group) =>
      group.topics.map(({ partitions }) => partitions.map((one) => one.partitionIndex)),
    );
  };
  expect(await askFor([orders, orders], [orders])).toEqual([[[2, 3]]]);
  expect(await askFor(null, null, null)).toEqual([[[2]]]);
  const ids = ['billing', 'gone', 'billing'];
  const classic = await ask<DescribeGroupsResponse>(kafkaDescribeGroupsApi(world.deps), 5, {
    groups: ids,
    includeAuthorizedOperations: false,
  });
  const consumer = await ask<ConsumerGroupDescribeResponse>(
    kafkaConsumerGroupDescribeApi(world.deps),
    1,
    {
      groupIds: ids,
      includeAuthorizedOperations: false,
    },
  );
  for (const { groups } of [classic, consumer]) {
    expect(groups.map(({ groupId }) => groupId)).toEqual(['billing', 'gone']);
  }
});

const join = {
  groupId: 'billing',
  memberId: 'a',
  memberEpoch: 0,
  rebalanceTimeoutMs: 60_000,
  topicPartitions: [],
};

const heartbeat = (
  world: GroupWorld,
  request: Parameters<typeof consumerGroupHeartbeatRequest>[0],
  version = 1,
): Promise<ConsumerGroupHeartbeatResponse> =>
  ask(
    world.api(KAFKA_CONSUMER_GROUP_HEARTBEAT_API),
    version,
    consumerGroupHeartbeatRequest(request),
  );

describe('members of consumer groups', () => {
  test('can change their topics and their pattern separately', async () => {
    const world = new GroupWorld();
    world.coordinator.topics.set('logs-a', 1);
    world.coordinator.topics.set('logs-b', 1);
    const { memberEpoch } = await heartbeat(world, { ...join, subscribedTopicNames: ['logs-a'] });
    const topics = (): readonly string[] =>
      world.coordinator.describe('billing').members[0]?.target.map(({ topic }) => topic) ?? [];
    expect(topics()).toEqual(['logs-a']);
    const known = { groupId: 'billing', memberId: 'a' };
    const next = await heartbeat(world, { ...known, memberEpoch, subscribedTopicRegex: 'logs-b' });
    expect(topics()).toEqual(['logs-a', 'logs-b']);
    await heartbeat(world, {
      ...known,
      memberEpoch: next.memberEpoch,
      subscribedTopicNames: ['orders'],
    });
    expect(topics()).toContain('logs-b');
    expect(topics()).not.toContain('logs-a');
  });

  test('get an id in version 0, and choose it in version 1', async () => {
    const world = new GroupWorld();
    const request = { ...join, memberId: '', subscribedTopicNames: ['orders'] };
    expect(await heartbeat(world, request, 0)).toMatchObject({ errorCode: 0, memberId: 'new-1' });
    expect(await heartbeat(world, request, 1)).toMatchObject({
      errorCode: code('INVALID_REQUEST'),
      errorMessage: 'the member id is empty',
    });
  });
});

test('tools list, describe and delete groups', async () => {
  const world = new GroupWorld();
  const { memberEpoch } = await heartbeat(world, { ...join, subscribedTopicNames: ['orders'] });
  await commit(world, 9, 5, { memberId: 'a', generation: memberEpoch });
  const list = (version: number, typesFilter: string[] = []): Promise<ListGroupsResponse> =>
    ask(kafkaListGroupsApi(world.deps), version, { statesFilter: [], typesFilter });
  expect(await list(5, ['CONSUMER'])).toMatchObject({
    groups: [
      { groupId: 'billing', protocolType: 'consumer', groupState: 'Stable', groupType: 'consumer' },
    ],
  });
  expect((await list(5, ['classic'])).groups).toEqual([]);

  const describeClassic = (version: number): Promise<DescribeGroupsResponse> =>
    ask(kafkaDescribeGroupsApi(world.deps), version, {
      groups: ['billing'],
      includeAuthorizedOperations: true,
    });
  expect((await describeClassic(5)).groups).toMatchObject([
    { errorCode: 0, groupState: 'Dead', authorizedOperations: 0b1101_0100_1000 },
  ]);
  expect((await describeClassic(6)).groups).toMatchObject([
    {
      errorCode: code('GROUP_ID_NOT_FOUND'),
      groupState: 'Dead',
      authorizedOperations: OPERATIONS_NOT_REQUESTED,
    },
  ]);
  const described = await ask<ConsumerGroupDescribeResponse>(
    kafkaConsumerGroupDescribeApi(world.deps),
    1,
    {
      groupIds: ['billing', 'gone'],
      includeAuthorizedOperations: false,
    },
  );
  expect(described.groups).toMatchObject([
    {
      errorCode: 0,
      groupState: 'Stable',
      groupEpoch: 1,
      assignmentEpoch: 1,
      members: [
        {
          memberId: 'a',
          clientId: 'tool',
          clientHost: '/10.0.0.7',
          memberType: 1,
          assignment: {
            topicPartitions: [{ topicName: 'orders', partitions: [0, 1, 2, 3, 4, 5] }],
          },
        },
      ],
    },
    { groupId: 'gone', errorCode: code('GROUP_ID_NOT_FOUND') },
  ]);

  const forget = (topic: string): Promise<OffsetDeleteResponse> =>
    ask(world.api(KAFKA_OFFSET_DELETE_API), 0, {
      groupId: 'billing',
      topics: [{ name: topic, partitions: [{ partitionIndex: 2 }] }],
    });
  const errorOf = ({ topics }: OffsetDeleteResponse): number | undefined =>
    topics[0]?.partitions[0]?.errorCode;
  expect(errorOf(await forget('orders'))).toBe(code('GROUP_SUBSCRIBED_TO_TOPIC'));
  expect(errorOf(await forget('gone'))).toBe(code('UNKNOWN_TOPIC_OR_PARTITION'));

  const remove = (): Promise<DeleteGroupsResponse> =>
    ask(kafkaDeleteGroupsApi(world.deps), 2, { groupsNames: ['billing', 'gone'] });
  const missing = { groupId: 'gone', errorCode: code('GROUP_ID_NOT_FOUND') };
  expect((await remove()).results).toMatchObject([
    { groupId: 'billing', errorCode: code('NON_EMPTY_GROUP') },
    missing,
  ]);
  await heartbeat(world, { groupId: 'billing', memberId: 'a', memberEpoch: -1 });
  expect(errorOf(await forget('orders'))).toBe(0);
  expect((await remove()).results).toMatchObject([{ groupId: 'billing', errorCode: 0 }, missing]);
  expect((await list(0)).groups).toEqual([]);
});

describe('a client that lacks a right', () => {
  const REFUSED = code('TOPIC_AUTHORIZATION_FAILED');

  test.each([9, 10])(
    'commits and fetches the offsets of its other topics (version %i)',
    async (version) => {
      const world = new GroupWorld();
      world.coordinator.topics.set('secret', 6);
      world.denied = ['read topic secret'];
      const partitions = [
        { partitionIndex: 2, committedOffset: 7, committedLeaderEpoch: -1, committedMetadata: '' },
      ];
      const topics = ['secret', 'orders'].map((name) => ({
        ...topicIn(world, version, name),
        partitions,
      }));
      const request = offsetCommitRequest({ groupId: 'billing', topics });
      const answer = await ask<OffsetCommitResponse>(
        world.api(KAFKA_OFFSET_COMMIT_API),
        version,
        request,
      );
      expect(answer.topics.map((topic) => topic.partitions[0]?.errorCode)).toEqual([REFUSED, 0]);
      expect(await fetched(world, version, true)).toEqual(['2 7  0']);
      world.denied = ['describe topic orders'];
      expect(await fetched(world, version)).toEqual([`2 -1  ${REFUSED}`, `3 -1  ${REFUSED}`]);
      expect(await fetched(world, version, true)).toEqual([]);
    },
  );

  test('deletes no offsets of the topic, and does not learn whether it exists', async () => {
    const world = new GroupWorld();
    await commit(world, 9, 5);
    world.denied = ['read topic orders', 'read topic gone'];
    const topics = ['orders', 'gone'].map((name) => ({
      name,
      partitions: [{ partitionIndex: 2 }],
    }));
    const answer = await ask<OffsetDeleteResponse>(world.api(KAFKA_OFFSET_DELETE_API), 0, {
      groupId: 'billing',
      topics,
    });
    expect(answer.topics.map(({ partitions }) => partitions[0]?.errorCode)).toEqual([
      REFUSED,
      REFUSED,
    ]);
    expect(await fetched(world, 9, true)).toEqual(['2 5 half 0']);
  });

  test('learns of the topic neither by name, nor by pattern, nor from a description', async () => {
    const world = new GroupWorld();
    world.coordinator.topics.set('secret', 6);
    world.denied = ['describe topic secret'];
    const named = await heartbeat(world, { ...join, subscribedTopicNames: ['orders', 'secret'] });
    expect(named.errorCode).toBe(REFUSED);
    const { assignment } = await heartbeat(world, { ...join, subscribedTopicRegex: '.*' });
    expect(assignment?.topicPartitions).toMatchObject([{ topicId: topicIn(world, 10).topicId }]);
    const request = { groupIds: ['billing'], includeAuthorizedOperations: false };
    const described = () =>
      ask<ConsumerGroupDescribeResponse>(kafkaConsumerGroupDescribeApi(world.deps), 1, request);
    const answer = await described();
    expect(answer.groups).toMatchObject([{ errorCode: 0 }]);
    expect(JSON.stringify(answer)).not.toContain('secret');
    world.denied = ['describe topic orders'];
    expect((await described()).groups).toMatchObject([{ errorCode: REFUSED, members: [] }]);
  });

  test('finds a group in listings if it may describe the group or the cluster', async () => {
    const world = new GroupWorld();
    await commit(world, 9, 5);
    const count = async (...denied: string[]): Promise<number> => {
      world.denied = denied;
      const filters = { statesFilter: [], typesFilter: [] };
      return (await ask<ListGroupsResponse>(kafkaListGroupsApi(world.deps), 5, filters)).groups
        .length;
    };
    expect(await count('describe cluster ')).toBe(1);
    expect(await count('describe group billing')).toBe(1);
    expect(await count('describe cluster ', 'describe group billing')).toBe(0);
  });
});
