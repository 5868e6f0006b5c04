/** With order per key, a worker is told to stop before another one gets its key. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

/** Worker "a" holds the first of two jobs of a key, and "b" waits for them. */
async function holdKey(scene: QueueWorld) {
  const records = ['1', '2'].map((value) => ({ topic: 'jobs', partition: 0, key: 'k', value }));
  await scene.client.producer().send(records);
  const holder = await scene.worker('a', { ordering: 'key' });
  const held = await holder.next();
  const other = await scene.worker('b');
  const { partitions } = await scene.client.admin.describeTopic('jobs');
  return { holder, held, other, leader: partitions[0]?.leader ?? -1 };
}

test(
  'after a failover, a key waits for the grace period of a worker that is cut off',
  queueScenario(
    async (scene) => {
      const { holder, held, other, leader } = await holdKey(scene);
      scene.deafen(holder);
      await scene.cluster.process(leader).kill({ unsynced: 'keep' });
      await other.next();
      expect(held.signal.aborted).toBe(true);
    },
    3,
    { 'group.consumer.disconnect.grace.ms': '8000' },
  ),
);
