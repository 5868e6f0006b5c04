/**
 * What is accepted must also be replicated, kept and read back. Tests the largest batches on real
 * brokers, in segments that are much smaller.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { assert } from '@relevo/base/assert';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { Relevo } from '@relevo/client';
import type { Producer } from '@relevo/client';
import { FetchApi, ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { decodeRecords } from '@relevo/record/records';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import { crc32c } from '@relevo/runtime/crc32c';
import { createIoPorts } from '@relevo/runtime/ports';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

const MIB = 1024 * 1024;
/** With the headers of the batch and the record, it has exactly the largest size. */
const LARGEST = randomBytes(BATCH_BYTES_MAX - 74);
const TOO_LARGE = Buffer.concat([LARGEST, Buffer.of(0)]);
const FIRST_SEGMENT = '00000000000000000000.log';

const ports = createIoPorts({ logger: { level: 'silent' } });
let cluster: TestCluster;
let relevo: Relevo;
let producer: Producer;

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: {
      ...LONG_TIMEOUTS,
      'message.max.bytes': 2 ** 31 - 1,
      'log.segment.bytes': 65_536,
      'log.cleaner.backoff.ms': 200,
    },
  });
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  producer = relevo.producer({ maxRecordBytes: BATCH_BYTES_MAX, receiptTokens: true });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

type Value = Uint8Array | null | undefined;

/** Does not print the values if they differ. */
function expectSame(values: readonly Value[], expected: readonly Buffer[]): void {
  expect(values.map((value) => value?.length)).toEqual(expected.map(({ length }) => length));
  expect(values.every((value, at) => value != null && expected[at]?.equals(value))).toBe(true);
}

/** Creates a topic with one partition. */
async function create(
  topic: string,
  config = {},
): Promise<{ leader: BrokerProcess; follower: BrokerProcess }> {
  await relevo.admin.createTopic({ topic, partitions: 1, config });
  const id = (await relevo.admin.describeTopic(topic)).partitions[0]?.leader;
  assert(typeof id === 'number', 'a new partition has a leader');
  return { leader: cluster.broker(id), follower: cluster.broker((id % 3) + 1) };
}

async function read(topic: string, count: number, group?: string): Promise<Value[]> {
  const options = { topics: [topic], from: 'earliest' } as const;
  const values: Value[] = [];
  const consumer =
    group === undefined ? relevo.consumer(options) : relevo.consumer({ ...options, group });
  for await (const { value } of consumer) if (values.push(value) === count) break;
  return values;
}

/** Restarts a broker with more settings. */
async function restart(broker: BrokerProcess, settings: string): Promise<void> {
  await broker.stop();
  const config = readFileSync(broker.configFile, 'utf8');
  writeFileSync(broker.configFile, config + settings);
  broker.start();
  await cluster.ready();
  writeFileSync(broker.configFile, config);
}

async function cli(...args: string[]): Promise<Buffer> {
  const options = { encoding: 'buffer', maxBuffer: 2 * BATCH_BYTES_MAX } as const;
  const env = { ...process.env, RELEVO_BOOTSTRAP: cluster.bootstrap.join() };
  return (await promisify(execFile)(process.execPath, [cluster.cli, ...args], { ...options, env }))
    .stdout;
}

const logOf = ({ directory }: BrokerProcess, topic: string): string =>
  join(directory, `${topic}-0`);

const isInSync = async (topic: string): Promise<boolean> =>
  (await relevo.admin.describeTopic(topic)).partitions[0]?.isr.length === 3;

test('the SDK writes, reads and verifies the largest batch, also in groups and transactions', async () => {
  const topic = 'sdk';
  await create(topic);
  const { token = '', syncedOn } = await producer.send({ topic, value: LARGEST });
  expect(syncedOn).toHaveLength(3);
  expect(await relevo.admin.verifyReceipts([token])).toMatchObject([{ verdict: 'verified' }]);
  await expect(producer.send({ topic, value: TOO_LARGE })).rejects.toMatchObject({
    code: 'MESSAGE_TOO_LARGE',
  });
  await relevo
    .producer({ transactionalId: 'large', maxRecordBytes: BATCH_BYTES_MAX })
    .transaction((tx) => tx.send({ topic, value: LARGEST }));
  expectSame(await read(topic, 2), [LARGEST, LARGEST]);
  expectSame(await read(topic, 2, 'readers'), [LARGEST, LARGEST]);
});

test('the gateway passes it on, and splits a batch that expands to more than a message', async () => {
  const topic = 'plain';
  const { follower } = await create(topic);
  const channel = ports.transport.dial(follower.address);
  const send = (value: Buffer): Promise<unknown> =>
    channel.call(ProduceService.send, sendRequest({ topic, records: [plainRecord({ value })] }), {
      deadlineMs: 60_000,
    });
  await send(LARGEST);
  await expect(send(TOO_LARGE)).rejects.toThrow(/at most 33554432; no topic takes more/);
  const packing = relevo.producer({
    compression: 'gzip',
    lingerMs: 1000,
    batchBytes: BATCH_BYTES_MAX,
    bufferBytes: 2 * BATCH_BYTES_MAX,
  });
  const zeros = Array.from({ length: 40 }, () => Buffer.alloc(MIB));
  await Promise.all(zeros.map((value) => packing.send({ topic, value })));
  const values: Value[] = [];
  await new Promise<void>((resolve, reject) => {
    const from = { case: 'earliest', value: true } as const;
    channel.subscribe(FetchService.consume, consumeRequest({ topic, from, stopAtEnd: true }), {
      onMessage: ({ records }) => values.push(...records.map(({ value }) => value)),
      onEnd: (error) => (error === undefined ? resolve() : reject(error)),
    });
  });
  channel.close();
  expectSame(values, [LARGEST, ...zeros]);
});

test.each(['leader', 'proxy'])('a Kafka client writes and reads it at the %s', async (topic) => {
  const { leader, follower } = await create(topic);
  if (topic === 'proxy') await restart(follower, `kafka.proxy: "${follower.kafkaAddress}"\n`);
  const client = await KafkaConnection.open((topic === 'proxy' ? follower : leader).kafkaAddress);
  const write = async (value: Buffer): Promise<unknown> => {
    const builder = new BatchBuilder();
    builder.append(null, value, NO_HEADERS, Date.now());
    const partitionData = [partitionProduceData({ records: builder.build({}, crc32c) })];
    const topicData = [topicProduceData({ name: topic, partitionData })];
    const request = produceRequest({
      transactionalId: null,
      acks: -1,
      timeoutMs: 60_000,
      topicData,
    });
    return (await client.call(ProduceApi, request, 12)).responses[0]?.partitionResponses[0];
  };
  for (const value of [TOO_LARGE, Buffer.alloc(70 * MIB)]) {
    expect(await write(value)).toMatchObject({
      errorCode: ERROR_CODE_TABLE.MESSAGE_TOO_LARGE.number,
      errorMessage: expect.stringContaining('no topic takes more'),
    });
  }
  expect(await write(LARGEST)).toMatchObject({ errorCode: 0, baseOffset: 0 });
  const topics = [fetchTopic({ topic, partitions: [fetchPartition({ partitionMaxBytes: MIB })] })];
  const { responses } = await client.call(FetchApi, fetchRequest({ topics }), 12);
  client.close();
  const records = decodeRecords(responses[0]?.partitions[0]?.records ?? Buffer.of(), 0);
  expectSame(
    records.map(({ value }) => value),
    [LARGEST],
  );
});

test('as a job it becomes a dead letter, and is sent back', async () => {
  const [topic, deadLetterTopic] = ['jobs', 'failed'];
  await create(topic);
  await create(deadLetterTopic, { 'max.message.bytes': 1000 });
  await producer.send({ topic, value: LARGEST });
  const values: Value[] = [];
  for await (const job of relevo.queue({ group: 'workers', topics: [topic], deadLetterTopic })) {
    if (values.push(job.value) === 2) break;
    await job.reject('on purpose');
    expectSame(await read(deadLetterTopic, 1), [LARGEST]);
    await relevo.admin.queues.redrive('workers');
  }
  expectSame(values, [LARGEST, LARGEST]);
});

test('the command line writes, reads, dumps and verifies it', async () => {
  const topic = 'lines';
  const { leader } = await create(topic);
  const line = Buffer.from(`${'x'.repeat(LARGEST.length)}\n`);
  const file = join(cluster.directory, 'line.txt');
  writeFileSync(file, line);
  await cli('produce', topic, '--file', file);
  expectSame([await cli('consume', topic)], [line]);
  const dump = await cli('log', 'dump', logOf(leader, topic), '--json');
  expect(String(dump)).toContain(String(BATCH_BYTES_MAX));
  expect(String(await cli('log', 'verify', logOf(leader, topic)))).toMatch(/\bok\b/);
});

test('compaction keeps the latest one of a key', async () => {
  const topic = 'compacted';
  const config = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0.01 };
  await create(topic, config);
  const [old, latest] = [LARGEST.subarray(1), LARGEST.subarray(2)];
  const last = Buffer.alloc(65_536);
  for (const value of [old, latest]) await producer.send({ topic, key: 'a', value });
  await producer.send({ topic, key: 'z', value: last });
  const isCompacted = async (): Promise<boolean> =>
    (await read(topic, 1))[0]?.length !== old.length;
  await until('the log to be compacted', isCompacted, { everyMs: 500 });
  expectSame(await read(topic, 2), [latest, last]);
});

test('it survives a crash of all brokers, and is repaired and copied again', async () => {
  const topic = 'kept';
  const { follower } = await create(topic);
  for (const value of [LARGEST, LARGEST]) await producer.send({ topic, value });
  for (const broker of cluster.brokers) await broker.kill();
  for (const broker of cluster.brokers) broker.start();
  await cluster.ready();
  expectSame(await read(topic, 2), [LARGEST, LARGEST]);

  const log = logOf(follower, topic);
  const segment = join(log, FIRST_SEGMENT);
  const intact = readFileSync(segment);
  const isWhole = async (): Promise<boolean> =>
    existsSync(segment) && readFileSync(segment).equals(intact) && (await isInSync(topic));
  await restart(
    follower,
    'log.scrub.interval.ms: 1000\nlog.scrub.io.max.bytes.per.second: 200000000\n',
  );
  writeFileSync(segment, Buffer.from(intact).fill(0, 20 * MIB, 21 * MIB), { flag: 'r+' });
  await until('the scrubber to have the segment repaired', isWhole, { everyMs: 500 });
  expect(readdirSync(follower.directory).filter((name) => name.includes('set-aside'))).toEqual([]);

  await follower.kill();
  rmSync(log, { recursive: true });
  follower.start();
  await until('the replica to be copied again', isWhole, { everyMs: 500 });
}, 300_000);
