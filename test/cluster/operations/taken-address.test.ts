/** A stopped broker's address leads to another broker, as when a pod's IP address is reused while DNS is stale. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';

const topic = 'orders';

async function start(brokers: number) {
  const cluster = await startCluster({ brokers });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(async () => {
    await relevo.close();
    await cluster.stop();
  });
  return { cluster, relevo, admin: relevo.admin };
}

/** Leads connections to another address. Those that are open stay when the server is closed. */
async function divert(from = '', to = '') {
  const portOf = (address: string): number => Number(address.split(':')[1]);
  const server = createServer((socket) =>
    pipeline(socket, connect(portOf(to), '127.0.0.1'), socket, () => undefined),
  );
  await once(server.listen(portOf(from), '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return server;
}

test('the SDK neither writes to another cluster nor changes it', async () => {
  const [ours, theirs] = await Promise.all([start(3), start(1)]);
  const { clusterId } = ours.relevo;
  await ours.admin.createTopic({ topic, partitions: 1 });
  await theirs.admin.createTopic({ topic, partitions: 1 });
  // The other cluster's metadata gets the higher version.
  for (let step = 0; step < 40; step++)
    await theirs.admin.createTopic({ topic: `theirs-${step}`, partitions: 1 });
  const standby = ((await ours.admin.describeCluster()).controllerId % 3) + 1;
  await ours.cluster.kill(standby);
  await divert(ours.cluster.bootstrap[standby - 1], theirs.cluster.bootstrap[0]);

  const producer = ours.relevo.producer();
  for (let step = 0; step < 6; step++) {
    await ours.admin.createTopic({ topic: `ours-${step}`, partitions: 1, replicationFactor: 1 });
    await producer.send({ topic, value: 'ours' });
  }
  expect.soft(await theirs.admin.listOffsets({ topic })).toMatchObject([{ offset: 0 }]);
  expect.soft(JSON.stringify(await theirs.admin.listTopics()).match(/ours-\d/g)).toBeNull();
  expect(ours.relevo.clusterId).toBe(clusterId);
  expect(await ours.admin.listOffsets({ topic })).toMatchObject([{ offset: 6 }]);
});

test("brokers run and restart while their last controller's address leads to another cluster", async () => {
  const [ours, theirs] = await Promise.all([start(3), start(1)]);
  const { controllerId } = await ours.admin.describeCluster();
  await ours.cluster.kill(controllerId);
  await divert(ours.cluster.bootstrap[controllerId - 1], theirs.cluster.bootstrap[0]);
  await until('the two others to serve', async () => {
    const { brokers } = await ours.admin.describeCluster();
    return (
      brokers.length === 3 && brokers.every(({ id, fenced }) => fenced === (id === controllerId))
    );
  });
  await ours.cluster.restart((controllerId % 3) + 1);
  await ours.admin.createTopic({ topic, partitions: 1, replicationFactor: 2 });
  expect(await ours.relevo.producer().send({ topic, value: 'a' })).toMatchObject({ offset: 0 });
});

test("the logs of one broker are not reported as another's", async () => {
  const { cluster, admin } = await start(3);
  await cluster.kill(3);
  await divert(cluster.bootstrap[2], cluster.bootstrap[0]);
  const [, , third] = await admin.describeLogDirs();
  expect(third?.error?.message).toContain('node 1 answers there');
});

test('a mirror leaves the wrong broker of its source', async () => {
  const [source, target] = await Promise.all([start(2), start(1)]);
  const [first, second = ''] = source.cluster.kafkaBootstrap;
  await source.admin.createTopic({ topic, partitions: 2, replicationFactor: 1 });
  const producer = source.relevo.producer();
  const copies = async (count: number): Promise<void> => {
    for (const partition of [0, 1]) await producer.send({ topic, partition, value: 'a' });
    await until('the copy', async () =>
      (await target.admin.listOffsets({ topic })).every(({ offset }) => offset === count),
    );
  };
  const definition = { source: { bootstrap: [second] }, options: { topics: [topic] } };
  await target.admin.mirrors.create('old', definition);
  await copies(1);

  await source.cluster.kill(2);
  const diversion = await divert(second, first);
  // A mirror that resumes starts from its bootstrap address.
  const connected = once(diversion, 'connection');
  await target.cluster.restart(1);
  await connected;
  await target.admin.mirrors.status('old');
  diversion.close();
  await source.cluster.restart(2);
  await copies(2);
});
