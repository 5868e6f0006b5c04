/** A client of the SDK keeps running while its cluster is replaced by an empty one, as by `start --fresh`. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

async function connected(): Promise<{ relevo: Relevo; replace: () => Promise<void> }> {
  const settings = { ...LONG_TIMEOUTS, 'default.replication.factor': 1 };
  const cluster = await TestCluster.start({ brokers: 1, settings });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(async () => {
    await relevo.close();
    await cluster.destroy();
  });
  const replace = async (): Promise<void> => {
    const broker = cluster.broker(1);
    await broker.kill();
    rmSync(broker.directory, { recursive: true });
    const config = readFileSync(broker.configFile, 'utf8');
    writeFileSync(broker.configFile, config.replace('test-cluster', 'fresh'));
    broker.start();
    await cluster.ready();
    await until('the client to follow', () => relevo.clusterId === 'fresh');
  };
  return { relevo, replace };
}

test('a producer and a group go on in the new cluster', async () => {
  const { relevo, replace } = await connected();
  await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
  const producer = relevo.producer({ deliveryTimeoutMs: 20_000 });
  const consumer = relevo.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const values: string[] = [];
  const reading = consumer.run({ handler: ({ value }) => void values.push(String(value)) });
  await producer.send({ topic: 'orders', value: 'before' });
  await until('the first record', () => values.length === 1);

  await replace();

  await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
  expect(await producer.send({ topic: 'orders', value: 'after' })).toMatchObject({ offset: 0 });
  await until('the second record', () => values.length === 2);
  expect(values).toEqual(['before', 'after']);
  await consumer.close();
  await reading;
});

test('a worker goes on with its settings, and so does a processor', async () => {
  const { relevo, replace } = await connected();
  const attempts: string[] = [];
  const order = async (value: string): Promise<void> => {
    for (const topic of ['failed', 'jobs', 'orders'])
      await relevo.admin.createTopic({ topic, partitions: 1 });
    await relevo.producer().send({ topic: 'orders', value });
  };
  const untilDeadLetter = (): Promise<unknown> =>
    until(
      'the dead letter',
      async () => (await relevo.admin.listOffsets({ topic: 'failed' }))[0]?.offset === 1,
    );
  // The first cluster has the longer metadata log.
  for (let n = 0; n < 20; n++) await relevo.admin.createTopic({ topic: `t${n}`, partitions: 1 });
  await order('before');
  const processor = relevo.processor({ group: 'planner', topics: ['orders'], from: 'earliest' });
  const queue = relevo.queue({
    group: 'crew',
    topics: ['jobs'],
    retry: { attempts: 2, initialMs: 0 },
    deadLetterTopic: 'failed',
  });
  const running = Promise.all([
    processor.run({ handler: ({ value }, { send }) => send({ topic: 'jobs', value }) }),
    queue.run({
      handler: ({ value, attempt }) => {
        attempts.push(`${String(value)} ${attempt}`);
        throw new Error('out of stock');
      },
    }),
  ]);
  await untilDeadLetter();
  await replace();
  await order('after');
  await Promise.race([running, untilDeadLetter()]);
  expect(attempts).toEqual(['before 1', 'before 2', 'after 1', 'after 2']);
});
