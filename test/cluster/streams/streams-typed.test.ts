/** Streams between defined topics, in the test driver and with a broker. */
import { Relevo, defineTopic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { createClientPorts } from '@relevo/client/default-ports';
import { protobuf } from '@relevo/client/protobuf';
import { streams, testDriver } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { ORDER_MESSAGE } from '../../../packages/client/test/schemas/order-message.ts';
import { withRegistryOutage } from '../../../packages/client/test/schemas/registry-outage.ts';
import { until } from '../../lib/wait.ts';

const BIG = 2n ** 60n + 1n;
const Total = avro({ type: 'record', name: 'Total', fields: [{ name: 'cents', type: 'long' }] });
const orders = defineTopic('orders', {
  key: z.object({ id: z.int() }),
  value: protobuf(ORDER_MESSAGE.withNote),
  schemaIdIn: 'header',
});
const fees = defineTopic('fees', { value: Total });
const totals = defineTopic('totals', { key: avro('"int"'), value: Total, tombstones: true });
const FEE = { key: 'card', value: { cents: 2n } };
const ORDER = { key: { id: 7 }, value: { cents: BIG, note: 'card' } };
const SUMS = [{ cents: BIG + 2n }, { cents: 2n * BIG + 4n }];

const cluster = await startCluster({
  brokers: 1,
  settings: { 'offsets.topic.num.partitions': 1, 'transaction.state.log.num.partitions': 1 },
});
afterAll(() => cluster.stop());

function shop() {
  const app = streams({ id: 'shop', state: 'memory', commitInterval: 10, onError: 'skip' });
  const paid = app.stream(orders, { repartition: true }).join(
    app.globalTable(fees),
    ({ note }) => note,
    (order, fee) => ({ cents: order.cents + fee.cents }),
  );
  paid.to('plain');
  paid
    .groupBy((_, { key }) => JSON.parse(key).id)
    .reduce('sums', (sum, { cents }) => ({ cents: sum.cents + cents }))
    .to(totals, { key: (_, { key }) => Number(key) });
  return app;
}

test('bigints and messages survive repartition topics and stores, and ids are not sent on', async () => {
  const driver = testDriver(shop, { seed: 1, partitions: 2 });
  await driver.send(fees, FEE);
  await driver.send(orders, [ORDER, ORDER]);
  expect(driver.read(totals)).toMatchObject(SUMS.map((value) => ({ key: '7', value })));
  expect(driver.read('plain').map(({ headers }) => headers)).toEqual([{}, {}]);
});

test('an application waits for the registry, and stops at an incompatible output', async () => {
  let calls = 0;
  const ports = createClientPorts({ clientId: 'shop', connectMs: 5000, logLevel: 'silent' });
  const relevo = await Relevo.over(
    withRegistryOutage(ports, () => ++calls % 2 > 0),
    { bootstrap: cluster.bootstrap },
  );
  onTestFinished(() => relevo.close());
  for (const topic of [orders, fees])
    await relevo.admin.createTopic({ topic, partitions: 2, config: { 'retention.ms': -1 } });
  await relevo.producer().send([
    { topic: fees, ...FEE },
    { topic: orders, ...ORDER },
    { topic: orders, ...ORDER },
  ]);
  const app = shop();
  const running = app.run(relevo);
  await app.ready();
  const read = [];
  for await (const record of relevo.consumer({ topics: [totals], from: 'earliest' }))
    if (read.push(record) === 2) break;
  expect(read).toMatchObject(SUMS.map((value) => ({ key: 7, value })));
  await Promise.all([app.close(), running]);

  const other = streams({ id: 'other', onError: 'skip' });
  other
    .stream(orders)
    .map(({ note }) => note)
    .to(defineTopic('fees', { value: avro('"string"') }));
  await expect(other.run(relevo)).rejects.toMatchObject({ code: 'INCOMPATIBLE_SCHEMA' });
});

test('stored rows are read into a later definition, or refused', async () => {
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close());
  const n = { name: 'n', type: 'int' };
  const note = { name: 'note', type: 'string', default: 'none' };
  const Doubled = z.object({ n: z.int().transform((given) => given * 2) });
  const define = (fields: object[], value: z.ZodType) => [
    defineTopic('a', { value: avro({ type: 'record', name: 'Row', fields }) }),
    defineTopic('b', { value }),
  ];
  for (const topic of define([n], Doubled)) {
    await relevo.admin.createTopic({ topic, partitions: 1 });
    await relevo.producer().send({ topic, key: 'k', value: { n: 1 } });
  }
  const rowsWith = async (...args: Parameters<typeof define>) => {
    const app = streams({ id: 'rows', state: 'memory', commitInterval: 10 });
    const tables = define(...args).map((topic) => app.table(topic, { repartition: true }));
    const running = app.run(relevo);
    await app.ready();
    const rows = () => Promise.all(tables.map((table) => app.store(table).get('k').catch(String)));
    await until('the rows', async () => (await rows()).every(Boolean));
    const found = await rows();
    await Promise.all([app.close(), running]);
    return found;
  };
  expect(await rowsWith([n], Doubled)).toEqual([{ n: 1 }, { n: 2 }]);
  expect(await rowsWith([n, note], Doubled.extend({ note: z.string().default('none') }))).toEqual([
    { n: 1, note: 'none' },
    { n: 2, note: 'none' },
  ]);
  for (const error of await rowsWith([note], z.string()))
    expect(error).toContain('does not fit its definition');
});
