/** The two moves from Apache Kafka to three brokers in docs/start/coming-from-kafka.md and docs/reference/kafka-tools.md. */
import { createHash, randomBytes } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../packages/cli/test/host.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { runManualsCommands } from '../lib/mirror-manual.ts';
import { freePorts } from '../lib/ports.ts';
import { JAVA } from './clients.ts';
import { installed, librariesOf } from './install.ts';
import type { Command } from './install.ts';
import { Java, START_MS } from './java.ts';
import { Program } from './program.ts';
import type { PlainRecord } from './program.ts';
import { withCluster } from './suite.ts';

const LIMIT = 10 * 2 ** 20;
const CONFIG = {
  'cleanup.policy': 'compact',
  'retention.ms': '-1',
  'max.message.bytes': String(LIMIT),
};

const libraries = installed('MirrorMaker', librariesOf('mirror-maker.xml'));
const client = installed(JAVA.name, JAVA.installation);

withCluster([JAVA], (stage) => {
  test("the manual's four commands keep every offset", { timeout: START_MS }, async ({ skip }) => {
    if ('missing' in libraries) return skip(libraries.missing);
    if ('missing' in client) return skip(client.missing);
    const { cluster } = stage();
    const kafka = await startKafka(new Java(libraries.command, cluster.directory));
    const [source, target] = [kafka, cluster.kafka].map((at) => new Program(client.command, at));
    for (const program of [source, target]) onTestFinished(() => program.kill());
    const topic = 'shop.orders';
    await source.ask('createTopic', { topic, partitions: 1, replicas: 1 });
    for (const value of ['aborted', 'first']) {
      await source.ask('beginTransaction', { id: 'shop', ...order(value), topic });
      await source.ask('endTransaction', { id: 'shop', commits: value === 'first' });
    }
    const bootstrap = String(cluster.bootstrap);
    expect(await runManualsCommands(kafka, bootstrap)).toEqual([
      expect.stringContaining('created mirror old'),
      expect.stringContaining('100%  lag 0'),
      expect.stringMatching(/^equal: /),
      expect.stringContaining('would promote 1 topic'),
    ]);
    const run = (line: string) => command([...line.split(' '), '--bootstrap', bootstrap]);
    expect(await run('mirror promote old --execute')).toMatchObject({ exitCode: 0 });
    await target.ask('produce', { ...order('after'), topic });
    expect((await run(`consume ${topic} --format %o=%v,`)).stdout).toBe('2=first,4=after,');
  });

  const what = 'MirrorMaker 2 moves settings, records of 10 MiB, committed transactions and groups';
  test(what, { timeout: 3 * START_MS }, async ({ skip }) => {
    if ('missing' in libraries) return skip(libraries.missing);
    if ('missing' in client) return skip(client.missing);
    const { cluster, relevo } = stage();
    const java = new Java(libraries.command, cluster.directory);
    const kafka = await startKafka(java);
    const roomy: Command = ['env', '_JAVA_OPTIONS=-Xmx512m', ...client.command];
    const [source, target] = [new Program(roomy, kafka), new Program(roomy, cluster.kafka)];
    for (const program of [source, target]) onTestFinished(() => program.kill());
    const topic = 'documents';
    await source.ask('createTopic', { topic, partitions: 1, replicas: 1, config: CONFIG });
    const records = [LIMIT - 1024, 4, LIMIT - 1024, LIMIT - 1024].map((size, at) => ({
      partition: 0,
      key: `k${at}`,
      value: randomBytes(size / 2).toString('hex'),
    }));
    for (const record of records) await source.ask('produce', { topic, records: [record] });

    const orders = { topic: 'orders' };
    await source.ask('createTopic', { ...orders, partitions: 1, replicas: 1 });
    for (const value of ['aborted', 'first']) {
      await source.ask('beginTransaction', { id: 'shop', ...order(value) });
      await source.ask('endTransaction', { id: 'shop', commits: value === 'first' });
    }
    const next = async (program: Program): Promise<unknown[]> => {
      await program.ask('join', { ...orders, group: 'billing', protocol: 'eager' });
      const polled = await java.until('an order', async () => {
        const answer = await program.ask('poll', { ms: 1000 });
        return answer.records.length > 0 && answer.records;
      });
      await program.ask('poll', { ms: 1 });
      await program.ask('leave', {});
      return polled.map(({ value }) => value);
    };
    expect(await next(source)).toContain('first');

    const addresses = { 'old-kafka:9092': kafka, 'localhost:9092': cluster.kafka };
    const mirror = java.start(
      'org.apache.kafka.connect.mirror.MirrorMaker',
      java.fromPage('mirror.properties', addresses),
    );
    await java.until(
      'the copy',
      async () => (await relevo.admin.listOffsets({ topic }))[0]?.offset === 4,
    );
    await source.ask('produce', order('during'));
    expect(await next(source)).toEqual(['during']);
    await java.until('the group to have no lag', async () => {
      const [{ offset, lag }] = (await relevo.admin.describeGroup('billing')).partitions;
      return offset >= 2 && lag === 0;
    });
    mirror.signal('SIGKILL');
    await target.ask('produce', order('after'));
    expect(await next(target)).toEqual(['after']);
    expect((await stage().read('orders', 3)).map(({ value }) => value)).toEqual([
      'first',
      'during',
      'after',
    ]);

    expect(await target.ask('getConfig', { topic })).toMatchObject(CONFIG);
    expect((await relevo.admin.describeTopic(topic)).partitions[0]?.replicas).toHaveLength(3);
    const read = await target.ask('read', { topic, partition: 0, offset: 0, count: 4 });
    expect(read.map(digestOf)).toEqual(records.map(digestOf));
    expect((await stage().read(topic, 4)).map(digestOf)).toEqual(records.map(digestOf));
  });
});

const digestOf = ({ key, value }: PlainRecord): string =>
  createHash('sha256').update(`${key} ${value}`).digest('hex');

const order = (value: string) => ({
  topic: 'orders',
  records: [{ partition: 0, key: null, value }],
});

/** Returns the address of its only broker. */
async function startKafka(java: Java): Promise<string> {
  const [broker = '', controller] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const settings = {
    'process.roles': 'broker,controller',
    'node.id': 1,
    'controller.quorum.voters': `1@${controller}`,
    listeners: `PLAINTEXT://${broker},CONTROLLER://${controller}`,
    'controller.listener.names': 'CONTROLLER',
    'log.dirs': 'kafka',
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.min.isr': 1,
    'transaction.state.log.num.partitions': 1,
    'group.initial.rebalance.delay.ms': 0,
  };
  const file = java.write(
    'kafka.properties',
    Object.entries(settings)
      .map((pair) => pair.join('='))
      .join('\n'),
  );
  const format = ['format', '--cluster-id', 'MkU3OEVBNTcwNTJENDM2Qk', '--config'];
  await java.start('kafka.tools.StorageTool', ...format, file).ended();
  java.start('kafka.Kafka', file);
  (await java.until('Kafka', () => KafkaConnection.open(broker))).close();
  return broker;
}
