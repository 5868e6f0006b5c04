/** The recipes of docs/reference/kafka-tools.md, with three brokers. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { readTopic } from '@relevo/connect/verify';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import { freePorts } from '../lib/ports.ts';
import { installed, librariesOf } from './install.ts';
import { Java, START_MS } from './java.ts';

let cluster: TestCluster, relevo: Relevo, addresses: Record<string, string>;

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: { 'group.initial.rebalance.delay.ms': 0 } });
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  addresses = { 'localhost:9092': cluster.kafka };
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

function recipe(what: string, name: string, pom: string, run: (java: Java) => Promise<void>): void {
  const found = installed(name, librariesOf(pom));
  test(what, { timeout: 2 * START_MS }, ({ skip }) =>
    'missing' in found ? skip(found.missing) : run(new Java(found.command, cluster.directory)),
  );
}

async function write(topic: string, words: string[]): Promise<void> {
  await relevo.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
  await relevo.producer().send(words.map((word) => ({ topic, key: word, value: word })));
}

const read = (java: Java, topic: string, count: number): Promise<string[]> =>
  java.until(`${count} records in ${topic}`, async () => {
    const lines = [];
    for await (const batch of readTopic(relevo, topic, AbortSignal.timeout(START_MS)))
      lines.push(...batch.map(({ key, value }) => `${String(key ?? '')}${String(value)}`));
    return lines.length >= count && lines.toSorted((a, b) => a.localeCompare(b));
  });

recipe('Spring Cloud Stream maps a topic, and commits', 'Spring', 'spring.xml', async (java) => {
  await write('words', ['one', 'two']);
  java.fromPage('application.properties', addresses);
  await java.compile(java.fromPage('Shout.java'));
  java.start('demo.Shout');
  expect(await read(java, 'loud-words', 2)).toEqual(['ONE', 'TWO']);
  await java.until(
    'the commit',
    async () => (await relevo.admin.describeGroup('shouters')).partitions[0].offset === 2,
  );
});

recipe(
  'Kafka Connect copies a file through a topic',
  'MirrorMaker',
  'mirror-maker.xml',
  async (java) => {
    const rest = `127.0.0.1:${(await freePorts(1))[0]}`;
    const all = { ...addresses, 'localhost:8083': rest };
    await relevo.admin.createTopic({ topic: 'lines', partitions: 1 });
    java.write('in.txt', 'one\ntwo\n');
    java.start(
      'org.apache.kafka.connect.cli.ConnectDistributed',
      java.fromPage('worker.properties', all),
    );
    await java.until('the worker', async () => (await fetch(`http://${rest}/health`)).ok);
    const script = java.fromPage('connectors.sh', all);
    // The worker refuses a change during a rebalance.
    await java.until('the connectors', () =>
      execFileSync('sh', ['-e', script], { cwd: java.directory, stdio: 'pipe' }),
    );
    expect(await read(java, 'lines', 2)).toEqual(['one', 'two']);
    await java.until(
      'the copy',
      () => readFileSync(join(java.directory, 'out.txt'), 'utf8') === 'one\ntwo\n',
    );
  },
);

recipe('Spark counts keys, and updates the counts', 'Spark', 'spark.xml', async (java) => {
  await write('views', ['a', 'b', 'a']);
  await java.compile(java.fromPage('Counts.java', addresses));
  const local = [
    'master=local',
    'ui.enabled=false',
    'driver.host=127.0.0.1',
    'sql.shuffle.partitions=1',
    'local.dir=.',
  ];
  java.start(
    '--add-opens=java.base/sun.nio.ch=ALL-UNNAMED',
    ...local.map((each) => `-Dspark.${each}`),
    'demo.Counts',
  );
  expect(await read(java, 'view-counts', 2)).toEqual(['a2', 'b1']);
  await write('views', ['a']);
  expect(await read(java, 'view-counts', 3)).toEqual(['a2', 'a3', 'b1']);
});
