/** What workers say about the stored settings of their queue. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

/** Collects the warnings that contain `text`, each as "process: fields". */
function warnings({ world }: QueueWorld, text: string): string[] {
  const lines: string[] = [];
  world.logListeners.add(({ level, process, event, fields }) => {
    if (level === 'warn' && event.includes(text))
      lines.push(`${process}: ${JSON.stringify(fields)}`);
  });
  return lines;
}

test(
  'whoever combines stored ordering with priority topics is told once',
  queueScenario(async (scene) => {
    const lines = warnings(scene, 'ordering holds within each topic');
    const options = { topics: ['failed', 'jobs'], prioritized: true };
    scene.work(await scene.worker('running', options));
    scene.work(await scene.worker('one-topic'));
    await scene.world.sleep(1_000);
    expect(lines).toEqual([]);
    await scene.queues.alter({ group: 'crew', set: { 'share.ordering': 'key' } });
    scene.work(await scene.worker('joining', options));
    await scene.world.sleep(3_000);
    // The broker logs the change and the join.
    expect(lines.map((line) => line.split(':')[0]).sort()).toEqual(
      ['admin', scene.cluster.hosts[0], scene.cluster.hosts[0], 'joining', 'running'].sort(),
    );
  }),
);

test(
  'a worker says which stored settings its code does not imply, and how to reset them',
  queueScenario(async (scene) => {
    const lines = warnings(scene, 'stored settings');
    await scene.queues.alter({
      group: 'crew',
      set: { 'share.delivery.count.limit': 1 },
      mustExist: false,
    });
    const { queue } = await scene.worker('old', { from: 'latest' });
    await queue.start();
    void queue.run({ retry: { attempts: 1 }, handler: () => undefined });
    await scene.queues.pause('crew');
    scene.work(await scene.worker('new'));
    await scene.world.sleep(3_000);
    expect(lines).toEqual([expect.stringMatching(/^new: .*retry.attempts \(.*\) is 1, not 30/)]);
    expect(lines[0]).toContain(
      'relevo queue alter crew --unset share.auto.offset.reset --unset share.delivery.count.limit',
    );

    scene.refused.add('describeConfigs group crew');
    scene.work(await scene.worker('without-the-right'));
    await scene.world.sleep(2_000);
    expect(lines).toHaveLength(1);
  }),
);
