/** Three brokers of Apache Kafka, with a second listener for TLS and SCRAM. */
import { readFileSync } from 'node:fs';
import { DescribeQuorumApi } from '@relevo/kafka-protocol/gen/apis';
import { freePorts } from '../../lib/ports.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { installKafka } from '../kafka.ts';
import { RETENTION, ask, createUser, type Site } from './site.ts';

const IDS = [1, 2, 3];
const QUORUM = {
  topics: [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }],
};
const FENCING = /Fencing broker \d+ .*timed out/g;

/** Returns undefined if Kafka cannot be installed. */
export async function startKafkaSite(): Promise<Site | undefined> {
  const { settings, write, tls } = await secureFiles();
  const pems = [settings['ssl.key.location'], settings['ssl.certificate.location']];
  const kafka = installKafka([
    ...Object.entries(RETENTION).map((pair) => pair.join('=')),
    'log.initial.task.delay.ms=1000',
    'ssl.keystore.type=PEM',
    `ssl.keystore.location=${write('keys.pem', pems.map((file) => readFileSync(file, 'utf8')).join('\n'))}`,
    'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL',
    'sasl.enabled.mechanisms=SCRAM-SHA-256',
    'listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;',
  ]);
  if (kafka === undefined) return undefined;
  const secure = (await freePorts(IDS.length)).map((port) => `127.0.0.1:${port}`);
  await kafka.start(IDS.length, {
    listeners: secure.map((address) => `SASL_SSL://${address}`),
    sharesSession: true,
  });
  const plain = kafka.bootstrap.split(',');
  const epochAt = (address: string): Promise<number> =>
    until(`the controller's epoch at ${address}`, async () => {
      const [{ errorCode, leaderEpoch }] = (await ask(address, DescribeQuorumApi, QUORUM)).topics[0]
        .partitions;
      return errorCode === 0 && leaderEpoch;
    });
  const site: Site = {
    pids: IDS.flatMap((id) => kafka.broker(id).pid() ?? []),
    ca: tls.ca,
    addresses: (_, isSecure = false) => (isSecure ? secure : plain),
    incidents: async () => ({
      elections: Math.max(...(await Promise.all(plain.map(epochAt)))),
      fencings: IDS.flatMap((id) => kafka.logText(id).match(FENCING) ?? []).length,
    }),
    end: () => kafka.stop(),
  };
  await createUser(site);
  return site;
}
