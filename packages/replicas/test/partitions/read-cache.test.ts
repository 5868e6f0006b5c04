/** What consumers and operators see of the read cache. */
import { expect, test } from 'vitest';
import { endOffsetOf } from '@relevo/record/validate';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { FetchRequestHandler } from '@relevo/services/core/fetch-request-handler';
import type { FetchRequest, FetchTarget } from '@relevo/services/core/fetch-request-handler';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import { leading, replicated } from '../../../server/test/partitions/replicated-world.ts';
import { failRepairs } from './failing-repairs.ts';

/** The log has this many batches, with one record each. A fetch takes four. */
const COUNT = 40;
const CACHED_BATCHES_MAX = 16;

async function start(world: PartitionWorld) {
  const client = await replicated(world, COUNT, 1);
  const { ports, manager, topics } = world.broker(1);
  const { log } = world.partition(1, 'orders');
  const size = log.sizeBytes / COUNT;
  const fetchBudget = createFetchMemoryBudget(12 * CACHED_BATCHES_MAX * size, ports);
  const fetches = new FetchRequestHandler({ ...ports, topics, partitions: manager, fetchBudget });
  const { metrics, disk } = world.process(1);
  const at = {
    topicId: world.topicId('orders'),
    partition: 0,
    leaderEpoch: -1,
    maxBytes: 4 * size,
  };
  const ask = (offset: number, more: Partial<FetchTarget & FetchRequest> = {}) =>
    new Promise<{ batches: Uint8Array; release: () => void }>((resolve, reject) => {
      const partitions = [{ ...at, offset, ...more }];
      const request = { partitions, maxWaitMs: 0, minBytes: 1, maxBytes: 0, ...more };
      fetches.fetch(INTERNAL_CALLER, request, ([{ outcome }], release) => {
        if (outcome.kind === 'records') resolve({ batches: outcome.batches, release });
        else reject(new Error(outcome.kind));
      });
    });
  return {
    world,
    client,
    log,
    size,
    disk,
    ask,
    pool: fetchBudget.responses,
    /** Returns the offset after the fetched batches. */
    fetch: async (...asked: Parameters<typeof ask>) => {
      const { batches, release } = await ask(...asked);
      const end = endOffsetOf(batches);
      release();
      await world.world.sleep(20);
      return end;
    },
    hits: () => (metrics.values.get('relevo_read_cache_hit_bytes_total') ?? 0) / size,
    cached: () => Math.max(...metrics.measured('relevo_read_cache_bytes').values()) / size,
  };
}

function scenario(
  name: string,
  run: (rig: Awaited<ReturnType<typeof start>>) => Promise<void>,
): void {
  test(name, () => {
    const world = new PartitionWorld();
    return world.run(async () => run(await start(world)));
  });
}

scenario(
  'a sequential consumer is one response ahead, and leaves nothing behind',
  async ({ fetch, hits, cached }) => {
    for (let offset = 0; offset < COUNT; offset += 4) {
      expect(cached()).toBe(offset < 8 ? 0 : 4);
      expect(await fetch(offset)).toBe(offset + 4);
    }
    expect([hits(), cached()]).toEqual([COUNT - 8, 0]);
  },
);

scenario(
  'nothing is read ahead after a seek, or for a consumer that has not taken its response',
  async ({ fetch, ask, cached, world }) => {
    for (const offset of [30, 20, 0]) await fetch(offset);
    await ask(4);
    await world.world.sleep(100);
    expect(cached()).toBe(0);
  },
);

test('nothing is read ahead in partitions that rarely get their turn in a full response', () => {
  const world = new PartitionWorld();
  return world.run(async () => {
    const partitions = [0, 1, 2, 3].map((partition) => ({ topic: 'wide', partition, offset: 0 }));
    await world.boot(1);
    world.createTopic('wide', [[1], [1], [1], [1]]);
    await leading(world, 1, partitions.length);
    const client = await world.client();
    for (const { partition } of [...partitions, ...partitions, ...partitions])
      await client.produce(1, 'wide', ['v0'], { partition });
    const { metrics } = world.process(1);
    // A response has room for one batch and a half, so the other partitions are read in vain.
    const maxBytes = Math.floor(world.partition(1, 'wide').log.sizeBytes / 2);
    for (let left = 2 * partitions.length; left > 0; left--) {
      const response = await client.fetch(1, partitions, { maxBytes });
      for (const { partition, batches } of response.partitions)
        if (batches.length > 0) partitions[partition].offset++;
      await world.world.sleep(600);
      expect([...metrics.measured('relevo_read_cache_bytes').values()]).toEqual([0]);
    }
    expect(partitions.map(({ offset }) => offset)).toEqual([2, 2, 2, 2]);
  });
});

scenario(
  'consumers that ask at the same time share one read of the disk',
  async ({ fetch, hits, log }) => {
    log.quiesce();
    expect(await Promise.all([fetch(0), fetch(0), fetch(0), fetch(0)])).toEqual([4, 4, 4, 4]);
    expect(hits()).toBe(12);
  },
);

scenario(
  'a slower consumer at another offset falls into step with the one ahead',
  async ({ fetch, hits }) => {
    await fetch(1);
    for (const offset of [0, 4, 8]) await fetch(offset);
    const before = hits();
    expect([await fetch(5), await fetch(8), await fetch(12)]).toEqual([8, 12, 16]);
    expect(hits() - before).toBe(11);
  },
);

scenario(
  'in a full cache, consumers do not evict what was read ahead for each other',
  async ({ fetch, hits, cached, size }) => {
    const starts = [32, 24, 16, 8, 0];
    for (const from of starts) await fetch(from, { maxBytes: size });
    for (const from of starts) await fetch(from + 1);
    expect(cached()).toBeGreaterThan(CACHED_BATCHES_MAX - 4);
    expect(cached()).toBeLessThanOrEqual(CACHED_BATCHES_MAX);
    for (const from of starts.slice(0, 4)) await fetch(from + 5);
    expect(hits()).toBe(15);
  },
);

scenario(
  'a short cached read is not taken for all that there is',
  async ({ fetch, client, size }) => {
    await fetch(0);
    await fetch(COUNT - 4, { maxBytes: 3 * size });
    const waiting = fetch(COUNT - 1, { minBytes: 3 * size, maxWaitMs: 5000 });
    for (const value of ['v1', 'v2']) await client.produce(1, 'orders', [value]);
    expect(await waiting).toBe(COUNT + 2);
  },
);

scenario(
  'the cache reserves no memory, and empties when responses need it',
  async ({ fetch, ask, cached, pool, size }) => {
    for (const offset of [0, 4]) await fetch(offset);
    expect([cached(), pool.bytes]).toEqual([4, 0]);
    expect((await ask(8, { maxBytes: size })).batches.buffer.byteLength).toBe(size);
    pool.reservation().set(pool.bytesMax - 4 * size);
    expect([await fetch(8), cached()]).toEqual([12, 0]);
  },
);

scenario(
  'a consumer that reports damage does not get the same bytes again',
  async ({ fetch, ask, size }) => {
    await Promise.all([fetch(0), fetch(0)]);
    const { batches } = await ask(4);
    const intact = batches.slice();
    batches[size - 2] ^= 1;
    expect((await ask(4, { damaged: true })).batches).toEqual(intact);
  },
);

scenario(
  'damage that a read-ahead finds is repaired, and is not served',
  async ({ world, fetch, disk, size, client, cached }) => {
    failRepairs(world);
    disk.flipBit('/data/orders-0/00000000000000000000.log', 9 * size - 2, 0);
    expect([await fetch(0), await fetch(4)]).toEqual([4, 8]);
    await world.world.until('another broker leads', () => world.state('orders').leader === 2, 5000);
    await expect(fetch(8)).rejects.toThrow('refused');
    await world.world.sleep(2500);
    await world.converge('orders', 0, [1, 2, 3]);
    expect(await client.values(2, 'orders')).toEqual(Array(COUNT).fill('v0'));
    expect(cached()).toBe(0);
  },
);
