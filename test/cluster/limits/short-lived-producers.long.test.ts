/** Short-lived producers, each with a record for each partition, against brokers with small heaps. */
import { rmSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { pause, until } from '../../lib/wait.ts';

const PRODUCERS = 20_000;
const PARTITIONS = 48;
const AT_ONCE = 32;
const HEAP_MB = 96;
const topic = 'calls';

/** The megabytes that were in use after each full collection, from the output of `--trace-gc`. */
const heapsOf = (broker: BrokerProcess): number[] =>
  [...broker.logText().matchAll(/Mark-Compact.*? -> ([\d.]+) \(/g)].map(([, size]) => Number(size));

async function metricOf(broker: BrokerProcess, pattern: string): Promise<number> {
  const text = await (await fetch(`http://${broker.httpAddress}/metrics`)).text();
  return Number(new RegExp(`^${pattern}.* (\\S+)$`, 'm').exec(text)?.[1]);
}

async function start(heapMb: number, minAgeMs: number) {
  const cluster = await TestCluster.start({
    settings: { ...LONG_TIMEOUTS, 'producer.id.min.age.ms': minAgeMs, 'http.api': true },
    nodeArguments: () => [`--max-old-space-size=${heapMb}`, '--trace-gc'],
  });
  onTestFinished(({ task }) => cluster.destroy({ keep: task.result?.state === 'fail' }));
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close());
  const assignment = Array.from({ length: PARTITIONS }, (_, at) =>
    [0, 1, 2].map((next) => 1 + ((at + next) % 3)),
  );
  await until('the topic', () =>
    relevo.admin.createTopic({ topic, assignment, ifNotExists: true }).then(() => true),
  );
  // Producers with the default options would share one id.
  const newProducer = () => relevo.producer({ lingerMs: 1 });
  const call = async (): Promise<void> => {
    const producer = newProducer();
    await producer.send(assignment.map((_, partition) => ({ topic, partition, value: 'x' })));
    await producer.close();
  };
  return { cluster, relevo, newProducer, call };
}

test(
  '20,000 producers leave a quarter of the heap free, and others lose and double nothing',
  { timeout: 900_000 },
  async () => {
    const { cluster, relevo, newProducer, call } = await start(HEAP_MB, 5000);
    await until('a send with an idempotency key', async () => {
      const answer = await fetch(
        `http://${cluster.broker(2).httpAddress}/v1/topics/${topic}/records`,
        {
          method: 'POST',
          headers: { 'content-type': 'application/json', 'idempotency-key': 'once' },
          body: JSON.stringify({ records: [{ partition: 0, value: 'keyed' }] }),
        },
      );
      if (!answer.ok) throw new Error(await answer.text());
      return true;
    });
    const knownIds = async (): Promise<number[]> =>
      (await relevo.admin.transactions.producers({ topic, partitions: [0] })).map(
        (one) => one.producerId,
      );
    const [keyedId] = await knownIds();
    const sleeper = newProducer();
    await sleeper.send({ topic, partition: 0, value: 'before' });

    const count = { begun: 0, ended: 0, steady: 0 };
    const churn = async (): Promise<void> => {
      while (count.begun++ < PRODUCERS) {
        await call();
        count.ended++;
      }
    };
    const steady = async (): Promise<void> => {
      const producer = newProducer();
      while (count.ended < PRODUCERS) {
        await producer.send({ topic, partition: 0, value: `${count.steady++}` });
        await pause(10);
      }
    };
    const killLeader = async (): Promise<void> => {
      await until('half of the load', () => count.ended > PRODUCERS / 2, { deadlineMs: 600_000 });
      await cluster.broker(1).kill();
      cluster.broker(1).start();
      await cluster.ready(240_000);
    };
    await Promise.all([steady(), killLeader(), ...Array.from({ length: AT_ONCE }, churn)]);
    await sleeper.send({ topic, partition: 0, value: 'after' });

    const ends = await sleeper.send(
      Array.from({ length: PARTITIONS }, (_, partition) => ({ topic, partition })),
    );
    const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
    const values: string[] = [];
    let calls = 0;
    for await (const { value } of relevo.consumer({ partitions, from: 'earliest' })) {
      if (String(value) === 'x') calls++;
      else values.push(String(value));
    }
    const figures = await Promise.all(
      cluster.brokers.map(async (broker) => ({
        lastMb: heapsOf(broker).at(-1),
        peakMb: Math.max(...heapsOf(broker)),
        forgotten: await metricOf(broker, 'relevo_producers_forgotten_total.*"idle"'),
        shed: await metricOf(broker, 'relevo_producers_forgotten_total.*"overflow"'),
        refusals: await metricOf(broker, 'relevo_client_state_refusals_total.*"producers"'),
      })),
    );
    console.log(count.steady, 'steady records', figures);
    expect(values).toEqual([
      'keyed',
      'before',
      ...Array.from({ length: count.steady }, (_, at) => `${at}`),
      'after',
    ]);
    expect(await until('the producers', knownIds)).toContain(keyedId);
    expect(calls).toBe(PRODUCERS * PARTITIONS);
    for (const { lastMb, forgotten } of figures) {
      expect(lastMb).toBeLessThanOrEqual(0.75 * HEAP_MB);
      // Only producers with ids of their own leave so much to forget.
      expect(forgotten).toBeGreaterThan(0.4 * PRODUCERS * PARTITIONS);
    }
  },
);

test(
  'overfilled data directories without ages open, and take new producers',
  { timeout: 400_000 },
  async () => {
    const { cluster, newProducer, call } = await start(1024, 900_000);
    let left = 5000;
    const churn = async (): Promise<void> => {
      while (left-- > 0) await call();
    };
    await Promise.all(Array.from({ length: AT_ONCE }, churn));
    const steady = newProducer();
    await steady.send({ topic, partition: 0 });
    // One broker loads its snapshots, and the others read their logs.
    await cluster.broker(1).stop();
    for (const id of [2, 3]) await cluster.broker(id).kill();
    for (const broker of cluster.brokers) {
      rmSync(`${broker.directory}/producer-ages`, { force: true });
      broker.start([`--max-old-space-size=${HEAP_MB}`, cluster.cli]);
    }
    await cluster.ready(240_000);
    expect(await steady.send({ topic, partition: 0 })).toMatchObject({ offset: 5001 });
    await call();
    console.log(
      'megabytes of heap:',
      cluster.brokers.map((broker) => heapsOf(broker).at(-1)),
    );
    for (const broker of cluster.brokers)
      expect(
        await metricOf(broker, 'relevo_producers_forgotten_total.*"overflow"'),
      ).toBeGreaterThan(0);
  },
);
