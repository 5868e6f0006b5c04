/** Reads a topic from its beginning to the end it had when the benchmark started. */
import type { Relevo } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { ThroughputMeter, benchResultsOf, showLiveRates, type BenchResults } from './report.ts';

export async function benchConsume(
  context: CommandContext,
  relevo: Relevo,
  topic: string,
  recordsMax: number,
): Promise<BenchResults> {
  const starts = await relevo.admin.listOffsets({ topic, at: 'earliest' });
  const ends = await relevo.admin.listOffsets({ topic, at: 'latest', isolation: 'read_committed' });
  const left = new Map(
    ends
      .filter(({ partition, offset }) =>
        starts.some((start) => start.partition === partition && start.offset < offset),
      )
      .map(({ partition, offset }) => [partition, offset]),
  );
  const meter = new ThroughputMeter();
  const display = showLiveRates(context, meter);
  try {
    if (left.size === 0) return benchResultsOf('consume', topic, meter, undefined);
    const consumer = relevo.consumer({
      partitions: [...left].map(([partition, until]) => ({ topic, partition, until })),
      from: 'earliest',
      signal: context.signal,
    });
    for await (const records of consumer.batches()) {
      for (const { key, value } of records) meter.add((key?.length ?? 0) + (value?.length ?? 0));
      if (meter.records >= recordsMax) break;
    }
    meter.stop();
  } finally {
    display.stop();
  }
  return benchResultsOf('consume', topic, meter, undefined);
}
