/** Compacted topics: brokers remove older records of a key in the background, each in its own log. */
import { utf8Decode } from '@relevo/base/bytes';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { offsetAfterBatchAt } from '@relevo/record/batch-header';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';

const ALL = [1, 2, 3];
const KEYS = 5;
const VALUE = 'x'.repeat(5000);

async function compactedTopic(
  world: PartitionWorld,
  more: Record<string, string> = {},
): Promise<TestClient> {
  await world.boot(...ALL);
  world.upgrade();
  world.createTopic('prices', [ALL], {
    'cleanup.policy': 'compact',
    'segment.bytes': '65536',
    'min.cleanable.dirty.ratio': '0.1',
    ...more,
  });
  const leads = (): boolean => world.broker(1).manager.status().leading === 1;
  await world.world.until('broker 1 leads', leads, 1000);
  return world.client();
}

function put(
  client: TestClient,
  key: string | null,
  value: string | null,
): ReturnType<TestClient['produce']> {
  const builder = new BatchBuilder();
  builder.append(key, value, NO_HEADERS, client.ports.clock.wallMs());
  return client.produce(1, 'prices', builder.build({}, client.ports.crc32c));
}

const textOf = (bytes: Uint8Array | null): string => utf8Decode(bytes ?? new Uint8Array(0));

/** The values of broker `id`, in order, as `key=number`. */
async function valuesOn(world: PartitionWorld, id: number): Promise<string[]> {
  const { log } = world.partition(id, 'prices');
  const found: string[] = [];
  let from = log.localLogStartOffset;
  while (from < log.logEndOffset) {
    const bytes = await log.read(from, 2 ** 20, log.logEndOffset, true);
    for (const { at } of batchesOf(bytes)) {
      for (const { offset, key, value } of decodeRecords(bytes, at)) {
        found.push(`${textOf(key)}=${textOf(value).slice(0, 3)} at ${offset}`);
      }
      from = offsetAfterBatchAt(bytes, at);
    }
  }
  return found;
}

test('every replica keeps the latest record of each key', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await compactedTopic(world);
    for (let at = 0; at < 60; at++) await put(client, `k${at % KEYS}`, `${100 + at}${VALUE}`);
    const sizeOf = (id: number): number => world.partition(id, 'prices').log.sizeBytes;
    const areSmall = (): boolean => ALL.every((id) => sizeOf(id) < 150_000);
    await world.world.until('the logs are compacted', areSmall, 60_000);
    for (const id of ALL) {
      const { log } = world.partition(id, 'prices');
      expect([log.localLogStartOffset, log.logEndOffset]).toEqual([0, 60]);
      expect(await valuesOn(world, id)).toEqual(
        expect.arrayContaining(
          Array.from({ length: KEYS }, (_, key) => `k${key}=${155 + key} at ${55 + key}`),
        ),
      );
    }
    const { values } = world.process(1).metrics;
    expect(values.get('relevo_compactions_total')).toBeGreaterThan(0);
    expect(values.get('relevo_compaction_failures_total') ?? 0).toBe(0);
  });
});

test('records without a key are refused', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await compactedTopic(world);
    const answer = await put(client, null, 'lost');
    expect(errorCodeFromWireNumber(answer.error)).toBe('INVALID_RECORD');
    expect(answer.message).toContain('has no key, which a compacted topic needs');
    expect(errorCodeFromWireNumber((await put(client, '', 'an empty key')).error)).toBe('NONE');
    expect(world.partition(1, 'prices').logEndOffset).toBe(1);
  });
});

test('tombstones go from a topic that nobody writes to', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const soon = { 'delete.retention.ms': '1000', 'max.compaction.lag.ms': '1000' };
    const client = await compactedTopic(world, soon);
    await put(client, 'a', '1');
    await put(client, 'b', '1');
    await put(client, 'a', null);
    await world.world.sleep(180_000);
    for (const id of ALL) expect(await valuesOn(world, id)).toEqual(['b=1 at 1']);
    expect(world.process(1).metrics.values.get('relevo_compactions_total')).toBe(2);
  });
});

test('a follower whose clock is ahead keeps tombstones as long as its leader', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const config = { 'delete.retention.ms': '200000', 'max.compaction.lag.ms': '1000' };
    const client = await compactedTopic(world, config);
    await put(client, 'a', '1');
    await put(client, 'a', null);
    await put(client, 'b', '1');
    await world.world.sleep(60_000);
    world.process(3).clock.wallOffsetMs = 3_600_000;
    await world.world.sleep(60_000);
    for (const id of ALL) expect(await valuesOn(world, id)).toEqual(['a= at 1', 'b=1 at 2']);
    await world.world.sleep(180_000);
    for (const id of ALL) expect(await valuesOn(world, id)).toEqual(['b=1 at 2']);
  });
});

test('a broker that gets a partition back does not bring back keys that were deleted meanwhile', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const soon = { 'delete.retention.ms': '1000', 'max.compaction.lag.ms': '1000' };
    const client = await compactedTopic(world, soon);
    await put(client, 'a', '1');
    await world.kill(3);
    world.fence(3);
    world.move('prices', [1, 2]);
    await put(client, 'a', null);
    await put(client, 'b', '1');
    await world.world.sleep(180_000);
    expect(await valuesOn(world, 1)).toEqual(['b=1 at 2']);
    world.move('prices', ALL);
    await world.boot(3);
    await world.world.until('it is in sync', () => world.state('prices').isr.length === 3, 5000);
    expect(await valuesOn(world, 3)).toEqual(['b=1 at 2']);
  });
});
