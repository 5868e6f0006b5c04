/** A group stops where records were deleted before it had read them. */
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { RelevoError, serializers } from '@relevo/client';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { expect, test } from 'vitest';
import { groupScenario, upTo } from './group-world.ts';
import type { GroupWorld } from './group-world.ts';

const COMMAND = 'relevo group skip-gaps billing --execute';
const GAP = { topic: 'orders', partition: 0, from: 5, to: 25 };
const TEXT = { key: serializers.string, value: serializers.string };

const deleteBefore = ({ admin }: GroupWorld, before: number) =>
  admin.admin.deleteRecords({ topic: 'orders', partitions: [0], before });

/** The group has read 5 records. 20 more were deleted while it was away, and one is left. */
async function fallBehind(scene: GroupWorld): Promise<void> {
  await scene.write(0, 26, 1);
  const offsets = upTo(4).map((partition) => ({
    topic: 'orders',
    partition,
    offset: partition === 0 ? 5 : 0,
  }));
  await scene.admin.admin.resetGroupOffsets({ group: 'billing', to: { offsets }, execute: true });
  await deleteBefore(scene, 25);
}

/** The error that ends a reader within half a minute. */
const errorOf = ({ world }: GroupWorld, reading: Promise<unknown>): Promise<unknown> =>
  Promise.race([reading.catch((error: unknown) => error), world.sleep(30_000)]);

function expectStop(error: unknown, gap: object = GAP): void {
  expect(error).toBeInstanceOf(RelevoError);
  expect(error).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE', gap });
  expect(String(error)).toContain(COMMAND);
}

test(
  'a consumer stops at the gap each time, until it is told to skip',
  groupScenario(async (scene) => {
    await fallBehind(scene);
    for (const name of ['first', 'second']) {
      const instance = await scene.instance(name);
      const error = await errorOf(scene, scene.readAll(instance));
      expectStop(error);
      expect(String(error)).toContain('offsets 5 to 24 of orders-0');
      await instance.consumer.closed;
    }
    expect(scene.values()).toEqual([]);
    const gaps: unknown[] = [];
    const onGap = (gap: unknown): number => gaps.push(gap);
    void scene.readAll(await scene.instance('third', { onOutOfRange: 'earliest', onGap }));
    await scene.untilRead(1);
    expect([scene.values(), gaps]).toEqual([[25], [GAP]]);
  }),
);

test(
  'a processor stops at the gap',
  groupScenario(async (scene) => {
    await fallBehind(scene);
    const input = { group: 'billing', topics: ['orders'], from: 'earliest', ...TEXT } as const;
    const running = scene.admin.processor(input).run({ handler: (r) => scene.note('one', r) });
    expectStop(await errorOf(scene, running));
    expect(scene.values()).toEqual([]);
  }),
);

test.each(['loop', 'handler', 'processor'])(
  'a %s that retention overtakes first finishes and commits what it has fetched',
  (kind) =>
    groupScenario(async (scene) => {
      const producer = scene.admin.producer({ compression: 'none' });
      for (const at of upTo(1_000)) {
        const key = 'k'.repeat(1_000);
        await producer.send({ topic: 'orders', partition: 0, key, value: String(at) });
      }
      const small = { bufferBytes: 65_536 };
      const instance = await scene.instance('slow', small);
      const work = {
        aheadBytes: 65_536,
        handler: async (record: Parameters<GroupWorld['note']>[1]) => {
          await instance.sleep(20);
          scene.note('slow', record);
        },
      };
      const input = { group: 'billing', topics: ['orders'], from: 'earliest', ...TEXT } as const;
      const reading =
        kind === 'loop'
          ? scene.readAll(instance, 20)
          : kind === 'handler'
            ? instance.consumer.run(work)
            : instance.client.processor({ ...input, ...small }).run(work);
      const ending = errorOf(scene, reading);
      await scene.untilRead(1);
      await deleteBefore(scene, 999);
      const error = await ending;
      const from = scene.reads.length;
      expectStop(error, { from, to: 999 });
      expect(scene.values()).toEqual(upTo(from));
      await scene.world.sleep(1_000);
      const { partitions } = await scene.admin.admin.describeGroup('billing');
      expect(partitions[0]).toMatchObject({ partition: 0, offset: from });
    })(),
);

test.each([['earliest'], [{ timestamp: 0 }], [{ offset: 0 }]] as const)(
  'a group from %j that has never committed notices the gap too',
  (from) =>
    groupScenario(async (scene) => {
      await scene.write(0, 1, 1);
      const first = await scene.instance('first', { from, autoCommit: false });
      await first.consumer.start();
      await first.consumer.close();
      await scene.write(1, 26, 1);
      await deleteBefore(scene, 25);
      const second = await scene.instance('second', { from, autoCommit: false });
      expectStop(await errorOf(scene, scene.readAll(second)), { ...GAP, from: 0 });
    })(),
);

test(
  'a topic that was deleted and created again is no gap',
  groupScenario(async (scene) => {
    await fallBehind(scene);
    await scene.admin.admin.deleteTopic('orders');
    await scene.admin.admin.createTopic({ topic: 'orders', partitions: 4 });
    await scene.write(0, 2, 1);
    void scene.readAll(await scene.instance('first'));
    await scene.untilRead(2);
  }),
);

test.each(['consumer', 'processor'])(
  'a %s commits past markers and aborted records, so their expiry is no gap',
  (kind) =>
    groupScenario(async (scene) => {
      const input = { group: 'billing', topics: ['orders'], from: 'earliest', ...TEXT } as const;
      const handler = (record: Parameters<GroupWorld['note']>[1]): void => scene.note(kind, record);
      const start = () => {
        const reader =
          kind === 'consumer' ? scene.admin.consumer(input) : scene.admin.processor(input);
        void reader.run({ handler });
        return reader;
      };
      const first = start();
      const record = { topic: 'orders', partition: 0, value: '0' };
      await scene.admin.producer().transaction((tx) => tx.send(record));
      await scene.untilRead(1);
      const aborting = scene.admin.producer().transaction(async (tx) => {
        await tx.send(record);
        throw new Error('abort');
      });
      await expect(aborting).rejects.toThrow('abort');
      await scene.world.sleep(5_000);
      await first.close();
      await scene.admin.admin.deleteRecords({ topic: 'orders', before: 'latest' });
      start();
      await scene.write(1, 2, 1);
      await scene.untilRead(2);
    })(),
);

/** Writes these values to partition 0, each in its own transaction. */
async function transact(scene: GroupWorld, values: string[], isAborted = false): Promise<void> {
  for (const value of values) {
    const ending = scene.admin.producer().transaction(async (tx) => {
      await tx.send({ topic: 'orders', partition: 0, value });
      if (isAborted) throw new Error('abort');
    });
    await (isAborted ? expect(ending).rejects.toThrow('abort') : ending);
  }
  await scene.world.sleep(1_000);
}

const committedOf = async ({ admin }: GroupWorld) =>
  (await admin.admin.describeGroup('billing')).partitions[0]?.offset;

test.each(['loop', 'handler'])(
  'a commit by hand in a %s passes markers and aborted records, so their expiry is no gap',
  (kind) =>
    groupScenario(async (scene) => {
      const { consumer } = await scene.instance('first', { autoCommit: false });
      const handler = async (record: Parameters<GroupWorld['note']>[1]): Promise<void> => {
        const { topic, partition, offset } = record;
        await consumer.commit([{ topic, partition, offset: offset + 1, metadata: 'mine' }]);
        scene.note('first', record);
      };
      const loop = async (): Promise<void> => {
        for await (const record of consumer) await handler(record);
      };
      void (kind === 'loop' ? loop() : consumer.run({ handler }));
      await transact(scene, ['0']);
      await scene.untilRead(1);
      expect(await committedOf(scene)).toBe(2);
      await transact(scene, ['aborted'], true);
      await consumer.close();
      await deleteBefore(scene, 4);
      const second = await scene.instance('second', { autoCommit: false });
      void scene.readAll(second);
      await scene.write(1, 2, 1);
      await scene.untilRead(2);
      const [committed] = (await second.consumer.committed()).filter((at) => at.partition === 0);
      expect(committed).toMatchObject({ offset: 4, metadata: 'mine' });
    })(),
);

test.each(['returned', 'sought past'])('a commit by hand passes no record that was %s', (kind) =>
  groupScenario(async (scene) => {
    await transact(scene, ['0', '1']);
    const { consumer } = await scene.instance('first', { autoCommit: false });
    const at = { topic: 'orders', partition: 0 };
    for await (const { offset } of consumer) {
      if (kind === 'sought past') await consumer.seek({ ...at, offset: 4 });
      else if (offset === 0) continue;
      await consumer.commit([{ ...at, offset: 1 }]);
      break;
    }
    await consumer.close();
    expect(await committedOf(scene)).toBe(1);
  })(),
);

test(
  'a take over HTTP stops at the deleted beginning of an added partition',
  groupScenario(async (scene) => {
    const { admin } = scene.admin;
    const caller = { principal: ANONYMOUS_PRINCIPAL, listener: '', address: '', clientId: '' };
    const take = (group: string, more: object = {}) => {
      const { stateless, fetchBudget } = scene.cluster.parts(0);
      return stateless.groupTakes.take(
        { ...caller, protocol: 'http' },
        {
          group,
          topic: 'orders',
          start: 'earliest',
          ...more,
          limit: 100,
          leaseMs: 3_000,
          waitMs: 0,
          signal: new AbortController().signal,
          reservation: fetchBudget.responses.reservation(),
        },
      );
    };
    await take('billing');
    await admin.createPartitions('orders', 5);
    await scene.world.sleep(2_000);
    const producer = scene.admin.producer();
    for (const at of upTo(3))
      await producer.send({ topic: 'orders', partition: 4, value: `${at}` });
    await admin.deleteRecords({ topic: 'orders', partitions: [4], before: 2 });
    await expect(take('billing')).rejects.toThrow('offsets 0 to 1 of orders-4');
    expect(await take('billing', { onOutOfRange: 'earliest' })).toMatchObject({
      records: [{ offset: 2 }],
      skipped: [{ partition: 4, from: 0, to: 2 }],
    });
    expect(await take('new')).toMatchObject({ records: [{ offset: 2 }], skipped: [] });
  }),
);

test(
  'records that compaction has removed are no gap',
  groupScenario(
    async (scene) => {
      const { admin } = scene.admin;
      const config = { 'cleanup.policy': 'compact', 'segment.ms': 1_000 };
      await admin.createTopic({ topic: 'prices', partitions: 1, config });
      const offsets = [{ topic: 'prices', partition: 0, offset: 0 }];
      await admin.resetGroupOffsets({ group: 'billing', to: { offsets }, execute: true });
      const producer = scene.admin.producer();
      for (const at of upTo(10)) {
        await producer.send({ topic: 'prices', key: 'same', value: String(at) });
        await scene.world.sleep(2_000);
      }
      void scene.readAll(await scene.instance('first', { topics: ['prices'] }));
      await scene.world.until('the last', () => scene.values().includes(9), 30_000);
      expect(scene.values()[0]).toBeGreaterThan(0);
    },
    { settings: { 'log.cleaner.backoff.ms': '200' } },
  ),
);

/** Consumes over plain gRPC for five seconds. */
async function consumeHosted(scene: GroupWorld, more: object) {
  const seen = {
    offsets: [] as number[],
    missingFrom: [] as unknown[],
    error: undefined as unknown,
  };
  const { transport } = await new Promise<InjectableIoPorts>((resolve) =>
    scene.world.process(`plain-${scene.world.nowMs}`).boot(resolve),
  );
  const channel = transport.dial(scene.cluster.addresses[0] ?? '');
  const stream = channel.open(GroupAdminService.consume, {
    onMessage: ({ delivery, records, missingFrom }) => {
      seen.offsets.push(...records.map(({ offset }) => offset));
      seen.missingFrom.push(missingFrom);
      stream.send({ request: { case: 'processed', value: delivery } });
    },
    onDrain: () => undefined,
    onEnd: (error) => void (seen.error = error),
  });
  const subscription = groupSubscription({ topics: ['orders'] });
  const value = groupSubscribe({ group: 'billing', subscription, ...more });
  stream.send({ request: { case: 'subscribe', value } });
  await scene.world.sleep(5_000);
  return seen;
}

test(
  'a group over plain gRPC stops at the gap, until it is told to skip',
  groupScenario(async (scene) => {
    await fallBehind(scene);
    const stopped = await consumeHosted(scene, {});
    expect(stopped).toMatchObject({ offsets: [], error: { code: 'OFFSET_OUT_OF_RANGE' } });
    expect(String(stopped.error)).toMatch(new RegExp(`offsets 5 to 24 of orders-0.*${COMMAND}`));
    const skipping = await consumeHosted(scene, { onOutOfRange: 'earliest' });
    expect(skipping).toEqual({ offsets: [25], missingFrom: [5], error: undefined });
  }),
);

test(
  'a new group over plain gRPC must say where it starts, if its topics have records',
  groupScenario(async (scene) => {
    await scene.write(0, 3, 1);
    const refused = await consumeHosted(scene, {});
    expect(refused).toMatchObject({ offsets: [], error: { code: 'INVALID_REQUEST' } });
    const offsets = [{ topic: 'orders', partition: 1, offset: 0 }];
    await scene.admin.admin.resetGroupOffsets({ group: 'billing', to: { offsets }, execute: true });
    expect(await consumeHosted(scene, {})).toMatchObject({ offsets: [0, 1, 2] });
  }),
);
