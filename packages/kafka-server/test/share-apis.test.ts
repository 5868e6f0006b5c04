import {
  AlterShareGroupOffsetsApi,
  DeleteGroupsApi,
  DeleteShareGroupOffsetsApi,
  DescribeConfigsApi,
  DescribeShareGroupOffsetsApi,
  ListConfigResourcesApi,
  ShareGroupDescribeApi,
  ShareGroupHeartbeatApi,
} from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsRequest } from '@relevo/kafka-protocol/gen/describe-configs-request';
import { describe, expect, test } from 'vitest';
import {
  ACK,
  GROUP,
  GROUP_RESOURCE,
  ShareConsumer,
  ShareWorld,
  codeOf,
  jobsIn,
  range,
} from './share-world.ts';

const PROXY = { 'kafka.proxy': 'outside:9092' };
const RECORD_LIMIT = { shareAcquireMode: 1 };
const OPEN_ONLY = { maxRecords: 0 };

describe.each([
  { where: 'at the leader', settings: {}, broker: 0 },
  { where: 'through kafka.proxy', settings: PROXY, broker: 2 },
])('$where', ({ settings, broker }) => {
  test('a fetch acknowledges, renews, and keeps to its acquire mode', () =>
    ShareWorld.run(settings, async (shares) => {
      await shares.set('share.record.lock.duration.ms', '10000');
      await shares.produce(0, 4);
      const [a, b] = [await shares.consumer('a', broker), await shares.consumer('b', broker)];
      const first = await a.fetch({ maxRecords: 1 });
      expect([jobsIn(first).length, first.acquisitionLockTimeoutMs]).toEqual([4, 10_000]);
      const mixed = range(0, 3, ACK.accept, ACK.release, ACK.release, ACK.reject);
      const second = await a.fetch({ ...RECORD_LIMIT, maxRecords: 1 }, mixed);
      expect(second.responses[0]?.partitions).toMatchObject([{ acknowledgeErrorCode: 0 }]);
      expect(jobsIn(second)).toEqual(['0:1#2']);
      expect(jobsIn(await a.fetch())).toEqual(['0:2#2']);
      await shares.world.sleep(7000);
      await a.fetch({ isRenewAck: true, maxRecords: 0 }, range(1, 1, ACK.renew));
      expect(jobsIn(await b.fetch({ maxWaitMs: 5000 }))).toEqual(['0:2#3']);
      expect(await b.acknowledge(range(1, 1, ACK.accept))).toBe('INVALID_RECORD_STATE');
      expect(await a.acknowledge(range(1, 1, ACK.accept))).toBe('NONE');
      expect(await a.acknowledge(range(1, 1, ACK.accept))).toBe('INVALID_RECORD_STATE');
    }));

  test('records come again at once when a session is closed, replaced or disconnected', () =>
    ShareWorld.run(settings, async (shares) => {
      await shares.produce(0, 2);
      const [a, b] = [await shares.consumer('a', broker), await shares.consumer('b', broker)];
      await a.fetch();
      a.epoch = -1;
      expect(await a.acknowledge(range(0, 0, ACK.accept))).toBe('NONE');
      expect(jobsIn(await b.fetch())).toEqual(['0:1#2']);
      const reconnected = await shares.consumer('b', broker);
      expect(jobsIn(await reconnected.fetch())).toEqual(['0:1#3']);
      b.link.close();
      expect(jobsIn(await a.fetch())).toEqual([]);
      const waiting = reconnected.fetch().catch(() => undefined);
      await shares.world.sleep(100);
      reconnected.link.close();
      await waiting;
      expect(jobsIn(await a.fetch())).toEqual(['0:1#4']);
    }));

  test('an open session loses a topic or its group with the right to read it', () =>
    ShareWorld.run(settings, async (shares, refused) => {
      await shares.produce(0, 2);
      const a = await shares.consumer('a', broker);
      expect(jobsIn(await a.fetch({ ...RECORD_LIMIT, maxRecords: 1 }))).toEqual(['0:0#1']);
      refused.add('read topic jobs');
      const denied = await a.fetch();
      expect(denied.responses[0]?.partitions.map(codeOf)).toEqual(['TOPIC_AUTHORIZATION_FAILED']);
      expect(await a.acknowledge(range(0, 0, ACK.accept))).toBe('TOPIC_AUTHORIZATION_FAILED');
      refused.clear();
      expect(jobsIn(await a.fetch())).toEqual(['0:1#1']);
      expect(await a.acknowledge(range(0, 1, ACK.accept))).toBe('NONE');
      refused.add('read group mail');
      expect(codeOf(await a.fetch())).toBe('GROUP_AUTHORIZATION_FAILED');
      expect(await a.acknowledge()).toBe('GROUP_AUTHORIZATION_FAILED');
    }));

  test('tools describe a group, and change or delete it only while it is empty', () =>
    ShareWorld.run(settings, async (shares, refused) => {
      const link = await shares.coordinator();
      const groupId = GROUP;
      const beat = (memberEpoch: number) =>
        link.call(ShareGroupHeartbeatApi, {
          groupId,
          memberId: 'a',
          memberEpoch,
          rackId: null,
          subscribedTopicNames: ['jobs'],
        });
      const offsets = async () =>
        (await link.call(DescribeShareGroupOffsetsApi, { groups: [{ groupId, topics: null }] }))
          .groups[0]?.topics[0]?.partitions;
      const partitions = [0, 9].map((partitionIndex) => ({ partitionIndex, startOffset: 1 }));
      const reset = () =>
        link.call(AlterShareGroupOffsetsApi, {
          groupId,
          topics: [{ topicName: 'jobs', partitions }],
        });
      const forget = () =>
        link.call(DeleteShareGroupOffsetsApi, { groupId, topics: [{ topicName: 'jobs' }] });
      const remove = async () =>
        (await link.call(DeleteGroupsApi, { groupsNames: [groupId] })).results[0];

      expect((await beat(0)).assignment?.topicPartitions).toEqual([
        { topicId: shares.topicId, partitions: [0, 1, 2] },
      ]);
      const { groups } = await link.call(ShareGroupDescribeApi, {
        groupIds: [groupId, 'gone'],
        includeAuthorizedOperations: false,
      });
      expect(groups.map(codeOf)).toEqual(['NONE', 'GROUP_ID_NOT_FOUND']);
      expect(groups[0]).toMatchObject({ groupState: 'Stable', members: [{ clientId: 'worker' }] });
      await shares.produce(0, 3);
      const a = await shares.consumer('a', broker);
      await a.fetch();
      await a.acknowledge(range(0, 1, ACK.accept));
      for (const change of [reset, forget, remove])
        expect(codeOf(await change())).toBe('NON_EMPTY_GROUP');
      expect(await offsets()).toMatchObject([{ partitionIndex: 0, startOffset: 2, lag: 1 }]);

      await beat(-1);
      refused.add('read topic jobs').add('describe topic jobs');
      const denied = [(await reset()).responses[0]?.partitions[0], (await forget()).responses[0]];
      expect(denied.map(codeOf)).toEqual(Array(2).fill('TOPIC_AUTHORIZATION_FAILED'));
      expect(await offsets()).toBeUndefined();
      refused.clear();
      expect(await offsets()).toMatchObject([{ startOffset: 2 }]);
      expect((await reset()).responses[0]?.partitions.map(codeOf)).toEqual([
        'NONE',
        'UNKNOWN_TOPIC_OR_PARTITION',
      ]);
      expect(jobsIn(await a.fetch())).toEqual(['0:1#1', '0:2#1']);
      expect([codeOf(await forget()), await offsets()]).toEqual(['NONE', undefined]);
      await reset();
      expect([codeOf(await remove()), await offsets()]).toEqual(['NONE', undefined]);
      expect(codeOf(await remove())).toBe('GROUP_ID_NOT_FOUND');
    }));
});

test('wrong sessions and acknowledgements are refused, and change nothing', () =>
  ShareWorld.run({ 'group.share.max.share.sessions': '1' }, async (shares) => {
    await shares.produce(0, 3);
    const a = new ShareConsumer(await shares.connect(0, 'oldest'), 'a', shares.topicId, [0]);
    expect(jobsIn(await a.fetch())).toHaveLength(3);
    const b = await shares.consumer('b');
    expect(codeOf(await b.fetch())).toBe('SHARE_SESSION_LIMIT_REACHED');
    expect(codeOf(await b.fetch())).toBe('SHARE_SESSION_NOT_FOUND');
    expect(codeOf(await b.fetch({ groupId: null }))).toBe('INVALID_GROUP_ID');
    expect(codeOf(await b.fetch({ memberId: 'a', shareSessionEpoch: 7 }))).toBe(
      'INVALID_SHARE_SESSION_EPOCH',
    );
    expect(
      codeOf(await b.fetch({ memberId: 'a', shareSessionEpoch: 0 }, range(0, 0, ACK.accept))),
    ).toBe('INVALID_REQUEST');
    for (const wrong of [
      range(0, 1, ACK.accept),
      range(2, 1, ACK.accept),
      range(1, 1),
      range(1, 1, 9),
      range(1, 1, ACK.renew),
    ]) {
      expect(await a.acknowledge(range(0, 0, ACK.accept), wrong)).toBe('INVALID_REQUEST');
    }
    expect(await a.acknowledge(range(0, 2 ** 50, ACK.accept))).toMatch(/^INVALID_/);
    expect(await a.acknowledge(range(0, 2, ACK.accept))).toBe('NONE');
  }));

test('a broker names the leader of a partition that it does not lead, until the session forgets it', () =>
  ShareWorld.run({}, async (shares) => {
    const a = await shares.consumer('a', 0, [0, 1]);
    const { responses, nodeEndpoints } = await a.fetch();
    expect(responses[0]?.partitions.map(codeOf)).toEqual(['NOT_LEADER_OR_FOLLOWER']);
    expect(responses[0]?.partitions[0]?.currentLeader.leaderId).toBe(1);
    expect(nodeEndpoints).toMatchObject([{ nodeId: 1, port: 9092 }]);
    const forgottenTopicsData = [{ topicId: shares.topicId, partitions: [1] }];
    expect((await a.fetch({ forgottenTopicsData })).responses).toEqual([]);
  }));

test('kafka.proxy keeps the record limit over all leaders, wastes no attempts, and outlives a leader', () =>
  ShareWorld.run(PROXY, async (shares) => {
    await shares.set('share.paused', 'true');
    for (const partition of [0, 1, 2]) await shares.produce(partition, 2);
    const a = await shares.consumer('a', 2, [0, 1, 2]);
    await a.fetch(OPEN_ONLY);
    const next = async (): Promise<string[]> =>
      jobsIn(await a.fetch({ ...RECORD_LIMIT, maxRecords: 1, maxWaitMs: 10_000 }));
    const waiting = next();
    await shares.world.sleep(3000);
    // All leaders have records at the same moment.
    await shares.set('share.paused', 'false');
    const got = [await waiting];
    while (got.length < 6) got.push(await next());
    expect(got.map(String).toSorted()).toEqual([
      '0:0#1',
      '0:1#1',
      '1:0#1',
      '1:1#1',
      '2:0#1',
      '2:1#1',
    ]);

    await shares.cluster.process(0).kill({ unsynced: 'keep' });
    let again: string[] = [];
    for (let tries = 0; tries < 100 && again.length === 0; tries++) again = await next();
    expect(again[0]).toMatch(/^0:0#/);
  }));

test('every broker has the settings of a group before the group exists', () =>
  ShareWorld.run({ 'group.share.delivery.count.limit': '7' }, async (shares) => {
    expect(await shares.set('share.ordering', 'random')).toBe('INVALID_CONFIG');
    expect(await shares.set('consumer.session.timeout.ms', '50000')).toBe('INVALID_REQUEST');
    expect(await shares.set('share.ordering', 'key', true)).toBe('NONE');
    const link = await shares.connect(2);
    const configurationKeys = [
      'share.auto.offset.reset',
      'share.delivery.count.limit',
      'share.ordering',
    ];
    const resources = [{ ...GROUP_RESOURCE, configurationKeys }];
    const { results } = await link.call(DescribeConfigsApi, describeConfigsRequest({ resources }));
    expect(results[0]?.configs).toMatchObject([
      { value: 'earliest', configSource: 8 },
      { value: '7', configSource: 4 },
      { value: 'none', configSource: 5 },
    ]);
    const listed = await link.call(ListConfigResourcesApi, {
      resourceTypes: [GROUP_RESOURCE.resourceType],
    });
    expect(listed.configResources).toEqual([GROUP_RESOURCE]);
  }));

test('a broker that cannot finish its start answers nothing, and lets clients go', () =>
  ShareWorld.run({}, async (shares) => {
    const { cluster, world } = shares;
    await cluster.process(0).kill({ unsynced: 'keep' });
    cluster.isolate(0, { out: true, into: true }, []);
    cluster.boot(0);
    await world.sleep(500);
    await expect(shares.connect(0)).rejects.toThrow('the connection has ended');
  }));
