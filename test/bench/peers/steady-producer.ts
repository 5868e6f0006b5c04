/**
 * Sends records to one partition after the other at a fixed rate, however slow the answers are. The
 * producer is that of the built workspace in the argument, with its default settings.
 * Each line of the input is a `SteadyOrder` as JSON, and is answered
 * with the times to the acknowledgements and the brokers' CPU time.
 */
import { randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { RatePacer } from '@relevo/cli/bench/pace';
import type * as Client from '@relevo/client';
import { percentile, type Figures } from '../../lib/figures.ts';
import { pause } from '../../lib/wait.ts';
import { cpuS } from './cost.ts';

export interface SteadyOrder {
  readonly brokers: readonly string[];
  readonly pids: readonly number[];
  readonly topic: string;
  readonly partitions: number;
  readonly seconds: number;
  /** Records per second. */
  readonly perS: number;
}

const VALUE = randomBytes(200);
/** So large that each log gets its own files at once, like those of a topic in use. */
const FIRST_VALUE = randomBytes(65 * 1024);

const sdk = pathToFileURL(`${process.argv[2]}/packages/client/dist/index.js`);
const { Relevo }: typeof Client = await import(sdk.href);

type Producer = Client.Producer;
const producers = new Map<string, Producer>();

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line) as SteadyOrder;
  const key = [order.topic, ...order.brokers].join();
  const producer = producers.get(key) ?? (await connect(order));
  producers.set(key, producer);
  console.log(JSON.stringify(await measure(producer, order)));
}

async function connect({ brokers, topic, partitions }: SteadyOrder): Promise<Producer> {
  const producer = (await Relevo.connect({ brokers, logLevel: 'error' })).producer();
  await Promise.all(
    Array.from({ length: partitions }, (_, partition) =>
      producer.send({ topic, partition, value: FIRST_VALUE }),
    ),
  );
  return producer;
}

async function measure(producer: Producer, order: SteadyOrder): Promise<Figures> {
  const { topic, partitions, pids, seconds, perS } = order;
  const pace = new RatePacer(perS, performance.now());
  const sent: Promise<number>[] = [];
  const sendUpTo = async (count: number): Promise<void> => {
    while (sent.length < count) {
      const sentMs = pace.take(performance.now());
      if (sentMs === undefined) await pause(1);
      else {
        const record = { topic, partition: sent.length % partitions, value: VALUE };
        sent.push(producer.send(record).then(() => performance.now() - sentMs));
      }
    }
  };
  // These records come first and are not measured, so that queues have their usual length.
  const leadIn = Math.ceil(Math.min(1, seconds) * perS);
  await sendUpTo(leadIn);
  const [startS, startMs] = [cpuS(pids), performance.now()];
  await sendUpTo(leadIn + seconds * perS);
  const [usedS, tookMs] = [cpuS(pids) - startS, performance.now() - startMs];
  const latencies = (await Promise.all(sent)).slice(leadIn);
  return {
    p50Ms: percentile(latencies, 0.5),
    p99Ms: percentile(latencies, 0.99),
    cpuS: usedS,
    cores: (usedS * 1000) / tookMs,
  };
}
