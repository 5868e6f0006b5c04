/** A client of the SDK keeps running while its cluster is replaced by an empty one, as by `start --fresh`. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { until } from '../lib/wait.ts';

test('a producer and a group go on in the new cluster', async () => {
  const settings = { ...LONG_TIMEOUTS, 'default.replication.factor': 1 };
  const cluster = await TestCluster.start({ brokers: 1, settings });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(async () => {
    await relevo.close();
    await cluster.destroy();
  });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
  const producer = relevo.producer({ deliveryTimeoutMs: 20_000 });
  const consumer = relevo.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const values: string[] = [];
  const reading = consumer.run({ handler: ({ value }) => void values.push(String(value)) });
  await producer.send({ topic: 'orders', value: 'before' });
  await until('the first record', () => values.length === 1);

  const broker = cluster.broker(1);
  await broker.kill();
  rmSync(broker.directory, { recursive: true });
  const config = readFileSync(broker.configFile, 'utf8');
  writeFileSync(broker.configFile, config.replace('test-cluster', 'fresh'));
  broker.start();
  await cluster.ready();
  await until('the client to follow', () => relevo.clusterId === 'fresh');

  await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
  expect(await producer.send({ topic: 'orders', value: 'after' })).toMatchObject({ offset: 0 });
  await until('the second record', () => values.length === 2);
  expect(values).toEqual(['before', 'after']);
  await consumer.close();
  await reading;
});
