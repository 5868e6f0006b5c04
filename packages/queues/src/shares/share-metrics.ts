import type { Counter, Histogram, Metrics } from '@relevo/base/ports';
import type { CountedJobEventKind } from '@relevo/coordination/shares/share-partition';
import type { UnfinishedJobs } from '@relevo/coordination/shares/unfinished-jobs';
import type { ReaderProblem } from '@relevo/domain/reader-report';

const WRITE_BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 5];
const STALLS_MAX = 100;

export class ShareMetrics {
  readonly #outcomes: Readonly<Record<CountedJobEventKind, Counter>>;
  readonly #deadLetters: Counter;
  readonly #writes: Histogram;

  constructor(
    metrics: Metrics,
    loaded: () => readonly UnfinishedJobs[],
    stalled: () => ReadonlyMap<string, readonly ReaderProblem[]>,
  ) {
    const counter = (outcome: CountedJobEventKind): Counter =>
      metrics.counter('relevo_share_jobs_total', 'Deliveries of jobs, and how they ended', {
        outcome,
      });
    this.#outcomes = {
      delivered: counter('delivered'),
      accepted: counter('accepted'),
      released: counter('released'),
      abandoned: counter('abandoned'),
      rejected: counter('rejected'),
      exhausted: counter('exhausted'),
      claimed: counter('claimed'),
      postponed: counter('postponed'),
      cancelled: counter('cancelled'),
      deleted: counter('deleted'),
    };
    this.#deadLetters = metrics.counter(
      'relevo_share_dead_letters_total',
      'Jobs written to dead-letter topics',
    );
    this.#writes = metrics.histogram(
      'relevo_share_write_seconds',
      'Time to store the state of a share partition',
      WRITE_BUCKETS,
    );
    metrics.measure('relevo_share_partitions', 'Share partitions loaded on this broker', () => [
      { value: loaded().length },
    ]);
    metrics.measure(
      'relevo_share_stalled_seconds',
      'How long one job has held up a whole partition of a queue',
      () =>
        [...stalled()]
          .flatMap(([group, problems]) =>
            problems.map(({ cause, topic = '', partition, offset, forMs }) => ({
              labels: { group, cause, topic, partition: `${partition}`, offset: `${offset}` },
              value: forMs / 1000,
            })),
          )
          .slice(0, STALLS_MAX),
    );
    metrics.measure(
      'relevo_share_unfinished_jobs',
      'Jobs that are held, delayed, or wait for the dead-letter topic',
      () => {
        const sums = { held: 0, delayed: 0, archiving: 0 };
        for (const { window, delayed } of loaded()) {
          sums.held += window.counts.acquired;
          sums.delayed += delayed.count;
          sums.archiving += window.counts.archiving;
        }
        return Object.entries(sums).map(([state, value]) => ({ value, labels: { state } }));
      },
    );
  }

  count(outcome: CountedJobEventKind, records: number): void {
    this.#outcomes[outcome].add(records);
  }

  deadLettered(records: number): void {
    this.#deadLetters.add(records);
  }

  written(tookMs: number): void {
    this.#writes.observe(tookMs / 1000);
  }
}
