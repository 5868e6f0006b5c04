/**
 * Random sends, while partitions stall and recover. The model is a list of calls: each partition has exactly the
 * acknowledged records, in the order of the calls; a partition that never stalls loses none and is never slow; and
 * each send ends by its deadline. RELEVO_HISTORIES sets the number of seeds.
 */
import type { RelevoError } from '@relevo/client';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import { onOrders } from './support.ts';

const TIMEOUT_MS = 3_000;
const PARTITIONS = 3;
const RECORD_BYTES_MAX = 3_000;

interface Call {
  readonly topic: string;
  readonly partition: number;
  readonly n: number;
  outcome?: { readonly tookMs: number; readonly error: RelevoError | undefined };
}

test.each(historySeeds(8, 0))('history %i', (seed) =>
  onOrders(
    async (cluster, world) => {
      const below = (limit: number): number => Math.floor(world.prng.float() * limit);
      const others = ['a', 'b', 'c'];
      for (const name of others) cluster.createTopic(name, PARTITIONS);
      const stalled = new Set<string>();
      const nameOf = (topic: string, partition: number): string =>
        `${cluster.topics.get(topic)?.topicId} ${partition}`;
      cluster.faults.refuse = ({ topicId, partition }) =>
        stalled.has(`${topicId} ${partition}`) ? 'NOT_ENOUGH_REPLICAS' : undefined;
      const bufferBytes = 8_192 << below(4);
      const producer = (await cluster.connect()).producer({
        batchBytes: 1024,
        bufferBytes,
        deliveryTimeoutMs: TIMEOUT_MS,
        maxInFlight: 1 + below(5),
        ...(seed % 2 === 1 && { lingerMs: below(50) }),
      });
      const calls: Call[] = [];
      const send = (topic: string, partition: number): void => {
        const call: Call = { topic, partition, n: calls.length };
        const startMs = world.nowMs;
        const end = (error?: RelevoError): void =>
          void (call.outcome = { tookMs: world.nowMs - startMs, error });
        const value = `${call.n}`.padEnd(below(below(8) === 0 ? RECORD_BYTES_MAX : 300));
        calls.push(call);
        producer.send({ topic, partition, value }).then(() => end(), end);
        // The buffer may take one record too many, and one more for each topic.
        expect(producer.bufferedBytes).toBeLessThan(bufferBytes + 5 * (RECORD_BYTES_MAX + 200));
      };
      const flushes: Promise<void>[] = [];
      for (let step = 0; step < 60; step++) {
        const [topic, partition] = [others[below(others.length)], below(PARTITIONS)];
        const action = below(10);
        if (action < 2) stalled.add(nameOf(topic, partition));
        else if (action < 3) stalled.delete(nameOf(topic, partition));
        else if (action < 6) for (let left = below(80); left > 0; left--) send(topic, partition);
        else if (action < 9) for (let left = below(20); left > 0; left--) send('orders', below(3));
        else {
          const earlier = [...calls];
          const check = (): void => expect(earlier.filter(({ outcome }) => !outcome)).toEqual([]);
          flushes.push(producer.flush().then(check));
        }
        await world.sleep(below(3) * below(150));
      }
      await Promise.all([...flushes, producer.flush()]);
      expect(producer.bufferedBytes).toBe(0);

      for (const { topic, outcome = expect.fail('a send has no outcome') } of calls) {
        expect(outcome.tookMs).toBeLessThan(topic === 'orders' ? 500 : TIMEOUT_MS + 5);
        if (outcome.error === undefined) continue;
        expect(outcome.error.code).toBe('DELIVERY_TIMED_OUT');
        expect(outcome.tookMs).toBeGreaterThan(TIMEOUT_MS - 60);
      }
      await world.sleep(100);
      for (const topic of ['orders', ...others]) {
        for (let partition = 0; partition < PARTITIONS; partition++) {
          const log = cluster.values(topic, partition).map((value) => parseInt(value, 10));
          const expected = calls.filter(
            ({ outcome, n, ...to }) =>
              to.topic === topic &&
              to.partition === partition &&
              (outcome?.error === undefined || (outcome.error.outcomeUnknown && log.includes(n))),
          );
          expect(log).toEqual(expected.map(({ n }) => n));
        }
      }
    },
    PARTITIONS,
    seed,
  )(),
);
