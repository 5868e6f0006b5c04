/** Output of a benchmark: a live line while it runs, a table or one JSON object at the end. */
import type { CommandContext } from '../context.ts';
import { formatTable } from '../cli-output.ts';
import { bytesText, formatCount, durationText } from '../units.ts';
import type { LatencyHistogram, LatencySummary } from './latencies.ts';

const LIVE_EVERY_MS = 1000;

/** Counts records and measures the time. */
export class ThroughputMeter {
  records = 0;
  bytes = 0;
  failed = 0;
  #startMs = performance.now();
  #endMs: number | undefined;

  add(bytes: number): void {
    this.records++;
    this.bytes += bytes;
  }

  /** Restarts the clock, at the end of the warm-up. */
  restart(): void {
    this.#startMs = performance.now();
  }

  /** Replaces the record and byte counts with the benchmark's final totals. */
  setFinalTotals(records: number, bytes: number): void {
    this.records = records;
    this.bytes = bytes;
  }

  stop(): void {
    this.#endMs ??= performance.now();
  }

  get elapsedMs(): number {
    return (this.#endMs ?? performance.now()) - this.#startMs;
  }
}

/** The results of a benchmark. An MB is 10^6 bytes of keys and values. */
export interface BenchResults extends Partial<LatencySummary> {
  readonly benchmark: string;
  readonly topic: string;
  readonly records: number;
  readonly failed: number;
  readonly bytes: number;
  readonly elapsedMs: number;
  readonly recordsPerS: number;
  readonly mbPerS: number;
}

export interface EndToEndBenchResults extends BenchResults {
  readonly ackP50Ms: number;
  readonly ackP99Ms: number;
  readonly ackP999Ms: number;
  readonly ackMaxMs: number;
}

export function benchResultsOf(
  benchmark: string,
  topic: string,
  meter: ThroughputMeter,
  latencies: LatencyHistogram | undefined,
): BenchResults {
  const seconds = Math.max(meter.elapsedMs, 1e-3) / 1000;
  return {
    benchmark,
    topic,
    records: meter.records,
    failed: meter.failed,
    bytes: meter.bytes,
    elapsedMs: meter.elapsedMs,
    recordsPerS: meter.records / seconds,
    mbPerS: meter.bytes / 1e6 / seconds,
    ...latencies?.summary(),
  };
}

export const printBenchResults = (context: CommandContext, figures: BenchResults): void =>
  context.out.result(figures, () => figuresTable(figures));

/** Prints the end-to-end latencies: one row for arrivals, and one for acknowledgements. */
export function printEndToEndLatencies(
  context: CommandContext,
  figures: EndToEndBenchResults,
): void {
  const ms = (value = 0): string => value.toFixed(2);
  const { p50Ms, p99Ms, p999Ms, maxMs, ackP50Ms, ackP99Ms, ackP999Ms, ackMaxMs } = figures;
  context.out.result(figures, () =>
    [
      `${formatCount(figures.records)} records at ${formatCount(figures.recordsPerS)} records/s`,
      formatTable(
        ['', 'p50 ms', 'p99 ms', 'p99.9 ms', 'max ms'],
        [
          ['send to arrival', ms(p50Ms), ms(p99Ms), ms(p999Ms), ms(maxMs)],
          ['send to acknowledgement', ms(ackP50Ms), ms(ackP99Ms), ms(ackP999Ms), ms(ackMaxMs)],
        ],
      ),
    ].join('\n'),
  );
}

function figuresTable(figures: BenchResults): string {
  const head = ['records', 'amount', 'time', 'records/s', 'MB/s'];
  const row = [
    formatCount(figures.records),
    bytesText(figures.bytes),
    durationText(figures.elapsedMs),
    formatCount(figures.recordsPerS),
    figures.mbPerS.toFixed(1),
  ];
  const { p50Ms, p99Ms, p999Ms, maxMs } = figures;
  if (p50Ms !== undefined) {
    head.push('p50 ms', 'p99 ms', 'p99.9 ms', 'max ms');
    row.push(...[p50Ms, p99Ms, p999Ms ?? 0, maxMs ?? 0].map((value) => (value ?? 0).toFixed(2)));
  }
  if (figures.failed > 0) {
    head.push('failed');
    row.push(formatCount(figures.failed));
  }
  return formatTable(head, [row]);
}

/** Shows the rates of the last second, every second, until `stop`. */
export function showLiveRates(context: CommandContext, meter: ThroughputMeter): { stop(): void } {
  let records = 0;
  let bytes = 0;
  const timer = setInterval(() => {
    const rate = ((meter.records - records) * 1000) / LIVE_EVERY_MS;
    const mb = ((meter.bytes - bytes) / 1e6) * (1000 / LIVE_EVERY_MS);
    records = meter.records;
    bytes = meter.bytes;
    const line = `${durationText(meter.elapsedMs)}: ${formatCount(rate)} records/s, ${mb.toFixed(1)} MB/s`;
    if (context.out.progressTerminal) context.out.progress(line);
    else context.out.note(line);
  }, LIVE_EVERY_MS);
  return {
    stop() {
      clearInterval(timer);
      context.out.progressDone();
    },
  };
}
