/** A group stops if compaction has removed tombstones while it was away, because it would keep deleted keys. */
import { serializers } from '@relevo/client';
import { expect, test } from 'vitest';
import { groupScenario } from './group-world.ts';
import type { GroupWorld } from './group-world.ts';

const TOMBSTONES_MS = 20_000;
const FAST_CLEANER = { settings: { 'log.cleaner.backoff.ms': '1000' } };
const USERS = { topics: ['users'] };
const TEXT = { key: serializers.string, value: serializers.string };

const send = ({ admin }: GroupWorld, key: string, value: string | null) =>
  admin.producer().send({ topic: 'users', key, value });

/** The group reads the users a and b, and stops. Then a gets `next`, c is written, and a long time passes. */
async function stayAway(scene: GroupWorld, next: string | null): Promise<void> {
  await scene.admin.admin.createTopic({
    topic: 'users',
    partitions: 1,
    config: {
      'cleanup.policy': 'compact',
      'delete.retention.ms': TOMBSTONES_MS,
      'max.compaction.lag.ms': 2_000,
    },
  });
  await send(scene, 'a', '1');
  await send(scene, 'b', '2');
  const first = await scene.instance('first', USERS);
  void scene.readAll(first);
  await scene.untilRead(2);
  await first.consumer.close();
  await send(scene, 'a', next);
  await send(scene, 'c', '4');
  await scene.world.sleep(4 * TOMBSTONES_MS);
}

const errorOf = ({ world }: GroupWorld, reading: Promise<unknown>): Promise<unknown> =>
  Promise.race([reading.catch((error: unknown) => error), world.sleep(10_000)]);

function expectStop(error: unknown): void {
  const gap = { topic: 'users', partition: 0, from: 2, to: 3, isOfDeletions: true };
  expect(error).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE', gap });
  expect(String(error)).toContain('deletions');
  expect(String(error)).toContain('relevo group skip-gaps billing --execute');
}

test(
  'a consumer stops each time, until its offset is committed again',
  groupScenario(async (scene) => {
    await stayAway(scene, null);
    for (const name of ['second', 'third']) {
      const instance = await scene.instance(name, USERS);
      expectStop(await errorOf(scene, scene.readAll(instance)));
      await instance.consumer.closed;
    }
    expect(scene.values()).toEqual([1, 2]);
    const { admin } = scene.admin;
    const { partitions } = await admin.describeGroup('billing');
    expect(partitions).toMatchObject([{ offset: 2, missedDeletionsBelow: 3 }]);
    const offsets = [{ topic: 'users', partition: 0, offset: 2 }];
    await admin.resetGroupOffsets({ group: 'billing', to: { offsets }, execute: true });
    void scene.readAll(await scene.instance('last', USERS));
    await scene.untilRead(3);
    expect(scene.values()).toEqual([1, 2, 4]);
  }, FAST_CLEANER),
);

test(
  'a processor stops, with three brokers',
  groupScenario(
    async (scene) => {
      await stayAway(scene, null);
      const input = { group: 'billing', ...USERS, from: 'earliest', ...TEXT } as const;
      const running = scene.admin.processor(input).run({ handler: (r) => scene.note('one', r) });
      expectStop(await errorOf(scene, running));
      expect(scene.values()).toEqual([1, 2]);
    },
    { ...FAST_CLEANER, brokers: 3 },
  ),
);

test(
  'a consumer that skips gaps goes on',
  groupScenario(async (scene) => {
    await stayAway(scene, null);
    void scene.readAll(await scene.instance('second', { ...USERS, onOutOfRange: 'earliest' }));
    await scene.untilRead(3);
    expect(scene.values()).toEqual([1, 2, 4]);
  }, FAST_CLEANER),
);

test(
  'a consumer goes on if compaction has removed no deletion',
  groupScenario(async (scene) => {
    await stayAway(scene, '3');
    void scene.readAll(await scene.instance('second', USERS));
    await scene.untilRead(4);
    expect(scene.values()).toEqual([1, 2, 3, 4]);
  }, FAST_CLEANER),
);

test(
  'a new group changes hands below a removed deletion, and goes on',
  groupScenario(async (scene) => {
    await stayAway(scene, null);
    const options = { ...USERS, group: 'audit' };
    const { consumer } = await scene.instance('second', options);
    for await (const { topic, partition, offset } of consumer) {
      await consumer.commit([{ topic, partition, offset: offset + 1 }]);
      break;
    }
    await consumer.close();
    void scene.readAll(await scene.instance('third', options));
    await scene.untilRead(3);
    expect(scene.values('third')).toEqual([4]);
  }, FAST_CLEANER),
);
