import { targetReplicasOf } from '#compiled/moves/moves';
import { ApiError } from '@relevo/base/errors';
import { expect, test } from 'vitest';
import { Cluster, DEFAULTS, creation, id, ids } from './cluster.ts';

function limitedTo(replicasPerBrokerMax: number): Cluster {
  return new Cluster({ ...DEFAULTS, replicasPerBrokerMax }).start(1, 2, 3, 4);
}

test.each([1, 2, 3])('the counts stay exact, and no change exceeds the limit: seed %i', (seed) => {
  let state = seed;
  const below = (end: number): number => (state = (state * 48_271) % (2 ** 31 - 1)) % end;
  const cluster = limitedTo(9);
  let refusals = 0;
  for (let step = 0; step < 400; step++) {
    const [topic, partitions, replicationFactor] = [`t${below(6)}`, 1 + below(6), 1 + below(3)];
    const changes = [
      () => cluster.run(creation(topic, step + 1, { partitions, replicationFactor })),
      () => cluster.run({ kind: 'createPartitions', topic, partitions, seed }),
      () =>
        cluster.run({ kind: 'setReplicationFactor', topic, replicationFactor, seed, force: true }),
      () => cluster.move(topic, [1 + below(2), 3 + below(2)]),
      () =>
        cluster.run({
          kind: 'deleteTopic',
          name: topic,
          ...(below(8) === 0 && { hideAtMs: step }),
        }),
    ];
    try {
      changes[below(changes.length)]?.();
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (error.code === 'POLICY_VIOLATION') refusals++;
    }
    const all = [...cluster.image.storedTopics.values()].flatMap((one) =>
      one.partitions.map(targetReplicasOf),
    );
    for (const broker of ids(1, 2, 3, 4)) {
      const replicas = all.filter((list) => list.includes(broker)).length;
      const leaders = all.filter(([first]) => first === broker).length;
      expect(replicas).toBeLessThanOrEqual(9);
      expect(cluster.image.replicaCounts.get(broker)).toEqual(
        replicas > 0 ? { replicas, leaders } : undefined,
      );
    }
  }
  expect(refusals).toBeGreaterThan(0);
});

test('new topics avoid a full broker; internal topics and repairs may exceed the limit', () => {
  const cluster = limitedTo(2);
  const { id: topicId } = cluster.create('first', { assignment: [ids(1), ids(1)] });
  cluster.create('second', { partitions: 2 });
  expect(cluster.refusal(creation('third', 99, { validateOnly: true }))).toBe('POLICY_VIOLATION');
  expect(cluster.move('first', [2])).toBe('POLICY_VIOLATION');
  expect(cluster.move('first', [2], { topicId, reason: 'decommission' })).toBe('NONE');
  cluster.create('__consumer_offsets', { internal: true, replicationFactor: 4 });
  expect(cluster.move('first', [])).toBe('NONE');
  expect(cluster.image.replicaCounts.get(id(1))?.replicas).toBe(3);
});
