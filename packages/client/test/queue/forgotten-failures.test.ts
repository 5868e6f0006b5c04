/** What a queue says about failed jobs whose errors it no longer has. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';

test(
  "a flood of failures displaces its own queue's errors, and those jobs may have failed",
  queueScenario(
    async (scene) => {
      const few = await scene.write(20, 'failed');
      for (const group of ['x', 'y'])
        scene.work(await scene.worker(group, { group, topics: ['failed'] }), (job) => job.reject());
      await scene.untilStarted(40);
      const flood = await scene.write(400);
      scene.work(await scene.worker('a', { prefetch: 10 }), (job) =>
        job.value === '399' ? undefined : job.reject(),
      );
      await scene.untilStarted(440);
      await scene.world.sleep(500);
      for (const group of ['x', 'y'])
        expect((await scene.queues.failed(group)).total).toBe(few.length);
      const all = await Promise.all(flood.map((receipt) => scene.queues.job('crew', receipt)));
      expect(all.pop()).toMatchObject({ state: 'done', mayHaveFailed: false });
      expect(new Set(all.map((job) => `${job.state} ${job.mayHaveFailed}`))).toEqual(
        new Set(['done true', 'failed false']),
      );
    },
    1,
    { 'share.coordinator.results.max.bytes': '65536' },
  ),
);

test(
  'a queue that keeps no errors says that its failed job may have failed',
  queueScenario(async (scene) => {
    const receipt = await scene.client.producer().send({ topic: 'jobs', value: 'x' });
    scene.work(await scene.worker('a', { resultRetentionMs: 0 }), (job) => job.reject());
    expect(await scene.queues.waitForJob('crew', receipt)).toMatchObject({
      state: 'done',
      mayHaveFailed: true,
    });
  }),
);
