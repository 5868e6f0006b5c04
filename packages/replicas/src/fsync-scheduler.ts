/**
 * Makes the appends of all partitions of a broker durable. When an event-loop turn ends, each log
 * that was appended to takes one of two ways:
 *
 *     its appends are in the journal ─> the next round: one write and one fsync for all such logs
 *     any other log                  ─> an fsync of its own files, which holds up no other log
 *
 * One round runs at a time, with no promise per partition. Its partitions all learn the result in
 * one callback, so their answers to a producer or leader leave together. A log has one sync at a
 * time; later appends wait for its next.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { LogError, isSpaceOrDescriptorShortage } from '@relevo/log/files/log-error';
import { JournalSyncRound } from '@relevo/log/journal/journal-round';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { FollowerReplica } from '@relevo/replication/follower-replica';
import type { EndOfTurnQueue } from './end-of-turn-queue.ts';
import type { PartitionMetrics } from './partition-metrics.ts';

interface FsyncSchedulerDeps {
  readonly clock: Clock;
  readonly turn: EndOfTurnQueue;
  readonly metrics: PartitionMetrics;
  readonly latency: ExcessClientLatencyMonitor;
  /** Called after a log was synced, with the time that the sync took. */
  readonly synced: (tookMs: number) => void;
}

/** The subset of `Partition` that is needed to fsync its log and report the result. */
interface Replica {
  readonly isOpen: boolean;
  readonly log: PartitionLog;
  readonly follower: { readonly replica: FollowerReplica } | undefined;
  syncingSinceMs: number | undefined;
  synced(end: Offset): void;
  syncRefused(error: LogError): void;
  fail(reason: string): void;
}

/** The sync of one log, from the end of the turn that asked for it. */
interface Sync {
  readonly partition: Replica;
  readonly log: PartitionLog;
  readonly startedMs: number;
  /** Whether the log's files have yet to be created. The sync's duration then says little about the disk. */
  readonly isNew: boolean;
  /**
   * Whether the sync's duration counts as latency for producers. They do not wait for a lagging
   * follower, and a leader measures the whole append instead.
   */
  readonly isWaitedFor: boolean;
}

export class FsyncScheduler {
  readonly #deps: FsyncSchedulerDeps;
  /** The partitions that have asked for a sync in this turn. */
  #due = new Set<Replica>();
  #nextRound: Sync[] = [];
  #isRoundRunning = false;

  constructor(deps: FsyncSchedulerDeps) {
    this.#deps = deps;
  }

  /** Has the partition's log synced, and then calls its `synced`, `syncRefused` or `fail`. */
  request(partition: Replica): void {
    if (partition.syncingSinceMs !== undefined) return;
    this.#due.add(partition);
    this.#deps.turn.defer(this.#turnEnded);
  }

  readonly #turnEnded = (): void => {
    const due = this.#due;
    this.#due = new Set();
    const nowMs = this.#deps.clock.monotonicMs();
    for (const partition of due) this.#start(partition, nowMs);
    if (!this.#isRoundRunning && this.#nextRound.length > 0) void this.#runRound();
  };

  #start(partition: Replica, startedMs: number): void {
    if (partition.syncingSinceMs !== undefined || !partition.isOpen) return;
    const { log } = partition;
    if (log.state !== 'online') return;
    if (log.syncedEndOffset >= log.logEndOffset) return partition.synced(log.syncedEndOffset);
    partition.syncingSinceMs = startedMs;
    const isWaitedFor = partition.follower?.replica.hasCommitted === true;
    const sync = { partition, log, startedMs, isNew: log.isNew, isWaitedFor };
    if (log.mayJoinRound) this.#nextRound.push(sync);
    else this.#syncAlone(sync);
  }

  async #runRound(): Promise<void> {
    const round = new JournalSyncRound();
    const members: Sync[] = [];
    for (const sync of this.#nextRound.splice(0)) {
      if (sync.log.joinRound(round)) members.push(sync);
      else this.#syncAlone(sync);
    }
    this.#isRoundRunning = true;
    const isDurable = await round.run();
    this.#isRoundRunning = false;
    const nowMs = this.#deps.clock.monotonicMs();
    for (const sync of members) {
      if (isDurable && sync.log.state === 'online') this.#synced(sync, nowMs);
      else this.#syncAlone(sync);
    }
    if (this.#nextRound.length > 0) this.#deps.turn.defer(this.#turnEnded);
  }

  #syncAlone(sync: Sync): void {
    sync.log.sync().then(
      () => this.#synced(sync, this.#deps.clock.monotonicMs()),
      (error: unknown) => this.#failed(sync, error),
    );
  }

  #synced({ partition, log, startedMs, isNew, isWaitedFor }: Sync, nowMs: number): void {
    partition.syncingSinceMs = undefined;
    if (!isNew) {
      const tookMs = nowMs - startedMs;
      this.#deps.metrics.syncSeconds.observe(tookMs / 1000);
      this.#deps.synced(tookMs);
      if (isWaitedFor) this.#deps.latency.observe(tookMs, nowMs);
    }
    if (!partition.isOpen || partition.log !== log) return this.request(partition);
    partition.synced(log.syncedEndOffset);
    if (log.syncedEndOffset < log.logEndOffset) this.request(partition);
  }

  #failed({ partition, log }: Sync, error: unknown): void {
    partition.syncingSinceMs = undefined;
    // The partition may have got a new log meanwhile, whose request for a sync was ignored.
    if (!partition.isOpen || partition.log !== log) return this.request(partition);
    if (log.state === 'closed') return;
    if (error instanceof LogError && isSpaceOrDescriptorShortage(error))
      partition.syncRefused(error);
    else partition.fail(errorMessageOf(error));
  }
}
