/** Prometheus metrics of a broker's partitions. */
import type { Counter, Gauge, Histogram, MetricMeasurement, Metrics } from '@relevo/base/ports';

/** Histogram buckets for latencies from 0.1 ms to 10 s, each about three times the one before. */
const LATENCY_BUCKETS: readonly number[] = [
  0.0001, 0.0003, 0.001, 0.002, 0.003, 0.005, 0.01, 0.03, 0.1, 0.3, 1, 3, 10,
];

export class PartitionMetrics {
  readonly #metrics: Metrics;
  readonly producedBytes: Counter;
  readonly replicationBytesIn: Counter;
  readonly replicationBytesOut: Counter;
  readonly replicationReReads: Counter;
  readonly moveBytesIn: Counter;
  readonly moveBytesOut: Counter;
  readonly isrShrinks: Counter;
  readonly isrExpands: Counter;
  readonly truncations: Counter;
  readonly damageReports: Counter;
  readonly scrubbedBytes: Counter;
  readonly scrubDamage: Counter;
  readonly repairedSegments: Counter;
  readonly repairBytes: Counter;
  readonly deadLetterDeletions: Counter;
  readonly partitions: Gauge;
  readonly awake: Gauge;
  readonly underMinIsr: Gauge;
  readonly offline: Gauge;
  readonly damaged: Gauge;
  readonly appendsRefused: Gauge;
  readonly diskFree: Gauge;
  readonly diskReserve: Gauge;
  readonly keptForGroups: Gauge;
  readonly watermarkLag: Gauge;
  readonly syncSeconds: Histogram;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
    const counter = (name: string, help: string): Counter => metrics.counter(name, help);
    const gauge = (name: string, help: string): Gauge => metrics.gauge(name, help);
    this.producedBytes = counter(
      'relevo_produce_bytes_total',
      'Bytes of batches appended as leader.',
    );
    this.replicationBytesIn = counter(
      'relevo_replication_in_bytes_total',
      'Bytes of batches appended as follower.',
    );
    this.replicationBytesOut = counter(
      'relevo_replication_out_bytes_total',
      'Bytes of batches sent to followers.',
    );
    this.replicationReReads = counter(
      'relevo_replication_reread_bytes_total',
      'Bytes of batches read from the log for followers that were behind.',
    );
    this.moveBytesIn = counter(
      'relevo_move_in_bytes_total',
      'Bytes of batches received in messages that fill the new replicas of moves.',
    );
    this.moveBytesOut = counter(
      'relevo_move_out_bytes_total',
      'Bytes of batches sent to the new replicas of moves while they catch up.',
    );
    this.isrShrinks = counter('relevo_isr_shrinks_total', 'Replicas that left an in-sync set.');
    this.isrExpands = counter('relevo_isr_expands_total', 'Replicas that joined an in-sync set.');
    this.truncations = counter(
      'relevo_truncations_total',
      'Logs truncated to follow another leader.',
    );
    this.damageReports = counter(
      'relevo_damage_reports_total',
      'Reports from followers and clients that data from this leader arrived damaged.',
    );
    this.scrubbedBytes = counter(
      'relevo_scrubbed_bytes_total',
      'Bytes of logs read to check them for damage.',
    );
    this.scrubDamage = counter('relevo_scrub_damage_total', 'Damage found by scrubs.');
    this.repairedSegments = counter(
      'relevo_repaired_segments_total',
      'Damaged segments that were repaired.',
    );
    this.repairBytes = counter(
      'relevo_repair_bytes_total',
      'Bytes of damaged batches that were replaced from other replicas.',
    );
    this.deadLetterDeletions = counter(
      'relevo_dead_letter_deletions_total',
      'Times that retention deleted dead letters that nobody had retried or discarded.',
    );
    this.partitions = gauge('relevo_partitions', 'Replicas on this broker.');
    this.awake = gauge(
      'relevo_awake_replicas',
      'Replicas that have recent or pending work. The others are quiet.',
    );
    this.underMinIsr = gauge(
      'relevo_under_min_isr_partitions',
      'Partitions led here that refuse acks=all.',
    );
    this.offline = gauge('relevo_offline_replicas', 'Replicas whose log cannot be used.');
    this.damaged = gauge(
      'relevo_damaged_replicas',
      'Replicas with damaged records that stay in use until they are repaired or copied again.',
    );
    this.appendsRefused = gauge(
      'relevo_appends_refused',
      '1 while the disk is almost full and appends are refused, else 0.',
    );
    this.diskFree = gauge(
      'relevo_disk_free_bytes',
      'Free space on the disk of the data directory, including log.disk.reserve.bytes.',
    );
    this.diskReserve = gauge(
      'relevo_disk_reserve_bytes',
      'Appends are refused when less than this is free: log.disk.reserve.bytes.',
    );
    this.keptForGroups = gauge(
      'relevo_kept_for_groups_bytes',
      'Bytes of logs that retention keeps only for groups, queues or as dead letters.',
    );
    this.watermarkLag = gauge(
      'relevo_high_watermark_lag_records',
      'Appended records that are not committed yet: the maximum of the partitions led here.',
    );
    this.syncSeconds = metrics.histogram(
      'relevo_fsync_seconds',
      'How long an fdatasync of a log took.',
      LATENCY_BUCKETS,
    );
  }

  /**
   * Registers the gauge for the longest time that any log has gone without a complete scrub (a
   * background check for damage). Must be called once.
   */
  measureScrubAge(seconds: () => number): void {
    const help =
      'The longest time since a log was completely scrubbed, or was opened if it never was scrubbed.';
    const read = (): MetricMeasurement[] => [{ value: seconds() }];
    this.#metrics.measure('relevo_scrub_oldest_pass_age_seconds', help, read);
  }

  measureLeaders(count: Record<'all' | 'underReplicated', () => number>): void {
    this.#metrics.measure('relevo_leader_partitions', 'Partitions led by this broker.', () => [
      { value: count.all() },
    ]);
    this.#metrics.measure(
      'relevo_under_replicated_partitions',
      'Partitions led here that have a replica out of sync.',
      () => [{ value: count.underReplicated() }],
    );
  }
}
