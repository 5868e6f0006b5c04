/**
 * `npm run bench -- mirror [--only 100b,100b-lz4,1k,1k-lz4,memory] [--rounds N] [--quick] [--strict] [--json FILE]`
 *
 * A mirror and MirrorMaker 2 take turns to copy the same backlog from one broker of Kafka into the same three brokers of Relevo.
 * A record counts when all three replicas have synced it. MirrorMaker's connector runs in a standalone worker that stays warm, and
 * its clock starts when a twentieth has arrived. The mirror has fetched much more by then, so its clock starts before `create`.
 *
 * `memory` compares the peak resident memory of new brokers after one long backlog and after ten that are a tenth as long. Both
 * sides then have copied equally much, and are equally warm.
 *
 * Kafka needs Java and Maven. A missed bar is only a failure with --strict. --quick runs one row, without MirrorMaker.
 */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, nowMs } from '../lib/cluster.ts';
import { chosen, countOf } from '../lib/command.ts';
import type { Figures } from '../lib/figures.ts';
import { LineProcess } from '../lib/line-process.ts';
import { freePorts } from '../lib/ports.ts';
import { until } from '../lib/wait.ts';
import { atLeast, atMost, compared, shown, type Row } from './comparison.ts';
import { createTopic } from './kafka-admin.ts';
import { installKafka, kafkaClassPath, type KafkaCluster } from './kafka.ts';
import { withCpu } from './peers/cost.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    rounds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const SIZE = values.quick ? 0.01 : 1;
const PARTITIONS = 6;
const MAKER = 'MirrorMaker 2';
const BYTES = 'org.apache.kafka.connect.converters.ByteArrayConverter';

interface Backlog {
  readonly topic: string;
  readonly records: number;
  readonly bytes: number;
  readonly codec: string;
}

const ROWS = {
  '100b': { records: 2_000_000, bytes: 100, codec: 'none' },
  '100b-lz4': { records: 2_000_000, bytes: 100, codec: 'lz4' },
  '1k': { records: 500_000, bytes: 1024, codec: 'none' },
  '1k-lz4': { records: 600_000, bytes: 1024, codec: 'lz4' },
  memory: { records: 200_000, bytes: 1024, codec: 'none' },
};

type Target = Awaited<ReturnType<typeof startTarget>>;

export function run(): Promise<boolean> {
  const rows = chosen('row', values.only ?? (values.quick ? '1k-lz4' : undefined), ROWS);
  const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
  return compared(values, async (comparison) => {
    const kafka = installKafka([], { isQuick: values.quick });
    if (kafka === undefined) return false;
    const [target] = await Promise.all([startTarget(), kafka.start(1)]);
    const maker = values.quick ? undefined : await startMirrorMaker(kafka, target);
    const [rates, memory]: Row[][] = [[], []];
    for (const [name, size] of rows) {
      const backlog = { ...size, topic: name, records: size.records * SIZE };
      await fill(kafka, backlog);
      const runs = {
        Relevo: () => mirror(kafka, target, backlog),
        ...(maker && { [MAKER]: () => maker(backlog) }),
      };
      const bars = [atLeast(2, 'recordsPerS', MAKER), shown('cpuS', MAKER)];
      if (name === 'memory') memory.push(await memoryRow(kafka, backlog));
      else rates.push({ name, runs, bars });
    }
    await comparison.measure(rates, { rounds, warmUps: 1 });
    await comparison.measure(memory, { rounds, warmUps: 0 });
    await Promise.all([target.end(), kafka.stop()]);
    return true;
  });
}

async function memoryRow(kafka: KafkaCluster, short: Backlog): Promise<Row> {
  const long = { ...short, topic: 'long', records: (values.quick ? 2 : 10) * short.records };
  await fill(kafka, long);
  const peakAfter = async (backlog: Backlog): Promise<Figures> => {
    const target = await startTarget();
    for (let copied = 0; copied < long.records; copied += backlog.records)
      await mirror(kafka, target, backlog);
    const peaksKib = target.pids.map((pid) =>
      Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]),
    );
    await target.end();
    return { peakMib: Math.max(...peaksKib) / 1024 };
  };
  return {
    name: 'memory',
    runs: { Relevo: () => peakAfter(long), 'a tenth': () => peakAfter(short) },
    bars: [atMost(1.2, 'peakMib', 'a tenth')],
  };
}

/** Kafka's producer writes text like JSON, in batches of its default size. */
async function fill(kafka: KafkaCluster, { topic, records, bytes, codec }: Backlog): Promise<void> {
  const item = () =>
    JSON.stringify({ article: randomInt(1e9), cents: randomInt(1e5), unit: 'EUR' });
  const line = () =>
    Array.from({ length: bytes / 20 }, item)
      .join()
      .slice(0, bytes);
  const file = join(kafka.directory, 'payloads');
  writeFileSync(file, Array.from({ length: (10_000_000 * SIZE) / bytes }, line).join('\n'));
  const size = { numPartitions: PARTITIONS, replicationFactor: 1 };
  await createTopic(kafka.bootstrap, { name: topic, ...size });
  await kafka.tool(
    'ProducerPerformance',
    ...['--topic', topic, '--num-records', String(records), '--throughput', '-1'],
    ...['--payload-file', file, '--producer-props', `bootstrap.servers=${kafka.bootstrap}`],
    `compression.type=${codec}`,
  );
}

async function startTarget() {
  const settings = {
    ...LONG_TIMEOUTS,
    'deleted.topic.retention.ms': 0,
    'deleted.topic.directory.retention.ms': 0,
  };
  const cluster = await TestCluster.start({ ownSessions: true, settings });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
  return {
    admin: relevo.admin,
    bootstrap: cluster.kafka,
    pids: cluster.brokers.flatMap(({ pid }) => pid ?? []),
    end: () => relevo.close().then(() => cluster.destroy()),
  };
}

/** Watches the high watermarks of the copy. */
async function rateOf(
  { admin }: Target,
  topic: string,
  records: number,
  startMs?: number,
): Promise<Figures> {
  const reach = (goal: number) => {
    const ask = async () => {
      const count = (await admin.listOffsets({ topic })).reduce((sum, at) => sum + at.offset, 0);
      return count >= goal && { count, atMs: nowMs() };
    };
    return until(`${goal} records in ${topic}`, ask, { deadlineMs: 300_000, everyMs: 25 });
  };
  const first = startMs === undefined ? await reach(records / 20) : { count: 0, atMs: startMs };
  const last = await reach(records);
  assert.equal(last.count, records);
  return { recordsPerS: (1000 * (records - first.count)) / (last.atMs - first.atMs) };
}

async function mirror(kafka: KafkaCluster, target: Target, backlog: Backlog): Promise<Figures> {
  const { mirrors } = target.admin;
  const figures = await withCpu(target.pids, async () => {
    const options = { topics: [backlog.topic], replicationFactor: 3 };
    const startMs = nowMs();
    await mirrors.create('bench', { source: { bootstrap: [kafka.bootstrap] }, options });
    return rateOf(target, backlog.topic, backlog.records, startMs);
  });
  await mirrors.delete('bench', { deleteTopics: true });
  return figures;
}

/** MirrorMaker gets large batches and buffers and a task for each core. It is spared transactions and offset translation. */
async function startMirrorMaker(kafka: KafkaCluster, target: Target) {
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  const file = join(kafka.directory, 'worker.properties');
  const settings = [
    ...[`bootstrap.servers=${target.bootstrap}`, `listeners=${url}`],
    ...[`key.converter=${BYTES}`, `value.converter=${BYTES}`, `header.converter=${BYTES}`],
    ...['plugin.discovery=service_load', `offset.storage.file.filename=${file}.offsets`],
    ...['producer.batch.size=524288', 'producer.linger.ms=20', 'producer.send.buffer.bytes=-1'],
    ...['producer.acks=all', 'producer.enable.idempotence=true'],
    ...['producer.max.in.flight.requests.per.connection=5', 'producer.max.request.size=4194304'],
  ];
  writeFileSync(file, settings.join('\n'));
  const libraries = `${kafkaClassPath()}:${kafkaClassPath('kafka-mirrors')}`;
  const main = ['-cp', libraries, 'org.apache.kafka.connect.cli.ConnectStandalone', file];
  const { pid } = new LineProcess('java', ['-Xms2g', '-Xmx2g', '-XX:+UseParallelGC', ...main]);
  assert(pid !== undefined);
  const call = async (method: string, path: string, body?: object): Promise<boolean> => {
    const headers = { 'content-type': 'application/json' };
    const answer = await fetch(`${url}/${path}`, { method, headers, body: JSON.stringify(body) });
    assert(answer.ok, await answer.text());
    return true;
  };
  await until('MirrorMaker to start', () => call('GET', 'health'), { everyMs: 500 });
  let runs = 0;
  return async ({ topic, records, codec }: Backlog): Promise<Figures> => {
    const alias = `run${++runs}`;
    const copy = `${alias}.${topic}`;
    await target.admin.createTopic({ topic: copy, partitions: PARTITIONS, replicationFactor: 3 });
    await call('PUT', `connectors/${alias}/config`, {
      'connector.class': 'org.apache.kafka.connect.mirror.MirrorSourceConnector',
      'tasks.max': availableParallelism(),
      topics: topic,
      'source.cluster.alias': alias,
      'source.cluster.bootstrap.servers': kafka.bootstrap,
      'target.cluster.bootstrap.servers': target.bootstrap,
      'source.consumer.max.poll.records': 5000,
      'source.consumer.receive.buffer.bytes': -1,
      'producer.override.compression.type': codec,
      'emit.offset-syncs.enabled': false,
      'sync.topic.acls.enabled': false,
      'sync.topic.configs.enabled': false,
    });
    const figures = await withCpu([...target.pids, pid], () => rateOf(target, copy, records));
    await call('DELETE', `connectors/${alias}`);
    await target.admin.deleteTopic(copy);
    return figures;
  };
}
