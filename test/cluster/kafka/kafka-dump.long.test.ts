/** Kafka's own tool reads the state of groups. Without Maven, the tests are skipped. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { uuid } from '@relevo/base/ids';
import type { LeaderEpoch, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { PartitionLog } from '@relevo/log/partition/partition-log';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { createIoPorts } from '@relevo/runtime/ports';
import { afterAll, expect, test, type TestContext } from 'vitest';
import { ClassicConsumer } from '../../../packages/coordination/test/classic-consumer.ts';
import { Coordinator, START_MS } from '../../../packages/coordination/test/coordinator.ts';
import { Member } from '../../../packages/coordination/test/member.ts';
import { installKafka } from '../../bench/kafka.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { GroupConnections, GroupMember } from '../../lib/group-members.ts';
import { until } from '../../lib/wait.ts';

const folder = mkdtempSync(join(tmpdir(), 'relevo-dump-'));
const kafka = installKafka([], { isQuick: true });

afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** What Kafka's tool prints about files of a log. */
async function dump(context: TestContext, ...args: readonly string[]): Promise<string[]> {
  if (kafka === undefined) return context.skip();
  return (await kafka.tool('DumpLogSegments', ...args)).split('\n');
}

/** The keys and values of a segment of `__consumer_offsets`. */
async function dumped(context: TestContext, segment: string): Promise<string[]> {
  const lines = await dump(context, '--files', segment, '--offsets-decoder');
  return lines.filter((line) => line.startsWith('| offset:'));
}

test('the records of consumer and classic groups', async (context) => {
  const coordinator = new Coordinator();
  coordinator.topics.set('orders', 4);
  const classic = new ClassicConsumer(coordinator, 'classic').join();
  while (classic.owned.length === 0) if (!classic.step()) coordinator.advance(1000);
  expect(classic.commit(2, 42)).toBe('ok');
  new Member(coordinator, 'consumer', { topicPattern: 'or.*', instanceId: 'one' }).join();

  const builder = new BatchBuilder();
  for (const { key, value } of coordinator.log) builder.append(key, value, [], START_MS);
  const segment = join(folder, '__consumer_offsets-0', '00000000000000000000.log');
  mkdirSync(join(segment, '..'));
  writeFileSync(segment, builder.build({}, crc32c));

  const lines = await dumped(context, segment);
  expect(lines).toHaveLength(coordinator.log.length);
  const text = lines.join('\n');
  for (const part of [
    '"offset":42',
    '"protocolType":"consumer"',
    '"subscribedTopicRegex":"or.*"',
  ]) {
    expect(text).toContain(part);
  }
  expect(text).not.toMatch(/unparseable/i);
  // Records of our own are skipped.
  const unknown = [...text.matchAll(/unknown record type (\d+)/gi)].map(([, type]) => Number(type));
  expect(unknown.every((type) => type > 10_000)).toBe(true);
});

test('a compacted log, and its indexes', async (context) => {
  const directory = join(folder, 'prices-0');
  const log = PartitionLog.open(
    {
      directory,
      topicId: uuid('AAAAAAAAAAAAAAAAAAAAAA'),
      config: { ...DEFAULT_LOG_CONFIG, isCompacted: true, segmentBytes: 20_000 },
      cleanShutdown: false,
      nowMs: START_MS,
    },
    { ...createIoPorts({ logger: { level: 'error' } }), crc32c },
  );
  const builder = new BatchBuilder();
  for (let sequence = 0; sequence < 200; sequence++) {
    const [producerId, producerEpoch] = [7 as ProducerId, 0 as ProducerEpoch];
    const value = sequence % 9 === 4 ? null : `${sequence}`.repeat(100);
    builder.append(`key ${sequence % 10}`, value, [], START_MS + sequence);
    const type = sequence % 3 === 0 ? 'zstd' : 'none';
    const records = await compressionCodecs.compress(type, builder.records());
    const compressed = type === 'none' ? {} : { compressed: { type, records } as const };
    const options = { producerId, producerEpoch, baseSequence: sequence, ...compressed };
    log.appendAsLeader(builder.build(options, crc32c), 0 as LeaderEpoch, START_MS + sequence);
  }
  await log.sync();
  await log.advanceRecoveryPoint(log.logEndOffset);
  log.checkpoint().written();
  const dirt = log.compaction.dirtyRange(log.logEndOffset, START_MS);
  const tools = {
    codecs: compressionCodecs,
    secret: new Uint8Array(16),
    mapBytes: 2 ** 20,
    dropsTombstones: true,
  };
  const pieces = log.compaction.begin(dirt, { ...tools, nowMs: START_MS }).run();
  for (let next = await pieces.next(); next.done !== true;) next = await pieces.next();
  expect(await log.close()).toBe(true);

  const files = readdirSync(directory).filter((name) => /\.(log|index|timeindex)$/.test(name));
  const paths = files.map((name) => join(directory, name)).join(',');
  const lines = await dump(context, '--files', paths, '--deep-iteration', '--print-data-log');
  const text = lines.join('\n');
  const batches = lines.filter((line) => line.startsWith('baseOffset:'));
  expect(batches.length).toBeGreaterThan(20);
  expect(batches.length).toBeLessThan(180);
  expect(batches.filter((line) => !line.endsWith('isvalid: true'))).toEqual([]);
  expect(batches.filter((line) => line.includes('count: 0')).length).toBeGreaterThan(0);
  expect(text).toContain(`deleteHorizonMs: OptionalLong[${START_MS + 86_400_000}]`);
  expect(text).not.toMatch(/mismatch|out of order|non.?consecutive|exception/i);
});

test('the log of a broker', async (context) => {
  const cluster = await TestCluster.start({
    brokers: 1,
    settings: {
      'offsets.topic.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
      // Each log has files of its own from the start.
      'log.young.bytes.max': 0,
    },
  });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  const connections = new GroupConnections(createIoPorts().transport, cluster.bootstrap);
  try {
    await relevo.admin.createTopic({ topic: 'orders', partitions: 1, replicationFactor: 1 });
    const member = new GroupMember(connections, {
      group: 'billing',
      memberId: 'a',
      topics: ['orders'],
    });
    await until('the member reads', () => member.partitions.length === 1);
    expect(await member.commit('orders', new Map([[0, 7]]))).toEqual([]);
    await member.leave();
    const data = cluster.brokers[0]?.directory ?? '';
    const segments = readdirSync(data, { recursive: true, encoding: 'utf8' })
      .filter((path) => /__consumer_offsets-\d+\/\d+\.log$/.test(path))
      .map((path) => join(data, path))
      .filter((path) => statSync(path).size > 0);
    const lines = await dumped(context, segments.join());
    expect(lines.join('\n')).toMatch(/"group":"billing","topic":"orders".*"offset":7/);
  } finally {
    connections.close();
    await relevo.close();
    await cluster.destroy();
  }
});
