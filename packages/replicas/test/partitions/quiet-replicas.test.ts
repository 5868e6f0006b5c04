/** Replicas without work fall quiet, and miss neither work nor a loss of files (invariant L7). */
import { describe, expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import { ALL, events, inSync, leading } from '../../../server/test/partitions/replicated-world.ts';

const DIRECTORY = '/data/orders-0';
const fileOf = (base: number): string => `${DIRECTORY}/${String(base).padStart(20, '0')}.log`;

const quiet = (world: PartitionWorld, ids = ALL): Promise<void> =>
  world.world.until(
    'the replicas are quiet, with closed files',
    () =>
      ids
        .map((id) => world.partition(id, 'orders'))
        .every((one) => !one.isAwake && one.log.needsCheck),
    60_000,
  );

/** Runs `scenario` on a quiet partition with two segments of two records each. */
function withQuiet(
  config: Record<string, string>,
  scenario: (world: PartitionWorld, produce: () => Promise<unknown>) => Promise<void>,
  world = new PartitionWorld(),
): Promise<void> {
  return world.run(async () => {
    await world.boot(...ALL);
    world.upgrade();
    world.createTopic('orders', [ALL], { 'segment.bytes': String(2 ** 20), ...config });
    await leading(world, 1);
    const client = await world.client();
    for (let at = 0; at < 4; at++) await client.produce(1, 'orders', ['x'.repeat(400_000)]);
    await quiet(world);
    await scenario(world, () => client.produce(1, 'orders', ['late']));
  });
}

type Disk = ReturnType<PartitionWorld['process']>['disk'];
const INJURIES: Record<string, (disk: Disk) => void> = {
  'an old segment is lost': (disk) => disk.port().remove(fileOf(0)),
  'an old segment is cut': (disk) => disk.shorten(fileOf(0), 500_000),
  'the last segment is lost': (disk) => disk.port().remove(fileOf(2)),
  'the last batch is lost': (disk) => disk.shorten(fileOf(2), disk.contents(fileOf(2)).length / 2),
  'the last batch is damaged': (disk) => disk.flipBit(fileOf(2), 700_000, 1),
  'the directory is lost': (disk) => disk.port().removeTree(DIRECTORY),
};
const hasNoticed = (world: PartitionWorld, id: number): boolean =>
  events(world, id).some((event) => /a log is damaged|a replica is offline/.test(event));

async function healed(world: PartitionWorld, id: number, ids: readonly number[]): Promise<void> {
  await world.world.until(
    'the log is repaired or replaced',
    () =>
      events(world, id).some((event) => /repaired a damaged segment|set aside/.test(event)) ||
      (hasNoticed(world, id) && world.process(id).disk.port().exists(fileOf(0))),
    30_000,
  );
  await inSync(world, ids, 30_000);
  await quiet(world, ids);
  await world.converge('orders', 0, ids);
}

describe.each(Object.entries(INJURIES))('while a replica is quiet, %s', (_, injure) => {
  test.each([1, 3])('broker %i notices before the next record is answered', (id) =>
    withQuiet({}, async (world, produce) => {
      injure(world.process(id).disk);
      await produce();
      expect(hasNoticed(world, id)).toBe(true);
      await healed(world, id, ALL);
    }),
  );

  test.each([2, 3])('broker %i notices before it leads or follows after a failover', (id) =>
    withQuiet({}, async (world) => {
      injure(world.process(id).disk);
      await world.stop(1);
      world.fence(1);
      await world.world.until('it has noticed', () => hasNoticed(world, id), 1000);
      await healed(world, id, [2, 3]);
    }),
  );
});

describe('a quiet partition', () => {
  const startOf = (world: PartitionWorld): number =>
    Math.min(...ALL.map((id) => world.partition(id, 'orders').localLogStartOffset));

  test('takes records again, and falls quiet again without a warning', () =>
    withQuiet({}, async (world, produce) => {
      await produce();
      expect(world.partition(1, 'orders').highWatermark).toBe(5);
      await quiet(world);
      expect(world.lines.filter(({ level }) => /warn|error/.test(level))).toEqual([]);
    }));

  test('loses its records when they expire', () =>
    withQuiet({ 'retention.ms': '100000' }, async (world) => {
      expect(startOf(world)).toBe(0);
      await world.world.until('retention has deleted them', () => startOf(world) === 4, 100_000);
      await quiet(world);
    }));

  test('is scrubbed', () =>
    withQuiet(
      {},
      async (world) => {
        world.process(3).disk.flipBit(fileOf(0), 1000, 1);
        await world.world.until('the scrubber finds it', () => hasNoticed(world, 3), 120_000);
        await healed(world, 3, ALL);
      },
      new PartitionWorld(1, { scrub: { intervalMs: 100_000, bytesPerSecond: 2 ** 30 } }),
    ));

  test('counts as under-replicated while a broker is away, and takes that broker back', () =>
    withQuiet({}, async (world) => {
      await world.stop(3);
      world.fence(3);
      await world.world.until('the leader knows', () => world.partition(1, 'orders').isAwake, 1000);
      await quiet(world, [1, 2]);
      const measured = world.process(1).metrics.measured('relevo_under_replicated_partitions');
      expect([...measured.values()]).toEqual([1]);
      await world.boot(3);
      await inSync(world, ALL);
    }));
});

test('a follower subscribes to more partitions than fit in one turn when its stream comes back', () => {
  const world = new PartitionWorld();
  return world.run(async () => {
    await world.boot(1, 2);
    world.createTopic(
      'orders',
      Array.from({ length: 520 }, () => [1, 2]),
    );
    const following = (count: number): Promise<void> =>
      world.world.until(
        `${count} replicas follow`,
        () =>
          [...world.broker(2).manager.replicas.values()].filter(
            (one) => one.follower?.replica.isSubscribed,
          ).length === count,
        30_000,
      );
    await following(520);
    const repair = world.world.cut('broker-1', ['broker-2']);
    await following(0);
    repair();
    await following(520);
  });
});
