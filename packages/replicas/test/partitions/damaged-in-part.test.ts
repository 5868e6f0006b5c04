/**
 * A damaged replica that no other can replace stays in use for its intact records, until another
 * can replace it.
 */
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import {
  ALL,
  inSync,
  leading,
  replicated,
  values,
} from '../../../server/test/partitions/replicated-world.ts';
import { failRepairs } from './failing-repairs.ts';

const LOG = '/data/orders-0/00000000000000000000.log';
const SCRUB = { scrub: { intervalMs: 5000, bytesPerSecond: 2 ** 20 } };
const told = (world: PartitionWorld): string[] =>
  world.lines
    .filter(({ level }) => level === 'error')
    .map(({ process, event }) => `${process}: ${event}`);
const STAYS_IN_USE = 'a damaged replica stays in use: no other replica can replace it';

describe('the only replica in sync', () => {
  /** Stops the two other replicas, writes 20 more records without them, then damages the oldest. */
  const alone = async (world: PartitionWorld): Promise<TestClient> => {
    const client = await replicated(world, 5, 20, { 'min.insync.replicas': '1' });
    failRepairs(world);
    for (const id of [3, 2]) {
      await world.kill(id, 'keep');
      world.fence(id);
    }
    await inSync(world, [1]);
    expect(await client.produce(1, 'orders', values(20))).toMatchObject({ error: 0 });
    world.process(1).disk.flipBit(LOG, 100, 3);
    return client;
  };

  test('keeps leading, serves intact records, and steps down when another has caught up', async () => {
    const world = new PartitionWorld(1, SCRUB);
    await world.run(async () => {
      const client = await alone(world);
      const found = (): boolean => told(world).length > 0;
      await world.world.until('it is found', found, 11_000);
      const { partitions: damaged } = await client.fetch(1, [{ topic: 'orders', offset: 0 }]);
      expect(damaged).toMatchObject([
        {
          error: 56,
          message: expect.stringMatching(
            /^records of orders-0 from offset 0 on are damaged/,
          ) as string,
        },
      ]);
      const { partitions: whole } = await client.fetch(1, [{ topic: 'orders', offset: 20 }]);
      expect(whole).toMatchObject([{ error: 0 }]);
      expect(whole[0]?.batches.length).toBeGreaterThan(100);
      expect(await client.produce(1, 'orders', values(1))).toMatchObject({ error: 0 });
      await world.world.sleep(30_000);
      expect(told(world)).toEqual([`broker-1: ${STAYS_IN_USE}`]);
      expect(world.state('orders')).toMatchObject({ leader: 1, isr: [1], offline: [] });
      expect(world.process(1).metrics.values.get('relevo_damaged_replicas')).toBe(1);

      await world.boot(2);
      await leading(world, 2);
      await inSync(world, [1, 2], 20_000);
      await world.converge('orders', 0, [1, 2]);
      expect(world.partition(1, 'orders').logEndOffset).toBe(121);
      expect(world.partition(1, 'orders').isPartlyDamaged).toBe(false);
      expect(told(world)).toEqual([`broker-1: ${STAYS_IN_USE}`, 'broker-1: a replica is offline']);
      expect(world.state('orders').uncleanEpoch).toBe(-1);
    });
  });

  test('logs that a follower needs damaged records', async () => {
    const world = new PartitionWorld(1, SCRUB);
    await world.run(async () => {
      await alone(world);
      const port = world.process(2).disk.port();
      port.rename('/data/orders-0', '/data/elsewhere');
      await port.syncDirectory('/data');
      await world.boot(2);
      await world.world.sleep(30_000);
      expect(told(world).filter((line) => line.startsWith('broker-1'))).toEqual([
        `broker-1: ${STAYS_IN_USE}`,
        'broker-1: a follower needs records that are damaged here',
      ]);
      expect(world.state('orders')).toMatchObject({ leader: 1, isr: [1] });
      // A replica with these records starts, and all get in sync.
      await world.boot(3);
      await inSync(world, ALL, 40_000);
      await world.converge('orders', 0, ALL);
      expect(world.partition(2, 'orders').logEndOffset).toBe(120);
    });
  });
});

describe('a follower', () => {
  test('keeps following while too few others are in sync', async () => {
    const world = new PartitionWorld(1, SCRUB);
    await world.run(async () => {
      const client = await replicated(world, 5, 20);
      failRepairs(world);
      await world.kill(3, 'keep');
      world.fence(3);
      await inSync(world, [1, 2]);
      world.process(2).disk.flipBit(LOG, 100, 3);
      await world.world.until('it is found', () => told(world).length > 0, 11_000);
      expect(told(world)).toEqual([`broker-2: ${STAYS_IN_USE}`]);
      expect(await client.produce(1, 'orders', values(20))).toMatchObject({ error: 0 });
      expect(world.state('orders')).toMatchObject({ leader: 1, isr: [1, 2], offline: [] });
      await world.boot(3);
      const hasLeft = (): boolean => told(world).length > 1;
      await world.world.until('it goes offline', hasLeft, 10_000);
      await inSync(world, ALL, 20_000);
      await world.converge('orders', 0, ALL);
      expect(told(world)).toEqual([`broker-2: ${STAYS_IN_USE}`, 'broker-2: a replica is offline']);
      expect(world.state('orders')).toMatchObject({ leader: 1, leaderEpoch: 1 });
    });
  });

  test('takes over with its intact records if the leader fails, and hands leadership back', async () => {
    const world = new PartitionWorld(1, SCRUB);
    await world.run(async () => {
      const client = await replicated(world, 5, 20);
      failRepairs(world);
      await world.kill(3, 'keep');
      world.fence(3);
      await inSync(world, [1, 2]);
      world.process(2).disk.flipBit(LOG, 100, 3);
      await world.world.until('it is found', () => told(world).length > 0, 11_000);
      expect(await client.produce(1, 'orders', values(20))).toMatchObject({ error: 0 });
      await world.kill(1, 'keep');
      world.fence(1);
      await leading(world, 2);
      const { partitions } = await client.fetch(2, [{ topic: 'orders', offset: 0 }]);
      expect(partitions).toMatchObject([{ error: 56 }]);
      const { partitions: tail } = await client.fetch(2, [{ topic: 'orders', offset: 100 }]);
      expect(tail).toMatchObject([{ error: 0 }]);
      await world.boot(1);
      await world.world.until('broker 1 leads', () => world.state('orders').leader === 1, 10_000);
      await inSync(world, [1, 2], 20_000);
      await world.converge('orders', 0, [1, 2]);
      expect(world.partition(2, 'orders').logEndOffset).toBe(120);
      expect(world.state('orders').uncleanEpoch).toBe(-1);
    });
  });
});
