import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { expect, test } from 'vitest';
import { outcomeOf } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';

const DAY_MS = 86_400_000;

test(
  'a queue starts in all its topics at once, even if its worker is busy with the first',
  queueScenario(async (scene) => {
    await scene.client.admin.createTopic({ topic: 'urgent', partitions: 1 });
    await scene.write(30, 'urgent');
    await scene.queues.create('crew', { topics: ['urgent'] });
    const worker = await scene.worker('a', {
      topics: ['urgent', 'jobs'],
      prioritized: true,
      from: 'latest',
    });
    scene.work(worker, () => worker.sleep(100));
    await scene.untilStarted(20);
    expect((await scene.queues.describe('crew')).partitions).toHaveLength(3);
    await scene.write(10);
    await scene.untilStarted(40);
  }),
);

test(
  'with one attempt, a killed worker takes no unstarted jobs with it',
  queueScenario(async (scene) => {
    await scene.queues.create('crew', {
      topics: ['jobs'],
      set: { 'share.delivery.count.limit': 1 },
    });
    await scene.write(100);
    const worker = await scene.worker('a');
    scene.work(worker, () => worker.sleep(scene.started.length === 40 ? 60_000 : 1));
    await scene.untilStarted(40);
    await worker.process.kill({ unsynced: 'lose' });
    scene.work(await scene.worker('b'));
    await scene.untilStarted(100);
  }),
);

test(
  'a job that just fits its topic becomes a dead letter, and can be sent back',
  queueScenario(async (scene) => {
    for (const topic of ['jobs', 'failed'])
      await scene.client.admin.alterTopicConfig({ topic, set: { 'max.message.bytes': 2000 } });
    const value = 'x'.repeat(1900);
    await scene.client.producer().send({ topic: 'jobs', value });
    const worker = await scene.worker('a', { deadLetterTopic: 'failed' });
    await (await worker.next()).reject('no');
    await scene.world.sleep(2000);
    expect(await scene.lag()).toBe(0);
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 1 });
    expect((await worker.next()).value).toBe(value);
  }, 3),
);

test(
  'the broker refuses a header with a delay of a year, or with a time that it cannot read',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { timestamp } = await (await scene.worker('a')).next();
    for (const compression of ['none', 'gzip'] as const) {
      const producer = scene.client.producer({ compression });
      const send = (delayMs: number): Promise<unknown> =>
        producer
          .send({
            topic: 'jobs',
            value: 'x'.repeat(500),
            headers: { [DELIVER_AT_HEADER]: String(timestamp + delayMs) },
          })
          .catch((error: Error) => error.message);
      expect(await send(365 * DAY_MS)).toMatch(/too late.*30 days/);
      expect(await send(DAY_MS + 0.5)).toMatch(/not a whole decimal number/);
      await send(30 * DAY_MS);
    }
    expect(await scene.lag()).toBe(3);
  }),
);

test(
  'a consumer with the name of a queue fails, and so does a peek at another topic',
  queueScenario(async (scene) => {
    await scene.write(1);
    await (await scene.worker('a')).next();
    const records = scene.client
      .consumer({ group: 'crew', topics: ['jobs'], from: 'latest' })
      [Symbol.asyncIterator]();
    expect(await records.next().catch((error: Error) => error.message)).toMatch(/is a share group/);
    expect(await outcomeOf(scene.queues.peek('crew', { topic: 'failed' }))).toBe(
      'INVALID_ARGUMENT',
    );
  }),
);

test(
  'redrives that fail because of a deleted topic repeat no jobs',
  queueScenario(async (scene) => {
    const { admin } = scene.client;
    await admin.createTopic({ topic: 'old', partitions: 1 });
    await scene.write(2);
    await scene.write(1, 'old');
    const worker = await scene.worker('a', { topics: ['jobs', 'old'], deadLetterTopic: 'failed' });
    scene.work(worker, (job) => (scene.started.length <= 3 ? job.reject() : undefined));
    await scene.untilStarted(3);
    await scene.world.sleep(1000);
    await admin.deleteTopic('old');
    for (let call = 0; call < 2; call++)
      expect(await outcomeOf(scene.queues.redrive('crew', { to: ['old'] }))).toBe(
        'UNKNOWN_TOPIC_OR_PARTITION',
      );
    await admin.createTopic({ topic: 'old', partitions: 1 });
    await scene.queues.redrive('crew', { to: ['old'] });
    await scene.world.sleep(3000);
    expect(scene.started).toHaveLength(6);
  }),
);

test.for([
  ['an object without a prototype', Object.create(null), '[object Object]'],
  ['an error whose message is no text', Object.assign(new Error(), { message: 404 }), '404'],
  ['the errors of a host with two addresses', new AggregateError(['v4', 'v6']), 'v4; v6'],
] satisfies [string, unknown, string][])(
  'a handler that throws %s fails its job, not its worker',
  ([, thrown, error]) =>
    queueScenario(async (scene) => {
      const receipt = await scene.client.producer().send({ topic: 'jobs', value: '' });
      scene.work(await scene.worker('a', { retry: { attempts: 2 } }), () => Promise.reject(thrown));
      expect(await scene.queues.waitForJob('crew', receipt)).toMatchObject({
        state: 'failed',
        error,
      });
    })(),
);
