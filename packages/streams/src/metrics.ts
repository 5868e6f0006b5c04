import { metricFamily } from '@relevo/client/metric-family';
import type { Register } from '@relevo/client/metric-family';

/** What this instance has committed since it started. */
export class Counters {
  /** From input topics. */
  recordsRead = 0;
  /** To all but internal topics. */
  recordsWritten = 0;
  recordsLate = 0;
  /** Skipped, or written as dead letters. */
  recordsFailed = 0;
  /** Left out by a step that needs a key. */
  recordsWithoutKey = 0;
  recordsRestored = 0;
  commits = 0;
  commitsFailed = 0;
}

export interface StreamsMetrics extends Readonly<Counters> {
  /** Offsets of changelogs that are still to be read. */
  readonly restoreRemaining: number;
  /** Of input and repartition topics, as far as it is known. */
  readonly lag: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly records: number;
  }[];
}

const COUNTERS: readonly (readonly [field: keyof Counters, name: string, help: string])[] = [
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
    'recordsRestored',
    'relevo_streams_records_restored_total',
    'Records that were read from changelogs',
  ],
  ['commits', 'relevo_streams_commits_total', 'Committed transactions'],
  [
    'commitsFailed',
    'relevo_streams_commits_failed_total',
    'Transactions that failed, or got no answer',
  ],
];

export function addCounters(sum: Counters, more: Counters): void {
  for (const [field] of COUNTERS) sum[field] += more[field];
}

export const register: Register<StreamsMetrics> = metricFamily<StreamsMetrics>([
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
    help: 'Unread offsets of input and repartition topics',
    read: ({ lag }) => lag.map(({ records, ...labels }) => ({ value: records, labels })),
  },
]);
