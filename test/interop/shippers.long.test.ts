/** syslog-ng ships the lines of a log file: to the Kafka port while their leader is killed, and over HTTP. */
import { appendFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import { API, clientOf, readAll } from '../lib/http.ts';
import { LineProcess } from '../lib/line-process.ts';
import { realInput } from '../lib/real-input.ts';
import { pause, until } from '../lib/wait.ts';
import { required, unpackedDebian } from './install.ts';

const LINES_PER_WRITE = 20;
const WRITE_EVERY_MS = 10;

const [root] = required(
  'syslog-ng',
  unpackedDebian(
    '.',
    ...['syslog-ng-core', 'syslog-ng-mod-rdkafka', 'librdkafka1', 'syslog-ng-mod-http', 'libcurl4'],
    ...['libglib2.0-0', 'libivykis0', 'libjson-c5', 'libnet1', 'libpcre3', 'libwrap0'],
  ),
);

/** Ships `file` to `destination`. Returns a function that gives its log so far. */
function startSyslogNg(cluster: TestCluster, file: string, destination: string) {
  const own = join(root, 'usr/lib/syslog-ng');
  const version = readdirSync(own).find((name) => /^\d/.test(name)) ?? '';
  const libraries = ['lib', 'usr/lib'].flatMap((folder) =>
    readdirSync(join(root, folder)).map((name) => join(root, folder, name)),
  );
  const inCluster = (name: string): string => join(cluster.directory, `syslog-ng.${name}`);
  writeFileSync(
    inCluster('conf'),
    `@version: ${version}
    log {
      source { file("${file}" flags(no-parse) follow-freq(0.05)); };
      destination { ${destination}; };
      flags(flow-control);
    };\n`,
  );
  let log = '';
  const program = new LineProcess(
    'env',
    [
      `LD_LIBRARY_PATH=${libraries.join(':')}`,
      'no_proxy=*',
      join(root, 'usr/sbin/syslog-ng'),
      ...['--foreground', '--stderr', '--no-caps', `--module-path=${join(own, version)}`],
      ...[`--cfgfile=${inCluster('conf')}`, `--persist-file=${inCluster('persist')}`],
      ...[`--pidfile=${inCluster('pid')}`, `--control=${inCluster('ctl')}`],
    ],
    { onErrors: (text) => (log += text) },
  );
  onTestFinished(() => {
    program.signal('SIGKILL');
    return program.ended();
  });
  return () => log;
}

/** Numbered, so that a repeated line shows. syslog-ng drops the CR at the end of a line. */
const LINES = realInput({ isText: true })
  .flatMap(({ lines }) => lines)
  .map((line, at) => `${at} ${line.toString()}`);
const WANTED = LINES.map((line) => line.replace(/\r$/, ''));

/** Returns the values that a consumer has read once each line has arrived. */
async function shipDuringFailover(properties: string): Promise<string[]> {
  const topic = 'logs';
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.destroy());
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  await relevo.admin.createTopic({ topic, partitions: 1 });
  const file = join(cluster.directory, 'application.log');
  writeFileSync(file, '');
  const log = startSyslogNg(
    cluster,
    file,
    `kafka-c(bootstrap-servers("${cluster.kafka}") topic("${topic}") message("$MESSAGE") ${properties})`,
  );

  const endOffset = async (): Promise<number> =>
    (await relevo.admin.listOffsets({ topic, at: 'latest' }))[0].offset;
  const write = async (from: number, to: number): Promise<void> => {
    for (let at = from; at < to; at += LINES_PER_WRITE) {
      const lines = LINES.slice(at, Math.min(to, at + LINES_PER_WRITE));
      appendFileSync(file, `${lines.join('\n')}\n`);
      await pause(WRITE_EVERY_MS);
    }
  };
  const third = Math.floor(LINES.length / 3);
  await write(0, third);
  await until('the first lines', async () => (await endOffset()) > 0, { state: log });
  const leader = cluster.broker((await relevo.admin.describeTopic(topic)).partitions[0].leader);
  // A frozen leader first collects requests, so some are surely unanswered when it dies.
  leader.signal('SIGSTOP');
  await write(third, 2 * third);
  await leader.kill();
  await write(2 * third, LINES.length);

  const values: string[] = [];
  const consumer = relevo.consumer({ topics: [topic], from: 'earliest' });
  const reading = (async () => {
    for await (const { value } of consumer) values.push(String(value));
  })();
  const hasAll = async () =>
    new Set(values).size >= LINES.length && values.length === (await endOffset());
  await until('all lines', hasAll, { everyMs: 200, state: () => [values.length, log()] });
  await consumer.close();
  await reading;
  return values;
}

test('with its defaults, syslog-ng loses no line', async () => {
  const values = await shipDuringFailover('');
  expect([...new Set(values)].toSorted()).toEqual(WANTED.toSorted());
});

test('with idempotence, each line arrives once and in order', async () => {
  expect(await shipDuringFailover('config("enable.idempotence" => "true")')).toEqual(WANTED);
});

test('over HTTP, each line of JSON in a batch becomes a record', async () => {
  const cluster = await TestCluster.start({ settings: API });
  onTestFinished(() => cluster.destroy());
  const api = clientOf(cluster);
  await api.ok('POST /v1/topics', { name: 'logs', partitions: 1 });
  const file = join(cluster.directory, 'application.log');
  writeFileSync(file, `${LINES.join('\n')}\n`);
  const url = `http://${cluster.broker(1).httpAddress}/v1/topics/logs/records?split=lines`;
  const log = startSyslogNg(
    cluster,
    file,
    `http(url("${url}") body("$(format-json message=$MESSAGE)") batch-lines(100) batch-timeout(100))`,
  );
  const values = async () => (await readAll(api, 'logs')).map(({ value }) => value);
  const isOver = async () =>
    log().includes('status_code') || (await values()).length >= LINES.length;
  await until('all lines, or a refusal', isOver, { everyMs: 200, state: log });
  expect(log()).not.toContain('status_code');
  expect(await values()).toEqual(WANTED.map((message) => ({ message })));
});
