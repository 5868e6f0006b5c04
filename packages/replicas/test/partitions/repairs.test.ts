/** Damaged replicas get single batches from each other, and stay in use. */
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

const LOG = '/data/orders-0/00000000000000000000.log';
const REPAIRED = 'repaired a damaged segment';

/** Runs with five batches of 20 records on three brokers. */
function withOrders(
  run: (world: PartitionWorld, client: TestClient) => Promise<void>,
  seed = 1,
): Promise<void> {
  const world = new PartitionWorld(seed, { scrub: { intervalMs: 1000, bytesPerSecond: 2 ** 20 } });
  return world.run(async () => {
    const client = await replicated(world, 5, 20);
    world.upgrade();
    await world.world.sleep(100);
    await run(world, client);
  });
}

function damage(world: PartitionWorld, id: number, batch: number): void {
  const { disk } = world.process(id);
  disk.flipBit(LOG, (batch * disk.contents(LOG).length) / 5 + 100, 3);
}

const untilLogged = (world: PartitionWorld, id: number, event: string): Promise<void> =>
  world.world.until(
    `broker ${id} logs "${event}"`,
    () => events(world, id).includes(event),
    20_000,
  );

test('replicas that are all damaged lose nothing if each batch is intact on one of them', () =>
  withOrders(async (world, client) => {
    for (const id of ALL) for (const batch of ALL) if (batch !== id) damage(world, id, batch);
    for (const id of ALL) await untilLogged(world, id, REPAIRED);
    await world.converge('orders', 0, ALL);
    expect(await client.values(1, 'orders')).toHaveLength(100);
    expect(world.state('orders')).toMatchObject({ leaderEpoch: 0, isr: ALL });
    expect(world.lines.filter(({ level }) => level === 'error')).toEqual([]);
    const line = world.lines.find(
      ({ process, event }) => process === 'broker-2' && event === REPAIRED,
    );
    expect(line?.fields).toMatchObject({ fetchedOffsets: '20 to 39, 60 to 79' });
    expect(world.broker(2).manager.status()).toMatchObject({ damaged: [], repairedSegments: 1 });
  }));

test('records without an intact copy are named, and the rest of the partition works', () =>
  withOrders(async (world, client) => {
    for (const id of ALL) damage(world, id, 2);
    await world.world.sleep(30_000);
    const errors = world.lines.filter(({ level }) => level === 'error');
    expect(errors).toMatchObject(
      ALL.map(() => ({ fields: { partition: 'orders-0', offsets: '40 to 59' } })),
    );
    const reason = 'no intact copy of offsets 40 to 59 was found';
    expect(world.broker(1).manager.status().damaged).toEqual([{ partition: 'orders-0', reason }]);
    const lost = await client.fetch(1, [{ topic: 'orders', offset: 40 }]);
    expect(lost.partitions[0]?.message).toContain(reason);
    const rest = await client.fetch(1, [{ topic: 'orders', offset: 60 }]);
    expect(rest.partitions).toMatchObject([{ error: 0 }]);
    expect(await client.produce(1, 'orders', values(1))).toMatchObject({ error: 0 });
    expect(world.state('orders')).toMatchObject({ leaderEpoch: 0, isr: ALL });
  }));

test('a leader hands over if its repair is slow', () =>
  withOrders(async (world, client) => {
    world.process(1).disk.hang(/\.repaired/);
    damage(world, 1, 0);
    await leading(world, 2);
    await world.world.sleep(100);
    expect(await client.values(2, 'orders')).toHaveLength(100);
    world.process(1).disk.unhang();
    await untilLogged(world, 1, REPAIRED);
    await world.converge('orders', 0, ALL);
  }));

test('a log is copied again if repairs do not last', () =>
  withOrders(async (world) => {
    for (let round = 0; round < 6; round++) {
      damage(world, 3, 0);
      await world.world.sleep(3000);
    }
    expect(events(world, 3).filter((event) => event === REPAIRED)).toHaveLength(5);
    await untilLogged(world, 3, 'a partition directory was set aside');
    await world.converge('orders', 0, ALL);
  }));

test.each([0, 1, 2, 3, 4, 6, 8, 10, 12, 16])(
  'a power cut %d ms into a repair loses nothing',
  (ms) =>
    withOrders(async (world, client) => {
      damage(world, 1, 0);
      await client.fetch(1, [{ topic: 'orders', offset: 0 }]);
      await world.world.sleep(ms);
      await world.kill(1, 'lose');
      world.fence(1);
      await world.boot(1);
      await world.world.sleep(3000);
      await inSync(world, ALL);
      await world.converge('orders', 0, ALL);
      expect(await client.values(2, 'orders')).toHaveLength(100);
    }, ms),
);

test('a damaged checkpoint is written again', () =>
  withOrders(async (world) => {
    await world.world.sleep(6000);
    const path = '/data/log-start-offset-checkpoint';
    const { disk } = world.process(1);
    const before = disk.contents(path).join();
    disk.flipBit(path, 6, 0);
    await untilLogged(world, 1, 'repaired a damaged file');
    expect(disk.contents(path).join()).toBe(before);
  }));
