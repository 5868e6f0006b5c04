/** The planner on random clusters, against a lower bound of moves. */
import { REBALANCE_TRIGGER_TOLERANCES } from '#compiled/balancer/plan';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { id, ids } from './cluster.ts';
import { MIB, PlannedCluster, fewestMoves, spread } from './planned-cluster.ts';

/** Topics differ a thousandfold in the size of their partitions; those of one topic up to fourfold. */
const topics = fc.array(
  fc.record({
    unit: fc.constantFrom(0, 1, 30, 100, 1000),
    sizes: fc.array(fc.integer({ min: 25, max: 100 }), { minLength: 24, maxLength: 60 }),
    factor: fc.constantFrom(2, 3, 3),
  }),
  { minLength: 1, maxLength: 5 },
);

function clusterOf(
  brokers: number,
  wanted: readonly { unit: number; sizes: number[]; factor: number }[],
) {
  const cluster = new PlannedCluster().grow(brokers);
  for (const { unit, sizes, factor } of wanted)
    cluster.create(
      sizes.map((size) => size * unit * MIB),
      factor,
    );
  cluster.balance();
  return cluster;
}

function expectEven(cluster: PlannedCluster, leaving: readonly number[] = []): void {
  const of = (what: 'replicas' | 'leaders' | 'bytes'): number[] =>
    cluster.count(what).filter((_, broker) => !leaving.includes(broker));
  expect(spread(of('replicas'))).toBeLessThanOrEqual(1);
  expect(spread(of('leaders'))).toBeLessThanOrEqual(1);
  // Sizes allow 10 % if that is at least one partition.
  const largest = Math.max(...[...cluster.topics.values()].flatMap(({ sizes }) => sizes));
  expect(spread(of('bytes'))).toBeLessThanOrEqual(
    Math.max(largest, 0.1 * Math.min(...of('bytes'))),
  );
  for (const { replicas } of cluster.partitions)
    expect(new Set(replicas).size).toBe(replicas.length);
}

const runs = { numRuns: 40 };

test('new brokers get their share with at most 1.2 times the fewest moves, and then nothing moves', async () => {
  const sizes = [fc.integer({ min: 3, max: 6 }), fc.integer({ min: 1, max: 3 })] as const;
  await fc.assert(
    fc.property(...sizes, topics, (brokers, added, wanted) => {
      const cluster = clusterOf(brokers, wanted).grow(added);
      const fewest = fewestMoves(cluster.count('replicas'));
      // That bound ignores bytes, so the fewest moves that also even them out are no fewer.
      expect(cluster.balance()).toBeLessThanOrEqual(1.2 * fewest);
      expectEven(cluster);
      expect(cluster.plan().moves).toEqual([]);
      expect(cluster.plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves).toEqual([]);
    }),
    runs,
  );
});

test('a decommission copies only the replicas of its brokers; with a rebalance the others end even', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 5, max: 8 }),
      fc.constantFrom([0], [1, 3]),
      topics,
      (brokers, leaving, wanted) => {
        const decommissioning = new Set(ids(...leaving));
        const [only, all] = [clusterOf(brokers, wanted), clusterOf(brokers, wanted)];
        const counts = only.count('replicas');
        const held = leaving.reduce((sum, broker) => sum + (counts[broker] ?? 0), 0);
        expect(only.balance({ decommissioning, tolerances: undefined })).toBe(held);
        expect(leaving.map((broker) => only.count('replicas')[broker])).toEqual(
          leaving.map(() => 0),
        );
        all.balance({ decommissioning });
        expectEven(all, leaving);
        expect(all.plan({ decommissioning }).moves).toEqual([]);
      },
    ),
    runs,
  );
});

test('whatever the layout: racks are kept, disks are not overfilled, replicas placed by hand stay, and plans end', async () => {
  const anywhere = fc.array(
    fc.tuple(
      fc.shuffledSubarray([0, 1, 2, 3, 4, 5], { minLength: 1, maxLength: 3 }),
      fc.nat(1000),
      fc.nat(4),
    ),
    { maxLength: 60, size: 'max' },
  );
  const brokers = fc.array(
    fc.tuple(fc.constantFrom('a', 'b', 'c'), fc.integer({ min: 4000, max: 40_000 })),
    { minLength: 7, maxLength: 7 },
  );
  await fc.assert(
    fc.property(brokers, anywhere, (machines, partitions) => {
      const cluster = new PlannedCluster().grow(7, (broker) => machines[broker]?.[0] ?? '');
      machines.forEach(([, size], broker) => cluster.disks.set(broker, { size: size * MIB }));
      for (const [replicas, size, dice] of partitions)
        cluster.create([size * MIB], () => replicas, { placedByHand: dice === 0 });
      const racksOf = (replicas: readonly number[]): number =>
        new Set(replicas.map((broker) => cluster.brokers.get(id(broker))?.rack)).size;
      // Replicas that leave a disk make room for the next plan.
      for (let round = 0; cluster.plan().moves.length > 0; round++) {
        expect(round).toBeLessThan(10);
        const arriving = cluster.count('bytes');
        for (const { from, to, topicId, partition } of cluster.plan().moves) {
          const topic = cluster.topics.get(topicId);
          expect(topic?.partitions[partition]?.placedByHand).toBe(false);
          expect([new Set(to).size, to.length]).toEqual([from.length, from.length]);
          expect(racksOf(to)).toBeGreaterThanOrEqual(racksOf(from));
          for (const target of to.filter((broker) => !from.includes(broker))) {
            arriving[target] = (arriving[target] ?? 0) + (topic?.sizes[partition] ?? 0);
            expect(arriving[target]).toBeLessThanOrEqual(
              0.75 * (cluster.disks.get(target)?.size ?? 0),
            );
          }
        }
        cluster.balance();
      }
    }),
    runs,
  );
});
