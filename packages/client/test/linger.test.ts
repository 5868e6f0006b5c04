import type { ProducerOptions } from '@relevo/client';
import { expect, test } from 'vitest';
import { onOrders } from './support.ts';

type Send = readonly [atMs: number, partition: number, bytes?: number];

/**
 * Returns when each record reaches its leader, in whole ms of simulated time. The three partitions have
 * different leaders, and that of partition 0 hangs for the first `hangMs`.
 */
async function arrivals(sends: readonly Send[], options: ProducerOptions = {}, hangMs = 0) {
  const arrivedMs: number[] = [];
  let batches = 0;
  await onOrders(async (cluster, world) => {
    cluster.ackMs = 0;
    const producer = (await cluster.connect()).producer(options);
    await producer.send([0, 1, 2].map((partition) => ({ topic: 'orders', partition, value: '' })));
    await world.sleep(100);
    const [startMs, before] = [world.nowMs, cluster.produceRequests.length];
    if (hangMs > 0) {
      const leader = cluster.brokers[cluster.partition('orders', 0).leader - 1];
      leader.pause();
      void world.sleep(hangMs).then(() => leader.resume());
    }
    const send = async ([atMs, partition, bytes = 1]: Send, index: number): Promise<void> => {
      if (atMs > 0) await world.sleep(atMs);
      const value = String(index).padEnd(bytes);
      const sent = producer.send({ topic: 'orders', partition, value });
      while (!cluster.values('orders', partition).includes(value)) await world.sleep(0.1);
      arrivedMs[index] = Math.floor(world.nowMs - startMs);
      await sent;
    };
    await Promise.all(sends.map(send));
    batches = cluster.produceRequests.length - before;
  }, 3)();
  return { arrivedMs, batches };
}

const FULL = 64 * 1024;

// prettier-ignore
test.each<[string, Send[], ProducerOptions, number, number[], number]>([
  ['an idle producer sends at the end of the turn', [[0, 1], [0, 1], [3, 1]], {}, 0, [0, 0, 3], 2],
  ['records collect until the answer', [[0, 0], [2, 1], [4, 1]], {}, 8, [8, 8, 8], 2],
  ['they wait for all answers of a round', [[0, 0], [0, 2], [2, 1]], {}, 8, [8, 0, 8], 3],
  ['they wait for the answer to a full batch', [[0, 0, FULL], [2, 1]], {}, 8, [8, 8], 2],
  ['a full batch does not wait', [[0, 0], [2, 1, FULL]], {}, 8, [8, 2], 2],
  ['the rest of a turn follows a full batch', [[0, 0, FULL], [0, 1]], {}, 8, [8, 0], 2],
  ['the oldest record waits at most 15 ms', [[0, 0], [2, 1], [9, 2]], {}, 50, [50, 17, 17], 3],
  ['a hanging batch delays one round only', [[0, 0], [2, 1], [20, 1]], {}, 50, [50, 17, 20], 3],
  ['without acknowledgements, records wait 5 ms', [[0, 1], [3, 1]], { acks: 'none' }, 0, [5, 5], 1],
  ['lingerMs 0 waits for no answer', [[0, 0], [2, 1]], { lingerMs: 0 }, 8, [8, 2], 2],
  ['lingerMs 5 waits for no answer', [[0, 0], [6, 1]], { lingerMs: 5 }, 50, [50, 11], 2],
  ['open batches go with the oldest', [[0, 0], [2, 1], [6, 2]], { lingerMs: 5 }, 0, [5, 5, 11], 3],
  ['a batch that has gone sets no time', [[0, 0, FULL], [2, 1], [6, 2]], { lingerMs: 5 }, 0, [0, 7, 7], 3],
])('%s', async (_, sends, options, hangMs, arrivedMs, batches) => {
  expect(await arrivals(sends, options, hangMs)).toEqual({ arrivedMs, batches });
});

const ACK_MS = 4;

/** Runs `load` for 300 ms, and then one awaited send. Brokers acknowledge after `ACK_MS`. */
async function underLoad(
  callers: number,
  load: (send: () => Promise<void>, sleep: (ms: number) => Promise<void>) => Promise<void>,
  options: ProducerOptions = {},
) {
  const latencies: number[] = [];
  let batches = 0;
  await onOrders(async (cluster, world) => {
    cluster.ackMs = ACK_MS;
    const producer = (await cluster.connect()).producer(options);
    await producer.send({ topic: 'orders', partition: 0, value: '' });
    const send = async (): Promise<void> => {
      const sentMs = world.nowMs;
      await producer.send({ topic: 'orders', partition: 0, value: '' });
      latencies.push(world.nowMs - sentMs);
    };
    const endMs = world.nowMs + 300;
    const call = async (): Promise<void> => {
      while (world.nowMs < endMs) await load(send, (ms) => world.sleep(ms));
    };
    await Promise.all(Array.from({ length: callers }, call));
    await producer.flush();
    await send();
    batches = cluster.produceRequests.length;
  }, 3)();
  const meanMs = latencies.reduce((sum, ms) => sum + ms) / latencies.length;
  return { batches, meanMs, maxMs: Math.max(...latencies), lastMs: latencies.at(-1) };
}

const steadily: Parameters<typeof underLoad>[1] = (send, sleep) => {
  void send();
  return sleep(0.5);
};

test('callers that do not wait share a batch for one round trip, and a later lone send goes at once', async () => {
  const { batches, meanMs, lastMs } = await underLoad(1, steadily);
  expect(batches).toBeLessThan(300 / ACK_MS + 4);
  expect(meanMs).toBeLessThan(1.5 * ACK_MS + 1);
  expect(lastMs).toBeLessThan(ACK_MS + 1);
});

test('a fixed linger time does not wait for the batches in flight', async () => {
  expect((await underLoad(1, steadily, { lingerMs: 2 })).meanMs).toBeLessThan(2 + ACK_MS + 1);
});

test.each([1, 20])('%i loops that await their sends do not linger', async (callers) => {
  expect((await underLoad(callers, (send) => send())).maxMs).toBeLessThan(ACK_MS + 1);
});

test('loops that await other work between their sends send in every round trip', async () => {
  let count = 0;
  const { batches } = await underLoad(40, async (send, sleep) => {
    await send();
    await sleep(0.1 * (1 + (count++ % 17)));
  });
  expect(batches).toBeGreaterThan(300 / (ACK_MS + 1));
});
