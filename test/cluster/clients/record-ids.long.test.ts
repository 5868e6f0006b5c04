/** Record ids in bulk, with schemas, and over time, against real brokers without the HTTP API. */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { Relevo, defineTopic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { checkIds, recordIds } from '../../upgrade/record-ids.ts';

async function start(brokers: number, settings = {}): Promise<[Relevo, Relevo]> {
  const cluster = await TestCluster.start({
    brokers,
    settings: {
      ...LONG_TIMEOUTS,
      'http.api': false,
      'default.replication.factor': brokers,
      ...settings,
    },
  });
  onTestFinished(() => cluster.destroy());
  const connect = async () => {
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logger: console });
    onTestFinished(() => relevo.close());
    return relevo;
  };
  return [await connect(), await connect()];
}

test('two clients send the same typed records at once, and a stream repeats them', async () => {
  const clients = await start(3);
  const [relevo] = clients;
  const value = avro({ type: 'record', name: 'Order', fields: [{ name: 'id', type: 'int' }] });
  const topic = defineTopic('orders', { value });
  await relevo.admin.createTopic({ topic, partitions: 6 });
  const records = Array.from({ length: 2000 }, (_, id) => ({ topic, id, value: { id } }));
  const [own, other] = await Promise.all(clients.map((one) => one.producer().send(records)));
  expect(own).toEqual(other.map((receipt) => ({ ...receipt, isRepeat: !receipt.isRepeat })));
  await pipeline(Readable.from(records), relevo.producer().stream());
  const ends = await relevo.admin.listOffsets({ topic: 'orders' });
  expect(ends.reduce((sum, { offset }) => sum + offset, 0)).toBe(records.length);

  const untyped = relevo.producer().send({ topic: 'orders', id: 'late', value: 'text' });
  await expect(untyped).rejects.toMatchObject({ code: 'INVALID_RECORD', outcomeUnknown: false });
  expect(await relevo.producer().send({ ...records[0], id: 'late' })).toMatchObject({
    isRepeat: false,
  });
  await checkIds(relevo, [await recordIds(relevo)]);
});

test('an id is free again after its time, although it is repeated all along', async () => {
  const [relevo] = await start(1, { 'http.idempotency.retention.ms': 1000 });
  await relevo.admin.createTopic({ topic: 'jobs', partitions: 1 });
  const send = () => relevo.producer().send({ topic: 'jobs', id: 1 });
  const { timestamp } = await send();
  await until('the id to expire', async () => (await send()).offset === 1);
  expect(Date.now() - timestamp).toBeGreaterThanOrEqual(1000);
});
