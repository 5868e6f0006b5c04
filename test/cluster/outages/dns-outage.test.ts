/** A failover makes nodes call names that they have never called before, even their own. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

const DNS = new URL('../../lib/switchable-dns.mjs', import.meta.url).href;

test('the controller fails over while DNS is down, and all other brokers serve', async () => {
  // The SDK needs the names too.
  await import(DNS);
  const cluster = await TestCluster.start({
    brokers: 4,
    settings: LONG_TIMEOUTS,
    nodeArguments: () => ['--import', DNS],
    // The voters' names are only in the configuration, and that of broker 4 is only in the metadata.
    settingsOf(own, at) {
      const named = (id) => at(id).replace('127.0.0.1', `node-${id}.test`);
      return {
        'controller.quorum.voters': [1, 2, 3].map((id) => `${id}@${named(id)}`).join(),
        ...(own === 4 && { 'advertised.grpc': named(own) }),
      };
    },
  });
  onTestFinished(() => cluster.destroy());
  const [{ node: controller }] = cluster.brokers
    .flatMap((broker) => broker.logLines())
    .filter(({ event }) => event === 'became the active controller')
    .toSorted((a, b) => b.term - a.term);
  const others = cluster.brokers.filter(({ id }) => id !== controller);
  for (const broker of others) {
    // At its first start, a node searches for the controller, and so may look up every name.
    await broker.stop();
    broker.start();
    await cluster.ready();
  }
  for (const broker of others) {
    broker.signal('SIGUSR2');
    await until('the outage', () => broker.logText().includes('DNS is down'));
  }

  await cluster.broker(controller).kill();
  const bootstrap = others.map(({ address }) => address);
  const relevo = await Relevo.connect({ bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close());
  await until('a new controller to fence the old one', async () => {
    const { controllerId, brokers } = await relevo.admin.describeCluster();
    return controllerId >= 0 && brokers.every(({ id, fenced }) => fenced === (id === controller));
  });
  const topic = 'orders';
  const config = { 'min.insync.replicas': '3' };
  await relevo.admin.createTopic({ topic, partitions: 3, replicationFactor: 3, config });
  const producer = relevo.producer();
  for (const partition of [0, 1, 2])
    expect(await producer.send({ topic, partition, value: 'a' })).toMatchObject({ offset: 0 });
}, 240_000);
