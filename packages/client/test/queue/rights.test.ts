/** What a caller of queues may do when it has some rights, but not all. */
import { expect, test } from 'vitest';
import { defined } from '@relevo/base/assert';
import { outcomeOf } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';

const DEAD_LETTERS = { 'errors.deadletterqueue.topic.name': 'failed' };

test(
  'a worker needs to read its group and topics, and more rights for settings',
  queueScenario(async (scene) => {
    await scene.write(1);
    const outcomeWithout = async (right: string, options = {}): Promise<string> => {
      scene.refused.clear();
      scene.refused.add(right);
      return outcomeOf((await scene.worker(right.replaceAll(' ', '-'), options)).next());
    };
    const settings = { deadLetterTopic: 'failed' };
    expect(await outcomeWithout('read group crew')).toBe('GROUP_AUTHORIZATION_FAILED');
    expect(await outcomeWithout('read topic jobs')).toBe('TOPIC_AUTHORIZATION_FAILED');
    expect(await outcomeWithout('write topic failed', settings)).toBe('TOPIC_AUTHORIZATION_FAILED');
    expect(await outcomeWithout('alterConfigs group crew', settings)).toBe(
      'GROUP_AUTHORIZATION_FAILED',
    );
    expect(await outcomeOf(scene.queues.describe('crew'))).toBe('GROUP_ID_NOT_FOUND');
    expect((await (await scene.worker('plain')).next()).attempt).toBe(1);
  }),
);

test(
  'an operator is refused for the resource that it lacks, and listings leave that out',
  queueScenario(async (scene) => {
    const { queues, refused } = scene;
    const [receipt] = await scene.write(1);
    const { queue, next } = await scene.worker('a');
    await (await next()).accept('secret');
    await queues.pause('crew');
    refused.add('write topic failed').add('read topic jobs').add('describeConfigs group crew');
    const { partitions, settings, isPaused } = await queues.describe('crew');
    expect([partitions.length, Object.keys(settings).length, isPaused]).toEqual([2, 0, true]);
    const calls = [
      () => queues.alter({ group: 'crew', set: DEAD_LETTERS }),
      () => queues.job('crew', defined(receipt, 'a job was written')),
      () => queues.reset({ group: 'crew', to: 'earliest' }),
    ];
    for (const call of calls) expect(await outcomeOf(call())).toBe('TOPIC_AUTHORIZATION_FAILED');
    refused.clear();
    refused.add('describe topic jobs');
    await expect(queues.describe('crew')).rejects.toThrow('a topic that you may not describe');
    const misspelt = (await scene.worker('b', { topics: ['job'] })).next();
    await expect(misspelt).rejects.toThrow('does not exist: list the existing topics');
    await queue.close();
    expect((await queues.describe('crew')).partitions).toEqual([]);
    expect((await queues.list()).groups).toHaveLength(1);
    refused.add('describe group crew').add('describe cluster ');
    expect((await queues.list()).groups).toEqual([]);
  }),
);

test(
  'the key at which a group is stalled needs the right to read its topic',
  queueScenario(
    async ({ client, world, refused }) => {
      await client.producer().send({ topic: 'failed', key: 'secret', value: '' });
      const options = { group: 'stuck', topics: ['failed'], from: 'earliest' } as const;
      await client.consumer(options)[Symbol.asyncIterator]().next();
      await world.sleep(10_000);
      const stall = async () => (await client.admin.describeGroup('stuck')).partitions[0]?.stall;
      expect((await stall())?.key).toHaveLength(6);
      refused.add('read topic failed');
      expect(await stall()).toMatchObject({ offset: 0, key: undefined });
    },
    1,
    { 'group.stall.ms': '1000' },
  ),
);
