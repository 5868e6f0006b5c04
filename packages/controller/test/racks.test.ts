/** `min.insync.racks` and `leader.preferred.racks`. `Cluster.show` explains the notation. */
import { reasonsNotToStopBroker } from '#compiled/balancer/can-stop';
import { checkDecommission } from '#compiled/balancer/decommission';
import { DEFAULT_LEADER_HAND_BACK, LeaderHandBackSchedule } from '#compiled/leaders/hand-back';
import { progressOfReassignments } from '#compiled/moves/move-progress';
import { TOPIC_DEFAULTS } from '#compiled/settings/topic-config';
import { describe, expect, test } from 'vitest';
import { Cluster, id, ids } from './cluster.ts';
import { PlannedCluster } from './planned-cluster.ts';

const MIN = 'min.insync.racks';
const PREFERRED = 'leader.preferred.racks';

/** Brokers 1 and 2 are in rack a, 3 and 4 in b, 5 and 6 in c, and 7 has none. */
function on(replicas: number[], name = MIN, value = '2'): Cluster {
  const cluster = new Cluster();
  ['a', 'a', 'b', 'b', 'c', 'c', ''].forEach((rack, at) => {
    cluster.register(at + 1, { rack });
    cluster.unfence(at + 1);
  });
  cluster.create('t', { assignment: [ids(...replicas)], config: new Map([[name, value]]) });
  return cluster;
}

const alter = (cluster: Cluster, name: string, value: string): unknown =>
  cluster.run({ kind: 'alterTopicConfig', topic: 't', set: new Map([[name, value]]), unset: [] });
const shown = (cluster: Cluster): string => cluster.show('t').replace(/ e\d.*/, '');

describe('min.insync.racks', () => {
  test('the last replica of another rack stays eligible, and leads when the first rack is lost', () => {
    const cluster = on([1, 2, 3]);
    cluster.propose('t', [1, 2]);
    expect(shown(cluster)).toBe('1* 2 [3]');
    cluster.fence(1, 2);
    expect(shown(cluster)).toBe('[1] [2] 3*');
  });

  test.each<[string, (cluster: Cluster) => unknown]>([
    ['a lower value', (cluster) => alter(cluster, MIN, '1')],
    ['a broker in a new rack', (cluster) => cluster.restart(2, { rack: 'c' })],
  ])('%s lets the writes go on without the eligible leader', (_, change) => {
    const cluster = on([1, 2, 3]);
    cluster.fence(3);
    change(cluster);
    expect(shown(cluster)).toBe('1* 2 (3)');
  });

  test('what could never acknowledge is refused', () => {
    expect(() => on([1, 7])).toThrow('1 rack (broker 1 in a, broker 7 without broker.rack)');
    const cluster = on([1, 2, 3]);
    expect(() => alter(cluster, MIN, '3')).toThrow('t-0 would refuse all writes');
    expect(() => alter(cluster, MIN, '4')).toThrow('the racks are a, b, c');
    expect(cluster.move('t', [1, 2, 7])).toBe('INVALID_REPLICA_ASSIGNMENT');
    const factor = { topic: 't', replicationFactor: 1, force: true, seed: 0 };
    expect(() => cluster.run({ kind: 'setReplicationFactor', ...factor })).toThrow(MIN);
    cluster.fence(3, 4, 5, 6);
    const growth = { topic: 't', partitions: 2, seed: 0 };
    expect(() => cluster.run({ kind: 'createPartitions', ...growth })).toThrow(MIN);
  });

  test('new partitions avoid a broker without a rack', () => {
    const { partitions } = on([1, 3]).create('u', {
      partitions: 14,
      config: new Map([[MIN, '3']]),
    });
    expect(partitions.flatMap(({ replicas }) => replicas)).not.toContain(7);
  });

  test('a move keeps the only copy in a second rack until the target has one', () => {
    const cluster = on([1, 3, 5]);
    cluster.propose('t', [1, 3]);
    cluster.move('t', [1, 2, 5]);
    cluster.propose('t', [1, 2, 3]);
    expect(shown(cluster)).toBe('1* 2 (5) 3');
    cluster.propose('t', [1, 2, 3, 5]);
    expect(shown(cluster)).toBe('1* 2 5');
  });

  test('a move says that it waits because its target has changed its rack', () => {
    const cluster = on([1, 3]);
    cluster.move('t', [1, 5]);
    cluster.restart(5, { rack: 'a' });
    const { moves } = progressOfReassignments(
      cluster.image,
      new PlannedCluster().load,
      TOPIC_DEFAULTS,
    );
    expect(moves[0]?.stalled).toContain('the target spans 1 rack');
  });

  test('a cancel does not drop the only copy in a second rack', () => {
    const cluster = on([1, 2, 3]);
    cluster.move('t', [1, 5, 6]);
    cluster.propose('t', [1, 2, 5]);
    expect(cluster.move('t', [])).toBe('INVALID_REPLICA_ASSIGNMENT');
  });

  test('the last broker of a needed rack cannot stop or be decommissioned', () => {
    const topicDefaults = { ...TOPIC_DEFAULTS, minInsyncRacks: 2 };
    const question = { id: id(3), voters: [], topicDefaults };
    expect(reasonsNotToStopBroker(on([1, 2, 3]).image, question).join()).toContain(MIN);
    const cluster = new PlannedCluster()
      .grow(4, (at) => ['a', 'b', 'a'][at] ?? '')
      .create([1], () => [0, 1]);
    const plan = cluster.plan({ topicDefaults, decommissioning: new Set(ids(1)) });
    expect(plan.moves).toEqual([]);
    expect(() => checkDecommission(cluster.image, plan, { brokerId: id(1), force: true })).toThrow(
      MIN,
    );
  });
});

describe('leader.preferred.racks', () => {
  function handBack(cluster: Cluster): string {
    const schedule = new LeaderHandBackSchedule(DEFAULT_LEADER_HAND_BACK);
    schedule.onBecomeActive(cluster.image, 0);
    cluster.run({ kind: 'handBack', partitions: schedule.due(DEFAULT_LEADER_HAND_BACK.delayMs) });
    return shown(cluster);
  }

  test('leadership goes down the list, and comes back step by step', () => {
    const cluster = on([1, 3, 5], PREFERRED, 'c, b');
    cluster.fence(5);
    expect(shown(cluster)).toBe('(5) 3* 1');
    cluster.fence(3);
    cluster.start(3).propose('t', [1, 3]);
    expect(handBack(cluster)).toBe('(5) 3* 1');
    cluster.start(5).propose('t', [1, 3, 5]);
    expect(handBack(cluster)).toBe('5* 3 1');
  });

  test('it follows a new value, a new rack and a move', () => {
    const cluster = on([1, 3, 5]);
    expect(() => alter(cluster, PREFERRED, 'b,d')).toThrow('has "d", but the racks are a, b, c');
    alter(cluster, PREFERRED, 'b,c');
    expect(handBack(cluster)).toBe('3* 5 1');
    cluster.restart(3, { rack: 'a' });
    expect(shown(cluster)).toBe('5* 3 1');
    cluster.move('t', [1, 5, 4]);
    cluster.propose('t', [1, 4, 5]);
    expect(handBack(cluster)).toBe('4* 5 1');
  });

  test('new leaders are spread within the best rack', () => {
    const config = new Map([[PREFERRED, 'b']]);
    const { partitions } = on([1, 3]).create('u', { partitions: 4, replicationFactor: 1, config });
    expect(partitions.map(({ leader }) => leader).toSorted((a, b) => a - b)).toEqual([3, 3, 4, 4]);
  });

  test('the balancer evens out the leaders within that rack, and then rests', () => {
    const cluster = new PlannedCluster()
      .grow(6, (at) => 'aabbcc'.charAt(at))
      .create(Array<number>(12).fill(1), () => [0, 2]);
    const request = {
      topicDefaults: { ...TOPIC_DEFAULTS, leaderPreferredRacks: 'a' },
    };
    cluster.balance(request);
    expect(cluster.count('leaders')).toEqual([6, 6, 0, 0, 0, 0]);
    expect(cluster.plan(request).moves).toEqual([]);
  });
});
