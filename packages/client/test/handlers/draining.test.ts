/** A partition that is closed or handed over in order repeats no finished record, whatever `by` is. */
import { UnrecoverableError } from '@relevo/client';
import { Prng } from '@relevo/simulation/prng';
import { describe, expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { groupScenario, upTo } from '../group/group-world.ts';
import type { GroupWorld, Instance } from '../group/group-world.ts';
import { recordsOf, untilCommitted } from '../transactions/reading.ts';
import { handlerScenario } from './handler-world.ts';

const BY_KEY = { by: 'key', concurrency: 20 } as const;

/** Writes the values below `count` to all four partitions in turn, or to the first `partitions`. */
async function write(
  { admin }: GroupWorld,
  count: number,
  keyOf: (value: number) => string | null,
  partitions = 4,
): Promise<void> {
  const records = upTo(count).map((value) => ({
    topic: 'orders',
    partition: value % partitions,
    key: keyOf(value),
    value: String(value),
  }));
  await admin.producer().send(records);
}

/** All but the last four of each hundred values have the same key. */
const mostlyHot = (value: number): string => (value % 100 < 96 ? 'hot' : `k${value}`);

const work = (scene: GroupWorld, { name, consumer, sleep }: Instance, ms: number): Promise<void> =>
  consumer.run({
    ...BY_KEY,
    handler: async (record) => {
      await sleep(ms);
      scene.note(name, record);
    },
  });

async function committed({ admin }: GroupWorld, partition = 0): Promise<number> {
  const { partitions } = await admin.admin.describeGroup('billing');
  return partitions.find((each) => each.partition === partition)?.offset ?? 0;
}

test(
  'close handles the records below a finished one, and none above',
  handlerScenario(async (scene, a) => {
    await write(scene, 150, mostlyHot, 1);
    void work(scene, a, 50);
    await scene.untilRead(10);
    const report = await a.client.close({ timeoutMs: 20_000 });
    expect(scene.values()).toEqual(upTo(100));
    expect(await committed(scene)).toBe(100);
    expect(report.unfinished).toEqual([]);
    expect(a.warnings('again')).toEqual([]);
  }),
);

test(
  'in a handover, a hot key does not queue behind the partitions that stay',
  groupScenario(async (scene) => {
    await write(scene, 200, (value) => (value % 4 > 1 && value < 160 ? 'hot' : `k${value}`));
    const options = { assignor: 'range', rebalanceTimeoutMs: 10_000 } as const;
    const a = await scene.instance('a', options);
    void work(scene, a, 100);
    const moved = (): number[] =>
      scene.reads.flatMap(({ partition, offset }) => (partition === 2 ? offset : []));
    await scene.world.until('the hot key is overtaken', () => moved().length > 10, 30_000);
    await write(scene, 3_000, (value) => `k${value}`, 2);
    void (await scene.instance('b', options)).consumer.start();
    await scene.world.until('the handover', () => scene.owners.get(2) === 'b', 10_000);
    expect(moved().toSorted((x, y) => x - y)).toEqual(upTo(await committed(scene, 2)));
  }),
);

describe('a backlog that takes too long', () => {
  test(
    'is left before the limit of close, with a warning and a commit',
    handlerScenario(async (scene, a) => {
      await write(scene, 100, mostlyHot, 1);
      void work(scene, a, 1_000);
      await scene.untilRead(5);
      const report = await scene.world.within(
        'close',
        17_000,
        a.client.close({ timeoutMs: 20_000 }),
      );
      expect(report.unfinished).toEqual([]);
      expect(await committed(scene)).toBeGreaterThan(14);
      expect(await committed(scene)).toBe(scene.reads.length - 4);
      expect(a.warnings('again')).toMatchObject([{ partition: 'orders-0', records: 4 }]);
    }),
  );

  test.each([
    ['a handover', 10_000, 10_000],
    ['a handover', 300_000, 35_000],
    ['a close during which another member joins', 10_000, 10_000],
  ])('leaves onRevoked time to commit in %s, limit %i', (cause, rebalanceTimeoutMs, withinMs) =>
    groupScenario(async (scene) => {
      await write(scene, 400, (value) => mostlyHot(Math.floor(value / 4)));
      let revoked: number[] = [];
      const a: Instance = await scene.instance('a', {
        rebalanceTimeoutMs,
        autoCommit: false,
        onRevoked: async ({ partitions }) => {
          await a.sleep(500);
          await a.consumer.commit();
          revoked = partitions.map(({ partition }) => partition);
        },
      });
      void work(scene, a, 1_000);
      await scene.untilRead(20);
      if (cause !== 'a handover') void a.consumer.close();
      void (await scene.instance('b')).consumer.start();
      await scene.world.until('onRevoked has committed', () => revoked.length > 0, withinMs);
      for (const partition of revoked) {
        const reads = scene.reads.filter((read) => read.partition === partition);
        expect(await committed(scene, partition)).toBe(reads.length - 4);
      }
      expect(a.told.join()).not.toMatch('lost');
    })(),
  );
});

describe('a record that fails', () => {
  test.each([
    ['is retried', 'before', 3, 100, 0],
    ['is a dead letter if it failed before the close', 'before', Infinity, 100, 1],
    ['is a dead letter if it is unrecoverable', 'unrecoverable', Infinity, 100, 1],
    ['is left to the next owner if it fails only during the close', 'during', Infinity, 20, 0],
  ])('%s', (_, when, failures, offset, letters) =>
    handlerScenario(async (scene, { consumer, sleep, until, warnings }) => {
      await write(scene, 100, mostlyHot, 1);
      let attempts = 0;
      const running = consumer.run({
        ...BY_KEY,
        retry: { attempts: 5 },
        deadLetterTopic: 'failed',
        handler: async (record, { attempt }) => {
          await sleep(50);
          if (record.offset === 20 && (attempts = attempt) <= failures)
            throw when === 'unrecoverable' ? new UnrecoverableError('bad') : new Error('down');
          scene.note('a', record);
        },
      });
      await (when === 'before' ? until(() => attempts > 0) : scene.untilRead(5));
      await scene.world.within('close', 10_000, consumer.close());
      await running;
      expect(await committed(scene)).toBe(offset);
      expect(scene.reads).toHaveLength(offset === 100 ? 100 - letters : offset + 4);
      expect(warnings('go to the dead-letter topic')).toHaveLength(letters);
    })(),
  );

  test.each(['partition', 'key'] as const)('delays no close if none has finished, by %s', (by) =>
    handlerScenario(async (scene, { consumer, sleep, until }) => {
      await scene.write(0, 100, 1);
      let calls = 0;
      void consumer.run({
        ...BY_KEY,
        by,
        retry: { attempts: 1_000 },
        batchHandler: async () => {
          calls++;
          await sleep(100);
          throw new Error('the database is down');
        },
      });
      await until(() => calls > 0);
      await scene.world.within('close', 500, consumer.close());
      expect(await committed(scene)).toBe(0);
    })(),
  );
});

test.each(['before', 'during'])('a pause %s the close starts no further handler', (when) =>
  handlerScenario(async (scene, a) => {
    await write(scene, 100, mostlyHot, 1);
    void work(scene, a, 100);
    await scene.untilRead(10);
    if (when === 'during') void a.consumer.close();
    a.consumer.pause();
    const count = scene.reads.length;
    await scene.world.within('close', 500, a.consumer.close());
    expect(scene.reads).toHaveLength(count + 1);
    expect(await committed(scene)).toBe(count + 1 - 4);
  })(),
);

test(
  'a processor closes at once, and its successor writes each output once',
  handlerScenario(async (scene, { client, sleep, until }) => {
    await write(scene, 100, mostlyHot, 1);
    let handled = 0;
    const start = (): { close(): Promise<void> } => {
      const processor = client.processor({
        group: 'billing',
        topics: ['orders'],
        from: 'earliest',
      });
      void processor.run({
        ...BY_KEY,
        handler: async ({ value }, { send }) => {
          await sleep(100);
          handled++;
          send({ topic: 'invoices', value });
        },
      });
      return processor;
    };
    const first = start();
    await until(() => handled > 10);
    await scene.world.within('close', 2_000, first.close());
    start();
    await untilCommitted(scene);
    const invoices = await recordsOf(scene, 'invoices');
    expect(invoices.map(({ value }) => Number(value))).toEqual(upTo(100));
  }),
);

test.each(historySeeds(3))('rolling deploys handle each record once, seed %i', (seed) =>
  groupScenario(
    async (scene) => {
      const random = new Prng(String(seed));
      const count = 1_200;
      const keys = upTo(count).map(() => random.pick(['hot', null, `k${random.integer(0, 30)}`]));
      await write(scene, count, (value) => keys[value] ?? null);
      const by = seed % 3 === 0 ? 'none' : 'key';
      const live: Instance[] = [];
      for (const n of upTo(6)) {
        const instance = await scene.instance(`app-${n}`);
        live.push(instance);
        void instance.consumer.run({
          by,
          concurrency: random.pick([2, 5, 20]),
          batchRecords: random.pick([1, 1, 7]),
          batchHandler: async (records, { attempt }) => {
            await instance.sleep(random.pick([1, 20, 100]));
            if (attempt < 3 && random.chance(0.05)) throw new Error('try again');
            for (const record of records) scene.note(instance.name, record);
          },
        });
        await scene.untilRead(150 * (n + 1));
        if (n < 5 && random.chance(0.6)) await live.shift()?.client.close({ timeoutMs: 20_000 });
      }
      await scene.untilRead(count, 120_000);
      await Promise.all(live.map(({ consumer }) => consumer.close()));
      expect(scene.values()).toEqual(upTo(count));
      if (by === 'none') return;
      const last = new Map<string, number>();
      for (const { partition, offset, value } of scene.reads) {
        const key = keys[Number(value)];
        if (key === null) continue;
        expect(offset).toBeGreaterThan(last.get(`${partition} ${key}`) ?? -1);
        last.set(`${partition} ${key}`, offset);
      }
    },
    { seed },
  )(),
);
