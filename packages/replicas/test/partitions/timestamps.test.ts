/** What becomes of a producer's timestamps. The expected results are those of Kafka 4.3. */
import { gzipSync } from 'node:zlib';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decompressRecords } from '@relevo/record/records';
import { PERMISSIVE_BATCH_LIMITS, validateBatch } from '@relevo/record/validate';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { describe, expect, test } from 'vitest';
import { sentBatch } from './sent-batches.ts';
import type { SentBatch } from './sent-batches.ts';
import { RecordsClient, codeOf } from '../../../kafka-server/test/records-client.ts';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import { ALL, replicated } from '../../../server/test/partitions/replicated-world.ts';

const IN_1960 = -315_619_200_000;
const APPEND_TIME = { 'message.timestamp.type': 'LogAppendTime' };
const ONE_MINUTE = { 'message.timestamp.before.max.ms': '60000' };
const nanos = (ms: number): bigint => BigInt(ms) * 1_000_000n;

type Config = Readonly<Record<string, string>>;
type Scenario = (world: PartitionWorld, client: TestClient, now: number) => Promise<void>;

async function scene(config: Config, scenario: Scenario): Promise<void> {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world, 0, 0, config);
    await scenario(world, client, client.ports.clock.wallMs());
  });
}

/** The first batch, if it passes the checks of released brokers and SDKs. */
async function stored(client: TestClient): Promise<{ max: number; timestamps: number[] }> {
  const { partitions } = await client.fetch(1, [{ topic: 'orders', offset: 0 }]);
  const bytes = partitions[0]?.batches ?? new Uint8Array(0);
  const header = validateBatch(
    bytes,
    0,
    bytes.length,
    client.ports.crc32c,
    PERMISSIVE_BATCH_LIMITS,
  );
  const records = await decompressRecords(bytes, 0, simulatedCodecs, 1 << 20);
  expect(header.baseTimestamp).toBeGreaterThanOrEqual(-1);
  expect(await client.values(1, 'orders')).toEqual(records.map((_, at) => `v${at}`));
  return { max: header.maxTimestamp, timestamps: records.map(({ timestamp }) => timestamp) };
}

describe.each<[string, Pick<SentBatch, 'compression'>]>([
  ['an uncompressed batch', {}],
  ['a compressed batch', { compression: ['gzip', gzipSync] }],
])('%s', (_kind, form) => {
  test.each<[string, Config, (now: number) => SentBatch]>([
    ['a maximum of -1', {}, (now) => ({ timestamps: [now, now + 2, now + 1], max: -1 })],
    ['the last record’s as maximum', {}, (now) => ({ timestamps: [now + 2, now], max: now })],
    ['a maximum of 2^62', {}, (now) => ({ timestamps: [now], max: 2n ** 62n })],
    ['the mark of log append time', {}, (now) => ({ timestamps: [now, 5], isLogAppendTime: true })],
    ['times in 1960', {}, () => ({ timestamps: [IN_1960, IN_1960 + 5] })],
    ['1960 and today', {}, (now) => ({ timestamps: [IN_1960, now, -1, -2] })],
    ['a base that no record has', ONE_MINUTE, (now) => ({ timestamps: [now], base: -7 })],
    ['no timestamps', ONE_MINUTE, (now) => ({ timestamps: [-1, now, -1] })],
  ])('with %s is stored once, with its records’ times, and replicated', (_name, config, make) =>
    scene(config, async (world, client, now) => {
      const { producerId: id, producerEpoch: epoch } = await client.producer(1);
      const sent = { ...make(now), ...form, producer: { id, epoch, sequence: 0 } };
      const first = await new RecordsClient(world).produce(1, 'orders', sentBatch(sent));
      const again = await client.produce(1, 'orders', sentBatch(sent));
      expect([codeOf(first), errorCodeFromWireNumber(again.error)]).toEqual(['NONE', 'NONE']);
      expect([first.baseOffset, again.baseOffset]).toEqual([0, 0]);
      await world.converge('orders', 0, ALL);
      const timestamps = sent.timestamps.map(Number);
      const max = Math.max(-1, ...timestamps);
      expect(await stored(client)).toEqual({ max, timestamps });
      const { log } = world.partition(2, 'orders');
      const found = await log.offsetForTimestamp(Math.max(0, max), log.logEndOffset);
      expect(found?.offset ?? -1).toBe(timestamps.indexOf(max));
    }),
  );

  test.each<[string, (now: number) => SentBatch]>([
    ['nanoseconds', (now) => ({ timestamps: [nanos(now), nanos(now + 1)] })],
    ['milliseconds and nanoseconds', (now) => ({ timestamps: [now, nanos(now), -(2n ** 62n)] })],
    ['a time in 1960', () => ({ timestamps: [IN_1960], max: -1 })],
  ])('with %s gets the leader’s time on a LogAppendTime topic', (_name, make) =>
    scene({ ...APPEND_TIME, ...ONE_MINUTE }, async (world, client, now) => {
      const sent = { ...make(now), ...form };
      const answer = await new RecordsClient(world).produce(1, 'orders', sentBatch(sent));
      expect(codeOf(answer)).toBe('NONE');
      await world.converge('orders', 0, ALL);
      const max = answer.logAppendTimeMs;
      expect(await stored(client)).toEqual({ max, timestamps: sent.timestamps.map(() => max) });
    }),
  );

  test.each<[string, (now: number) => SentBatch, number[], string]>([
    ['old later records', (now) => ({ timestamps: [now, now - 61_000, -2] }), [1, 2], 'before'],
    ['an hour ahead', (now) => ({ timestamps: [now, now + 3_601_000], max: -1 }), [1], 'after'],
    ['nanoseconds', (now) => ({ timestamps: [now, nanos(now)] }), [1], 'after'],
  ])('with %s is refused, and the records are named', (_name, make, records, limit) =>
    scene(ONE_MINUTE, async (world, _client, now) => {
      const batch = sentBatch({ ...make(now), ...form });
      const answer = await new RecordsClient(world).produce(1, 'orders', batch);
      expect(codeOf(answer)).toBe('INVALID_TIMESTAMP');
      expect(answer.errorMessage).toContain(`message.timestamp.${limit}.max.ms`);
      expect(answer.recordErrors.map(({ batchIndex }) => batchIndex)).toEqual(records);
      expect(world.partition(1, 'orders').logEndOffset).toBe(0);
    }),
  );
});

test('a batch from 1960 may fill max.message.bytes, although it is stored larger', () => {
  const batch = sentBatch({ timestamps: Array<number>(20_000).fill(IN_1960) });
  return scene({ 'max.message.bytes': `${batch.length}` }, async (_world, client) => {
    expect(errorCodeFromWireNumber((await client.produce(1, 'orders', batch)).error)).toBe('NONE');
    const { partitions } = await client.fetch(1, [{ topic: 'orders', offset: 0 }]);
    const { sizeInBytes } = readBatchHeader(partitions[0]?.batches ?? batch);
    expect(sizeInBytes).toBeGreaterThan(batch.length);
  });
});
