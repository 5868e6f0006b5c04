import type { LeaderEpoch } from '@relevo/base/ids';
import { describe, expect, test } from 'vitest';
import { Cluster, id, ids, topicId } from './cluster.ts';

const withTopic = (): Cluster => {
  const cluster = new Cluster().start(1, 2, 3, 4);
  cluster.create('t', { assignment: [ids(1, 2, 3)] });
  return cluster;
};

describe('a proposal of the leader', () => {
  test('shrinks and grows the in-sync set, keeping the leader epoch', () => {
    const cluster = withTopic();
    expect(cluster.propose('t', [3, 1])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* (2) 3 e0 v1');
    expect(cluster.propose('t', [1, 3, 2])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* 2 3 e0 v2');
  });

  test('of the current set increments the partition epoch, which ends earlier proposals', () => {
    const cluster = withTopic();
    expect(cluster.propose('t', [3, 2, 1])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* 2 3 e0 v1');
    expect(cluster.propose('t', [1, 2], { partitionEpoch: -1 })).toBe('INVALID_UPDATE_VERSION');
  });

  test.each([
    ['from another broker than the leader', [1, 2], { by: 2 }, 'NOT_LEADER_OR_FOLLOWER'],
    ['with an old leader epoch', [1, 2], { leaderEpoch: -1 }, 'FENCED_LEADER_EPOCH'],
    ['with a leader epoch that is too new', [1, 2], { leaderEpoch: 1 }, 'UNKNOWN_LEADER_EPOCH'],
    ['with an old partition epoch', [1, 2], { partitionEpoch: -1 }, 'INVALID_UPDATE_VERSION'],
    ['with no members', [], {}, 'INVALID_REQUEST'],
    ['with a broker that is not a replica', [1, 4], {}, 'INVALID_REQUEST'],
    ['with a duplicate member', [1, 2, 2], {}, 'INVALID_REQUEST'],
    ['for a missing partition', [1], { partition: 7 }, 'UNKNOWN_TOPIC_OR_PARTITION'],
    ['with an old broker epoch of a member', [1, 2], { epochs: { 2: -1 } }, 'INELIGIBLE_REPLICA'],
  ] as const)('%s is refused (K7)', (_, isr, lies, expected) => {
    const cluster = withTopic();
    expect(cluster.propose('t', [...isr], lies)).toBe(expected);
    expect(cluster.show('t')).toBe('1* 2 3 e0 v0');
  });

  test('without itself is a resignation: another in-sync replica leads', () => {
    const cluster = withTopic();
    expect(cluster.propose('t', [1, 3])).toBe('NONE');
    expect(cluster.propose('t', [2, 3])).toBe('INVALID_REQUEST');
    expect(cluster.propose('t', [3])).toBe('NEW_LEADER_ELECTED');
    expect(cluster.show('t')).toBe('[1] (2) 3* e1 v2');
  });

  test('cannot add a fenced or stopping broker', () => {
    const cluster = withTopic();
    cluster.fence(2);
    expect(cluster.propose('t', [1, 2, 3])).toBe('INELIGIBLE_REPLICA');
    cluster.shutDown(3);
    expect(cluster.propose('t', [1, 3])).toBe('INELIGIBLE_REPLICA');
  });

  test('cannot add a restarted broker with its old epoch (KIP-903)', () => {
    const cluster = withTopic();
    expect(cluster.propose('t', [1, 3])).toBe('NONE');
    const seen = cluster.epoch(2);
    cluster.register(2, { incarnationId: 'second', predecessorGone: true });
    cluster.unfence(2);
    const off = seen - cluster.epoch(2);
    expect(cluster.propose('t', [1, 2, 3], { epochs: { 2: off } })).toBe('INELIGIBLE_REPLICA');
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
  });

  test('from a broker with an old epoch is refused', () => {
    const cluster = withTopic();
    const request = { kind: 'alterPartitions', ...cluster.named(1), partitions: [] } as const;
    expect(cluster.refusal({ ...request, brokerId: id(9) })).toBe('BROKER_ID_NOT_REGISTERED');
    cluster.register(1, { incarnationId: 'second', predecessorGone: true });
    expect(cluster.refusal(request)).toBe('STALE_BROKER_EPOCH');
  });

  test('can change each partition only once', () => {
    const cluster = withTopic();
    const { id: topic } = cluster.topic('t');
    const proposal = {
      topicId: topic,
      partition: 0,
      leaderEpoch: 0 as never,
      partitionEpoch: 0 as never,
      isr: [cluster.named(1)],
    };
    const unknown = { ...proposal, topicId: topicId(77) };
    const { partitions } = cluster.run({
      kind: 'alterPartitions',
      ...cluster.named(1),
      partitions: [proposal, proposal, unknown],
    });
    expect(partitions.map(({ error }) => error)).toEqual([
      'NONE',
      'INVALID_REQUEST',
      'UNKNOWN_TOPIC_ID',
    ]);
    expect(cluster.show('t')).toBe('1* [2] [3] e0 v1');
  });

  test('can keep a member that has registered again and is still fenced, but cannot add one', () => {
    const cluster = withTopic();
    cluster.propose('t', [1, 2]);
    cluster.restart(2);
    cluster.restart(3);
    expect(cluster.propose('t', [1, 2, 3])).toBe('INELIGIBLE_REPLICA');
    cluster.unfence(3);
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
    expect(cluster.show('t')).toBe('1* 2 3 e0 v2');
  });
});

describe('a replica whose log cannot be used', () => {
  test('stops leading, leaves the in-sync set, and cannot return before its log is usable', () => {
    const cluster = withTopic();
    cluster.report('t', 1);
    expect(cluster.show('t')).toBe('(1!) 2* 3 e1 v1');
    expect(cluster.propose('t', [1, 2, 3])).toBe('INELIGIBLE_REPLICA');
    cluster.report('t', 1);
    expect(cluster.show('t')).toBe('(1!) 2* 3 e1 v1');
    cluster.report('t', 1, false);
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
    expect(cluster.show('t')).toBe('1 2* 3 e2 v3');
  });

  test('stays offline when its broker registers again, until the broker reports it as usable', () => {
    const cluster = withTopic();
    cluster.report('t', 1);
    cluster.restart(1);
    expect(cluster.show('t')).toBe('(1!) 2* 3 e1 v1');
    cluster.report('t', 1, false);
    expect(cluster.show('t')).toBe('(1) 2* 3 e2 v2');
  });

  test('starts a leader epoch with its new copy, so that the leader forgets the old one', () => {
    const cluster = withTopic();
    cluster.report('t', 3);
    expect(cluster.show('t')).toBe('1* 2 (3!) e0 v1');
    cluster.report('t', 3, false);
    expect(cluster.show('t')).toBe('1* 2 (3) e1 v2');
    cluster.report('t', 3, false);
    expect(cluster.show('t')).toBe('1* 2 (3) e1 v2');
  });

  test('is replaced by one that left the in-sync set when that fell below the minimum', () => {
    const cluster = withTopic();
    cluster.fence(1);
    cluster.fence(2);
    expect(cluster.show('t')).toBe('(1) [2] 3* e2 v2');
    cluster.report('t', 3);
    expect(cluster.show('t')).toBe('(1) [2] (3!) e3 v3');
    cluster.unfence(1);
    expect(cluster.partition('t').leader).toBe(-1);
    cluster.unfence(2);
    expect(cluster.show('t')).toBe('(1) 2* (3!) e4 v4');
    expect(cluster.partition('t').uncleanEpoch).toBe(-1);
  });

  test('stays in sync if no other replica has everything, but does not lead', () => {
    const cluster = withTopic();
    cluster.create('alone', { assignment: [ids(1)] });
    cluster.report('alone', 1);
    expect(cluster.show('alone')).toBe('1! e1 v1');
    cluster.restart(1);
    cluster.unfence(1);
    expect(cluster.show('alone')).toBe('1! e1 v1');
    cluster.report('alone', 1, false);
    expect(cluster.show('alone')).toBe('1* e2 v2');
  });

  test('can only be reported by its own broker with its current epoch', () => {
    const cluster = withTopic();
    const replicas = [
      { topicId: cluster.topic('t').id, partition: 0, offline: true, mayLack: false },
    ];
    const stale = { kind: 'reportReplicas', ...cluster.named(1), replicas } as const;
    cluster.restart(1);
    expect(cluster.refusal(stale)).toBe('STALE_BROKER_EPOCH');
    cluster.create('elsewhere', { assignment: [ids(2)] });
    const topic = cluster.topic('elsewhere').id;
    const foreign = [{ topicId: topic, partition: 0, offline: true, mayLack: false }];
    expect(
      cluster.run({ kind: 'reportReplicas', ...cluster.named(1), replicas: foreign }).changed,
    ).toBe(0);
  });
});

describe('a replica whose log was cut when its broker started', () => {
  const cut = (cluster: Cluster, broker: number): void => cluster.report('t', broker, true, true);
  const continueDamaged = (cluster: Cluster, broker: number): void =>
    cluster.report('t', broker, false, true);

  test('loses its place when its log fails afterwards', () => {
    const cluster = withTopic();
    const sets = () => cluster.topic('t').partitions.flatMap(({ isr, elr }) => [...isr, ...elr]);
    cut(cluster, 2);
    expect(sets()).toEqual([1, 2, 3]);
    cluster.report('t', 2);
    expect(sets()).toEqual([1, 3]);
  });

  test('is not judged by a report about an earlier leader epoch', () => {
    const cluster = withTopic();
    const { id: topicId, partitions } = cluster.topic('t');
    const report = (behind: number): number => {
      const epoch = ((partitions[0]?.leaderEpoch ?? 0) - behind) as LeaderEpoch;
      const replica = { topicId, partition: 0, offline: false, mayLack: true, leaderEpoch: epoch };
      const command = { kind: 'reportReplicas', ...cluster.named(2), replicas: [replica] } as const;
      return cluster.run(command).changed;
    };
    expect(report(1)).toBe(0);
    expect(report(0)).toBe(1);
  });

  test('does not lead while another member may be intact, and keeps its place', () => {
    const cluster = withTopic();
    for (const broker of [1, 2, 3]) cluster.restart(broker);
    cluster.unfence(1);
    expect(cluster.partition('t').leader).toBe(1);
    cut(cluster, 1);
    expect(cluster.partition('t').leader).toBe(-1);
    expect(cluster.partition('t').isr).toContain(1);
    cluster.unfence(3);
    expect(cluster.partition('t').leader).toBe(3);
  });

  test('leaves when another replica leads, and joins again later', () => {
    const cluster = withTopic();
    cut(cluster, 1);
    expect(cluster.show('t')).toBe('1! 2* 3 e1 v1');
    continueDamaged(cluster, 1);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v2');
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
    expect(cluster.show('t')).toBe('1 2* 3 e1 v3');
  });

  test('does not become an eligible leader when it leaves a set that falls below the minimum', () => {
    const cluster = withTopic();
    cluster.propose('t', [1, 2]);
    cut(cluster, 1);
    continueDamaged(cluster, 1);
    expect(cluster.show('t')).toBe('(1) 2* (3) e1 v3');
    const other = withTopic();
    other.propose('t', [1, 2]);
    cut(other, 1);
    other.propose('t', [2]);
    expect(other.show('t')).toBe('(1!) 2* (3) e1 v3');
  });

  test('leads instead of a damaged one', () => {
    const cluster = withTopic();
    cut(cluster, 1);
    cut(cluster, 2);
    expect(cluster.show('t')).toBe('1! 2! 3* e2 v2');
    cluster.report('t', 3);
    expect(cluster.show('t')).toBe('1! 2! (3!) e3 v3');
    continueDamaged(cluster, 2);
    expect(cluster.show('t')).toBe('1! 2* (3!) e4 v4');
    // The report is outdated: another replica leads by now.
    continueDamaged(cluster, 1);
    expect(cluster.show('t')).toBe('(1) 2* (3!) e4 v5');
  });

  test('leads with what it has if all logs were cut', () => {
    const cluster = withTopic();
    for (const broker of [1, 2, 3]) cut(cluster, broker);
    expect(cluster.partition('t').leader).toBe(-1);
    for (const broker of [2, 1, 3]) continueDamaged(cluster, broker);
    expect(cluster.show('t')).toMatch(/^\(1\) 2\* \(3\) /);
    expect(cluster.partition('t').uncleanEpoch).toBe(-1);
  });

  test('can also lead as an eligible leader', () => {
    const cluster = withTopic();
    cluster.propose('t', [1]);
    cluster.report('t', 1);
    // Broker 2 leads alone.
    cut(cluster, 2);
    cut(cluster, 3);
    expect(cluster.partition('t').leader).toBe(-1);
    continueDamaged(cluster, 3);
    expect(cluster.partition('t').leader).toBe(3);
  });
});

describe('eligible leaders', () => {
  const shrunk = (): Cluster => {
    const cluster = withTopic();
    cluster.propose('t', [1]);
    return cluster;
  };

  test('lead without an unclean election when no in-sync replica is alive', () => {
    const cluster = shrunk();
    expect(cluster.show('t')).toBe('1* [2] [3] e0 v1');
    cluster.fence(1);
    expect(cluster.show('t')).toBe('[1] 2* [3] e1 v2');
    expect(cluster.partition('t').uncleanEpoch).toBe(-1);
  });

  test('are dropped once enough replicas are in sync', () => {
    const cluster = shrunk();
    cluster.propose('t', [1, 3]);
    expect(cluster.show('t')).toBe('1* (2) 3 e0 v2');
  });

  test('are dropped when min.insync.replicas is lowered, before anything is acknowledged without them', () => {
    const cluster = shrunk();
    const set = new Map([['min.insync.replicas', '1']]);
    cluster.run({ kind: 'alterTopicConfig', topic: 't', set, unset: [] });
    expect(cluster.show('t')).toBe('1* (2) (3) e0 v2');
    cluster.fence(1);
    expect(cluster.partition('t')).toMatchObject({ leader: -1, isr: [1], elr: [] });
  });

  test('are dropped when they lose their disk or crash with unsynced records', () => {
    const cluster = shrunk();
    cluster.restart(2, { directoryId: 'new disk' });
    expect(cluster.show('t')).toBe('1* (2) [3] e0 v2');
    const os = new Cluster().start(1, 2, 3);
    os.create('t', { assignment: [ids(1, 2, 3)], config: new Map([['flush.mode', 'os']]) });
    os.propose('t', [1]);
    os.restart(3);
    os.restart(2, { wasCleanShutdown: true });
    expect(os.show('t')).toBe('1* [2] (3) e0 v2');
  });
});

describe('preferred leaders', () => {
  const moved = (): Cluster => {
    const cluster = withTopic();
    cluster.fence(1);
    cluster.unfence(1);
    return cluster;
  };
  const elect = { kind: 'electPreferred', topic: 't', partitions: [] } as const;

  test('are elected on request once they are in sync', () => {
    const cluster = moved();
    expect(cluster.run(elect).results).toMatchObject([
      { partition: 0, error: 'PREFERRED_LEADER_NOT_AVAILABLE', leader: 2 },
    ]);
    expect(cluster.propose('t', [1, 2, 3])).toBe('NONE');
    expect(cluster.run({ ...elect, topic: '' }).results).toMatchObject([
      { topic: 't', partition: 0, error: 'NONE', leader: 1 },
    ]);
    expect(cluster.show('t')).toBe('1* 2 3 e2 v3');
    expect(cluster.run(elect).results).toEqual([]);
  });

  test('an unknown partition or topic is reported', () => {
    const cluster = moved();
    const [result] = cluster.run({ ...elect, partitions: [5] }).results;
    expect(result).toMatchObject({ error: 'UNKNOWN_TOPIC_OR_PARTITION', partition: 5 });
    expect(cluster.refusal({ ...elect, topic: 'u' })).toBe('UNKNOWN_TOPIC_OR_PARTITION');
  });

  test('the hand-back skips partitions that have changed meanwhile', () => {
    const cluster = moved();
    const partitions = [
      { topicId: cluster.topic('t').id, partition: 0 },
      { topicId: topicId(99), partition: 0 },
    ];
    expect(cluster.run({ kind: 'handBack', partitions }).moved).toBe(0);
    cluster.propose('t', [1, 2, 3]);
    expect(cluster.run({ kind: 'handBack', partitions }).moved).toBe(1);
    expect(cluster.show('t')).toBe('1* 2 3 e2 v3');
  });
});

test('blocks of producer ids never overlap', () => {
  const cluster = withTopic();
  const request = { kind: 'allocateProducerIds', ...cluster.named(2) } as const;
  expect(cluster.run(request)).toEqual({ first: 1, count: 1000 });
  expect(cluster.run(request)).toEqual({ first: 1001, count: 1000 });
  expect(cluster.image.nextProducerId).toBe(2001);
});

test('a leader with a cut log that is elected again uncleanly starts a new epoch', () => {
  const cluster = new Cluster().start(1, 2);
  const config = new Map([['unclean.leader.election.enable', 'true']]);
  cluster.create('t', { assignment: [ids(1, 2)], config });
  cluster.restart(2);
  cluster.report('t', 1, false, true);
  expect(cluster.partition('t')).toMatchObject({ leader: 1, leaderEpoch: 1, uncleanEpoch: 1 });
});
