/** Records that nobody reads are checked in the background, and a damaged log is copied again. */
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import { ALL, inSync, replicated } from '../../../server/test/partitions/replicated-world.ts';
import { failRepairs } from './failing-repairs.ts';

const LOG = '/data/orders-0/00000000000000000000.log';
const HOUR_MS = 3_600_000;
const told = (world: PartitionWorld): string[] =>
  world.lines
    .filter(({ level }) => level === 'error')
    .map(({ process, event, fields }) => `${process}: ${event}: ${String(fields['partition'])}`);
const metric = (world: PartitionWorld, id: number, name: string): number =>
  world.process(id).metrics.values.get(name) ?? 0;
const scrubbed = (world: PartitionWorld, id: number): number =>
  metric(world, id, 'relevo_scrubbed_bytes_total');

describe('a scrub', () => {
  test('finds damage on a follower, which logs one line and is copied again', async () => {
    const world = new PartitionWorld(1, { scrub: { intervalMs: 5000, bytesPerSecond: 2 ** 20 } });
    await world.run(async () => {
      await replicated(world, 5, 20);
      failRepairs(world);
      world.process(3).disk.flipBit(LOG, 100, 3);
      const isOut = (): boolean => !world.state('orders').isr.map(Number).includes(3);
      await world.world.until('the damaged follower leaves', isOut, 12_000);
      await inSync(world, ALL, 15_000);
      await world.converge('orders', 0, ALL);
      expect(told(world)).toEqual(['broker-3: a replica is offline: orders-0']);
      const { fields } = world.lines.find(({ level }) => level === 'error') ?? {};
      expect(fields?.['do']).toMatch(/^brokers 1, 2 have all .* is copied again automatically/);
      expect(metric(world, 3, 'relevo_scrub_damage_total')).toBe(1);
      expect(world.state('orders')).toMatchObject({ leader: 1, leaderEpoch: 1 });
    });
  });

  test('reads each log once per interval, within the rate limit', async () => {
    const bytesPerSecond = 2 ** 20;
    const world = new PartitionWorld(1, { scrub: { intervalMs: HOUR_MS / 60, bytesPerSecond } });
    await world.run(async () => {
      const client = await replicated(world, 1, 1);
      for (let at = 0; at < 20; at++) {
        await client.produce(1, 'orders', ['x'.repeat(100_000)]);
      }
      await inSync(world, ALL, 15_000);
      const size = world.partition(2, 'orders').log.sizeBytes;
      await world.world.sleep(120_000);
      const before = scrubbed(world, 2);
      expect(before).toBeGreaterThanOrEqual(size);
      await world.world.until('a pass begins', () => scrubbed(world, 2) > before, 61_000);
      const begun = scrubbed(world, 2);
      await world.world.sleep(500);
      expect(scrubbed(world, 2) - begun).toBeLessThanOrEqual(bytesPerSecond);
      expect(scrubbed(world, 2) - begun).toBeGreaterThan(bytesPerSecond / 5);
      await world.world.sleep(180_000);
      expect(scrubbed(world, 2)).toBeLessThan(8 * size);
      expect(told(world)).toEqual([]);
    });
  });

  test('is off with an interval of 0', async () => {
    const world = new PartitionWorld(1, { scrub: { intervalMs: 0, bytesPerSecond: 2 ** 20 } });
    await world.run(async () => {
      await replicated(world, 5, 20);
      await world.world.sleep(120_000);
      expect(scrubbed(world, 1)).toBe(0);
    });
  });
});
