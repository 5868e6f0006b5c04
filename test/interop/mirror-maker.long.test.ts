/** MirrorMaker 2 copies a topic from Apache Kafka to three brokers. */
import { createHash, randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { LineProcess } from '../lib/line-process.ts';
import { freePorts } from '../lib/ports.ts';
import { until } from '../lib/wait.ts';
import { JAVA } from './clients.ts';
import { installed, librariesOf } from './install.ts';
import type { Command } from './install.ts';
import { Program } from './program.ts';
import type { PlainRecord } from './program.ts';
import { withCluster } from './suite.ts';

const LIMIT = 10 * 2 ** 20;
const CONFIG = {
  'cleanup.policy': 'compact',
  'retention.ms': '-1',
  'max.message.bytes': String(LIMIT),
};
/** Kafka and MirrorMaker start slowly on a busy machine. */
const START_MS = 180_000;

const libraries = installed('MirrorMaker', librariesOf('mirror-maker.xml'));
const client = installed(JAVA.name, JAVA.installation);

withCluster([JAVA], (stage) => {
  const what = 'MirrorMaker 2 copies a compacted topic with its settings and records of 10 MiB';
  test(what, { timeout: 3 * START_MS }, async ({ skip }) => {
    if ('missing' in libraries) return skip(libraries.missing);
    if ('missing' in client) return skip(client.missing);
    const { cluster, relevo } = stage();
    const java = new Java(libraries.command, cluster.directory);
    const kafka = await startKafka(java, cluster.directory);
    const roomy: Command = ['env', '_JAVA_OPTIONS=-Xmx512m', ...client.command];
    const [source, target] = [new Program(roomy, kafka), new Program(roomy, cluster.kafka)];
    for (const program of [source, target]) onTestFinished(() => program.kill());
    const topic = 'documents';
    await source.ask('createTopic', { topic, partitions: 1, replicas: 1, config: CONFIG });
    const records = [LIMIT - 1024, 4, LIMIT - 1024, LIMIT - 1024].map((size, at) => ({
      ...{ partition: 0, key: `k${at}`, value: randomBytes(size / 2).toString('hex') },
    }));
    for (const record of records) await source.ask('produce', { topic, records: [record] });

    java.start('org.apache.kafka.connect.mirror.MirrorMaker', {
      clusters: 'kafka,relevo',
      'kafka.bootstrap.servers': kafka,
      'relevo.bootstrap.servers': cluster.kafka,
      'kafka->relevo.enabled': true,
      'kafka->relevo.topics': topic,
      'relevo->kafka.emit.heartbeats.enabled': false,
      'relevo.producer.max.request.size': 2 * LIMIT,
      'replication.factor': 3,
      'offset-syncs.topic.location': 'target',
    });
    const copy = `kafka.${topic}`;
    await until(
      'the copy',
      async () => (await relevo.admin.listOffsets({ topic: copy, at: 'latest' }))[0]?.offset === 4,
      { deadlineMs: START_MS, everyMs: 500, state: () => java.errors },
    );
    expect(await target.ask('getConfig', { topic: copy })).toMatchObject(CONFIG);
    expect((await relevo.admin.describeTopic(copy)).partitions[0]?.replicas).toHaveLength(3);
    const read = await target.ask('read', { topic: copy, partition: 0, offset: 0, count: 4 });
    expect(read.map(digestOf)).toEqual(records.map(digestOf));
    expect((await stage().read(copy, 4)).map(digestOf)).toEqual(records.map(digestOf));
  });
});

const digestOf = ({ key, value }: PlainRecord): string =>
  createHash('sha256').update(`${key} ${value}`).digest('hex');

/** Runs classes whose last argument is a file with settings, until the test ends. */
class Java {
  /** The end of their logs. */
  errors = '';
  readonly #command: Command;
  readonly #directory: string;

  constructor(command: Command, directory: string) {
    this.#command = command;
    this.#directory = directory;
  }

  start(main: string, settings: Readonly<Record<string, unknown>>, ...args: string[]): LineProcess {
    const file = join(this.#directory, `${main}.properties`);
    const lines = Object.entries(settings).map(([name, value]) => `${name}=${String(value)}\n`);
    writeFileSync(file, lines.join(''));
    const [program, ...options] = this.#command;
    const keep = (text: string): void => void (this.errors = (this.errors + text).slice(-5000));
    const quiet = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn';
    const started = new LineProcess(program, [...options, quiet, main, ...args, file], {
      ...{ onErrors: keep, onLine: keep },
    });
    onTestFinished(() => {
      started.signal('SIGKILL');
      return started.ended();
    });
    return started;
  }
}

/** Returns the address of its only broker. */
async function startKafka(java: Java, directory: string): Promise<string> {
  const [broker = '', controller] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const settings = {
    'process.roles': 'broker,controller',
    'node.id': 1,
    'controller.quorum.voters': `1@${controller}`,
    listeners: `PLAINTEXT://${broker},CONTROLLER://${controller}`,
    'controller.listener.names': 'CONTROLLER',
    'log.dirs': join(directory, 'kafka'),
    'offsets.topic.replication.factor': 1,
  };
  const format = ['format', '--cluster-id', 'MkU3OEVBNTcwNTJENDM2Qk', '--config'];
  await java.start('kafka.tools.StorageTool', settings, ...format).ended();
  java.start('kafka.Kafka', settings);
  const patience = { deadlineMs: START_MS, everyMs: 200, state: () => java.errors };
  (await until('Kafka', () => KafkaConnection.open(broker), patience)).close();
  return broker;
}
