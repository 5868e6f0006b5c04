import { createMetricsRegistrar } from '@relevo/client/internal';
import type { RegisterMetrics } from '@relevo/client/internal';
import type { PartitionEventTime } from '@relevo/domain/stream-times';

/** Counts of this instance's work since it started. Processed records are counted once they are committed. */
export class StreamsWorkCounters {
  /** The records that were read from input topics. */
  recordsRead = 0;
  /** The records that were written, except to internal topics. */
  recordsWritten = 0;
  recordsLate = 0;
  /** The records that failed, and were skipped or written as dead letters. */
  recordsFailed = 0;
  /** The records that a step dropped because it needs a key. */
  recordsWithoutKey = 0;
  /** Offsets that were skipped because their records had been deleted. */
  recordsExpired = 0;
  /** The records for which a join found no row or partner. */
  recordsUnmatched = 0;
  recordsRestored = 0;
  commits = 0;
  commitsFailed = 0;
}

export interface StreamsMetrics extends Readonly<StreamsWorkCounters> {
  /** About how many changelog records must still be read to restore the state stores. */
  readonly restoreRemaining: number;
  /** For each input and repartition partition, about how many records are not yet processed and committed. */
  readonly lag: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly records: number;
  }[];
  /** The event time of this instance's partitions that feed a window or timer, and for how long it has not moved. */
  readonly times: readonly (PartitionEventTime & { readonly stillMs: number })[];
}

const COUNTERS: readonly (readonly [
  field: keyof StreamsWorkCounters,
  name: string,
  help: string,
])[] = [
  [
    'recordsRead',
    'relevo_streams_records_read_total',
    'Records of input topics whose results are committed',
  ],
  [
    'recordsWritten',
    'relevo_streams_records_written_total',
    'Committed records, without those of internal topics',
  ],
  ['recordsLate', 'relevo_streams_records_late_total', 'Records whose windows had closed'],
  [
    'recordsFailed',
    'relevo_streams_records_failed_total',
    'Records that were skipped, or written as dead letters',
  ],
  [
    'recordsWithoutKey',
    'relevo_streams_records_without_key_total',
    'Records that a step left out because it needs a key',
  ],
  [
    'recordsUnmatched',
    'relevo_streams_records_unmatched_total',
    'Records for which a join found no row or partner',
  ],
  [
    'recordsRestored',
    'relevo_streams_records_restored_total',
    'Records that were read from changelogs',
  ],
  [
    'recordsExpired',
    'relevo_streams_records_expired_total',
    'Offsets that were deleted before they were read',
  ],
  ['commits', 'relevo_streams_commits_total', 'Committed transactions'],
  [
    'commitsFailed',
    'relevo_streams_commits_failed_total',
    'Transactions that failed, or got no answer',
  ],
];

export function addStreamsCounters(sum: StreamsWorkCounters, more: StreamsWorkCounters): void {
  for (const [field] of COUNTERS) sum[field] += more[field];
}

export const registerStreamsMetrics: RegisterMetrics<StreamsMetrics> =
  createMetricsRegistrar<StreamsMetrics>([
    ...COUNTERS.map(([field, name, help]) => ({
      name,
      type: 'counter' as const,
      help,
      read: (metrics: StreamsMetrics) => [{ value: metrics[field] }],
    })),
    {
      name: 'relevo_streams_restore_remaining_records',
      type: 'gauge',
      help: 'Offsets of changelogs that are still to be read',
      read: ({ restoreRemaining }) => [{ value: restoreRemaining }],
    },
    {
      name: 'relevo_streams_lag_records',
      type: 'gauge',
      help: 'Offsets of input and repartition topics whose results are not committed',
      read: ({ lag }) => lag.map(({ records, ...labels }) => ({ value: records, labels })),
    },
    {
      name: 'relevo_streams_time_seconds',
      type: 'gauge',
      help: 'The event time of a partition that feeds a window or timer; 0 until it has one',
      read: ({ times }) =>
        times.map(({ topic, partition, timeMs }) => ({
          value: (timeMs ?? 0) / 1_000,
          labels: { topic, partition },
        })),
    },
    {
      name: 'relevo_streams_time_still_seconds',
      type: 'gauge',
      help: 'For how long the event time of a partition has not moved',
      read: ({ times }) =>
        times.map(({ topic, partition, stillMs }) => ({
          value: stillMs / 1_000,
          labels: { topic, partition },
        })),
    },
  ]);
