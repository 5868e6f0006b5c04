/**
 * Measures the time from sending a record to receiving it in a consumer of the same process, at a steady
 * rate or one record at a time. The first eight bytes of a value are the record's number. Send times are
 * kept here, so only one clock is involved.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Relevo } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { CommandError, asError } from '../exit-codes.ts';
import { LatencyHistogram, type LatencySummary } from './latencies.ts';
import { RatePacer } from './pace.ts';
import {
  ThroughputMeter,
  benchResultsOf,
  showLiveRates,
  type EndToEndBenchResults,
} from './report.ts';

export interface EndToEndBenchLoad {
  readonly topic: string;
  readonly ratePerS: number;
  /** The length of the measurement, not counting the warm-up. */
  readonly durationMs: number;
  readonly warmUpMs: number;
  /**
   * If set, the benchmark sends this many records, each after the previous one has reached the
   * consumer. The rate, `durationMs` and `warmUpMs` are then ignored.
   */
  readonly oneAtATime: number | undefined;
  readonly recordBytes: number;
  readonly lingerMs: number;
}

export const BENCH_RECORD_NUMBER_BYTES = 8;
/** A record that has not arrived this long after the last send counts as lost. */
const LAST_ARRIVAL_MS = 10_000;

export async function benchEndToEnd(
  context: CommandContext,
  relevo: Relevo,
  load: EndToEndBenchLoad,
): Promise<EndToEndBenchResults> {
  const run = new EndToEndRun(relevo, load);
  const display = showLiveRates(context, run.meter);
  try {
    await run.listen();
    if (load.oneAtATime === undefined) await run.send(context.signal);
    else await run.sendOneAtATime(load.oneAtATime, context.signal);
    await run.waitForLastArrivals();
  } finally {
    display.stop();
    await run.close();
  }
  return run.results();
}

class EndToEndRun {
  readonly meter = new ThroughputMeter();
  readonly #relevo: Relevo;
  readonly #load: EndToEndBenchLoad;
  readonly #arrivals = new LatencyHistogram();
  readonly #acks = new LatencyHistogram();
  readonly #sentMs: number[] = [];
  readonly #consumer;
  readonly #producer;
  readonly #warmUpRecords: number;
  #seen = 0;
  #onArrival: (() => void) | undefined;
  #consuming: Promise<void> = Promise.resolve();
  #failure: Error | undefined;

  constructor(relevo: Relevo, load: EndToEndBenchLoad) {
    this.#relevo = relevo;
    this.#load = load;
    this.#warmUpRecords =
      load.oneAtATime === undefined ? Math.round((load.ratePerS * load.warmUpMs) / 1000) : 0;
    this.#consumer = this.#relevo.consumer({ topics: [load.topic], from: 'latest' });
    this.#producer = this.#relevo.producer({ lingerMs: load.lingerMs });
  }

  /** Resolves when the consumer has its start positions, so that it misses no record. */
  async listen(): Promise<void> {
    await this.#consumer.start();
    for (const partition of this.#consumer.assignment()) {
      await until(() => this.#consumer.position(partition) !== undefined);
    }
    this.#consuming = this.#consume().catch((thrown: unknown) => {
      this.#failure ??= asError(thrown);
    });
  }

  async #consume(): Promise<void> {
    for await (const { value } of this.#consumer) {
      const nowMs = performance.now();
      this.#seen++;
      this.#onArrival?.();
      if (value === null || value.length < BENCH_RECORD_NUMBER_BYTES) continue;
      const number = Number(value.readBigUInt64BE());
      const sentMs = this.#sentMs[number];
      if (sentMs === undefined || number < this.#warmUpRecords) continue;
      this.#arrivals.add(nowMs - sentMs);
      this.meter.add(value.length);
    }
  }

  async send(signal: AbortSignal): Promise<void> {
    const { ratePerS, durationMs } = this.#load;
    const records = this.#warmUpRecords + Math.round((ratePerS * durationMs) / 1000);
    const pace = new RatePacer(ratePerS, performance.now());
    while (this.#sentMs.length < records && !signal.aborted && this.#failure === undefined) {
      const sentMs = pace.take(performance.now());
      if (sentMs === undefined) {
        await delay(pace.waitMs(performance.now()));
        continue;
      }
      this.#sendOne(sentMs);
    }
    await this.#producer.flush();
  }

  async sendOneAtATime(records: number, signal: AbortSignal): Promise<void> {
    const isMissing = (): boolean => this.#seen < this.#sentMs.length;
    while (this.#sentMs.length < records && !signal.aborted && !isMissing()) {
      const arrival = this.#nextArrival();
      this.#sendOne(performance.now());
      await arrival;
    }
    await this.#producer.flush();
  }

  /** Resolves when a record arrives, or when it counts as lost. */
  #nextArrival(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, LAST_ARRIVAL_MS);
      this.#onArrival = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  #sendOne(sentMs: number): void {
    const { topic, recordBytes } = this.#load;
    const number = this.#sentMs.length;
    if (number === this.#warmUpRecords) this.meter.restart();
    const value = Buffer.alloc(recordBytes);
    value.writeBigUInt64BE(BigInt(number));
    this.#sentMs.push(sentMs);
    this.#producer.send({ topic, value }).then(
      () => {
        if (number >= this.#warmUpRecords) this.#acks.add(performance.now() - sentMs);
      },
      (thrown: unknown) => {
        this.#failure ??= asError(thrown);
        this.meter.failed++;
      },
    );
  }

  async waitForLastArrivals(): Promise<void> {
    const giveUpMs = performance.now() + LAST_ARRIVAL_MS;
    await until(() => this.#seen >= this.#sentMs.length || performance.now() > giveUpMs);
    this.meter.stop();
    if (this.#failure !== undefined) throw this.#failure;
    const missing = this.#sentMs.length - this.#seen;
    if (missing > 0) {
      throw new CommandError(
        `${missing} of ${this.#sentMs.length} records had not arrived ${LAST_ARRIVAL_MS / 1000} s after ` +
          'the last send; check the cluster with: relevo cluster status',
      );
    }
  }

  async close(): Promise<void> {
    await this.#producer.close();
    await this.#consumer.close();
    await this.#consuming;
  }

  results(): EndToEndBenchResults {
    const acks: LatencySummary = this.#acks.summary();
    return {
      ...benchResultsOf('end-to-end', this.#load.topic, this.meter, this.#arrivals),
      ackP50Ms: acks.p50Ms,
      ackP99Ms: acks.p99Ms,
      ackP999Ms: acks.p999Ms,
      ackMaxMs: acks.maxMs,
    };
  }
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await delay(5);
}
