/** How a queue comes to be, and that a misspelt name creates none. */
import { assignedTopic, resetOffsetsRequest } from '@relevo/rpc/gen/client/groups';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import { expect, test } from 'vitest';
import { outcomeOf } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const topics = ['jobs'];
const anna = { topic: 'jobs', jobId: 'anna' };

const storedSettings = async ({ queues }: QueueWorld, group: string): Promise<string[]> =>
  (await queues.describe(group)).settings.flatMap(({ name, value, isDefault }) =>
    isDefault ? [] : `${name}=${value}`,
  );

test(
  'a misspelt queue is refused, and nothing is created or written',
  queueScenario(async (scene) => {
    const { queues, client } = scene;
    const worker = await scene.worker('a');
    await worker.queue.start();
    await worker.queue.close();
    const producer = client.producer();
    const receipt = await producer.send({ ...anna, value: 'old' });
    const calls = {
      cancel: () => queues.cancel('crwe', receipt),
      cancelByName: () => queues.cancel('crwe', anna),
      replace: () => producer.send({ ...anna, value: 'new', replaceIn: 'crwe' }),
      replaceNothing: () => producer.send({ ...anna, jobId: 'ben', value: '', replaceIn: 'crwe' }),
      retry: () => queues.retry('crwe', receipt),
      pause: () => queues.pause('crwe'),
      resume: () => queues.resume('crwe'),
      alter: () => queues.alter({ group: 'crwe', set: { 'share.ordering': 'key' } }),
      reset: () =>
        queues.reset({ group: 'crwe', topics: [{ topic: 'jobs' }], to: 'earliest', execute: true }),
    };
    for (const [name, call] of Object.entries(calls))
      await expect.soft(call(), name).rejects.toMatchObject({
        code: 'RESOURCE_NOT_FOUND',
        outcomeUnknown: false,
        message: expect.stringContaining('relevo queue create crwe --topic'),
      });
    expect(await outcomeOf(queues.describe('crwe'))).toBe('GROUP_ID_NOT_FOUND');
    expect(await queues.peek('crew')).toMatchObject([{ offset: receipt.offset }]);
    expect(await queues.cancel('crew', anna)).toEqual({ outcome: 'cancelled' });
  }),
);

test(
  'a cancellation does not make another queue read the topic',
  queueScenario(async (scene) => {
    const { queues, client } = scene;
    await (await scene.worker('a', { topics: ['failed'] })).queue.start();
    const receipt = await client.producer().send({ topic: 'jobs', value: 'a' });
    expect(await outcomeOf(queues.cancel('crew', receipt))).toBe('RESOURCE_NOT_FOUND');
    expect((await queues.describe('crew')).partitions).toMatchObject([{ topic: 'failed' }]);
  }),
);

test(
  'a created queue has start offsets, and a repeat keeps its progress',
  queueScenario(async (scene) => {
    const { queues, client } = scene;
    const [cancelled] = await scene.write(4);
    await queues.create('crew', { topics, deadLetterTopic: 'failed' });
    expect(await queues.describe('crew')).toMatchObject({
      deadLetterTopic: 'failed',
      partitions: [0, 1].map((partition) => ({ partition, startOffset: 0, lag: 2 })),
    });
    await queues.cancel('crew', cancelled ?? expect.unreachable());
    await queues.create('crew', { topics });
    scene.work(await scene.worker('a'));
    await scene.untilStarted(3);
    await queues.create('crew', { topics, lockMs: 5_000 });
    await scene.world.sleep(1_000);
    expect(scene.started.map(({ job }) => String(job.value)).toSorted()).toEqual(['1', '2', '3']);
    expect(await storedSettings(scene, 'crew')).toContain('share.record.lock.duration.ms=5000');

    await client.admin.createTopic({ topic: 'more', partitions: 1 });
    expect(await outcomeOf(queues.create('crew', { topics: ['more'] }))).toBe('NON_EMPTY_GROUP');
    await queues.create('late', { topics, from: 'latest' });
    expect((await queues.describe('late')).partitions).toMatchObject([{ lag: 0 }, { lag: 0 }]);
  }, 3),
);

test(
  'a creation that is refused leaves nothing behind',
  queueScenario(async (scene) => {
    const { queues, refused } = scene;
    for (const [options, code] of [
      [{ topics: [] }, 'INVALID_ARGUMENT'],
      [{ topics: ['jbos'] }, 'UNKNOWN_TOPIC_OR_PARTITION'],
      [{ topics, set: { absent: 1 } }, 'INVALID_CONFIG'],
      [{ topics, deadLetterTopic: 'jobs' }, 'INVALID_CONFIG'],
    ] as const)
      expect(await outcomeOf(queues.create('crew', options))).toBe(code);
    for (const right of ['read group crew', 'read topic jobs', 'write topic failed']) {
      refused.add(right);
      const creating = queues.create('crew', { topics, deadLetterTopic: 'failed' });
      expect(await outcomeOf(creating), right).toContain('AUTHORIZATION');
      refused.clear();
    }
    expect(await outcomeOf(queues.describe('crew'))).toBe('GROUP_ID_NOT_FOUND');
  }),
);

test(
  'a queue has the same defaults however it came to be',
  queueScenario(
    async (scene) => {
      const { queues, client } = scene;
      const aborted = client.producer().transaction(async (tx) => {
        await tx.send({ topic: 'jobs', value: 'aborted' });
        throw new Error('no');
      });
      await expect(aborted).rejects.toThrow('no');
      await scene.write(1);
      await (await scene.worker('w', { group: 'joined' })).queue.start();
      const defaults = await storedSettings(scene, 'joined');
      expect(defaults).toContain('share.isolation.level=read_committed');

      const { transport } = await scene.world.boot('raw');
      const reset = resetOffsetsRequest({
        group: 'crew',
        topics: [assignedTopic({ topic: 'jobs' })],
        to: { case: 'earliest', value: true },
        execute: true,
      });
      const channel = transport.dial(scene.cluster.addressOf(0));
      await channel.call(QueueAdminService.resetQueue, reset, { deadlineMs: 9_000 });
      expect(await storedSettings(scene, 'crew')).toEqual(defaults);
      await queues.create('created', { topics });
      expect(await storedSettings(scene, 'created')).toEqual(defaults);
      scene.work(await scene.worker('a'));
      await scene.world.sleep(3_000);
      expect(scene.started.map(({ job }) => job.value)).toEqual(['0']);
    },
    1,
    { 'transaction.state.log.num.partitions': '1' },
  ),
);
