import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { HAS_FIXED_SEEDS, firstSeed } from '../../../test/lib/history-seeds.ts';
import { ToyCluster } from './toy-cluster.ts';

type Step = (cluster: ToyCluster, a: number, b: number) => void;

/** Possible steps with their weights; `a` and `b` select the broker and variant. */
const WEIGHTED: readonly (readonly [number, Step])[] = [
  [3, (cluster, a) => cluster.append(a)],
  [6, (cluster, a) => cluster.append(cluster.truth.leader > 0 ? cluster.truth.leader : a)],
  [8, (cluster, a) => cluster.sync(a)],
  [4, (cluster, a) => cluster.connect(a)],
  [8, (cluster, a) => cluster.deliverToLeader(a)],
  [6, (cluster, a) => cluster.push(a)],
  [8, (cluster, a) => cluster.deliverToFollower(a)],
  [6, (cluster, a) => cluster.applyImage(a)],
  [4, (cluster, a) => cluster.propose(a)],
  [4, (cluster, a, b) => cluster.decide(a, b > 1)],
  [4, (cluster, a, b) => cluster.passTime(a * b * 10)],
  [2, (cluster, a) => cluster.checkpointWatermark(a)],
  [2, (cluster, a, b) => cluster.compact(a, b + 1)],
  [3, (cluster, a) => cluster.restart(a)],
  [4, (cluster, a) => cluster.unfence(a)],
  [1, (cluster, a, b) => (b === 0 ? cluster.damage(a) : undefined)],
  [3, (cluster, a) => cluster.report(a)],
  [10, (cluster, a) => flow(cluster, a)],
  [1, (cluster, a, b) => (b < 2 ? cluster.disconnect(a) : undefined)],
  [1, (cluster, a, b) => (b === 0 ? cluster.fence(a) : undefined)],
  [1, (cluster, a, b) => (b < 2 ? cluster.moveLeader(a) : undefined)],
  [1, (cluster, a, b) => (b < 3 ? cluster.crash(a, b === 1) : undefined)],
];
const STEPS: readonly Step[] = WEIGHTED.flatMap(([weight, step]) =>
  Array.from({ length: weight }, () => step),
);

const schedule = fc.array(
  fc.tuple(fc.nat(STEPS.length - 1), fc.integer({ min: 1, max: 3 }), fc.nat(5)),
  { minLength: 200, maxLength: 600, size: 'max' },
);

describe('three replicas under any schedule', () => {
  test('keep P1, P2, P3, P4, P5 and P6', async () => {
    const total = { ...new ToyCluster().counts };
    await fc.assert(
      fc.property(schedule, (steps) => {
        const cluster = new ToyCluster();
        for (const [step, a, b] of steps) {
          STEPS[step]?.(cluster, a, b);
          cluster.check();
        }
        for (const key of Object.keys(total) as (keyof typeof total)[]) {
          total[key] += cluster.counts[key];
        }
      }),
      { numRuns: 600, seed: firstSeed(20261121) },
    );
    if (!HAS_FIXED_SEEDS) return;
    // Make sure that the schedules cover something.
    expect(total.acked).toBeGreaterThan(300);
    expect(total.elections).toBeGreaterThan(300);
    expect(total.truncations).toBeGreaterThan(10);
    expect(total.compacted).toBeGreaterThan(300);
    expect(total.shrinks).toBeGreaterThan(10);
    expect(total.grows).toBeGreaterThan(10);
  });

  test('acknowledge everything once the faults end', async () => {
    let stranded = 0;
    await fc.assert(
      fc.property(schedule, (steps) => {
        const cluster = new ToyCluster();
        for (const [step, a, b] of steps) STEPS[step]?.(cluster, a, b);
        heal(cluster);
        if (!hasIntactCandidate(cluster)) {
          expect(cluster.truth.leader, describeCluster(cluster)).toBe(-1);
          stranded += 1;
          return;
        }
        const before = cluster.counts.acked;
        cluster.append(cluster.truth.leader);
        for (let round = 0; round < 60 && cluster.counts.acked === before; round++) turn(cluster);
        expect(cluster.counts.acked, describeCluster(cluster)).toBeGreaterThan(before);
        expect(cluster.truth.isr).toHaveLength(3);
      }),
      { numRuns: 150, seed: firstSeed(7) },
    );
    // That exception is rare, and must not hide a repair that no longer works.
    if (HAS_FIXED_SEEDS) expect(stranded).toBe(0);
  });

  test('elect nobody if the only intact copy left the in-sync set before the damage was reported', () => {
    const cluster = new ToyCluster();
    cluster.damage(1);
    cluster.damage(3);
    cluster.fence(2);
    heal(cluster);
    expect(hasIntactCandidate(cluster)).toBe(false);
    expect(cluster.truth).toMatchObject({ leader: -1, isr: [3], elr: [], offline: [1, 3] });
  });

  test('keep a record whose second copy is lost between its sync and the acknowledgement', () => {
    const cluster = new ToyCluster();
    cluster.append(1);
    cluster.sync(1);
    for (let round = 0; round < 2; round++) flow(cluster, 2);
    cluster.fence(3);
    cluster.damage(2);
    cluster.report(2);
    for (let image = 0; image < 2; image++) cluster.applyImage(2);
    cluster.report(2);
    expect(cluster.broker(2).log.entries).toEqual([]);
    // Only now does the leader learn that it need not wait for replica 3.
    cluster.applyImage(1);
    expect(cluster.counts.acked).toBe(1);
    expect(cluster.truth).toMatchObject({ leader: 1, isr: [1], elr: [] });
    heal(cluster);
    expect(cluster.brokers.map(({ log }) => log.syncedEnd)).toEqual([1, 1, 1]);
  });
});

/** Any other replica may lack acknowledged records, so that only an unclean election could pick it. */
function hasIntactCandidate(cluster: ToyCluster): boolean {
  const { isr, elr } = cluster.truth;
  return [...isr, ...elr].some((id) => !cluster.broker(id).damaged);
}

function heal(cluster: ToyCluster): void {
  for (const { id, epoch, alive } of cluster.brokers) {
    // Disconnected or restarted brokers connect again, and a heartbeat unfences them.
    if (!alive || cluster.truth.brokers.get(id)?.epoch !== epoch) cluster.restart(id);
    cluster.unfence(id);
  }
  for (let round = 0; round < 200; round++) turn(cluster);
}

function turn(cluster: ToyCluster): void {
  cluster.passTime(300);
  for (const { id } of cluster.brokers) {
    while (cluster.images.at(-1) !== cluster.broker(id).image) cluster.applyImage(id);
    cluster.report(id);
    flow(cluster, id);
    cluster.propose(id);
    cluster.decide(0, true);
  }
}

/** Normal traffic between a follower and its leader. */
function flow(cluster: ToyCluster, id: number): void {
  cluster.connect(id);
  cluster.sync(id);
  for (let message = 0; message < 4; message++) cluster.deliverToLeader(id);
  cluster.push(id);
  for (let message = 0; message < 4; message++) cluster.deliverToFollower(id);
}

const describeCluster = (cluster: ToyCluster): string =>
  JSON.stringify({
    truth: { ...cluster.truth, brokers: [...cluster.truth.brokers] },
    brokers: cluster.brokers.map(({ id, follower, leader, log, link }) => ({
      id,
      phase: follower?.phase,
      isr: leader?.isr,
      pending: leader?.pendingProposal,
      highWatermark: leader?.highWatermark,
      end: log.logEndOffset,
      synced: log.syncedEnd,
      connected: link !== undefined,
    })),
  });
