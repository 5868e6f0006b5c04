import { expect, test } from 'vitest';
import { groupScenario } from './group-world.ts';

test(
  'members that share a connection keep their partitions through a failover, and are replaced after the grace',
  groupScenario(
    async (scene) => {
      const { world, cluster, admin } = scene;
      const a = await scene.instance('a');
      const lost: string[] = [];
      const members = ['billing', 'billing', 'billing', 'shipping'].map((group) => {
        const onLost = (): void => void lost.push(group);
        const consumer = a.client.consumer({ group, topics: ['orders'], from: 'latest', onLost });
        void consumer.run({ handler: () => undefined });
        return consumer;
      });
      const b = await scene.instance('b');
      void scene.readAll(b);
      await world.sleep(3_000);
      const { coordinator } = await admin.admin.describeGroup('billing');
      await cluster
        .process(cluster.ids.find((id) => id === coordinator) ?? -1)
        .kill({ unsynced: 'keep' });
      // Longer than a session.
      await world.sleep(13_000);
      expect(members.map((each) => each.assignment().length)).toEqual([1, 1, 1, 4]);
      expect(lost).toEqual([]);
      await scene.cut(a);
      await world.until('b has all partitions', () => b.consumer.assignment().length === 4, 4_000);
      expect(lost).toHaveLength(4);
    },
    { brokers: 3 },
  ),
);
