/** The position of a redrive belongs to its queue or group, and is no group of its own. */
import { expect, test } from 'vitest';
import { outcomeOf } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const scenario = (run: (scene: QueueWorld) => Promise<void>): (() => Promise<void>) =>
  queueScenario(run, 1, { 'transaction.state.log.num.partitions': '1' });
const group = 'crew.redrive';

/** Leaves the queue without workers, and with a dead letter that was sent back. */
async function redriveOne(scene: QueueWorld): Promise<void> {
  await scene.write(1);
  const { queue, next } = await scene.worker('a', { deadLetterTopic: 'failed' });
  await (await next()).reject('no');
  await queue.close();
  await scene.world.sleep(1_000);
  expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 1 });
  await scene.world.sleep(1_000);
}

const listed = async ({ client }: QueueWorld): Promise<string[]> =>
  (await client.admin.listGroups()).groups.map((one) => one.group);

test(
  'it is not listed, cannot be deleted or reset, and goes with its queue',
  scenario(async (scene) => {
    const { admin } = scene.client;
    await redriveOne(scene);
    expect.soft(await listed(scene)).toEqual(['crew']);
    for (const change of [
      () => admin.resetGroupOffsets({ group, to: 'earliest', execute: true }),
      () => admin.deleteGroupOffsets({ group, topics: [{ topic: 'failed' }] }),
      () => admin.deleteGroup(group),
    ])
      await expect.soft(change()).rejects.toThrow('retried or discarded');
    expect(await outcomeOf(admin.deleteGroup('crew'))).toBe('GROUP_ID_NOT_FOUND');
    expect(await scene.queues.redrive('crew')).toMatchObject({ redriven: 0 });
    await scene.queues.delete('crew');
    expect(await outcomeOf(admin.describeGroup(group))).toBe('GROUP_ID_NOT_FOUND');
  }),
);

test(
  'it goes with its group',
  scenario(async (scene) => {
    const { admin } = scene.client;
    const { topicId: metadata } = await admin.describeTopic('failed');
    const offsets = [{ topic: 'failed', partition: 0, offset: 0, metadata }];
    await admin.resetGroupOffsets({ group, to: { offsets }, execute: true });
    const topics = [{ topic: 'jobs' }];
    await admin.resetGroupOffsets({ group: 'crew', topics, to: 'earliest', execute: true });
    await admin.deleteGroup('crew');
    expect(await outcomeOf(admin.describeGroup(group))).toBe('GROUP_ID_NOT_FOUND');
  }),
);

test(
  "a user's group with such a name is a group like any other",
  scenario(async (scene) => {
    const { admin } = scene.client;
    const topics = [{ topic: 'jobs' }];
    await scene.queues.create('crew', { topics: ['jobs'] });
    for (const to of ['earliest', 'latest'] as const)
      await admin.resetGroupOffsets({ group, topics, to, execute: true });
    await scene.queues.delete('crew');
    expect(await listed(scene)).toEqual([group]);
    await admin.deleteGroup(group);
    expect(await listed(scene)).toEqual([]);
  }),
);
