/**
 * Syncs a log whenever something was appended and no sync is running. Later appends wait for the
 * next sync.
 */
import { messageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { ClientLatency } from '@relevo/replication/client-latency';
import type { FollowerReplica } from '@relevo/replication/follower-replica';
import type { LoopTurn } from './loop-turn.ts';
import type { PartitionMetrics } from './partition-metrics.ts';

export interface GroupCommitDeps {
  readonly clock: Clock;
  readonly turn: LoopTurn;
  readonly metrics: PartitionMetrics;
  readonly latency: ClientLatency;
  /** Called after a log was synced, with the time that the sync took. */
  readonly synced: (tookMs: number) => void;
}

/** The subset of `Partition` that is needed to fsync its log and report the result. */
interface Owner {
  readonly isOpen: boolean;
  readonly log: PartitionLog;
  readonly follower: { readonly replica: FollowerReplica } | undefined;
  wake(): void;
  synced(end: Offset): void;
  syncRefused(error: LogError): void;
  fail(reason: string): void;
}

export class GroupCommit {
  readonly #partition: Owner;
  readonly #deps: GroupCommitDeps;
  /** When the running sync began. */
  #startedMs: number | undefined;
  /**
   * Whether the last sync failed because the disk was full, either when it wrote buffered records
   * or when it registered the log in the data directory.
   */
  #lacksRoom = false;

  constructor(partition: Owner, deps: GroupCommitDeps) {
    this.#partition = partition;
    this.#deps = deps;
  }

  /** Schedules one sync for the end of this event-loop turn, covering all appends until then. */
  request(): void {
    this.#partition.wake();
    if (this.#startedMs === undefined) this.#deps.turn.atEnd(this.#start);
  }

  /** Repeats a sync that failed because the disk was full. */
  retry(): void {
    if (this.#lacksRoom) this.request();
  }

  /** For how long the current sync has been running. */
  ageMs(nowMs: number): number {
    return nowMs - (this.#startedMs ?? nowMs);
  }

  readonly #start = (): void => {
    const partition = this.#partition;
    this.#lacksRoom = false;
    if (this.#startedMs !== undefined || !partition.isOpen) return;
    const { log } = partition;
    if (log.state !== 'online') return;
    if (log.syncedEndOffset >= log.logEndOffset) {
      this.#synced(log);
      return;
    }
    const { isNew } = log;
    // Only an up-to-date follower records its fsync time as latency that producers experience. They
    // do not wait for a lagging follower, and a leader measures the whole append instead.
    const isWaitedFor = partition.follower?.replica.hasCommitted === true;
    const startedMs = this.#deps.clock.monotonicMs();
    this.#startedMs = startedMs;
    log.sync().then(
      () => {
        this.#startedMs = undefined;
        if (!isNew) {
          const tookMs = this.#deps.clock.monotonicMs() - startedMs;
          this.#deps.metrics.syncSeconds.observe(tookMs / 1000);
          this.#deps.synced(tookMs);
          if (isWaitedFor) this.#deps.latency.observe(tookMs, startedMs + tookMs);
        }
        if (partition.isOpen) this.#synced(log);
      },
      (error: unknown) => {
        this.#startedMs = undefined;
        if (!partition.isOpen || log.state === 'closed') return;
        if (!(error instanceof LogError) || error.kind !== 'diskFull') {
          partition.fail(messageOf(error));
          return;
        }
        this.#lacksRoom = true;
        partition.syncRefused(error);
      },
    );
  };

  #synced(log: PartitionLog): void {
    this.#partition.synced(log.syncedEndOffset);
    if (log.syncedEndOffset < log.logEndOffset) this.#start();
  }
}
