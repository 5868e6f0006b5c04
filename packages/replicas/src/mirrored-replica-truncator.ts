/**
 * Truncates committed records of a mirrored topic when the cluster metadata orders that (a
 * "rewind"), as in a failover between clusters (invariant X4). Each replica does so by itself,
 * while it is neither leader nor follower, because replication never truncates below the high
 * watermark.
 */
import type { Offset } from '@relevo/base/ids';
import { DiskError, RpcError, createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { FsyncGroupCommit } from '@relevo/log/files/group-commit';
import { LogError, isOutOfFileDescriptors } from '@relevo/log/files/log-error';
import { ReplicationService as methods } from '@relevo/rpc/gen/cluster/replication';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { Partition } from './partition.ts';

const DISK_FULL_RETRY_MS = 5_000;

interface MirroredReplicaTruncatorDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger'
> {
  readonly directory: LogDirectory;
}

export class MirroredReplicaTruncator {
  readonly #deps: MirroredReplicaTruncatorDeps;
  readonly #running = new Set<Partition>();
  /** Checkpoints the high watermarks and log start offsets after truncations, in one write for many replicas. */
  readonly #checkpoint = new FsyncGroupCommit(() => {
    const open = [...this.#running].filter(({ isOpen }) => isOpen);
    return this.#deps.directory.checkpoint(
      new Map(open.map((one) => [one.name, one.highWatermark])),
    );
  });

  constructor(deps: MirroredReplicaTruncatorDeps) {
    this.#deps = deps;
  }

  /**
   * Whether the replica may lead or follow. If a mirror has ordered its log to be truncated, this
   * returns false, starts the truncation, and calls `review` when that is done.
   */
  isReady(partition: Partition, review: () => void): boolean {
    if (this.#running.has(partition)) return false;
    if (partition.pendingRewinds.length === 0) return true;
    this.#running.add(partition);
    partition.becomeIdle();
    void this.#rewind(partition).then(() => {
      this.#running.delete(partition);
      review();
    });
    return false;
  }

  async #rewind(partition: Partition): Promise<void> {
    const { clock, timers, logger } = this.#deps;
    const { log, name, pendingRewinds: dueRewinds } = partition;
    // Skip a truncation if the log has records from a later leader epoch than the one in which it
    // was ordered. Those were written after the truncation, and repeating it would delete them.
    const open = dueRewinds.filter(({ afterEpoch }) => log.lastRecordEpoch <= afterEpoch);
    try {
      if (open.length > 0) {
        await log.rewind.truncateTo(
          Math.min(...open.map(({ offset }) => offset)) as Offset,
          clock.wallMs(),
        );
        if (!partition.isOpen || log.state !== 'online') return;
        partition.logLoaded();
        await this.#checkpoint.request();
      }
      await log.rewind.finish(Math.max(...dueRewinds.map(({ afterEpoch }) => afterEpoch)));
    } catch (error) {
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      if (!partition.isOpen || log.state === 'closed') return;
      const isFull = error instanceof LogError ? error.kind === 'diskFull' : error.code === 'FULL';
      if (!isFull && !isOutOfFileDescriptors(error)) return partition.fail(error.message, true);
      if (isFull) logger.warn('no disk space to rewind a log; will retry', { partition: name });
      await sleep(timers, DISK_FULL_RETRY_MS);
    }
  }
}

/** The route that reports how far a topic's logs are compacted, which limits where a mirror may truncate them. */
export const compactionProgressRpcRoute = (table: LocalReplicaRegistry): RpcRoute =>
  createRpcRoute(methods.describeCompaction, async ({ topicId, isForecast }) => {
    const held = [...table.values()].filter((one) => one.topicId === topicId && !one.failure);
    if (
      held.some(
        (one) =>
          !one.isOpen || (one.rewindFloor > 0 && !isForecast) || one.pendingRewinds.length > 0,
      )
    )
      throw new RpcError('UNAVAILABLE', 'this broker is not ready for the rewind yet');
    return {
      replicas: held.map(({ number, log }) => ({
        partition: number,
        isCompacted: log.config.isCompacted,
        reach: log.compaction.maybeCompactedTo,
      })),
    };
  });
