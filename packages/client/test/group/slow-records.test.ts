import { expect, test } from 'vitest';
import { groupScenario } from './group-world.ts';
import type { GroupWorld, Instance } from './group-world.ts';

type Work = (record: { partition: number; offset: number }) => Promise<void>;

const SLOW = 'processing a record takes long';
const PLACE = { group: 'billing', topic: 'orders', partition: 1 };
const PROCESSOR = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

const hang: Work = ({ partition, offset }) =>
  partition === 1 && offset === 3 ? new Promise(() => undefined) : Promise.resolve();

async function loop<Item>(items: AsyncIterable<Item>, work: (item: Item) => Promise<unknown>) {
  for await (const item of items) await work(item);
}

async function start(scene: GroupWorld) {
  const warnings: [string, object][] = [];
  const ignore = (): void => undefined;
  const logger = {
    debug: ignore,
    info: ignore,
    error: ignore,
    warn: (event: string, fields: object) => void warnings.push([event, fields]),
    child: () => logger,
  };
  await scene.write(0, 20);
  const logged = (text: string) =>
    warnings.flatMap(([event, fields]) => (event.includes(text) ? fields : []));
  return { ...(await scene.instance('a', {}, { logger })), logged };
}

const ONE = { offset: 3 };
const BATCH = { offset: 0, lastOffset: 4 };
const hangInBatch = (records: readonly Parameters<Work>[0][]) => Promise.all(records.map(hang));

test.each<[string, object, (instance: Instance) => Promise<void>]>([
  ['a handler', ONE, ({ consumer }) => consumer.run({ handler: hang })],
  [
    'one of many',
    ONE,
    ({ consumer }) => consumer.run({ handler: hang, concurrency: 8, by: 'key' }),
  ],
  ['a batch handler', BATCH, ({ consumer }) => consumer.run({ batchHandler: hangInBatch })],
  ['a loop', ONE, ({ consumer }) => loop(consumer, hang)],
  ['a loop over batches', BATCH, ({ consumer }) => loop(consumer.batches(), hangInBatch)],
  ['a processor', ONE, ({ client }) => client.processor(PROCESSOR).run({ handler: hang })],
])('%s that hangs is logged once, without the records that wait for it', (_, offsets, read) =>
  groupScenario(async (scene) => {
    const instance = await start(scene);
    void read(instance);
    await scene.world.sleep(29_000);
    expect(instance.logged(SLOW)).toEqual([]);
    await scene.world.sleep(50_000);
    expect(instance.logged(SLOW)).toEqual([{ ...PLACE, ...offsets, busyMs: expect.any(Number) }]);
  })(),
);

test(
  'a consumer that is always busy, but gets on, logs nothing',
  groupScenario(async (scene) => {
    const { consumer, sleep, logged } = await start(scene);
    void consumer.run({ handler: () => sleep(20_000) });
    await scene.world.sleep(70_000);
    expect(logged(SLOW)).toEqual([]);
  }),
);

test(
  'closing names the record that it gives up',
  groupScenario(async (scene) => {
    const { consumer, logged } = await start(scene);
    void consumer.run({ handler: hang });
    await scene.world.sleep(10_000);
    await consumer.close();
    expect(logged('giving up')).toMatchObject([{ records: ['orders-1 at offset 3'] }]);
  }),
);
