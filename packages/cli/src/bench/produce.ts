/** Writes records as fast as the cluster accepts them, or at a given rate. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Delivery, Relevo } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { LatencyHistogram } from './latencies.ts';
import { RatePacer } from './pace.ts';
import { payloadGenerator } from './payloads.ts';
import { ThroughputMeter, benchResultsOf, showLiveRates, type BenchResults } from './report.ts';

export interface ProduceBenchLoad {
  readonly topic: string;
  readonly records: number;
  readonly recordBytes: number;
  /** Number of different keys, used in turn; 0: no keys. */
  readonly keys: number;
  /** Records per second; Infinity: as fast as possible. */
  readonly ratePerS: number;
  readonly acks: 'all' | 'leader' | 'none';
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd';
  readonly lingerMs?: number | undefined;
  readonly batchBytes: number;
}

/** Only one record in this many is timed: a promise for each would cost a good part of the CPU time. */
const TIMED_EVERY = 64;

export async function benchProduce(
  context: CommandContext,
  relevo: Relevo,
  load: ProduceBenchLoad,
): Promise<BenchResults> {
  const latencies = new LatencyHistogram();
  const meter = new ThroughputMeter();
  let failure: Error | undefined;
  const acked = (delivery: Delivery): void => {
    if (delivery.error !== undefined) {
      failure ??= delivery.error;
      meter.failed += delivery.recordCount;
    } else {
      meter.records += delivery.recordCount;
      meter.bytes += delivery.recordCount * load.recordBytes;
    }
  };
  const producer = relevo.producer({
    acks: load.acks,
    compression: load.compression,
    ...(load.lingerMs !== undefined && { lingerMs: load.lingerMs }),
    batchBytes: load.batchBytes,
    onDelivery: acked,
  });
  const { topic } = load;
  const value = payloadGenerator(load.recordBytes);
  const pace = new RatePacer(load.ratePerS, performance.now());
  const display = showLiveRates(context, meter);
  const record = (index: number): { topic: string; key?: string; value: Uint8Array } =>
    load.keys === 0
      ? { topic, value: value() }
      : { topic, key: `key-${index % load.keys}`, value: value() };
  /** Sends record number `index`, and measures the time until it is acknowledged. */
  const timed = (index: number, sentMs: number): void => {
    producer.send(record(index)).then(
      // Record only the latency. The producer's `onDelivery` callback updates the record count.
      () => latencies.add(performance.now() - sentMs),
      (error: Error) => {
        failure ??= error;
      },
    );
  };
  let index = 0;
  try {
    while (index < load.records && failure === undefined) {
      if (context.signal.aborted) break;
      const sentMs = pace.take(performance.now());
      if (sentMs === undefined) {
        await delay(pace.waitMs(performance.now()));
        continue;
      }
      if (index % TIMED_EVERY === 0) timed(index, sentMs);
      else if (!producer.enqueue(record(index))) await producer.drained();
      index++;
    }
    await producer.flush();
    meter.stop();
    if (failure === undefined) meter.setFinalTotals(index, index * load.recordBytes);
  } finally {
    display.stop();
    await producer.close();
  }
  if (failure !== undefined) context.out.note(`first failure: ${failure.message}`);
  return benchResultsOf('produce', topic, meter, latencies);
}
