/** With order per key, a worker is told to stop before another one gets its key. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

/** Worker "a" holds the first of two jobs of a key, and "b" waits for them. */
async function holdKey(scene: QueueWorld) {
  const records = ['1', '2'].map((value) => ({ topic: 'jobs', partition: 0, key: 'k', value }));
  await scene.client.producer().send(records);
  const holder = await scene.worker('a', { by: 'key' });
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

test(
  'a worker that is cut off together with its leader stops before the next leader hands out its key',
  queueScenario(async (scene) => {
    const { cluster, world } = scene;
    const { held, other, leader } = await holdKey(scene);
    const next = other.next();
    await world.sleep(500);
    const inside = ['a', cluster.hosts[leader] ?? ''];
    for (const one of inside) {
      for (const host of ['b', ...cluster.hosts].filter((each) => !inside.includes(each))) {
        world.network.setBlocked(one, host, true);
        world.network.setBlocked(host, one, true);
      }
    }
    await next;
    expect(held.signal.aborted).toBe(true);
  }, 3),
);
