/** A follower does not delete records by its own clock. */
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import { ALL, leading } from '../../../server/test/partitions/replicated-world.ts';

const YEAR_MS = 365 * 86_400_000;
const RETENTION_MS = 100_000;

const starts = (world: PartitionWorld): string =>
  ALL.map((id) => world.partition(id, 'orders').localLogStartOffset).join();

test.each([
  ['ahead', YEAR_MS],
  ['behind', -YEAR_MS],
])('a follower whose clock is %s deletes records when its leader does', (_, offsetMs) => {
  const world = new PartitionWorld();
  return world.run(async () => {
    await world.boot(...ALL);
    world.upgrade();
    const config = { 'segment.bytes': String(2 ** 20), 'retention.ms': String(RETENTION_MS) };
    world.createTopic('orders', [ALL], config);
    await leading(world, 1);
    const client = await world.client();
    for (let at = 0; at < 4; at++) await client.produce(1, 'orders', ['x'.repeat(400_000)]);
    const { clock, disk } = world.process(3);
    const usedBytes = disk.usedBytes;
    clock.wallOffsetMs = offsetMs;

    await world.world.sleep(RETENTION_MS / 2);
    expect(starts(world)).toBe('0,0,0');

    await world.world.until('all have deleted them', () => starts(world) === '4,4,4', RETENTION_MS);
    const isFreed = (): boolean => disk.usedBytes <= usedBytes - 1_500_000;
    await world.world.until('the follower has freed its disk', isFreed, 10_000);
  });
});
