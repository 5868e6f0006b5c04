/** The mistakes that a user can make with the source of a mirror. Relevo and Kafka must give the same errors. */
import { dirname, join } from 'node:path';
import { inspect } from 'node:util';
import { NO_PRODUCER_EPOCH, NO_PRODUCER_ID } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import { produceRequest, topicProduceData } from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { crc32c } from '@relevo/runtime/crc32c';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import type { KafkaConnection } from '../../lib/kafka-connection.ts';
import { freePorts } from '../../lib/ports.ts';
import { BROKER, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';

export const PASSWORD = 'swordfish-of-ann';
const OPERATIONS = { read: 3, describe: 8, describeConfigs: 10 };

type Properties = Readonly<Record<string, string>>;
type Stage = Awaited<ReturnType<typeof mirrorStage>>;

/** Starts the target. `sourceCa` is a file. Default: the CA of `files`. */
export async function mirrorStage(sourceCa?: string) {
  const files = await secureFiles();
  const identity = await createCertificate(BROKER, files.authority);
  /** It collects what the commands print, and what the target logs. */
  const shown: string[] = [];
  const log = (...line: unknown[]): Logger => {
    shown.push(inspect(line, { depth: 9 }));
    return { debug: log, info: log, warn: log, error: log, child: log };
  };
  const ca = files.settings['ssl.ca.location'];
  const directory = join(dirname(ca), 'target');
  const target = await startCluster({ brokers: 1, directory, secure: true, logger: log() });
  onTestFinished(() => target.stop());
  const client = await Relevo.connect({ bootstrap: target.bootstrap, ...target.credentials });
  onTestFinished(() => client.close());
  const { admin } = client;
  const env = {
    RELEVO_BOOTSTRAP: target.bootstrap.join(),
    RELEVO_USER: 'admin',
    RELEVO_PASSWORD_FILE: files.write('password', target.credentials.sasl?.password ?? ''),
    RELEVO_CA: target.caFile ?? '',
  };
  const run = async (...argv: string[]) => {
    const { exitCode, stdout, stderr } = await relevo(argv, { env });
    shown.push(stdout + stderr);
    return { exitCode, stdout, stderr, text: stdout + stderr };
  };
  const right = {
    'security.protocol': 'SASL_SSL',
    'sasl.mechanism': 'SCRAM-SHA-512',
    'sasl.username': 'ann',
    'sasl.password': PASSWORD,
    'ssl.truststore.location': sourceCa ?? ca,
  };
  const create = (
    from: string,
    changes: Properties,
    topic = 'orders',
    groups = ['--groups', 'billing'],
  ) => {
    const lines = Object.entries({ ...right, ...changes }).map((one) => one.join('='));
    const file = files.write('client.properties', lines.join('\n'));
    return run(
      'mirror',
      'create',
      'old',
      '--from',
      from,
      '--topics',
      topic,
      ...groups,
      '--command-config',
      file,
    );
  };
  const copied = async (end: number) => {
    const isThere = async () => {
      const status = await admin.mirrors.status('old');
      shown.push(JSON.stringify(status));
      return status.topics[0]?.partitions[0]?.endOffset === end;
    };
    await until('the copy', isThere, {
      everyMs: 100,
      deadlineMs: 20_000,
      state: () => shown.at(-1),
    });
  };
  return {
    files,
    identity,
    target,
    directory,
    admin,
    shown,
    run,
    create,
    copied,
    refuses: async (why: RegExp, ...what: Parameters<typeof create>) => {
      const { exitCode, text } = await create(...what);
      expect.soft(text.match(new RegExp(why, 'g')), `${why} in ${text}`).toHaveLength(1);
      expect(exitCode).not.toBe(0);
      expect(await admin.mirrors.list()).toEqual([]);
      expect((await admin.listTopics()).filter(({ topic }) => !topic.startsWith('__'))).toEqual([]);
    },
    copies: async (from: string, changes: Properties) => {
      const startMs = performance.now();
      const { exitCode, text } = await create(from, changes);
      expect(performance.now() - startMs, 'no request times out').toBeLessThan(15_000);
      expect(exitCode, text).toBe(0);
      await copied(1);
      await admin.mirrors.delete('old', { deleteTopics: true });
    },
  };
}

/** Creates `orders` with one record, and three topics on which ann lacks a right. Of the groups, she may describe `billing`. */
export async function fill(source: KafkaConnection): Promise<void> {
  const { read, describe, describeConfigs } = OPERATIONS;
  const rights = Object.entries({
    hidden: [],
    unread: [describe, describeConfigs],
    opaque: [read],
    orders: [read, describeConfigs],
  });
  const creations = rights.flatMap(([resourceName, operations]) =>
    operations.map((operation) => ({
      resourceType: 2,
      resourceName,
      resourcePatternType: 3,
      principal: 'User:ann',
      host: '*',
      operation,
      permissionType: 3,
    })),
  );
  creations.push({ ...creations[0], resourceType: 3, resourceName: 'billing' });
  await source.call(apis.CreateAclsApi, { creations }, 2);
  const topics = rights.map(([name]) =>
    creatableTopic({ name, numPartitions: 1, replicationFactor: 1 }),
  );
  await source.call(apis.CreateTopicsApi, createTopicsRequest({ topics }), 5);
  for (const { name } of topics) await write(source, name);
}

export async function write(source: KafkaConnection, name: string, value = 'paid'): Promise<void> {
  const builder = new BatchBuilder();
  builder.append(null, value, NO_HEADERS, Date.now());
  const producer = {
    producerId: NO_PRODUCER_ID,
    producerEpoch: NO_PRODUCER_EPOCH,
    baseSequence: -1,
  };
  const partitionData = [{ index: 0, records: builder.build(producer, crc32c) }];
  const request = produceRequest({
    acks: -1,
    timeoutMs: 30_000,
    topicData: [topicProduceData({ name, partitionData })],
  });
  await until('a leader', async () => {
    const { responses } = await source.call(apis.ProduceApi, request, 8);
    return responses[0].partitionResponses[0].errorCode === 0;
  });
}

/** `from` is a SASL_SSL listener with PLAIN and SCRAM-SHA-512. */
export async function tryMistakes({ refuses, copies, files }: Stage, from: string): Promise<void> {
  const dead = `127.0.0.1:${(await freePorts(1))[0]}`;
  // This is the same address, in a form that the certificate does not have.
  const otherName = from.replace('127.0.0.1', '127.1');
  const otherCa = files.write('other.pem', (await createCertificate({ subject: 'CN=other' })).cert);
  await refuses(/host:port/, '127.0.0.1', {});
  await refuses(/cannot connect to .*ECONNREFUSED/, dead, {});
  await refuses(/needs TLS/, from, { 'security.protocol': 'SASL_PLAINTEXT' });
  await refuses(/needs SASL/, from, { 'security.protocol': 'SSL' });
  await refuses(/not trusted/, from, { 'ssl.truststore.location': otherCa });
  await refuses(/not trusted/, from, {
    'ssl.truststore.location': '',
    'ssl.endpoint.identification.algorithm': '',
  });
  await refuses(/another host name/, otherName, {});
  await refuses(/does not offer SCRAM-SHA-256; .*PLAIN/, from, {
    'sasl.mechanism': 'SCRAM-SHA-256',
  });
  for (const mechanism of ['PLAIN', 'SCRAM-SHA-512']) {
    const login = { 'sasl.mechanism': mechanism, 'sasl.password': `${PASSWORD}!` };
    await refuses(/refuses the .* login of "ann"/, `${dead},${from}`, login);
  }
  await refuses(/right Describe\b/, from, {}, 'hidden');
  await refuses(/unread.*right Read/, from, {}, 'unread');
  await refuses(/opaque.*DescribeConfigs/, from, {}, 'opaque');
  await refuses(/may describe no group/, from, {}, 'orders', []);
  await refuses(/may not describe.*: payroll\b/, from, {}, 'orders', [
    '--groups',
    'billing,payroll',
  ]);
  await copies(`${dead},${otherName}`, {
    'sasl.mechanism': 'PLAIN',
    'ssl.endpoint.identification.algorithm': '',
  });
}
