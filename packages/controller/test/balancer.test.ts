/** The balancer's rules, one example each. `balancer-property.test.ts` has the random clusters. */
import { reasonsNotToStopBroker } from '#compiled/balancer/can-stop';
import { checkDecommission } from '#compiled/balancer/decommission';
import { MoveQueue } from '#compiled/balancer/move-queue';
import { REBALANCE_TRIGGER_TOLERANCES } from '#compiled/balancer/plan';
import { imageHash } from '#compiled/metadata/image-hash';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { describe, expect, test } from 'vitest';
import { Cluster, DEFAULTS, creation, id, ids, registration } from './cluster.ts';
import { GIB, MIB, PlannedCluster, spread } from './planned-cluster.ts';

const sizes = (count: number, bytes: number): number[] =>
  Array.from({ length: count }, () => bytes);

describe('the planner', () => {
  test('3 → 6 brokers with 100 partitions: half of the replicas move, and each topic is spread', () => {
    const cluster = new PlannedCluster().grow(3);
    const uneven = Array.from({ length: 100 }, (_, at) => (5 + ((at * 13) % 31)) * MIB);
    cluster
      .create(uneven, 3)
      .create(sizes(50, 0), 3)
      .create(sizes(6, 50 * MIB), 3);
    expect(cluster.grow(3).balance()).toBe(234);
    expect(cluster.count('replicas')).toEqual(sizes(6, 78));
    expect(cluster.count('leaders')).toEqual(sizes(6, 26));
    expect(spread(cluster.count('bytes'))).toBeLessThan(0.1 * Math.min(...cluster.count('bytes')));
    for (const topic of cluster.topics.values()) {
      expect(spread(cluster.count('replicas', [topic]))).toBeLessThanOrEqual(2);
      expect(spread(cluster.count('leaders', [topic]))).toBeLessThanOrEqual(2);
    }
  });

  test('where no single swap evens out the bytes for free, another choice of replicas does', () => {
    const uneven = [
      42, 27, 37, 47, 43, 77, 83, 81, 80, 52, 83, 92, 100, 52, 89, 83, 25, 44, 25, 39, 85, 84, 87,
      55,
    ].map((size) => size * 30 * MIB);
    const cluster = new PlannedCluster().grow(6).create(uneven, 3);
    cluster.balance();
    // The new broker needs 10 replicas.
    expect(cluster.grow(1).balance()).toBeLessThanOrEqual(11);
    expect(spread(cluster.count('replicas'))).toBe(1);
    expect(spread(cluster.count('leaders'))).toBe(1);
    expect(spread(cluster.count('bytes'))).toBeLessThan(0.1 * Math.min(...cluster.count('bytes')));
    expect(cluster.plan().moves).toEqual([]);
  });

  test('small partitions are not swapped for a gap that they cannot close', () => {
    const cluster = new PlannedCluster()
      .grow(2)
      .create([...sizes(2, 10 * GIB), ...sizes(8, 2 * MIB)], () => [0])
      .create([10 * GIB, ...sizes(9, MIB)], () => [1]);
    expect(cluster.plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves).toEqual([]);
  });

  test('a few megabytes move nothing; ordinary growth only in a rebalance that a user starts', () => {
    const halves = (first: number, second: number): PlannedCluster =>
      new PlannedCluster()
        .grow(2)
        .create(sizes(10, first), () => [0])
        .create(sizes(10, second), () => [1]);
    expect(halves(0.7 * MIB, 0).plan().moves).toEqual([]);
    expect(halves(90 * MIB, 0).plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves).toEqual(
      [],
    );
    expect(
      halves(12.5 * GIB, 10 * GIB).plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves,
    ).toEqual([]);
    expect(halves(12.5 * GIB, 10 * GIB).balance()).toBe(8);
    expect(
      halves(20 * GIB, 10 * GIB).plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves,
    ).not.toEqual([]);
  });

  test('nothing makes way for a partition that is larger than the share of a broker', () => {
    const cluster = new PlannedCluster()
      .grow(4)
      .create([100 * GIB, ...sizes(19, GIB)], 1)
      .create(sizes(20, 0), 1);
    expect(cluster.plan().moves).toEqual([]);
  });

  test('leaders even out through brokers in between, without a copy', () => {
    const pairs = [
      [0, 1],
      [0, 1],
      [1, 2],
      [2, 3],
    ];
    const cluster = new PlannedCluster().grow(4).create(sizes(4, 0), (at) => pairs[at] ?? []);
    cluster
      .create([0], () => [3, 2], { placedByHand: true })
      .create([0], () => [3, 2], { placedByHand: true });
    cluster.create(sizes(2, 0), () => [0, 1]);
    cluster.balance();
    expect(cluster.count('leaders')).toEqual([2, 2, 2, 2]);
  });

  test('replicas that share a rack move to a new one', () => {
    const cluster = new PlannedCluster()
      .grow(4, (broker) => `${broker % 2}`)
      .create(sizes(8, MIB), 3);
    const { moves } = cluster.grow(2, () => 'new').plan();
    expect(moves.map(({ reason, bytes }) => `${reason} ${bytes}`)).toEqual(
      Array(8).fill(`rack ${MIB}`),
    );
    cluster.balance();
    expect(cluster.count('replicas')).toEqual(sizes(6, 4));
  });

  test('replicas leave a disk that is filling up, down to 75 %, and do not return', () => {
    const cluster = new PlannedCluster().grow(4).create(sizes(40, GIB), 2);
    cluster.disks.set(0, { size: 25.1 * GIB });
    expect(cluster.plan().moves).toEqual([]);
    cluster.disks.set(0, { size: 23 * GIB });
    expect(cluster.plan({ tolerances: REBALANCE_TRIGGER_TOLERANCES }).moves[0]?.reason).toBe(
      'disk',
    );
    expect(cluster.balance()).toBe(3);
    expect(cluster.count('replicas')).toEqual([17, 21, 21, 21]);
    expect(cluster.plan().moves).toEqual([]);
  });

  test('brokers on a laptop whose disk is 95 % full still get their share', () => {
    const cluster = new PlannedCluster()
      .grow(3)
      .create(sizes(12, 10 * MIB), 3)
      .grow(1);
    for (const broker of cluster.brokers.keys())
      cluster.disks.set(broker, { size: 500 * GIB, others: 475 * GIB });
    expect(cluster.balance()).toBe(9);
    expect(cluster.plan()).toEqual({ moves: [], obstacles: [], notes: [] });
  });

  test('a laptop that has got as many replicas as fit keeps them when they grow a little', () => {
    const cluster = new PlannedCluster().grow(3).create(sizes(100, GIB), 3).grow(1);
    cluster.disks.set(3, { size: 1000 * GIB, others: 900 * GIB });
    expect(cluster.balance()).toBe(50);
    for (const topic of cluster.topics.values()) topic.sizes.fill(1.05 * GIB);
    expect(cluster.plan().moves).toEqual([]);
    for (const topic of cluster.topics.values()) topic.sizes.fill(1.15 * GIB);
    expect(cluster.plan().moves[0]?.reason).toBe('disk');
  });

  test('replicas that were placed by hand only leave a broker that is lost or decommissioned', () => {
    const cluster = new PlannedCluster()
      .grow(4)
      .create(sizes(6, MIB), () => [0, 1], { placedByHand: true });
    expect(cluster.plan()).toMatchObject({
      moves: [],
      notes: [expect.stringContaining('by hand')],
    });
    Object.assign(cluster.brokers.get(id(1)) ?? {}, { fenced: true });
    expect(cluster.plan({ lost: new Set(ids(1)), rebuilds: false }).moves).toEqual([]);
    cluster.balance({ lost: new Set(ids(1)) });
    expect(cluster.count('replicas')).toEqual([6, 0, 3, 3]);
  });
});

describe('a decommission is refused at once', () => {
  function check(cluster: PlannedCluster, broker: number, force = false): void {
    const decommissioning = new Set([...cluster.image.decommissioning, id(broker)]);
    const plan = cluster.plan({ decommissioning, tolerances: undefined });
    checkDecommission(cluster.image, plan, { brokerId: id(broker), force });
  }

  test('for the last broker that has room', () => {
    const cluster = new PlannedCluster().grow(3).create(sizes(9, GIB), 1);
    for (const broker of [0, 1]) cluster.disks.set(broker, { size: 4.5 * GIB });
    expect(() => check(cluster, 2, true)).toThrow(
      /^broker 2 cannot be decommissioned: t0-\d needs 1024 MiB, and no other broker has room .*: add a broker/,
    );
    expect(() => check(cluster, 1)).not.toThrow();
  });

  test('for an empty broker that another decommission needs, and for the last one', () => {
    const cluster = new PlannedCluster().grow(3).create(sizes(3, 0), 3).grow(1);
    Object.assign(cluster.image, { decommissioning: new Set(ids(0)) });
    expect(() => check(cluster, 3)).toThrow('t0-0 (and 2 more) has replication factor 3');
    expect(() => check(new PlannedCluster().grow(1), 0)).toThrow(
      'no other live broker would be left',
    );
  });

  test('for the last broker of a rack, unless it is forced', () => {
    const cluster = new PlannedCluster()
      .grow(5, (broker) => 'aabbc'.charAt(broker))
      .create(sizes(4, 0), 3);
    expect(() => check(cluster, 4)).toThrow('would be on fewer racks');
    expect(() => check(cluster, 4, true)).not.toThrow();
    expect(() => check(cluster, 0)).not.toThrow();
  });

  test('for a dead broker with the only copy of a partition', () => {
    const cluster = new PlannedCluster()
      .grow(2)
      .create([0], () => [1], { leaderEpoch: 1 as never });
    Object.assign(cluster.brokers.get(id(1)) ?? {}, { fenced: true });
    expect(() => check(cluster, 1, true)).toThrow(
      't0-0 has no live copy with all records: start broker 1',
    );
  });
});

test('a decommissioned broker gets no replicas, and after its removal only joins with another directory', () => {
  const cluster = new Cluster().start(1, 2, 3, 4);
  const decommission = { kind: 'decommissionBroker', brokerId: id(4), isActive: true } as const;
  const retire = { kind: 'retireBroker', brokerId: id(4) } as const;
  const expectInSnapshots = ({ image } = cluster): void =>
    expect(imageHash(imageFromRecords(imageToRecords(image), image))).toBe(imageHash(image));
  cluster.create('old', { assignment: [ids(4)] });
  cluster.run(decommission);
  cluster.run({ kind: 'alterBalancer', change: { rebalance: 'requested', lost: ids(2) } });
  expectInSnapshots();

  const { partitions } = cluster.create('new', { partitions: 8 });
  expect(partitions.flatMap(({ replicas }) => replicas)).not.toContain(4);
  expect(cluster.refusal(creation('given', 99, { assignment: [ids(4)] }))).toBe(
    'INVALID_REPLICA_ASSIGNMENT',
  );
  const move = { topic: 'new', partition: 0, replicas: ids(4, 1, 2), reason: 'user' } as const;
  expect(cluster.run({ kind: 'alterMoves', partitions: [move] }).results[0]?.message).toContain(
    'is being decommissioned',
  );
  expect(cluster.refusal(retire)).toBe('INVALID_REQUEST');

  cluster.run({ kind: 'deleteTopic', name: 'old' });
  cluster.run(retire);
  expect([[...cluster.image.brokers.keys()], [...cluster.image.decommissioning]]).toEqual([
    [1, 2, 3],
    [],
  ]);
  expectInSnapshots();
  expect(cluster.refusal(registration(4))).toBe('BROKER_DECOMMISSIONED');
  expect(cluster.refusal(registration(4, { directoryId: 'empty' }))).toBe('NONE');
});

test('a broker cannot stop if it has the only in-sync replica, or the only vote', () => {
  const cluster = new Cluster().start(1, 2, 3);
  cluster.create('single', { assignment: [ids(2)] });
  cluster.create('triple');
  const voters = [{ id: 9, isUp: true }];
  const reasons = (node: number): string[] =>
    reasonsNotToStopBroker(cluster.image, { id: id(node), voters, topicDefaults: DEFAULTS.topic });
  expect([1, 2, 9].map(reasons)).toEqual([
    [],
    ['single-0 would lose its leader: no other replica is in sync'],
    ['the controllers would lose their majority: 0 of 1 would be up'],
  ]);
});

test('a deleted topic moves only when its broker leaves, and no live topic moves in its place', () => {
  const cluster = new Cluster().start(1, 2, 3);
  const { id: gone } = cluster.create('gone', { partitions: 12 });
  cluster.start(4).create('live', { partitions: 4, replicationFactor: 1 });
  const planner = new PlannedCluster();
  const queue = new MoveQueue(cluster.image);
  queue.waiting = planner
    .plan({ image: cluster.image })
    .moves.filter(({ topicId }) => topicId === gone);
  expect(queue.waiting).not.toEqual([]);
  cluster.run({ kind: 'deleteTopic', name: 'gone', hideAtMs: 1 });
  const { image } = cluster;
  expect(planner.plan({ image }).moves).toEqual([]);
  expect(queue.take(image, planner.load, 100)).toEqual([]);
  for (const reason of ['decommissioning', 'lost']) {
    queue.waiting = planner.plan({ image: cluster.image, [reason]: new Set(ids(1)) }).moves;
    const moves = queue
      .take(cluster.image, planner.load, 100)
      .filter(({ topicId }) => topicId === gone);
    expect(moves.map(({ to }) => to.toSorted((a, b) => a - b))).toEqual(
      sizes(12, 0).map(() => [2, 3, 4]),
    );
    cluster.fence(1);
  }
});
