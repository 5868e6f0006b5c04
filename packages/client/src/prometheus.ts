/** The metrics of clients, for a registry of prom-client. */
import type { ClientMetrics } from './figures.ts';
import { createMetricsRegistrar } from './metric-family.ts';
import type { MetricDefinition, RegisterMetrics } from './metric-family.ts';

const single =
  (read: (metrics: ClientMetrics) => number): MetricDefinition<ClientMetrics>['read'] =>
  (metrics) => [{ value: read(metrics) }];

/** The Prometheus metrics of a client. Keep the list in docs/reference/sdk.md in step. */
const DEFINITIONS: readonly MetricDefinition<ClientMetrics>[] = [
  {
    name: 'relevo_client_connected',
    type: 'gauge',
    help: '1 if the client reaches a broker, 0 if not',
    read: single(({ isConnected }) => Number(isConnected)),
  },
  {
    name: 'relevo_client_records_acknowledged_total',
    type: 'counter',
    help: 'Records that were acknowledged',
    read: single((metrics) => metrics.recordsAcknowledged),
  },
  {
    name: 'relevo_client_bytes_acknowledged_total',
    type: 'counter',
    help: 'Size of the acknowledged records before compression',
    read: single((metrics) => metrics.bytesAcknowledged),
  },
  {
    name: 'relevo_client_records_failed_total',
    type: 'counter',
    help: 'Records that were accepted, but not acknowledged in time or refused by the cluster',
    read: single((metrics) => metrics.recordsFailed),
  },
  {
    name: 'relevo_client_batches_repeated_total',
    type: 'counter',
    help: 'Batches that were sent again',
    read: single((metrics) => metrics.batchesRepeated),
  },
  {
    name: 'relevo_client_buffered_bytes',
    type: 'gauge',
    help: 'Accepted records that are not acknowledged yet',
    read: single((metrics) => metrics.bufferedBytes),
  },
  {
    name: 'relevo_client_acknowledgement_seconds',
    type: 'histogram',
    help: 'Time from the first record of a batch to its acknowledgement',
    read: ({ acknowledgements: { buckets, count, sumMs } }) => [
      ...buckets.map((bucket) => ({
        value: bucket.count,
        labels: { le: bucket.upToMs / 1000 },
        suffix: '_bucket',
      })),
      { value: count, labels: { le: '+Inf' }, suffix: '_bucket' },
      { value: sumMs / 1000, suffix: '_sum' },
      { value: count, suffix: '_count' },
    ],
  },
  {
    name: 'relevo_client_records_consumed_total',
    type: 'counter',
    help: 'Records that consumers returned',
    read: single((metrics) => metrics.recordsConsumed),
  },
  {
    name: 'relevo_client_bytes_fetched_total',
    type: 'counter',
    help: 'Size of the fetched records, compressed as in the log',
    read: single((metrics) => metrics.bytesFetched),
  },
  {
    name: 'relevo_client_offsets_skipped_total',
    type: 'counter',
    help: 'Offsets that were no longer in the log when a consumer got to them',
    read: single((metrics) => metrics.offsetsSkipped),
  },
  {
    name: 'relevo_client_lag_records',
    type: 'gauge',
    help: 'Records that a consumer has not finished; missing while it is not known',
    read: ({ lag }) =>
      lag.map(({ topic, partition, records }) => ({
        value: records,
        labels: { topic, partition },
      })),
  },
  {
    name: 'relevo_client_oldest_unfinished_seconds',
    type: 'gauge',
    help: 'How long a reader has been at its oldest unfinished record or call; 0 if it has none',
    aggregator: 'max',
    read: ({ readers }) =>
      readers.map(({ name, oldestUnfinishedMs = 0 }) => ({
        value: oldestUnfinishedMs / 1000,
        labels: { reader: name },
      })),
  },
  {
    name: 'relevo_client_stalled',
    type: 'gauge',
    help: '1 for a reader that does not move, with the main cause; missing for one that is well',
    aggregator: 'max',
    read: ({ readers }) =>
      readers.flatMap(({ name, problems: [main] }) => {
        if (main === undefined) return [];
        const { cause, call = '', topic = '', partition = '' } = main;
        return { value: 1, labels: { reader: name, cause, call, topic, partition } };
      }),
  },
];

export const registerClientMetrics: RegisterMetrics<ClientMetrics> =
  createMetricsRegistrar(DEFINITIONS);
