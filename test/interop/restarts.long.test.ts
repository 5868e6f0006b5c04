/** Programs that keep running while the whole cluster is stopped and started. */
import { rmSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { pause } from '../lib/wait.ts';
import { CONFLUENT_KAFKA, JAVA, KAFKAJS, SARAMA } from './clients.ts';
import { withCluster } from './suite.ts';

/** A quorum is missing for so long that a new consumer asks the broker that is there. */
const ALONE_MS = 3000;

withCluster([JAVA], (stage) => {
  test('lists the topics while all brokers start', async () => {
    const { cluster, program } = stage();
    const topic = await stage().newTopic();
    expect(await program.ask('topicsOfConsumer', {})).toContain(topic);
    await Promise.all(cluster.brokers.map((broker) => broker.kill()));
    cluster.broker(1).start();
    const starting = pause(ALONE_MS).then(() => [2, 3].map((id) => cluster.broker(id).start()));
    const [listed] = await Promise.all([program.ask('topicsOfConsumer', {}), starting]);
    expect(listed).toContain(topic);
  });
});

withCluster([JAVA, CONFLUENT_KAFKA, KAFKAJS, SARAMA], (stage) => {
  test('goes on writing, idempotently, when an empty cluster replaces its own', async () => {
    const { cluster, program } = stage();
    const topic = await stage().newTopic();
    const records = [{ partition: 0, key: null, value: 'once' }];
    await program.ask('produce', { topic, records, idempotent: true });
    await Promise.all(cluster.brokers.map((broker) => broker.kill()));
    for (const broker of cluster.brokers) {
      rmSync(broker.directory, { recursive: true });
      broker.start();
    }
    await cluster.ready();
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    onTestFinished(() => relevo.close());
    // The producer may have asked for the topic already, which creates it.
    await relevo.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
    await program.ask('produce', { topic, records, idempotent: true });
    const [first] = await relevo.admin.listOffsets({ topic, at: 'latest' });
    expect(first).toMatchObject({ partition: 0, offset: 1 });
  });
});
