/** Jobs that are postponed, fail for good, or are cancelled. */
import { expect, test } from 'vitest';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';

test(
  'postponing costs no attempt, and keeps the order of a key',
  queueScenario(async (scene) => {
    await scene.write(8);
    const worker = await scene.worker('a', { retry: { attempts: 1 }, by: 'key', concurrency: 4 });
    scene.work(worker, (job) => scene.started.length <= 24 && job.postpone({ delayMs: 100 }));
    await scene.untilStarted(32);
    const ofKey = scene.started.filter(({ job }) => job.key === 'k0');
    expect(ofKey.map(({ job }) => `${job.value}/${job.attempt}`)).toEqual([
      ...upTo(7).map(() => '0/1'),
      '4/1',
    ]);
    expect(ofKey[6].atMs - ofKey[0].atMs).toBeGreaterThan(590);
    await expect(ofKey[0].job.postpone({ delayMs: -1 })).rejects.toThrow('delayMs must be');
  }),
);

test(
  'the progress of a postponed job ends with the job',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { next } = await scene.worker('a');
    const job = await next();
    await job.progress('half');
    await job.postpone({ delayMs: 0 });
    await (await next()).accept();
    expect(await scene.queues.job('crew', job)).toMatchObject({
      state: 'done',
      progress: undefined,
    });
  }),
);

test(
  'each way to fail for good is logged and listed with an error, which results do not evict',
  queueScenario(
    async (scene) => {
      const lines = scene.world.recordLines();
      await scene.write(3);
      const { next } = await scene.worker('a', { retry: { attempts: 1 }, lockMs: 500 });
      await (await next()).release({ delayMs: 10 });
      await (await next()).reject('no such user');
      const { topic, partition, offset } = await next();
      await scene.world.sleep(700);
      for (const _ of await scene.write(8)) await (await next()).accept('x'.repeat(16_000));
      expect(await scene.queues.failed('crew')).toMatchObject({
        total: 3,
        jobs: [
          { topic, partition, offset, attempts: 1, error: expect.stringContaining('lock ran out') },
          { error: 'no such user' },
          { error: expect.stringContaining('without an error') },
        ],
      });
      expect((await scene.queues.failed('crew', { skip: 1, limit: 1 })).jobs).toMatchObject([
        { error: 'no such user' },
      ]);
      expect(lines.filter(({ event }) => event === 'jobs have failed for good')).toHaveLength(3);
      expect(lines.filter(({ event }) => event === 'a job has failed for good')).toHaveLength(2);
      expect(await outcomeOf(scene.queues.failed('crow'))).toBe('GROUP_ID_NOT_FOUND');
      scene.refused.add('read topic jobs');
      expect(await scene.queues.failed('crew')).toEqual({ total: 0, jobs: [] });
    },
    1,
    { 'share.coordinator.results.max.bytes': '65536' },
  ),
);

test(
  'jobs that are cancelled before the first worker never run, and all others do',
  queueScenario(async (scene) => {
    const producer = scene.client.producer();
    const record = { topic: 'jobs', partition: 0, value: 'x'.repeat(600) };
    const first = await producer.send(record);
    const delayed = await producer.send({ ...record, deliverAt: first.timestamp + 500 });
    const far = (await producer.send(upTo(2000).map(() => record)))[1998];
    await scene.queues.create('crew', { topics: ['jobs'] });
    for (const receipt of [far, far, first, delayed]) {
      expect(await scene.queues.cancel('crew', receipt)).toEqual({ outcome: 'cancelled' });
      expect((await scene.queues.waitForJob('crew', receipt)).state).toBe('cancelled');
    }
    expect(await scene.lag()).toBe(1999);
    scene.work(await scene.worker('a', { concurrency: 500 }));
    await scene.world.sleep(1500);
    expect([scene.started.length, await scene.lag()]).toEqual([1999, 0]);
    expect((await scene.queues.cancel('crew', { ...far, offset: 5 })).outcome).toBe('finished');
    expect(await outcomeOf(scene.queues.cancel('crew', { ...far, offset: 2002 }))).toBe(
      'OFFSET_OUT_OF_RANGE',
    );
    scene.refused.add('read group crew');
    expect(await outcomeOf(scene.queues.cancel('crew', far))).toBe('GROUP_AUTHORIZATION_FAILED');
  }),
);

test.for([
  ['throws', 'cancelled'],
  ['returns', 'cancelled'],
  ['accepts', 'accepted'],
])(
  'a cancelled job gets its signal and keeps its key until its handler %s, and is then %s',
  ([ending, state]) =>
    queueScenario(async (scene) => {
      const [receipt] = await scene.client
        .producer()
        .send(upTo(2).map(() => ({ topic: 'jobs', key: 'k', value: '' })));
      const worker = await scene.worker('a', {
        by: 'key',
        concurrency: 2,
        lockMs: 500,
        retry: { attempts: 1 },
      });
      scene.work(worker, async (job) => {
        await worker.sleep(1000);
        if (ending === 'throws') job.signal.throwIfAborted();
        if (ending === 'accepts') await job.accept('sent');
      });
      await scene.untilStarted(1);
      expect((await scene.queues.cancel('crew', receipt)).outcome).toBe('running');
      await scene.world.sleep(50);
      expect(String(scene.started[0].job.signal.reason)).toContain('was cancelled');
      await scene.untilStarted(2);
      expect(scene.started[1].atMs - scene.started[0].atMs).toBeGreaterThan(990);
      expect((await scene.queues.job('crew', receipt)).state).toBe(state);
    })(),
);

test(
  'a cancelled job does not come back from a back-off, a prefetch or a killed worker',
  queueScenario(async (scene) => {
    const receipts = await scene.client
      .producer()
      .send(upTo(40).map(() => ({ topic: 'jobs', partition: 0, value: '' })));
    const worker = await scene.worker('a');
    const outcomes: string[] = [];
    scene.work(worker, async (job) => {
      if (job.offset === 0) await job.release({ delayMs: 1000 });
      if (job.offset === 30)
        for (const at of [31, 0])
          outcomes.push((await scene.queues.cancel('crew', receipts[at])).outcome);
      await worker.sleep(job.offset === 39 ? 60_000 : 1);
    });
    await scene.untilStarted(39);
    await scene.world.sleep(200);
    await worker.process.kill({ unsynced: 'lose' });
    await scene.queues.cancel('crew', receipts[39]);
    scene.work(await scene.worker('b'));
    expect((await scene.queues.waitForJob('crew', receipts[39])).state).toBe('cancelled');
    expect([outcomes, scene.started.length, await scene.lag()]).toEqual([
      ['running', 'cancelled'],
      39,
      0,
    ]);
  }),
);
