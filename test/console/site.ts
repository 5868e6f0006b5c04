/** Three brokers that serve the console, and ways to fill them. */
import { Relevo, type ProducerRecord } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, type ClusterOptions } from '../lib/cluster.ts';
import { WITH_MQTT } from '../lib/mqtt-ports.ts';
import { ADMIN, secureFiles } from '../lib/secure-files.ts';
import { until } from '../lib/wait.ts';

export type Site = Awaited<ReturnType<typeof startSite>>;

export async function startSite({
  isSecure = false,
  hasMqtt = false,
  settings,
}: { isSecure?: boolean; hasMqtt?: boolean; settings?: ClusterOptions['settings'] } = {}) {
  const files = isSecure ? await secureFiles() : undefined;
  const security = files && {
    ...files.settings,
    'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL',
  };
  const cluster = await TestCluster.create({
    ...(hasMqtt && WITH_MQTT),
    settings: { ...LONG_TIMEOUTS, 'http.api': true, ...security, ...settings },
  });
  for (const broker of cluster.brokers) broker.start();
  const relevo = await until('a connection', () =>
    Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent', ...files?.admin }),
  );
  await until(
    'three brokers',
    async () =>
      (await relevo.admin.describeCluster()).brokers.filter(({ fenced }) => !fenced).length === 3,
  );
  const producer = relevo.producer();
  return {
    cluster,
    relevo,
    producer,
    mqttLogin: files && { ...files.tls, ...ADMIN },
    url: (id = 1) => `${isSecure ? 'https' : 'http'}://${cluster.broker(id).httpAddress}`,

    async fill(topic: string, records: readonly Omit<ProducerRecord, 'topic'>[], partitions = 1) {
      await relevo.admin.createTopic({ topic, partitions });
      await Promise.all(records.map((record) => producer.send({ topic, ...record })));
    },

    /** Gives a group without members an offset in each partition. */
    commit: (group: string, topic: string, offset: number) =>
      relevo.admin.resetGroupOffsets({ group, topics: [{ topic }], to: { offset }, execute: true }),

    /** Rejects one job for each error, into the topic TOPIC-failed. */
    async reject(group: string, topic: string, errors: readonly string[]) {
      const deadLetterTopic = `${topic}-failed`;
      await relevo.admin.createTopic({ topic: deadLetterTopic, partitions: 1 });
      const left = [...errors];
      for await (const job of relevo.queue({ group, topics: [topic], deadLetterTopic })) {
        await job.reject(left.shift());
        if (left.length === 0) break;
      }
      await until(
        'the dead letters',
        async () =>
          (await relevo.admin.listOffsets({ topic: deadLetterTopic }))[0].offset >= errors.length,
      );
    },

    async stop() {
      await relevo.close();
      await cluster.destroy();
    },
  };
}
