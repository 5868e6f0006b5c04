/** The planner with 100 brokers and 100,000 replicas. Work is counted in steps, not timed. */
import { Balancer } from '@relevo/node/controller/balancer';
import { SimulationWorld } from '@relevo/simulation/world';
import { BALANCE_GOAL_TOLERANCES } from '#compiled/balancer/plan';
import { expect, test } from 'vitest';
import { MIB, PlannedCluster, fewestMoves, spread } from './planned-cluster.ts';

/** A tenth of the brokers is new. The others have 1,113 replicas each, with sizes that differ 600-fold. */
function grown(brokers: number, racks: number): PlannedCluster {
  const old = brokers * 0.9;
  const cluster = new PlannedCluster().grow(brokers, (id) => (racks === 0 ? '' : `${id % racks}`));
  for (let topic = 0; topic < brokers * 3.34; topic++) {
    const unit = (1 + (topic % 7) ** 3) * MIB;
    const sizes = Array.from({ length: 100 }, (_, at) => unit * (50 + ((at * 37) % 100)));
    const distances = [0, 1 + 3 * (topic % 3), 11];
    cluster.create(sizes, (at) => distances.map((next) => (topic * 100 + at + next) % old));
  }
  return cluster;
}

const total = ({ steps }: PlannedCluster): number => steps.reduce((sum, one) => sum + one, 0);

test.each([0, 3])(
  'on %i racks: five times the cluster takes about five times the steps',
  (racks) => {
    const [small, large] = [grown(20, racks), grown(100, racks)];
    const fewest = fewestMoves(large.count('replicas'));
    small.balance();
    expect(large.balance()).toBeLessThanOrEqual(1.2 * fewest);
    expect(total(large) / total(small)).toBeLessThan(8);
    expect(large.steps.reduce((most, one) => Math.max(most, one), 0)).toBeLessThan(15_000);
    // Each rack has one replica of every partition, and racks differ in size.
    for (let rack = 0; rack < Math.max(1, racks); rack++) {
      const [replicas = [], bytes = []] = [large.count('replicas'), large.count('bytes')].map(
        (all) => all.filter((_, id) => racks === 0 || id % racks === rack),
      );
      expect(spread(replicas)).toBeLessThanOrEqual(1);
      expect(spread(bytes)).toBeLessThanOrEqual(0.1 * Math.min(...bytes));
    }
    expect(spread(large.count('leaders'))).toBeLessThanOrEqual(1);
    expect(large.plan().moves).toEqual([]);
  },
);

test('the active controller lets other timers run while it plans', async () => {
  const cluster = grown(100, 0);
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { load, image } = cluster;
    const ports = await world.boot('controller');
    const settings = { current: { 'balancer.lost.broker.delay.ms': 900_000 } };
    const balancer = new Balancer({ ...ports, load, image: () => image, settings } as never);
    let turns = 0;
    let isPlanning = true;
    const beat = (): void => {
      if (isPlanning && ++turns) ports.timers.after(0, beat);
    };
    beat();
    const { moves } = await balancer.plan({ rebuilds: true, tolerances: BALANCE_GOAL_TOLERANCES });
    isPlanning = false;
    balancer.stop();
    expect(moves).toEqual(cluster.plan().moves);
    expect(total(cluster) / turns).toBeLessThan(10_000);
  });
});
