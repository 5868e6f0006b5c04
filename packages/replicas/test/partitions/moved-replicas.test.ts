/** What brokers do when the replicas of a partition change. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import {
  ALL,
  events,
  inSync,
  leading,
  replicated,
  values,
} from '../../../server/test/partitions/replicated-world.ts';

/** Starts with `orders` on the brokers 1 to 3, and an empty broker 4. */
function scenario(
  run: (world: PartitionWorld, client: TestClient) => Promise<void>,
): Promise<void> {
  const world = new PartitionWorld();
  return world.run(async () => {
    const client = await replicated(world);
    await world.boot(4);
    world.upgrade();
    await run(world, client);
  });
}

const hasFiles = (world: PartitionWorld, id: number): boolean =>
  world
    .process(id)
    .disk.list('/data')
    .some(({ name }) => name.startsWith('orders-0'));

const untilDeleted = (world: PartitionWorld, id: number): Promise<void> =>
  world.world.until(`broker ${id} has no files`, () => !hasFiles(world, id), 1000);

async function away(world: PartitionWorld, id: number): Promise<void> {
  await world.kill(id);
  world.fence(id);
}

test('a leader that is moved away names its successor, and keeps neither files nor metrics', () =>
  scenario(async (world, client) => {
    const waiting = client.fetch(1, [{ topic: 'orders', offset: 3 }], { maxWaitMs: 5000 });
    await world.world.sleep(50);
    world.move('orders', [4, 2, 3]);
    const [refused] = (await waiting).partitions;
    expect(errorCodeFromWireNumber(refused?.error ?? 0)).toBe('NOT_LEADER_OR_FOLLOWER');
    expect(refused?.currentLeader).toMatchObject({ brokerId: 4, address: 'broker-4:9093' });
    await leading(world, 4);
    await untilDeleted(world, 1);
    await world.converge('orders', 0, [4, 2, 3]);
    expect(await client.values(4, 'orders')).toEqual(values(3));
    expect(world.process(1).metrics.measured('relevo_topic_produce_bytes_total').size).toBe(0);
  }));

test('a new replica that is not filled yet is no reason for an alert', () =>
  scenario(async (world) => {
    await away(world, 4);
    world.move('orders', [1, 2, 4]);
    await world.world.sleep(1000);
    const name = 'relevo_under_replicated_partitions';
    const underReplicated = () => world.process(1).metrics.measured(name).get(name);
    expect(underReplicated()).toBe(0);
    await away(world, 2);
    await world.world.sleep(1000);
    expect(underReplicated()).toBe(1);
  }));

test('a new replica of an idle partition gets in sync, also if it learns of the move before the leader', () =>
  scenario(async (world) => {
    world.lateMs.set(1, 200);
    world.move('orders', [1, 2, 4]);
    await inSync(world, [1, 2, 4]);
  }));

test('a broker that was away deletes a moved log once the others can do without it', () =>
  scenario(async (world) => {
    await away(world, 3);
    world.move('orders', [1, 4]);
    await inSync(world, [1, 4]);
    await away(world, 4);
    await world.boot(3);
    await world.world.sleep(2000);
    expect(hasFiles(world, 3)).toBe(true);
    await world.boot(4);
    await untilDeleted(world, 3);
    expect(world.broker(3).manager.status().stray).toEqual([]);
  }));

test('metadata that --force-new-cluster has taken back in time deletes nothing', () =>
  scenario(async (world, client) => {
    const older = world.image;
    world.move('orders', [1, 2, 4]);
    await inSync(world, [1, 2, 4]);
    await untilDeleted(world, 3);
    for (const id of [...ALL, 4]) await world.kill(id);
    world.image = older;
    world.decide({ kind: 'activate', clusterId: older.clusterId ?? '', mayLackEpochs: true });
    world.fence(...ALL, 4);
    // Broker 3 is in sync there, and leads first, with an empty log.
    await world.boot(3);
    await world.boot(1, 2, 4);
    await world.world.sleep(15_000);
    await world.converge('orders', 0, ALL);
    expect(await client.values(world.state('orders').leader, 'orders')).toEqual(values(3));
    expect(world.broker(4).manager.status().stray).toEqual(['orders-0']);
    expect(hasFiles(world, 4)).toBe(true);
  }));

test('nor does a broker that was left running, when such metadata overtakes its own', () =>
  scenario(async (world) => {
    const older = world.image;
    world.move('orders', [1, 2, 4]);
    await inSync(world, [1, 2, 4]);
    await world.world.sleep(100);
    world.image = { ...older, index: world.image.index };
    world.decide({ kind: 'activate', clusterId: older.clusterId ?? '', mayLackEpochs: true });
    await world.world.sleep(1000);
    expect(world.broker(4).manager.status()).toMatchObject({ partitions: 0, stray: ['orders-0'] });
    expect(hasFiles(world, 4)).toBe(true);
  }));

test('a deletion that a crash has interrupted is no damage when the partition comes back', () =>
  scenario(async (world) => {
    const { disk } = world.process(3);
    disk.hang();
    world.move('orders', [1, 2]);
    await world.world.sleep(100);
    await world.kill(3, 'keep');
    disk.unhang();
    world.fence(3);
    world.move('orders', ALL);
    await world.boot(3);
    await inSync(world, ALL);
    expect(events(world, 3)).not.toContain('a replica is offline');
  }));

test('a deletion that fails is tried again', () =>
  scenario(async (world) => {
    world.process(3).disk.fail({ operation: 'rename', path: /orders-0/ });
    world.move('orders', [1, 2]);
    await world.world.sleep(9500);
    expect(hasFiles(world, 3)).toBe(true);
    await untilDeleted(world, 3);
  }));

test('a log that comes back to a running broker is checkpointed again', () =>
  scenario(async (world) => {
    await world.world.sleep(6000);
    world.move('orders', [1, 2]);
    await untilDeleted(world, 3);
    world.move('orders', ALL);
    await world.world.sleep(6000);
    expect(world.state('orders').isr).toContain(brokerId(3));
    expect(world.broker(3).directory.highWatermark('orders-0')).toBe(3);
  }));
