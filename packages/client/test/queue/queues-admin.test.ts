import { expect, test } from 'vitest';
import { serializers } from '@relevo/client';
import type { JobStatus } from '@relevo/client';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';

test(
  'a producer follows progress and result by the receipt; a job that cannot be deserialized is rejected',
  queueScenario(async (scene) => {
    const producer = scene.client.producer();
    const good = await producer.send({ topic: 'jobs', value: '"fine"' });
    const bad = await producer.send({ topic: 'jobs', value: '{' });
    expect(await outcomeOf(scene.queues.waitForJob('crew', good, { timeoutMs: 500 }))).toBe(
      'TIMED_OUT',
    );
    const worker = await scene.worker('a', { value: serializers.json<string>() });
    scene.work(worker, async (job) => {
      await job.progress(50);
      await worker.sleep(2000);
      await job.accept({ pages: 3 });
    });
    const seen: string[] = [];
    const onChange = ({ state, progress }: JobStatus): number =>
      seen.push(`${state} ${String(progress)}`);
    const { state, result } = await scene.queues.waitForJob('crew', good, { onChange });
    expect([state, String(result)]).toEqual(['accepted', '{"pages":3}']);
    expect(seen).toContain('held 50');
    expect((await scene.queues.waitForJob('crew', bad)).error).toContain('cannot be deserialized');
  }, 3),
);

test(
  'redrive sends each dead letter of the queue back once',
  queueScenario(async (scene) => {
    await scene.write(2, 'failed');
    await scene.write(10);
    let isBroken = true;
    scene.work(
      await scene.worker('a', {
        retry: { attempts: 2, initialMs: 100 },
        deadLetterTopic: 'failed',
      }),
      () => {
        if (isBroken) throw new Error('the printer is on fire');
      },
    );
    await scene.untilStarted(20);
    await scene.world.sleep(1000);
    const first = { topic: 'jobs', partition: 0, offset: 0 };
    expect(await scene.queues.job('crew', first)).toMatchObject({
      state: 'failed',
      error: 'the printer is on fire',
    });
    isBroken = false;
    expect(await scene.queues.redrive('crew', { dryRun: true })).toMatchObject({
      redriven: 10,
      skipped: 2,
    });
    expect(await scene.queues.redrive('crew', { limit: 3 })).toMatchObject({ redriven: 3 });
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 7, skipped: 0 });
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 0 });
    await scene.world.sleep(1000);
    const again = scene.started
      .slice(20)
      .map(
        ({ job }) =>
          `${job.value} ${job.key} ${job.partition} ${job.headers.map(([name]) => name).join()}`,
      );
    expect(again.toSorted()).toEqual(upTo(10).map((n) => `${n} k${n % 4} ${n % 2} relevo-origin`));
  }),
);

test(
  'a redrive that cannot write its jobs keeps them for the next one',
  queueScenario(async (scene) => {
    const { admin } = scene.client;
    // Random bytes, so that compression does not help.
    const prng = scene.world.prng.split('job');
    const value = Uint8Array.from({ length: 8000 }, () => prng.integer(0, 255));
    const receipt = await scene.client.producer().send({ topic: 'jobs', value });
    await (await (await scene.worker('a', { deadLetterTopic: 'failed' })).next()).reject('no');
    await scene.queues.waitForJob('crew', receipt);
    await scene.world.sleep(1000);
    await admin.alterTopicConfig({ topic: 'jobs', set: { 'max.message.bytes': 2000 } });
    expect(await outcomeOf(scene.queues.redrive('crew'))).toBe('MESSAGE_TOO_LARGE');
    await admin.alterTopicConfig({ topic: 'jobs', unset: ['max.message.bytes'] });
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 1 });
  }),
);

test(
  'a queue can be paused, looked at, reset and deleted',
  queueScenario(async (scene) => {
    const { queues } = scene;
    const worker = await scene.worker('a');
    scene.work(worker);
    await scene.world.sleep(2000);
    expect(await outcomeOf(queues.pause('crow'))).toBe('RESOURCE_NOT_FOUND');
    await queues.pause('crew');
    await scene.write(4);
    await scene.world.sleep(1000);
    expect(scene.started).toEqual([]);
    expect((await queues.peek('crew', { limit: 3 })).map(({ value }) => String(value))).toEqual([
      '0',
      '2',
      '1',
    ]);
    await queues.resume('crew');
    await scene.world.sleep(500);
    expect(scene.started).toHaveLength(4);

    const reset = { group: 'crew', to: { shiftBy: -1 }, execute: true };
    expect(await outcomeOf(queues.reset(reset))).toBe('NON_EMPTY_GROUP');
    await worker.queue.close();
    await queues.reset(reset);
    expect(await scene.lag()).toBe(2);
    expect((await queues.list()).groups).toMatchObject([{ group: 'crew', members: 0 }]);
    await queues.delete('crew');
    expect((await queues.list()).groups).toEqual([]);
  }),
);

test(
  'a topic that the queue reads cannot become its dead-letter topic',
  queueScenario(async (scene) => {
    scene.work(await scene.worker('a'));
    await scene.world.sleep(2000);
    const use = (topic: string): Promise<unknown> =>
      scene.queues.alter({ group: 'crew', set: { 'errors.deadletterqueue.topic.name': topic } });
    await expect(use('jobs')).rejects.toThrow('use another dead-letter topic');
    await use('failed');
  }),
);

test.each([
  [{ message: 'no paper' }, 'no paper'],
  [{ status: 503 }, '{"status":503}'],
])('a handler that throws %j leaves a readable error', (thrown, error) =>
  queueScenario(async (scene) => {
    const receipt = await scene.client.producer().send({ topic: 'jobs', value: 'print' });
    scene.work(await scene.worker('a', { retry: { attempts: 1 } }), () => Promise.reject(thrown));
    expect(await scene.queues.waitForJob('crew', receipt)).toMatchObject({ error });
  })(),
);
