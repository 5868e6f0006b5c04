/** Consumers behind a proxy with little bandwidth, on which an answer of the default size takes half a minute. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';

const BYTES_PER_MS = 40;
const TICK_MS = 50;
let cluster: TestCluster;
const portOf = (listener: string) => Number(cluster.addressOf(1, listener).split(':')[1]);

const proxy = createServer((client) => {
  const broker = client.pipe(connect(portOf('far'), '127.0.0.1'));
  const timer = setInterval(() => {
    const bytes = broker.read(Math.min(BYTES_PER_MS * TICK_MS, broker.readableLength));
    if (bytes !== null) client.write(bytes);
  }, TICK_MS);
  const close = () => {
    clearInterval(timer);
    client.destroy();
    broker.destroy();
  };
  for (const socket of [client, broker]) socket.on('error', close).on('close', close);
});

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    listeners: ['far', 'proxy'],
    settings: {
      ...LONG_TIMEOUTS,
      'default.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
    },
    settingsOf: (id, at) => ({
      'listener.grpc': `${at(id)},far://${at(id, 'far')}`,
      'advertised.grpc': `${at(id)},far://${at(id, 'proxy')}`,
    }),
  });
  await once(proxy.listen(portOf('proxy'), '127.0.0.1'), 'listening');
  const near = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await near.admin.createTopic({ topic: 'photos', partitions: 6 });
  const producer = near.producer({ batchBytes: 16_384 });
  await Promise.all(
    Array.from({ length: 900 }, (_, at) =>
      producer.send({ topic: 'photos', partition: at % 6, value: randomBytes(10_000) }),
    ),
  );
  await near.close();
}, 120_000);

afterAll(async () => {
  await cluster?.destroy();
  proxy.close();
});

test.concurrent.for([{}, { group: 'album' }])(
  'a consumer gets the backlog of all partitions: %j',
  { timeout: 90_000 },
  async (options, { expect, onTestFinished }) => {
    const bootstrap = cluster.addressOf(1, 'proxy');
    const client = await Relevo.connect({ bootstrap, logLevel: 'silent' });
    onTestFinished(() => client.close());
    let count = 0;
    const next = [0, 0, 0, 0, 0, 0];
    for await (const record of client.consumer({
      topics: ['photos'],
      from: 'earliest',
      ...options,
    })) {
      expect(record.offset).toBe(next[record.partition]++);
      if (++count >= 90 && !next.includes(0)) break;
    }
    expect(next).not.toContain(0);
  },
);
