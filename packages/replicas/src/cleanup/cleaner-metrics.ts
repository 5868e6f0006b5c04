/** Prometheus metrics of compaction, for all logs of a broker together. */
import type { Counter, Gauge, Metrics } from '@relevo/base/ports';
import type { CompactionPassOutcome } from '@relevo/log/compaction/compaction-pass';

export class CleanerMetrics {
  readonly readBytes: Counter;
  readonly writtenBytes: Counter;
  readonly #passes: Counter;
  readonly #failures: Counter;
  readonly #passSeconds: Gauge;
  readonly #leftShare: Gauge;
  readonly #mapShare: Gauge;
  readonly #metrics: Metrics;
  readonly #uncleanable: Gauge;
  readonly #uncleanableBytes: Gauge;
  readonly #delay: Gauge;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
    this.readBytes = metrics.counter(
      'relevo_compaction_read_bytes_total',
      'Bytes of logs read by compaction.',
    );
    this.writtenBytes = metrics.counter(
      'relevo_compaction_written_bytes_total',
      'Bytes of logs written by compaction.',
    );
    this.#passes = metrics.counter('relevo_compactions_total', 'Completed compactions of a log.');
    this.#failures = metrics.counter(
      'relevo_compaction_failures_total',
      'Compactions that failed. They are tried again.',
    );
    this.#passSeconds = metrics.gauge(
      'relevo_compaction_last_seconds',
      'How long the last compaction of a log took.',
    );
    this.#leftShare = metrics.gauge(
      'relevo_compaction_last_left_ratio',
      'Size of the last compacted log after compaction, as a share of its size before.',
    );
    this.#mapShare = metrics.gauge(
      'relevo_compaction_last_buffer_ratio',
      'Share of log.cleaner.dedupe.buffer.size that the last compaction needed.',
    );
    this.#uncleanable = metrics.gauge(
      'relevo_compaction_failed_logs',
      'Logs whose last compaction failed.',
    );
    this.#uncleanableBytes = metrics.gauge(
      'relevo_compaction_failed_bytes',
      'Bytes that are not compacted because the last compaction of their log failed.',
    );
    this.#delay = metrics.gauge(
      'relevo_compaction_delay_seconds',
      'How much longer than max.compaction.lag.ms records have waited: the maximum of all logs.',
    );
  }

  measureDirtyShare(highest: () => number): void {
    this.#metrics.measure(
      'relevo_compaction_dirty_ratio_max',
      'Share of a log that is not compacted yet: the maximum of all compacted logs.',
      () => [{ value: highest() }],
    );
  }

  /** Updates the gauges after the cleaner has searched for logs to compact. */
  recordScan(totals: {
    readonly uncleanable: number;
    readonly uncleanableBytes: number;
    readonly delayMs: number;
  }): void {
    this.#uncleanable.set(totals.uncleanable);
    this.#uncleanableBytes.set(totals.uncleanableBytes);
    this.#delay.set(totals.delayMs / 1000);
  }

  /** Records the outcome of one compaction pass over a log. */
  recordPass(
    end: CompactionPassOutcome,
    of: { readonly seconds: number; readonly mapShare: number },
  ): void {
    if (end.kind === 'failed') this.#failures.add(1);
    if (end.kind !== 'done') return;
    this.#passes.add(1);
    this.#passSeconds.set(of.seconds);
    this.#mapShare.set(of.mapShare);
    this.#leftShare.set(end.bytes === 0 ? 1 : end.left / end.bytes);
  }
}
