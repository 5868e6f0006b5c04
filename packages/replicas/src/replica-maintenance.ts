/**
 * Periodic work for the replicas that are awake, with one timer each: request timeouts, lagging
 * followers, disk space, high watermark checkpoints, and retention.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { Offset } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { Clock, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import { degradedBrokers } from '@relevo/controller/brokers/degradation';
import type { ClusterImage } from '@relevo/controller/image';
import { replicationFactorOf } from '@relevo/controller/moves/moves';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { ElrLogComparisonWaitEvent } from '@relevo/replication/replica-completeness-state-machine';
import type { PartitionAppender } from './partition-appender.ts';
import type { ExtendedBrokerLeases } from './extended-leases.ts';
import { updateDiskFullWriteBlock } from './full-disks.ts';
import type { DiskFullWriteBlockDeps } from './full-disks.ts';
import type { ReplicaBackgroundWork } from './idle-replica-suspender.ts';
import type { IsrProposals } from './replication/isr-proposals.ts';
import type { Partition } from './partition.ts';
import type { PartitionMetrics } from './partition-metrics.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { RecordDeletions } from './cleanup/record-deletions.ts';
import type { ReplicaReconciler } from './replica-reconciler.ts';
import type { LogRepairs } from './integrity/log-repairs.ts';
import { warnElectionWaitedForOfflineReplicas } from './integrity/advice.ts';
import type { ReplicaFailureReporter } from './integrity/replica-failure-reporter.ts';
import type { Retention } from './cleanup/retention.ts';
import { TimeSlicer } from './time-slicer.ts';

/** A sync or read that takes longer than this counts as hanging, and another replica should lead. */
const SYNC_HANGS_MS = 3_000;
export const REPLICA_MAINTENANCE_INTERVAL_MS = 500;
/** Rate limit for the periodic checks of replicas, so that thousands of them do not slow down a failover. */
const VISITS_PER_MS = 25;
export const REPLICA_CHECKPOINT_INTERVAL_MS = 5_000;
/** How often records are moved from the write-ahead journal, which all logs share, to their segment files. */
const FLUSH_INTERVAL_MS = 1_000;
/**
 * An idle log's records are moved from the shared write-ahead journal to its segment files within
 * this multiple of the setting `replica.quiet.ms`.
 */
const FLUSH_AFTER_QUIET_TIMES = 3;
/** How often free disk space is checked when nothing is appended. */
export const DISK_SPACE_CHECK_INTERVAL_MS = 5_000;
/**
 * A replica whose log has failed is rebuilt from the leader. This is the pause before it may be
 * rebuilt again. The pause doubles each time, so that a broken disk does not cause endless copying.
 */
const REBUILD_PAUSE_MIN_MS = 10_000;
const REBUILD_PAUSE_MAX_MS = 3_600_000;
/**
 * If a leader has asked the controller to replace it and still leads after this time, the request
 * counts as refused.
 */
const RESIGNATION_MS = 5_000;
/** While a single write takes longer than this, periodic work with blocking writes is put off. */
const SLOW_WRITE_MS = 250;
/** For how long checkpoints and journal flushes may be postponed while the disk is slow but still responds. */
const PUT_OFF_MS_MAX = 30_000;

export interface ReplicaMaintenanceDeps extends OverloadTimeoutScalerDeps, DiskFullWriteBlockDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
  readonly directory: LogDirectory;
  readonly table: LocalReplicaRegistry;
  readonly appends: PartitionAppender;
  readonly extendedLeases: ExtendedBrokerLeases;
  readonly deletions: RecordDeletions;
  readonly proposals: IsrProposals;
  readonly repairs: LogRepairs;
  readonly reports: ReplicaFailureReporter;
  readonly reconciler: ReplicaReconciler;
  readonly image: () => ClusterImage;
  readonly retention: Retention;
  readonly reviewIsr: (partition: Partition) => void;
  readonly reviewQuiescence: (nowMs: number) => void;
  readonly reviewPause: () => void;
  readonly writeMs?: () => Promise<number>;
  readonly diskHangs?: () => boolean;
  readonly retentionCheckMs: number;
  readonly quietMs: number;
}

export class ReplicaMaintenance implements ReplicaBackgroundWork {
  readonly #deps: ReplicaMaintenanceDeps;
  /**
   * The back-off for each damaged replica: the earliest time at which it may again be rebuilt from
   * the leader, and the current pause between such attempts.
   */
  readonly #rebuilds = new Map<
    string,
    { readonly pauseMs: number; readonly notBeforeMs: number }
  >();
  readonly #pace: TimeSlicer;
  /** The progress of each running check of a log's files, and when it last advanced. Detects a hanging disk. */
  #checks = new Map<Partition, { readonly progress: number; readonly sinceMs: number }>();
  #timers: TimerHandle[] = [];
  #closed = false;

  constructor(deps: ReplicaMaintenanceDeps) {
    this.#deps = deps;
    this.#pace = new TimeSlicer(deps);
    const count = (matches: (partition: Partition) => boolean) => (): number =>
      [...deps.table.values()].filter(matches).length;
    deps.metrics.measureLeaders({
      all: count(({ leader }) => leader !== undefined),
      underReplicated: count((partition) => this.#isUnderReplicated(partition)),
    });
  }

  start(): void {
    const { quietMs, table } = this.#deps;
    const tickMs = (): number =>
      Math.max(REPLICA_MAINTENANCE_INTERVAL_MS, table.active().size / VISITS_PER_MS);
    this.#every(tickMs, () => this.#tick());
    // A replica is suspended after being idle for `quietMs`, but only once its high watermark is
    // checkpointed. So write checkpoints more often if `quietMs` is short.
    this.#writeEvery(Math.min(REPLICA_CHECKPOINT_INTERVAL_MS, 2 * quietMs), () =>
      this.#checkpoint(),
    );
    this.#every(DISK_SPACE_CHECK_INTERVAL_MS, () => {
      this.#deps.directory.space.check();
      this.#deps.retention.reviewSpace();
    });
    this.#writeEvery(FLUSH_INTERVAL_MS, () => {
      const { directory, reconciler } = this.#deps;
      // A broker that the cluster refuses must be able to go back to a version without the journal.
      if (reconciler.isRegistered) directory.journalAppends();
      directory.flushSome(this.#pace, (FLUSH_AFTER_QUIET_TIMES * quietMs) / FLUSH_INTERVAL_MS);
    });
    this.#writeEvery(this.#deps.retentionCheckMs, () => this.#deps.retention.run());
  }

  close(): void {
    this.#closed = true;
    this.#deps.retention.close();
    for (const timer of this.#timers) timer.cancel();
  }

  /** The high watermarks of all replicas with a working log. */
  highWatermarks(): Map<string, Offset> {
    return watermarksOf([...this.#deps.table.values()].filter(isWorking));
  }

  dueInMs(partition: Partition): number {
    return needsCheckpoint(partition) ? 0 : Infinity;
  }

  /** Runs a task with blocking disk writes periodically. Skips runs while a test write shows a slow disk. */
  #writeEvery(intervalMs: number, run: () => void): void {
    const { clock, writeMs, diskHangs } = this.#deps;
    let ranMs = clock.monotonicMs();
    let isTrying = false;
    const attempt = async (): Promise<void> => {
      isTrying = true;
      const isSlow = writeMs !== undefined && (await writeMs()) > SLOW_WRITE_MS;
      isTrying = false;
      const canWait = clock.monotonicMs() - ranMs < PUT_OFF_MS_MAX || diskHangs?.() === true;
      if (this.#closed || (isSlow && canWait)) return;
      ranMs = clock.monotonicMs();
      run();
    };
    this.#every(intervalMs, () => {
      if (!isTrying) void attempt();
    });
  }

  #every(interval: number | (() => number), run: () => void): void {
    const intervalMs = typeof interval === 'number' ? (): number => interval : interval;
    const slot = this.#timers.length;
    const again = (): void => {
      if (this.#closed) return;
      run();
      this.#timers[slot] = this.#deps.timers.after(intervalMs(), again);
    };
    this.#timers.push(this.#deps.timers.after(intervalMs(), again));
  }

  // -------------------------------------------------------------------------------- every 500 ms

  #tick(): void {
    this.#deps.extendedLeases.review();
    this.#deps.reviewPause();
    const { clock, table, appends, metrics, reviewIsr, directory } = this.#deps;
    const nowMs = clock.monotonicMs();
    appends.expire(nowMs);
    this.#deps.deletions.expire(nowMs);
    const counts = { underMinIsr: 0, offline: 0, damaged: 0 };
    let lag = 0;
    const hasDegraded = degradedBrokers(this.#deps.image()).length > 0;
    const waits: Record<ElrLogComparisonWaitEvent, string[]> = { extended: [], over: [] };
    for (const partition of table.active()) {
      this.#deps.repairs.review(partition);
      if (partition.isPartlyDamaged) counts.damaged += 1;
      if (partition.failure !== undefined) {
        counts.offline += 1;
        this.#handleFailed(partition, nowMs);
        continue;
      }
      partition.retrySync();
      this.#deps.reports.review(partition);
      const role = partition.leader;
      if (role === undefined) continue;
      const { replica } = role;
      const news = partition.state.takeWaitEvent(nowMs);
      if (news !== undefined) waits[news].push(partition.name);
      lag = Math.max(lag, replica.logEndOffset - replica.highWatermark);
      const isSmall = replica.isr.length < replica.replicas.length;
      if (!replica.hasEnoughInSync) counts.underMinIsr += 1;
      const isFull = updateDiskFullWriteBlock(partition, role, nowMs, this.#deps);
      const hangs =
        partition.syncAgeMs(nowMs) > overloadAdjustedTimeoutMs(this.#deps, SYNC_HANGS_MS);
      if ((isFull || hangs) && replica.isDispensable) {
        this.#resign(partition, isFull ? 'the disk is full' : 'a sync of the log hangs');
      } else if (this.#deps.repairs.isSlow(partition, nowMs) && replica.isDispensable) {
        this.#resign(partition, 'the log is being repaired');
      }
      if (nowMs > (role.resignedMs ?? Infinity) + RESIGNATION_MS) role.resignedMs = undefined;
      if (isSmall || hasDegraded || nowMs >= replica.nextDeadlineMs()) reviewIsr(partition);
    }
    for (const news of ['extended', 'over'] as const)
      warnElectionWaitedForOfflineReplicas(this.#deps.logger, news, waits[news]);
    metrics.partitions.set(table.size);
    metrics.awake.set(table.active().size + table.inactive().size);
    metrics.underMinIsr.set(counts.underMinIsr);
    metrics.offline.set(counts.offline);
    metrics.damaged.set(counts.damaged);
    metrics.appendsRefused.set(directory.space.isShort ? 1 : 0);
    metrics.diskFree.set(directory.space.freeBytes);
    metrics.diskReserve.set(directory.space.reserveBytes);
    metrics.watermarkLag.set(lag);
    this.#resignIfReadsHang(nowMs);
    this.#deps.reviewQuiescence(nowMs);
  }

  /**
   * Resigns the leadership of partitions whose disk reads hang. Before a long-idle log is used
   * again, its files are read to verify them. That involves no fsync, so the timeout for hanging
   * fsyncs would not detect a stuck disk there.
   */
  #resignIfReadsHang(nowMs: number): void {
    const { table, image } = this.#deps;
    const limitMs = overloadAdjustedTimeoutMs(this.#deps, SYNC_HANGS_MS);
    const before = this.#checks;
    this.#checks = new Map();
    let hangs = false;
    for (const partition of table.active()) {
      if (!isWorking(partition)) continue;
      hangs ||= partition.syncAgeMs(nowMs) > limitMs;
      const progress = partition.log.checkProgress;
      if (progress === undefined) continue;
      const known = before.get(partition);
      const check = known?.progress === progress ? known : { progress, sinceMs: nowMs };
      this.#checks.set(partition, check);
      hangs ||= progress > 0 && nowMs - check.sinceMs > limitMs;
    }
    if (!hangs) return;
    for (const [partition, { sinceMs }] of this.#checks) {
      const { isr = [] } =
        liveOrSoftDeletedPartitionOf(image(), partition.topicId, partition.number) ?? {};
      if (nowMs - sinceMs > limitMs && (partition.leader?.replica.isDispensable ?? isr.length > 1))
        this.#resign(partition, 'a read of the log hangs');
    }
  }

  /**
   * Whether fewer replicas are in sync than the replication factor. New replicas that a
   * reassignment is still filling do not count as missing.
   */
  #isUnderReplicated({ topicId, number, leader }: Partition): boolean {
    if (leader === undefined) return false;
    const { isr, replicas } = leader.replica;
    if (isr.length >= replicas.length) return false;
    const known = liveOrSoftDeletedPartitionOf(this.#deps.image(), topicId, number);
    return known !== undefined && isr.length < replicationFactorOf(known);
  }

  /**
   * Gives up this broker's leadership of a partition that it cannot append to, sync or read, while
   * other replicas can. The broker may lead again once the problem is gone.
   */
  #resign(partition: Partition, why: string): void {
    const { image, localId, proposals, logger } = this.#deps;
    const known = liveOrSoftDeletedPartitionOf(image(), partition.topicId, partition.number);
    if (known?.leader !== localId) return;
    logger.warn(`${why}: resigning leadership`, { partition: partition.name });
    // Setting `resignedMs` stops this leader from answering queries for the latest offset. Its
    // answer could be stale, because a successor may be elected and commit records at any moment.
    if (partition.leader !== undefined)
      partition.leader.resignedMs = this.#deps.clock.monotonicMs();
    proposals.resign(partition);
  }

  /**
   * Reports a failed replica as offline, and rebuilds it from the leader if its log is damaged,
   * missing, or may lack synced records. The rebuild waits until another replica leads and this
   * replica is in neither the ISR nor the ELR, so that no committed record depends on it. The old
   * directory is renamed and not reused, so data that a failed sync left only in the page cache is
   * never trusted.
   */
  #handleFailed(partition: Partition, nowMs: number): void {
    const { image, localId, reports } = this.#deps;
    reports.review(partition);
    const known = liveOrSoftDeletedPartitionOf(image(), partition.topicId, partition.number);
    if (known === undefined || partition.state.failure?.cause === 'other') return;
    const { leader, isr, elr, offline } = known;
    const isOut = offline.includes(localId) && !isr.includes(localId) && !elr.includes(localId);
    const before = this.#rebuilds.get(partition.name);
    if (!isOut || leader === NO_BROKER || nowMs < (before?.notBeforeMs ?? 0)) return;
    const isOld = before !== undefined && nowMs > before.notBeforeMs + REBUILD_PAUSE_MAX_MS;
    const doubledMs = before === undefined || isOld ? REBUILD_PAUSE_MIN_MS : 2 * before.pauseMs;
    const pauseMs = Math.min(doubledMs, REBUILD_PAUSE_MAX_MS);
    this.#rebuilds.set(partition.name, { pauseMs, notBeforeMs: nowMs + pauseMs });
    void this.#rebuild(partition);
  }

  async #rebuild(partition: Partition): Promise<void> {
    const { directory, reconciler, table, logger } = this.#deps;
    const { name, topicId } = partition;
    try {
      partition.detachLog();
      await directory.closeOffline(name);
      if (this.#closed || table.find(partition.topicId, partition.number) !== partition) return;
      reconciler.setAside(name, topicId, 'its log has failed; it is copied again from the leader');
      reconciler.reopen(partition);
    } catch (error) {
      logger.error('could not set aside a damaged log', {
        partition: name,
        why: errorMessageOf(error),
      });
    }
  }

  // ----------------------------------------------------------------------------------- checkpoints

  #checkpoint(): void {
    const moved = this.#deps.table.awake().filter(needsCheckpoint);
    const changed = watermarksOf(moved);
    const { directory, logger } = this.#deps;
    if (changed.size === 0 && !directory.hasUnwrittenFailures) return;
    directory.checkpoint(changed, this.#pace).then(
      () => {
        for (const each of moved) each.checkpointed = changed.get(each.name);
      },
      (error: unknown) => {
        if (!this.#closed)
          logger.error('could not write checkpoints', { why: errorMessageOf(error) });
      },
    );
  }
}

const watermarksOf = (partitions: readonly Partition[]): Map<string, Offset> =>
  new Map(partitions.map(({ name, highWatermark }) => [name, highWatermark]));

const isWorking = ({ isOpen, failure }: Partition): boolean => isOpen && failure === undefined;

/** Whether the high watermark has changed since the last checkpoint, or the recovery point lags behind it. */
const needsCheckpoint = (each: Partition): boolean =>
  isWorking(each) &&
  (each.checkpointed !== each.highWatermark || each.log.recoveryPoint < each.highWatermark);
