import type { Counter, Gauge, Histogram, Metrics } from '@relevo/base/ports';

/** Histogram buckets for the time that a coordinator takes to load, in seconds. */
const LOAD_BUCKETS: readonly number[] = [0.001, 0.01, 0.1, 0.3, 1, 3, 5, 10, 30, 100];

/** The metrics of this broker's coordinators, summed over the partitions of one internal topic. */
export class CoordinatorMetrics {
  readonly #loadSeconds: Histogram;
  readonly #loadedRecords: Counter;
  readonly #writtenRecords: Counter;
  readonly #calls: Counter;
  readonly #loading: Gauge;
  readonly #serving: Gauge;
  readonly #waitingCalls: Gauge;

  constructor(metrics: Metrics, topic: string) {
    const labels = { topic };
    this.#loadSeconds = metrics.histogram(
      'relevo_coordinator_load_seconds',
      'How long a coordinator took to load its state from the log.',
      LOAD_BUCKETS,
      labels,
    );
    this.#loadedRecords = metrics.counter(
      'relevo_coordinator_loaded_records_total',
      'Records from which coordinators have loaded their state.',
      labels,
    );
    this.#writtenRecords = metrics.counter(
      'relevo_coordinator_written_records_total',
      'Records written by coordinators.',
      labels,
    );
    this.#calls = metrics.counter(
      'relevo_coordinator_calls_total',
      'Calls to coordinators.',
      labels,
    );
    const running = (state: string): Gauge =>
      metrics.gauge(
        'relevo_coordinators',
        'Partitions of internal topics whose coordinators run on this broker.',
        { topic, state },
      );
    this.#loading = running('loading');
    this.#serving = running('serving');
    this.#waitingCalls = metrics.gauge(
      'relevo_coordinator_waiting_calls',
      'Calls to coordinators without an answer yet.',
      labels,
    );
  }

  status(loading: number, serving: number, waitingCalls: number): void {
    this.#loading.set(loading);
    this.#serving.set(serving);
    this.#waitingCalls.set(waitingCalls);
  }

  called(): void {
    this.#calls.add(1);
  }

  loaded(records: number, tookMs: number): void {
    this.#loadedRecords.add(records);
    this.#loadSeconds.observe(tookMs / 1000);
  }

  written(records: number): void {
    this.#writtenRecords.add(records);
  }
}
