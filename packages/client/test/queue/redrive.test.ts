import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const headers = {
  [DEAD_LETTER_HEADERS.group]: 'crew',
  [DEAD_LETTER_HEADERS.topic]: 'jobs',
  [DEAD_LETTER_HEADERS.partition]: '0',
};

const writeLetters = ({ client }: QueueWorld, count: number): Promise<unknown> =>
  client.producer().send(upTo(count).map((n) => ({ topic: 'failed', value: String(n), headers })));

async function prepare(scene: QueueWorld, letters: number): Promise<void> {
  scene.work(await scene.worker('a', { deadLetterTopic: 'failed', concurrency: 50 }));
  await writeLetters(scene, letters);
  await scene.world.sleep(2_000);
  await scene.queues.redrive('crew', { limit: 1 });
}

async function startedValues(scene: QueueWorld): Promise<number[]> {
  await scene.world.sleep(3_000);
  return scene.started.map(({ job }) => Number(job.value)).sort((a, b) => a - b);
}

test(
  'redrives that are killed at any point send each job once',
  queueScenario(async (scene) => {
    await prepare(scene, 100);
    let isDone = false;
    for (let afterMs = 1; !isDone; afterMs++) {
      const { client, process } = await scene.worker(`operator-${afterMs}`);
      const done = client.admin.queues.redrive('crew', { limit: 2 }).then(() => true);
      isDone = await Promise.race([done, scene.world.sleep(afterMs).then(() => false)]);
      await process.kill({ unsynced: 'keep' });
    }
    await scene.queues.redrive('crew');
    expect(await startedValues(scene)).toEqual(upTo(100));
  }),
);

test(
  'of two redrives at once, one is fenced',
  queueScenario(async (scene) => {
    await prepare(scene, 600);
    const outcomes = await Promise.all(upTo(2).map(() => outcomeOf(scene.queues.redrive('crew'))));
    expect(outcomes).toContain('PRODUCER_FENCED');
    expect(await startedValues(scene)).toEqual(upTo(600));
  }, 3),
);

test(
  'the position does not expire, but ends with the dead-letter topic',
  queueScenario(async (scene) => {
    const { cluster, world, queues, client } = scene;
    await prepare(scene, 2);
    await cluster.process(0).kill({ unsynced: 'lose' });
    cluster.boot(0);
    cluster.process(0).clock.wallOffsetMs += 3_600_000;
    await world.sleep(10_000);
    expect(await queues.redrive('crew')).toMatchObject({ redriven: 1 });
    await client.admin.deleteTopic('failed');
    await client.admin.createTopic({ topic: 'failed', partitions: 1 });
    await writeLetters(scene, 3);
    expect(await queues.redrive('crew')).toMatchObject({ redriven: 3 });
  }),
);

test(
  'a job that fits its topic only when it is compressed is sent back, and so are the others',
  queueScenario(async (scene) => {
    const { client, world } = scene;
    await client.admin.alterTopicConfig({ topic: 'jobs', set: { 'max.message.bytes': 2000 } });
    const values = ['before', 'x'.repeat(20_000), 'after'];
    const producer = client.producer({ compression: 'gzip' });
    for (const value of values) await producer.send({ topic: 'jobs', partition: 0, value });
    const worker = await scene.worker('a', { deadLetterTopic: 'failed' });
    scene.work(worker, (job) => (scene.started.length <= 3 ? job.reject() : undefined));
    await world.sleep(2_000);
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 3 });
    await world.sleep(1_000);
    expect(scene.started.map(({ job }) => job.value)).toEqual([...values, ...values]);
  }),
);

test(
  'a queue with the longest name can be redriven',
  queueScenario(async (scene) => {
    const group = 'q'.repeat(1024);
    await scene.write(1);
    const worker = await scene.worker('a', { group, deadLetterTopic: 'failed' });
    await (await worker.next()).reject();
    await scene.world.sleep(1_000);
    expect(await scene.queues.redrive(group)).toMatchObject({ redriven: 1 });
    expect(await scene.queues.redrive(group)).toMatchObject({ redriven: 0 });
  }),
);
