/** How far `run` reads ahead of its handlers: past a record that is stuck, and to fill batches. */
import { serializers } from '@relevo/client';
import { expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { recordsOf, untilCommitted } from '../transactions/reading.ts';
import { forever, handlerScenario } from './handler-world.ts';

const BY_KEY = { by: 'key', concurrency: 4, retry: { attempts: 1_000 } } as const;
const refuse = (): never => {
  throw new Error('no such customer');
};

test.each([
  ['keeps failing', refuse],
  ['hangs', forever],
])('other keys go on while a record %s, which is not committed', (_, stick) =>
  handlerScenario(async (scene, { consumer }) => {
    await scene.write(0, 3_000, 1);
    void consumer.run({
      ...BY_KEY,
      handler: (record) => (record.offset === 5 ? stick() : scene.note('a', record)),
    });
    await scene.untilRead(2_700, 60_000);
    expect(scene.values()).toEqual(upTo(3_000).filter((value) => value % 10 !== 5));
    await consumer.commit();
    expect(await consumer.committed()).toContainEqual(
      expect.objectContaining({ partition: 0, offset: 5 }),
    );
  })(),
);

test(
  'at the limit of memory, the record that holds the partition is named once',
  handlerScenario(async (scene, { consumer, until, warnings }) => {
    await scene.write(0, 3_000, 1);
    let attempts = 0;
    void consumer.run({
      ...BY_KEY,
      aheadBytes: 500_000,
      handler: (record) =>
        record.offset === 5 && ++attempts < 10 ? refuse() : scene.note('a', record),
    });
    await until(() => attempts === 9);
    expect(scene.reads.length).toBeGreaterThan(800);
    expect(scene.reads.length).toBeLessThan(1_200);
    await scene.untilRead(3_000);
    expect(scene.values()).toEqual(upTo(3_000));
    expect(warnings('holds')).toMatchObject([{ topic: 'orders', partition: 0, offset: 5 }]);
  }),
);

test(
  'when all records fail, few of them use up their attempts',
  handlerScenario(async (_, { client, consumer, until, warnings }) => {
    await client.producer().send(upTo(3_000).map(() => ({ topic: 'orders', partition: 0 })));
    const tried = new Set<number>();
    let most = 0;
    void consumer.run({
      ...BY_KEY,
      handler: ({ offset }, { attempt }) => {
        tried.add(offset);
        most = Math.max(most, attempt);
        refuse();
      },
    });
    await until(() => most === 4);
    expect(tried.size).toBeLessThanOrEqual(512);
    expect(warnings('holds')).toMatchObject([{ offset: 0 }]);
  }),
);

test(
  'a processor writes what has waited behind a record in order, and in small transactions',
  handlerScenario(async (scene, { client }) => {
    await scene.write(0, 2_000, 1);
    let handled = 0;
    void client
      .processor({ group: 'billing', topics: ['orders'], from: 'earliest', commitRecords: 100 })
      .run({
        ...BY_KEY,
        handler: ({ offset, value }, { send }) => {
          if (offset === 5 && handled < 1_800) refuse();
          handled++;
          send({ topic: 'invoices', value });
        },
      });
    await untilCommitted(scene);
    const invoices = await recordsOf(scene, 'invoices');
    expect(invoices.map(({ value }) => Number(value))).toEqual(upTo(2_000));
    expect(handled).toBe(2_000);
    // The marker of each transaction takes an offset.
    expect(invoices.at(-1)?.offset).toBeGreaterThanOrEqual(2_008);
  }),
);

test.each([
  [{}, 'none', [100, 100, 100]],
  [{}, 'gzip', [100, 100, 100]],
  [{ batchRecords: 1_000 }, 'none', [300]],
  [{ by: 'key', concurrency: 4 }, 'none', [100, 100, 100]],
] as const)('batches of single sends are full: %o, compression %s', (options, compression, sizes) =>
  handlerScenario(async (scene, { client, consumer }) => {
    const producer = client.producer({ compression });
    for (const value of upTo(300))
      await producer.send({ topic: 'orders', partition: 0, value: String(value).padEnd(600) });
    const found: number[] = [];
    void consumer.run({
      ...options,
      batchHandler: (records) => {
        found.push(records.length);
        for (const record of records) scene.note('a', record);
      },
    });
    await scene.untilRead(300);
    expect(found).toEqual(sizes);
    expect(scene.reads.map(({ offset }) => offset)).toEqual(upTo(300));
  })(),
);

test.each(['handler', 'batchHandler', 'onInvalidRecord that rejects'])(
  'an invalid record stops a consumer only after the records before it: %s',
  (form) =>
    handlerScenario(async (scene, { client, sleep }) => {
      await scene.write(0, 5, 1);
      const values = ['5', '6', '{oops', '8'];
      await client
        .producer()
        .send(values.map((value) => ({ topic: 'orders', partition: 0, value })));
      const handled: unknown[] = [];
      const handle = async (records: readonly { value: unknown }[]): Promise<void> => {
        await sleep(50);
        handled.push(...records.map(({ value }) => value));
      };
      // The second consumer shows that they were committed.
      for (let count = 0; count < 2; count++) {
        const consumer = client.consumer({
          group: 'billing',
          topics: ['orders'],
          from: 'earliest',
          value: serializers.json<number>(),
          onInvalidRecord: form.endsWith('rejects')
            ? ({ error }) => Promise.reject(error)
            : 'error',
        });
        const running = consumer.run(
          form === 'batchHandler' ? { batchHandler: handle } : { handler: (one) => handle([one]) },
        );
        await expect(running).rejects.toThrow('seek to 8');
        expect(handled).toEqual(upTo(7));
      }
    })(),
);

test(
  'the lag counts the records that wait behind a stuck key, and is 0 only in the last handler',
  handlerScenario(async (scene, { client, consumer, sleep }) => {
    const partition = { topic: 'orders', partition: 0 };
    await scene.write(0, 1_000, 1);
    const lags: unknown[] = [];
    void consumer.run({
      ...BY_KEY,
      handler: async (record) => {
        if (record.offset === 5) await sleep(50_000);
        lags.push(consumer.lag(partition));
        scene.note('a', record);
      },
    });
    await scene.untilRead(900, 45_000);
    expect(client.metrics().lag).toContainEqual({ ...partition, records: 100 });
    await scene.untilRead(1_000);
    expect(lags.slice(900)).toEqual(upTo(100).toReversed());
  }),
);
