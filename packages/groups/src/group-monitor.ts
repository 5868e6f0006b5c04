/**
 * Watches the groups that this broker coordinates, for Prometheus: how far they are behind, where they are stalled, what
 * their members report, and how long their rebalances take. Of queues, it shows only what the workers report.
 *
 * The number of series is limited. Each group has a few, up to `metrics.groups.max` groups; their partitions have
 * series of their own while there is room. Stalled partitions are always shown.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import type {
  Clock,
  Histogram,
  Logger,
  MetricMeasurement,
  Metrics,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { GroupDescription } from '@relevo/coordination/groups/group-calls';
import { totalLag } from '@relevo/domain/group-lag';
import { consumerProblemsOf } from '@relevo/domain/reader-report';
import type { ReaderProblem, ReaderReport } from '@relevo/domain/reader-report';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import { MissedRecordsReporter } from './missed-records-reporter.ts';
import type { GroupStatus, GroupStatusCalculator, GroupPartitionStatus } from './group-status.ts';
import type { LagHistory } from './lag-history.ts';

/** Limit for the partitions that get metric series of their own, over all groups. */
const PARTITIONS_MAX = 2_000;
const STALLS_MAX = 100;
/**
 * The monitor yields to the event loop after computing the status of this many group partitions. A
 * single group with more partitions is not split.
 */
const PARTITIONS_PER_TURN = 1_000;
/**
 * The pause between two computations of the metrics is at least this many times as long as the
 * work. So with thousands of groups, they are computed less often.
 */
const PAUSE_FACTOR = 30;
/**
 * After computing the group metrics, the monitor pauses in proportion to how long that took. The
 * measured time is capped at this per partition, so that waiting for the network does not count.
 */
const WORK_PER_PARTITION_MS_MAX = 5;
/** A record key that is used as a metric label is cut to this many characters. */
const KEY_LENGTH_MAX = 64;
/** Histogram buckets for rebalance and wait times, in seconds: from 10 ms to 5 min. */
const BUCKETS_S: readonly number[] = [0.01, 0.03, 0.1, 0.3, 1, 3, 5, 10, 30, 60, 300];

export interface GroupMonitorDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly groups: Pick<GroupCoordinatorAccess, 'listHere' | 'callHere'>;
  readonly statuses: GroupStatusCalculator;
  readonly lagHistory?: LagHistory | undefined;
}

export interface GroupMonitorOptions {
  /** Limit for the groups that get metric series of their own (`metrics.groups.max`). */
  readonly groupsMax: number;
  /** The shortest pause between two computations of the metrics (`metrics.groups.interval.ms`). */
  readonly intervalMs: number;
  /**
   * Whether the key of the record at which a group is stalled becomes a label
   * (`metrics.record.keys`).
   */
  readonly showsKeys: boolean;
}

/** A consumer group or a queue, with the reports of its members. */
interface Reporting {
  readonly group: string;
  readonly members: readonly { readonly report?: ReaderReport | undefined }[];
}

export class GroupMonitor {
  readonly #deps: GroupMonitorDeps;
  readonly #options: GroupMonitorOptions;
  readonly #rebalanceSeconds: Histogram;
  readonly #waitSeconds: Histogram;
  readonly #missedRecords: MissedRecordsReporter;
  #statuses: readonly GroupStatus[] = [];
  #queues: readonly Reporting[] = [];
  /** By group, the start time of the last rebalance that the metrics have counted. */
  #counted: ReadonlyMap<string, number> = new Map();
  readonly #startedMs: number;
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(deps: GroupMonitorDeps, options: GroupMonitorOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#startedMs = deps.clock.wallMs();
    const { metrics } = deps;
    this.#missedRecords = new MissedRecordsReporter(deps);
    this.#rebalanceSeconds = metrics.histogram(
      'relevo_group_rebalance_seconds',
      'How long rebalances took, of the groups coordinated here.',
      BUCKETS_S,
    );
    this.#waitSeconds = metrics.histogram(
      'relevo_group_wait_seconds',
      'How long members had to wait until others gave up partitions, in the groups coordinated here.',
      BUCKETS_S,
    );
    this.#measureGroups();
    this.#measurePartitions();
    this.#measureReports();
  }

  start(): void {
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #schedule(waitMs: number = this.#options.intervalMs): void {
    if (this.#isClosed) return;
    const { clock, timers, logger } = this.#deps;
    this.#timer = timers.after(waitMs, () => {
      const startedMs = clock.monotonicMs();
      this.#sample()
        .catch((error: unknown) => {
          logger.warn('the lag of groups is not known', { reason: errorMessageOf(error) });
        })
        .finally(() => {
          const tookMs = clock.monotonicMs() - startedMs;
          const size = this.#statuses.reduce((sum, group) => sum + 1 + group.partitions.length, 0);
          const workMs = Math.min(tookMs, size * WORK_PER_PARTITION_MS_MAX);
          this.#schedule(Math.max(this.#options.intervalMs, PAUSE_FACTOR * workMs));
        });
    });
  }

  async #sample(): Promise<void> {
    const { groups, timers } = this.#deps;
    const statuses: GroupStatus[] = [];
    let some: GroupDescription[] = [];
    const describe = async (): Promise<void> => {
      const isFirst = statuses.length === 0;
      statuses.push(...(await this.#deps.statuses.of(some, isFirst ? 'new' : 'continued')));
      some = [];
    };
    const counted = new Map<string, number>();
    const queues: Reporting[] = [];
    let partitions = 0;
    for (const { group, type, memberCount } of await groups.listHere()) {
      // Both calls below fail if the group was deleted since the listing, or has moved to another broker.
      if (type === 'share' && memberCount > 0) {
        const queue = await groups.callHere('describeShareGroup', { group }).catch(() => undefined);
        if (queue !== undefined) queues.push({ group, members: queue.members });
        await nextTurn(timers);
      }
      if (type === 'share') continue;
      const found = await groups.callHere('describeGroup', { group }).catch(() => undefined);
      await nextTurn(timers);
      if (this.#isClosed) return;
      if (found === undefined) continue;
      this.#count(found, counted);
      some.push(found);
      partitions += found.partitions.length;
      if (partitions < PARTITIONS_PER_TURN) continue;
      partitions = 0;
      await describe();
    }
    await describe();
    this.#counted = counted;
    this.#queues = queues.sort((a, b) => (a.group < b.group ? -1 : 1));
    // Stopped groups stay, so those with members come first, and keep their series at `groupsMax`.
    this.#statuses = statuses.sort(
      (a, b) =>
        Math.sign(b.members.length) - Math.sign(a.members.length) || (a.group < b.group ? -1 : 1),
    );
    this.#missedRecords.review(this.#statuses);
    this.#deps.lagHistory?.record(statuses, this.#deps.clock.wallMs());
  }

  /** Adds the group's newly completed rebalances to the histograms of rebalance and wait times. */
  #count({ group, rebalances }: GroupDescription, counted: Map<string, number>): void {
    const lastMs = this.#counted.get(group) ?? this.#startedMs;
    const fresh = rebalances.filter(
      ({ startedMs, tookMs }) => tookMs !== undefined && startedMs > lastMs,
    );
    for (const { tookMs = 0, waits } of fresh) {
      this.#rebalanceSeconds.observe(tookMs / 1000);
      for (const { ms } of waits) this.#waitSeconds.observe(ms / 1000);
    }
    counted.set(group, Math.max(lastMs, ...fresh.map(({ startedMs }) => startedMs)));
  }

  #measureGroups(): void {
    const { metrics } = this.#deps;
    const measure = (name: string, help: string, pick: (group: GroupStatus) => number): void =>
      metrics.measure(name, help, () =>
        this.#statuses
          .slice(0, this.#options.groupsMax)
          .map((status) => ({ labels: { group: status.group }, value: pick(status) })),
      );
    measure(
      'relevo_group_members',
      'Members of a group; only the coordinator of the group reports it.',
      ({ members }) => members.length,
    );
    measure(
      'relevo_group_lag_records',
      'Records that a group has not read yet, in the partitions where it has committed.',
      ({ partitions }) => partitions.reduce((sum, { lag = 0 }) => sum + lag, 0),
    );
    measure(
      'relevo_group_max_lag_records',
      'Upper bound of the records that a group has not read yet, including partitions without a commit.',
      ({ partitions }) => partitions.reduce((sum, at) => sum + (at.maxLag ?? at.lag ?? 0), 0),
    );
    measure(
      'relevo_group_uncommitted_partitions',
      'Partitions that have records, but no commit of a group that reads their topic.',
      ({ partitions }) => totalLag(partitions).uncommittedPartitions,
    );
    measure(
      'relevo_group_lag_seconds',
      'Age of the oldest record that a group has not read yet.',
      ({ partitions }) => Math.max(0, ...partitions.map(({ lagMs = 0 }) => lagMs)) / 1000,
    );
    metrics.measure(
      'relevo_groups_without_metrics',
      'Groups coordinated here that have no series of their own: those above metrics.groups.max.',
      () => [{ value: Math.max(0, this.#statuses.length - this.#options.groupsMax) }],
    );
  }

  #measureReports(): void {
    const { metrics } = this.#deps;
    const all = (): Reporting[] => [...this.#statuses, ...this.#queues];
    metrics.measure(
      'relevo_group_oldest_unfinished_seconds',
      'Age of the oldest unfinished work that a member of a group or queue reports; 0 below 5 s.',
      () =>
        [this.#statuses, this.#queues]
          .flatMap((some): Reporting[] => some.slice(0, this.#options.groupsMax))
          .map(({ group, members }) => ({
            labels: { group },
            value:
              Math.max(0, ...members.map(({ report }) => report?.oldestUnfinishedMs ?? 0)) / 1000,
          })),
    );
    metrics.measure(
      'relevo_group_problem_seconds',
      'How long the oldest problem of each cause has lasted that a member of a group or queue reports.',
      () =>
        all()
          .flatMap(({ group, members }) =>
            consumerProblemsOf(members)
              .filter(({ cause }, at, sorted) => cause !== sorted[at - 1]?.cause)
              .map((problem) => measured(group, problem)),
          )
          .slice(0, STALLS_MAX),
    );
  }

  #measurePartitions(): void {
    const { metrics, clock } = this.#deps;
    const measure = (
      name: string,
      help: string,
      pick: (partition: GroupPartitionStatus) => number | undefined,
    ): void =>
      metrics.measure(name, help, () => {
        const found: MetricMeasurement[] = [];
        for (const { group, partitions } of this.#statuses.slice(0, this.#options.groupsMax)) {
          // Either all partitions of a group get series or none, because a subset would be
          // misleading.
          if (found.length + partitions.length > PARTITIONS_MAX) continue;
          for (const partition of partitions) {
            const value = pick(partition);
            if (value !== undefined) found.push({ labels: labelsOf(group, partition), value });
          }
        }
        return found;
      });
    measure(
      'relevo_group_partition_lag_records',
      'Records of a partition that a group has not read yet.',
      ({ lag }) => lag,
    );
    measure(
      'relevo_group_partition_lag_seconds',
      'Age of the first record of a partition that a group has not read yet.',
      ({ lagMs }) => lagMs && lagMs / 1000,
    );
    metrics.measure(
      'relevo_group_blocked_seconds',
      "How long a transaction has been open that a group's read_committed members cannot get past.",
      () =>
        this.#statuses
          .flatMap(({ group, partitions }) =>
            partitions.flatMap((at) => {
              if (at.blockedBy === undefined) return [];
              const { transactionalId = '(unknown)', sinceMs } = at.blockedBy;
              const labels = { ...labelsOf(group, at), transactional_id: transactionalId };
              return [{ labels, value: Math.max(0, clock.wallMs() - sinceMs) / 1000 }];
            }),
          )
          .slice(0, STALLS_MAX),
    );
    metrics.measure(
      'relevo_group_stalled_seconds',
      'How long a group has been stalled at a record, although a member that is alive has the partition.',
      () =>
        this.#statuses
          .flatMap(({ group, members, partitions }) =>
            partitions.flatMap((partition) => {
              const { stall } = partition;
              if (stall === undefined) return [];
              const key = this.#options.showsKeys ? shortened(stall.key) : '';
              const place = {
                offset: String(stall.offset),
                key,
                cause: causeIn(partition, members),
              };
              const labels = { ...labelsOf(group, partition), ...place };
              return [{ labels, value: Math.max(0, clock.wallMs() - stall.sinceMs) / 1000 }];
            }),
          )
          .slice(0, STALLS_MAX),
    );
  }
}

const labelsOf = (
  group: string,
  { topic, partition }: GroupPartitionStatus,
): Readonly<Record<string, string>> => ({ group, topic, partition: String(partition) });

const measured = (
  group: string,
  { cause, topic = '', partition, offset, forMs }: ReaderProblem,
): MetricMeasurement => ({
  labels: { group, cause, topic, partition: `${partition ?? ''}`, offset: `${offset ?? ''}` },
  value: forMs / 1000,
});

/** Returns the cause that a partition's owner reports for it, or else the owner's main one. Empty if it reports none. */
function causeIn(
  { topic, partition, memberId }: GroupPartitionStatus,
  members: GroupStatus['members'],
): string {
  const problems = consumerProblemsOf(members.filter((member) => member.memberId === memberId));
  const own = problems.find((each) => each.topic === topic && each.partition === partition);
  return (own ?? problems[0])?.cause ?? '';
}

function shortened(key: Uint8Array | undefined): string {
  if (key === undefined) return '';
  const text = utf8Decode(key.subarray(0, KEY_LENGTH_MAX * 4));
  return text.length <= KEY_LENGTH_MAX ? text : `${text.slice(0, KEY_LENGTH_MAX)}…`;
}
