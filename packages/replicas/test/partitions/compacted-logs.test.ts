import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import { compactOn, inSync, leading } from '../../../server/test/partitions/replicated-world.ts';

const BATCHES = 16;
const END = 2 * BATCHES;
const BIG = 'x'.repeat(14_000);

/** The offsets of the records that a consumer gets from broker `id`, fetching from `from` on. */
async function offsetsOn(client: TestClient, id: number, from: number): Promise<number[]> {
  const found: number[] = [];
  for (let offset = from; ;) {
    const response = await client.fetch(id, [{ topic: 'orders', offset, maxBytes: 50_000 }]);
    const [part] = response.partitions;
    expect(part).toMatchObject({ error: 0, highWatermark: END });
    const batches = part?.batches ?? new Uint8Array(0);
    if (batches.length === 0) return found;
    for (const { at } of batchesOf(batches)) {
      offset = readBatchHeader(batches, at).nextOffset;
      found.push(...decodeRecords(batches, at).map((record) => record.offset));
    }
  }
}

/**
 * Broker 1 leads, with a compacted log. Broker 2 is down, and has the first `copied` records. Returns
 * the offsets that are left on broker 1.
 */
async function compactedLeader(
  world: PartitionWorld,
  client: TestClient,
  copied: number,
): Promise<number[]> {
  const config = {
    'min.insync.replicas': '1',
    'segment.bytes': '65536',
    'unclean.leader.election.enable': 'true',
  };
  world.createTopic('orders', [[1, 2]], config);
  await leading(world, 1);
  const write = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++) await client.produce(1, 'orders', ['small', BIG]);
  };
  await write(copied / 2);
  await world.converge('orders', 0, [1, 2]);
  await world.kill(2);
  world.fence(2);
  await write(BATCHES - copied / 2);
  const left = await compactOn(world, 1, (offset) => offset === 1 || offset === 14);
  await leading(world, 1);
  expect(left.length).toBeLessThan(END / 2);
  return left;
}

test.each([
  ['from the start', 0],
  ['from within a gap', 6],
])('a follower copies a compacted log %s, and can lead then', async (_, copied) => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1, 2);
    const client = await world.client();
    const left = await compactedLeader(world, client, copied);
    await world.boot(2);
    await inSync(world, [1, 2]);
    const { log } = world.partition(2, 'orders');
    expect(log.logEndOffset).toBe(END);
    expect(log.lastRecordEpoch).toBe(world.partition(1, 'orders').log.lastRecordEpoch);
    const damaged = world.lines.filter(({ level }) => level === 'error' || level === 'warn');
    expect(damaged.filter(({ event }) => /damage|append/.test(event))).toEqual([]);

    await world.kill(1);
    world.fence(1);
    await leading(world, 2);
    const had = Array.from({ length: copied }, (__, offset) => offset);
    const expected = [...had, ...left.filter((offset) => offset >= copied)];
    for (let from = 0; from <= END; from++) {
      const found = (await offsetsOn(client, 2, from)).filter((offset) => offset >= from);
      expect(found).toEqual(expected.filter((offset) => offset >= from));
    }
    expect(await client.produce(2, 'orders', ['next'])).toMatchObject({ baseOffset: END });
  });
});

test('after an unclean election, the new leader may end within a gap of the old one', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(1, 2);
    const client = await world.client();
    await compactedLeader(world, client, 6);
    await world.kill(1);
    world.fence(1);
    await world.boot(2);
    await leading(world, 2);
    expect(await client.produce(2, 'orders', ['next'])).toMatchObject({ baseOffset: 6 });
    await world.boot(1);
    await inSync(world, [1, 2]);
    const { log, highWatermark } = world.partition(1, 'orders');
    expect([log.logEndOffset, highWatermark]).toEqual([7, 7]);
    const bytes = await log.read(log.localLogStartOffset, 2 ** 20, log.logEndOffset, true);
    const found = [...batchesOf(bytes)].flatMap(({ at }) => decodeRecords(bytes, at));
    // Compaction had removed the first record here. What it had removed in the gap is back.
    expect(found.map(({ offset }) => offset)).toEqual([1, 2, 3, 4, 5, 6]);
  });
});
