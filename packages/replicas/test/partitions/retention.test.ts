/** Retention waits for groups, if the topic says so. */
import { brokerEpoch, brokerId } from '@relevo/base/ids';
import { SUPPORTED_FEATURES, highestFeatureLevels } from '@relevo/controller/cluster/features';
import { MIN_COMMITTED_OFFSET_REPORT_TTL_MS } from '@relevo/replication/min-committed-offsets';
import {
  GroupFloorsService,
  coordinatorEpoch,
  partitionFloor,
  reportFloorsRequest,
  topicFloors,
} from '@relevo/rpc/gen/cluster/group-floors';
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import { ALL, leading, replicated } from '../../../server/test/partitions/replicated-world.ts';

const OFFSETS_TOPIC = '__consumer_offsets';
/** A segment has two batches of one record, and retention keeps the active one. */
const SMALL = { 'segment.bytes': '65536', 'retention.bytes': '0' };
const PROTECTED = { ...SMALL, 'group.protects.retention': 'true' };
const RECORD = ['x'.repeat(30_000)];

/** Where the log of `orders` starts on each broker. */
const starts = (world: PartitionWorld, ids: readonly number[] = ALL): number[] =>
  ids.map((id) => world.partition(id, 'orders').localLogStartOffset);

const fill = async (client: TestClient, leader: number, records: number): Promise<void> => {
  for (let at = 0; at < records; at++) await client.produce(leader, 'orders', RECORD);
};

/** A cluster with coordinators: broker 1 has one, broker 2 the other. */
async function coordinated(
  world: PartitionWorld,
  config: Readonly<Record<string, string>>,
): Promise<TestClient> {
  const client = await replicated(world, 0, 0, config);
  const brokers = ALL.map((id) => ({
    brokerId: brokerId(id),
    brokerEpoch: world.broker(id).epoch ?? brokerEpoch(-1),
  }));
  const levels = highestFeatureLevels(SUPPORTED_FEATURES);
  world.decide({ kind: 'finalizeFeatures', levels, brokers });
  world.createTopic(OFFSETS_TOPIC, [[1], [2]], {}, true);
  await leading(world, 1, 2);
  await leading(world, 2, 1);
  return client;
}

let sequence = 0;

/** The coordinator says up to where its groups have read `orders`; undefined: no group reads it. */
async function report(
  world: PartitionWorld,
  client: TestClient,
  coordinator: number,
  offset: number | undefined,
): Promise<void> {
  const leader = world.state('orders').leader;
  const minOffset = offset === undefined ? { offset: -1 } : { offset, group: 'billing' };
  const channel = client.ports.transport.dial(`broker-${leader}:9093`);
  await channel.call(
    GroupFloorsService.reportFloors,
    reportFloorsRequest({
      brokerId: brokerId(coordinator + 1),
      brokerEpoch: 1,
      sequence: ++sequence,
      coordinators: [coordinatorEpoch({ partition: coordinator, leaderEpoch: 0 })],
      topics: [
        topicFloors({
          topicId: world.topicId('orders'),
          partitions: [partitionFloor({ partition: 0, ...minOffset })],
        }),
      ],
    }),
    { deadlineMs: 1000 },
  );
  channel.close();
}

const warnings = (world: PartitionWorld): string[] =>
  world.lines.filter(({ level }) => level === 'warn').map(({ event }) => event);

describe('with group.protects.retention', () => {
  test('all replicas keep what a group has not read, and delete it afterwards', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await coordinated(world, PROTECTED);
      await fill(client, 1, 3);
      await report(world, client, 0, undefined);
      await report(world, client, 1, 1);
      await fill(client, 1, 6);
      await world.world.sleep(5000);
      expect(starts(world)).toEqual([0, 0, 0]);
      const { metrics } = world.process(1);
      expect(metrics.values.get('relevo_kept_for_groups_bytes')).toBeGreaterThan(6 * 30_000);
      const kept = (id: number): unknown =>
        world.broker(id).manager.logSizes(new Set(['orders']))[0]?.partitions[0];
      expect(kept(1)).toMatchObject({ keptBytes: expect.any(Number), keptFor: 'billing' });
      expect(kept(2)).toMatchObject({ keptBytes: 0, keptFor: '' });
      await report(world, client, 1, 5);
      // Nothing is appended any more, and the followers still learn of it.
      const isEqual = (): boolean => starts(world).join() === '4,4,4';
      await world.world.until('4 and 5 are left', isEqual, 3000, () => starts(world).join());
      expect(warnings(world)).toEqual([]);
    });
  });

  test('a new leader keeps everything until all coordinators have reported', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await coordinated(world, PROTECTED);
      await fill(client, 1, 9);
      await world.world.sleep(3000);
      expect(starts(world)).toEqual([0, 0, 0]);
      await report(world, client, 0, undefined);
      await world.world.sleep(3000);
      expect(starts(world)).toEqual([0, 0, 0]);
      await report(world, client, 1, undefined);
      await world.world.until('the rest is deleted', () => starts(world).join() === '8,8,8', 3000);
      await world.kill(1, 'keep');
      world.fence(1);
      await leading(world, 2, 2);
      await fill(client, 2, 6);
      await world.world.sleep(2 * MIN_COMMITTED_OFFSET_REPORT_TTL_MS);
      expect(starts(world, [2, 3])).toEqual([8, 8]);
    });
  });

  test('retention waits no longer than the limit says, and the leader logs one line', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const limit = { 'group.protects.retention.bytes': '130000' };
      const client = await coordinated(world, { ...PROTECTED, ...limit });
      await report(world, client, 0, undefined);
      await report(world, client, 1, 1);
      await fill(client, 1, 9);
      await world.world.until('some are deleted', () => starts(world).join() === '4,4,4', 3000);
      await fill(client, 1, 4);
      await world.world.until('more are deleted', () => starts(world).join() === '8,8,8', 3000);
      const [line, ...more] = world.lines.filter(({ level }) => level === 'warn');
      expect(more).toEqual([]);
      expect(line?.event).toBe('retention has deleted records that a group has not read');
      expect(line?.fields).toMatchObject({ group: 'billing', unreadFrom: 1, logStart: 4 });
    });
  });

  test('a disk that is almost full is more important', async () => {
    const world = new PartitionWorld();
    await world.run(async () => {
      const client = await coordinated(world, PROTECTED);
      await fill(client, 1, 9);
      await report(world, client, 0, undefined);
      await report(world, client, 1, 1);
      await world.world.sleep(3000);
      const { disk } = world.process(3);
      disk.capacityBytes = disk.usedBytes + world.broker(3).directory.space.reserveBytes + 2 ** 20;
      const follows = (): boolean => starts(world).join() === '0,0,8';
      await world.world.until('broker 3 makes room', follows, 12_000, () => starts(world).join());
      expect(warnings(world)).toEqual([
        'the disk is almost full: retention does not wait for groups',
      ]);
    });
  });
});

test('without group.protects.retention no group delays retention', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await coordinated(world, SMALL);
    await report(world, client, 1, 1);
    await fill(client, 1, 9);
    await world.world.until(
      'old records are deleted',
      () => starts(world).join() === '8,8,8',
      3000,
    );
  });
});
