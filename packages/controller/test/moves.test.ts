/** Replicas move (KIP-455). `Cluster.show` explains the notation. */
import { brokerId } from '@relevo/base/ids';
import type { AlterReassignments, SetReplicationFactor } from '#compiled/commands';
import { LeaderHandBackSchedule, DEFAULT_LEADER_HAND_BACK } from '#compiled/leaders/hand-back';
import { minInSyncOf, targetReplicasOf } from '#compiled/moves/moves';
import { TOPIC_DEFAULTS } from '#compiled/settings/topic-config';
import { describe, expect, test } from 'vitest';
import { Cluster, DEFAULTS, ids } from './cluster.ts';

function brokers(racks = ['', '', '', '', '', ''], defaults = DEFAULTS): Cluster {
  const cluster = new Cluster(defaults);
  racks.forEach((rack, at) => {
    cluster.register(at + 1, { rack });
    cluster.unfence(at + 1);
  });
  return cluster;
}

/** Six brokers, and the topic `t` with one partition. */
function on(replicas: number[], config: Record<string, string> = {}): Cluster {
  const cluster = brokers();
  cluster.create('t', { assignment: [ids(...replicas)], config: new Map(Object.entries(config)) });
  return cluster;
}

describe('a move', () => {
  test('adds the new replica, and removes the old one in the decision that makes it in sync', () => {
    const cluster = on([1, 2, 3]);
    expect(cluster.move('t', [1, 2, 4])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* 2 (4) 3 e0 v1');
    expect(cluster.partition('t').move).toMatchObject({ from: [1, 2, 3], to: [1, 2, 4] });
    expect(cluster.propose('t', [1, 2, 3, 4])).toBe('NEW_LEADER_ELECTED');
    expect(cluster.show('t')).toBe('1* 2 4 e1 v2');
    expect(cluster.partition('t').move).toBeUndefined();
  });

  test('of a deleted topic is cancelled by its label, also when a new topic has the name', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [1, 2, 4]);
    const topicId = cluster.image.topicsByName.get('t').id;
    cluster.apply([{ kind: 'topicHiding', topicId, deletedMs: 1 }]);
    cluster.create('t', { assignment: [ids(1, 2, 3)] });
    expect(cluster.move('t', [])).toBe('NO_REASSIGNMENT_IN_PROGRESS');
    expect(cluster.move(`t (deleted, id ${topicId})`, [])).toBe('NONE');
    expect(cluster.image.hiddenTopics.get(topicId).partitions[0].move).toBeUndefined();
  });

  test('waits for all new replicas, and then the removed leader hands over', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [5, 4, 3]);
    expect(cluster.propose('t', [1, 2, 3, 4])).toBe('NONE');
    expect(cluster.show('t')).toBe('(5) 4 3 1* 2 e0 v2');
    cluster.propose('t', [1, 2, 3, 4, 5]);
    expect(cluster.show('t')).toBe('5* 4 3 e1 v3');
  });

  test.for([
    ['a dead bystander', (cluster) => cluster.fence(2), '1* (2) 4'],
    ['a dead source', (cluster) => cluster.fence(3), '1* 2 4'],
    ['a damaged source', (cluster) => cluster.report('t', 3), '1* 2 4'],
    ['both', (cluster) => cluster.fence(2, 3), '1* (2) 4'],
  ] satisfies [string, (cluster: Cluster) => unknown, string][])(
    'is not held up by %s',
    ([, fault, after]) => {
      const cluster = on([1, 2, 3]);
      cluster.move('t', [1, 2, 4]);
      fault(cluster);
      cluster.propose('t', [...cluster.partition('t').isr, 4]);
      expect(cluster.show('t')).toContain(`${after} e1`);
      expect(cluster.partition('t').offline).toEqual([]);
    },
  );

  test('keeps the eligible leaders that stay, while too few replicas are in sync', () => {
    const cluster = on([1, 2, 3]);
    cluster.fence(2, 3);
    cluster.move('t', [4, 2, 3]);
    expect(cluster.show('t')).toBe('(4) [2] [3] 1* e0 v2');
    cluster.propose('t', [1, 4]);
    expect(cluster.show('t')).toBe('4* [2] [3] e1 v3');
  });

  test('does not count a new replica whose broker has restarted, until it serves', () => {
    const cluster = on([1, 2]);
    cluster.move('t', [3, 4]);
    cluster.propose('t', [1, 2, 3]);
    cluster.restart(3);
    cluster.propose('t', [1, 2, 3, 4]);
    expect(cluster.show('t')).toBe('3 4 1* 2 e0 v3');
    cluster.unfence(3);
    cluster.propose('t', [1, 2, 3, 4]);
    expect(cluster.show('t')).toBe('3* 4 e1 v4');
  });

  test('to a higher factor needs no more in-sync replicas until it is done', () => {
    const cluster = on([1]);
    cluster.move('t', [1, 2, 3]);
    expect(minInSyncOf(TOPIC_DEFAULTS, cluster.partition('t'))).toBe(1);
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* 2 3 e0 v2');
    expect(minInSyncOf(TOPIC_DEFAULTS, cluster.partition('t'))).toBe(2);
  });

  test('to a lower factor keeps an in-sync replica until those that stay are in sync', () => {
    const cluster = on([1, 2, 3]);
    cluster.propose('t', [1, 3]);
    cluster.move('t', [1, 2]);
    expect(cluster.show('t')).toBe('1* (2) 3 e0 v2');
    cluster.propose('t', [1, 2, 3]);
    expect(cluster.show('t')).toBe('1* 2 e1 v3');
  });

  test('to the only live replica makes the partition writable again', () => {
    const cluster = on([1, 2, 3]);
    cluster.fence(2, 3);
    cluster.move('t', [1]);
    expect(cluster.partition('t')).toMatchObject({ replicas: [1], isr: [1], elr: [] });
  });

  test('keeps an eligible leader while it is one of only two complete copies', () => {
    const cluster = on([1, 2, 3]);
    cluster.fence(2);
    cluster.fence(3);
    cluster.move('t', [1, 2]);
    expect(cluster.show('t')).toMatch(/^1\* \(2\) \[3\] /);
  });

  test('never removes the last complete copy', () => {
    const cluster = on([1, 2]);
    cluster.propose('t', [1]);
    cluster.fence(1, 2);
    cluster.move('t', [2]);
    expect(cluster.show('t')).toMatch(/^\[2\] 1 /);
  });

  test('refuses a proposal from before it, and one with a replica that was removed', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [1, 2, 4]);
    expect(cluster.propose('t', [1, 2], { partitionEpoch: -1 })).toBe('INVALID_UPDATE_VERSION');
    cluster.move('t', []);
    expect(cluster.propose('t', [1, 2, 3, 4])).toBe('INVALID_REQUEST');
    cluster.move('t', [1, 2, 4]);
    // What broker 4 reported before it was removed belongs to the earlier leader epoch.
    expect(cluster.propose('t', [1, 2, 3, 4], { leaderEpoch: -1 })).toBe('FENCED_LEADER_EPOCH');
  });

  test('that only reorders is done at once, and leadership follows', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [3, 2, 1]);
    expect(cluster.show('t')).toBe('3 2 1* e0 v1');
    const schedule = new LeaderHandBackSchedule(DEFAULT_LEADER_HAND_BACK);
    schedule.onBecomeActive(cluster.image, 0);
    cluster.run({ kind: 'handBack', partitions: schedule.due(DEFAULT_LEADER_HAND_BACK.delayMs) });
    expect(cluster.show('t')).toBe('3* 2 1 e1 v2');
  });

  test('of a partition that never had a leader is done at once', () => {
    const cluster = brokers(undefined, { ...DEFAULTS, firstElectionsPerEntry: 1 });
    cluster.create('t', { assignment: [ids(1, 2), ids(1, 2)] });
    cluster.move('t', [3, 4], { partition: 1 });
    expect(cluster.show('t', 1)).toBe('3 4 e0 v1');
    cluster.electAllFirst();
    expect(cluster.show('t', 1)).toBe('3* 4 e1 v2');
  });

  test('leaves an unclean election to an old replica, which has more than a new one', () => {
    const cluster = on([1, 2], {
      'unclean.leader.election.enable': 'true',
      'min.insync.replicas': '1',
    });
    cluster.propose('t', [1]);
    cluster.move('t', [3, 4]);
    cluster.fence(1);
    expect(cluster.partition('t').leader).toBe(2);
  });

  test('gives added partitions the factor of its target, and ends with its topic', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [4, 5]);
    cluster.run({ kind: 'createPartitions', topic: 't', partitions: 2, seed: 0 });
    expect(cluster.partition('t', 1).replicas).toHaveLength(2);
    cluster.run({ kind: 'deleteTopic', name: 't' });
    expect(cluster.move('t', [])).toBe('UNKNOWN_TOPIC_OR_PARTITION');
  });

  test('works for internal topics', () => {
    const cluster = brokers();
    cluster.create('__consumer_offsets', { internal: true });
    expect(cluster.move('__consumer_offsets', [1, 2, 3, 4])).toBe('NONE');
    expect(cluster.partition('__consumer_offsets').move?.to).toEqual([1, 2, 3, 4]);
  });

  test('can be repeated, also with another limit, which ends with it', () => {
    const cluster = on([1]);
    cluster.move('t', [2]);
    cluster.move('t', [2]);
    expect(cluster.show('t')).toBe('(2) 1* e0 v1');
    cluster.move('t', [2], { limit: { id: 'a', bytesPerSecond: 1000 } });
    expect(cluster.partition('t').move).toMatchObject({ limitId: 'a', bytesPerSecond: 1000 });
    cluster.propose('t', [1, 2]);
    expect(cluster.partition('t').move).toBeUndefined();
  });
});

describe('another target', () => {
  test('drops the new replicas that are not in sync, and keeps the others until the end', () => {
    const cluster = on([1, 2]);
    cluster.move('t', [3, 4]);
    cluster.propose('t', [1, 2, 3]);
    cluster.move('t', [5, 2]);
    expect(cluster.show('t')).toBe('(5) 2 3 1* e1 v3');
    cluster.propose('t', [1, 2, 3, 5]);
    expect(cluster.show('t')).toBe('5* 2 e2 v4');
  });

  test('may be the old replicas: they catch up before the new ones go', () => {
    const cluster = on([1, 2], { 'min.insync.replicas': '1' });
    cluster.move('t', [3, 4]);
    cluster.propose('t', [1, 2, 3]);
    cluster.propose('t', [1, 3]);
    cluster.move('t', [1, 2]);
    expect(cluster.show('t')).toMatch(/^1\* \(2\) 3 /);
    cluster.propose('t', [1, 2, 3]);
    expect(cluster.show('t')).toMatch(/^1\* 2 e/);
  });
});

describe('a cancel', () => {
  test('returns to the first replicas in their order, also from a new leader', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [6, 3, 2]);
    cluster.move('t', [4, 5, 3]);
    cluster.propose('t', [1, 2, 3, 4]);
    cluster.run({ kind: 'electPreferred', topic: 't', partitions: [] });
    expect(cluster.partition('t').leader).toBe(4);
    expect(cluster.move('t', [])).toBe('NONE');
    cluster.propose('t', [1, 2, 3, 4]);
    expect(cluster.show('t')).toMatch(/^1\* 2 3 e/);
    expect(cluster.move('t', [])).toBe('NO_REASSIGNMENT_IN_PROGRESS');
  });

  test('is refused while only new replicas are sure to have everything', () => {
    const cluster = on([1]);
    cluster.move('t', [2, 3]);
    cluster.propose('t', [1, 2]);
    cluster.report('t', 1, true, true);
    expect(cluster.move('t', [])).toBe('INVALID_REPLICA_ASSIGNMENT');
    cluster.fence(1);
    expect(cluster.move('t', [])).toBe('INVALID_REPLICA_ASSIGNMENT');
    expect(cluster.partition('t').leader).toBe(2);
  });

  test('is refused if records were acknowledged by one old and one new replica', () => {
    const cluster = on([1, 2]);
    cluster.move('t', [3, 4]);
    cluster.propose('t', [1, 2, 3]);
    cluster.fence(2);
    expect(cluster.move('t', [])).toBe('INVALID_REPLICA_ASSIGNMENT');
  });

  test('works without a leader if the new replicas have nothing', () => {
    const cluster = on([1]);
    cluster.move('t', [2]);
    cluster.fence(1);
    expect(cluster.move('t', [])).toBe('NONE');
    expect(cluster.partition('t')).toMatchObject({ replicas: [1], isr: [1], leader: -1 });
  });
});

describe('placed by hand', () => {
  const marks = (cluster: Cluster, name: string): boolean[] =>
    cluster.topic(name).partitions.map(({ placedByHand }) => placedByHand === true);

  test('are partitions with a given assignment', () => {
    const cluster = brokers(undefined, { ...DEFAULTS, firstElectionsPerEntry: 1 });
    cluster.create('t', { assignment: [ids(1), ids(2)] });
    cluster.run({ kind: 'createPartitions', topic: 't', partitions: 3, seed: 0 });
    const assignment = [ids(3)];
    cluster.run({ kind: 'createPartitions', topic: 't', partitions: 4, seed: 0, assignment });
    expect(marks(cluster, 't')).toEqual([true, true, false, true]);
  });

  test("are those that a user's move has reached, but not a cancelled one or the balancer's", () => {
    const cluster = brokers();
    cluster.create('t', { replicationFactor: 1 });
    const moveOn = (reason: 'user' | 'balance'): void => {
      const { leader } = cluster.partition('t');
      cluster.move('t', [(leader % 6) + 1], { reason });
      cluster.propose('t', [leader, (leader % 6) + 1]);
    };
    cluster.move('t', [1, 2]);
    cluster.move('t', []);
    moveOn('balance');
    expect(marks(cluster, 't')).toEqual([false]);
    moveOn('user');
    moveOn('balance');
    expect(marks(cluster, 't')).toEqual([true]);
  });
});

describe('bad input changes nothing', () => {
  test.for([
    [[1, 9], {}, 'INVALID_REPLICA_ASSIGNMENT', 'broker 9 does not exist'],
    [[1, -7], {}, 'INVALID_REPLICA_ASSIGNMENT', 'broker -7 does not exist'],
    [[4, 4], {}, 'INVALID_REPLICA_ASSIGNMENT', 'broker 4 is listed twice'],
    [[1], { keepReplicationFactor: true }, 'INVALID_REPLICATION_FACTOR', '1 replicas instead of 2'],
    [[1], { partition: 5 }, 'UNKNOWN_TOPIC_OR_PARTITION', 'no partition 5, only 0 to 0'],
    [[1], { topic: 'tt' }, 'UNKNOWN_TOPIC_OR_PARTITION', 'did you mean "t"?'],
  ] as const)('%j %j', ([replicas, more, error, text]) => {
    const cluster = on([1, 2]);
    const { image } = cluster;
    const partitions = [{ topic: 't', partition: 0, replicas, reason: 'user', ...more } as const];
    const { results } = cluster.run({ kind: 'alterMoves', partitions, ...more });
    expect(results).toMatchObject([{ error, message: expect.stringContaining(text) }]);
    expect(cluster.image).toBe(image);
  });

  test('of two targets for one partition, only the first counts', () => {
    const cluster = on([1]);
    const partitions = [[2], [2], [3]].map(
      (replicas) => ({ topic: 't', partition: 0, replicas, reason: 'user' }) as const,
    );
    const { results } = cluster.run({ kind: 'alterMoves', partitions });
    expect(results.map(({ error }) => error)).toEqual(['NONE', 'NONE', 'INVALID_REQUEST']);
    expect(cluster.show('t')).toBe('(2) 1* e0 v1');
  });

  test('a negative limit', () => {
    const command: AlterReassignments = { kind: 'alterMoves', partitions: [] };
    const limit = { id: 'a', bytesPerSecond: -1 };
    expect(brokers().refusal({ ...command, limit })).toBe('INVALID_REQUEST');
  });
});

describe('another replication factor', () => {
  const factor = (replicationFactor: number, force = false): SetReplicationFactor => ({
    kind: 'setReplicationFactor',
    topic: 't',
    replicationFactor,
    force,
    seed: 1,
  });
  const targets = (cluster: Cluster) => cluster.topic('t').partitions.map(targetReplicasOf);
  const counts = (cluster: Cluster): number[] =>
    [...cluster.image.brokers.keys()].map(
      (id) => targets(cluster).filter((replicas) => replicas.includes(id)).length,
    );

  test('keeps the replicas and leaders, and adds evenly on other racks', () => {
    const racks = ['a', 'a', 'b', 'b', 'c', 'c'];
    const cluster = brokers(racks);
    cluster.create('t', { partitions: 12, replicationFactor: 1 });
    const before = targets(cluster);
    expect(cluster.run(factor(3)).moves).toHaveLength(12);
    expect(targets(cluster).map((replicas) => replicas.slice(0, 1))).toEqual(before);
    for (const replicas of targets(cluster))
      expect(replicas.map((id) => racks[id - 1]).toSorted()).toEqual(['a', 'b', 'c']);
    expect(counts(cluster)).toEqual([6, 6, 6, 6, 6, 6]);
    const planned = targets(cluster);
    cluster.run(factor(3));
    expect(targets(cluster)).toEqual(planned);
    // Back before anything was copied.
    cluster.run(factor(1, true));
    expect(cluster.topic('t').partitions.map(({ replicas }) => replicas)).toEqual(before);
    expect(cluster.partition('t').placedByHand).toBeUndefined();
  });

  test('removes dead replicas first, then those that share a rack, and evenly', () => {
    const cluster = brokers(['a', 'b', 'b', 'c']);
    cluster.create('t', { assignment: [ids(1, 2, 4), ids(2, 3, 1)] });
    cluster.fence(4);
    cluster.run(factor(2));
    expect(cluster.topic('t').partitions.map(({ replicas }) => replicas)).toEqual([
      [1, 2],
      [2, 1],
    ]);
    const even = brokers(['', '', '']);
    even.create('t', { partitions: 30 });
    even.run(factor(2));
    expect(Math.max(...counts(even)) - Math.min(...counts(even))).toBeLessThanOrEqual(2);
  });

  test('a repeated change lists the moves that still run, and gives them its limit', () => {
    const cluster = on([1, 2, 3]);
    expect(cluster.run(factor(3)).moves).toEqual([]);
    const { moves } = cluster.run({ ...factor(4), limit: { id: 'slow', bytesPerSecond: 1 } });
    expect(cluster.run(factor(4)).moves).toEqual(moves);
    expect(cluster.partition('t').move).toMatchObject({ bytesPerSecond: 0 });
  });

  test('does not count on a broker that is being decommissioned', () => {
    const cluster = brokers(['', '', '', '']);
    cluster.create('t', { assignment: [ids(1, 2, 3)] });
    cluster.run({ kind: 'decommissionBroker', brokerId: brokerId(3), isActive: true });
    expect(() => cluster.run(factor(4))).toThrow('use a replication factor up to 3');
  });

  test('below min.insync.replicas needs force, and the topic stays writable', () => {
    const cluster = on([1, 2, 3]);
    expect(() => cluster.run(factor(1))).toThrow(/below min.insync.replicas of "t" \(2\).*--force/);
    cluster.run(factor(1, true));
    expect(cluster.show('t')).toBe('1* e1 v1');
    expect(minInSyncOf(TOPIC_DEFAULTS, cluster.partition('t'))).toBe(1);
  });

  test.for([
    [0, 'not valid: use 1 to 6'],
    [7, 'start more, or use a replication factor up to 6'],
    [2 ** 31 - 1, 'not valid'],
  ] as const)('%i is refused', ([wanted, text]) => {
    expect(() => on([1]).run(factor(wanted, true))).toThrow(text);
  });
});

describe('a live leader hands over before it is removed', () => {
  test.for([
    ['proposes', (cluster) => cluster.propose('t', [1, 2, 3])],
    ['is fenced', (cluster) => cluster.fence(1)],
  ] satisfies [string, (cluster: Cluster) => unknown][])(
    'a target that is in sync waits until it %s',
    ([, event]) => {
      const cluster = on([1, 2, 3]);
      cluster.move('t', [2, 3]);
      expect(cluster.show('t')).toBe('2 3 1* e0 v1');
      event(cluster);
      expect(cluster.show('t')).toBe('2* 3 e1 v2');
    },
  );

  test('a cancel waits for it, but not for an old replica that is down', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [4, 5, 3]);
    cluster.propose('t', [1, 2, 3, 4]);
    cluster.fence(1);
    expect(cluster.move('t', [])).toBe('NONE');
    expect(cluster.show('t')).toContain('(1) 2 3 4* e');
    cluster.propose('t', [2, 3, 4]);
    expect(cluster.show('t')).toContain('(1) 2* 3 e');
  });
});
