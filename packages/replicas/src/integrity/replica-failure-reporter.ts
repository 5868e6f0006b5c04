/**
 * Reports to the controller which replicas of this broker have failed, work again, or were
 * truncated by crash recovery. A replica is reported for as long as the cluster metadata (the
 * "image") disagrees with its real state. So a lost report is repeated, and an outdated one is
 * dropped. Reports are batched, one request at a time.
 *
 *     failed, or copied again ──> review ──image differs──> queued ──> sent ──> the image shows it
 *                                                             ↑─────────┘ unknown outcome: after a delay
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { Logger, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type {
  ReplicaReport,
  ReportReplicasRequest,
  ReportReplicasResponse,
} from '@relevo/rpc/gen/cluster/controller';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { Partition } from '../partition.ts';
import type { EndOfTurnQueue } from '../end-of-turn-queue.ts';

/** The most replicas that one request reports to the controller. */
export const REPLICA_REPORTS_PER_REQUEST = 5_000;
/** Delay before a request with unknown outcome is repeated. */
const UNKNOWN_RETRY_MS = 250;

export interface ReplicaFailureReporterDeps {
  readonly timers: Timers;
  readonly turn: EndOfTurnQueue;
  readonly logger: Logger;
  readonly localId: BrokerId;
  readonly image: () => ClusterImage;
  readonly directory: Pick<LogDirectory, 'hasUnwrittenFailures' | 'writeFailedLogs'>;
  /** This broker's epoch; undefined until it is registered. */
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly reportReplicas: (request: ReportReplicasRequest) => Promise<ReportReplicasResponse>;
}

export class ReplicaFailureReporter {
  readonly #deps: ReplicaFailureReporterDeps;
  readonly #queue = new Set<Partition>();
  /**
   * A replica's offline state is normally saved to disk before it is reported to the controller.
   * For these replicas that write has failed, so their next report is sent without it.
   */
  readonly #withoutOfflineMarker = new WeakSet<Partition>();
  #isSending = false;
  #closed = false;

  constructor(deps: ReplicaFailureReporterDeps) {
    this.#deps = deps;
  }

  /**
   * Queues a report to the controller if the cluster metadata is wrong about whether this replica
   * is usable. Call it when the replica has failed or works again, and periodically.
   */
  review(partition: Partition): void {
    if (this.#closed || this.#reportOf(partition) === undefined) return;
    this.#queue.add(partition);
    this.#deps.turn.defer(this.#send);
  }

  close(): void {
    this.#closed = true;
    this.#queue.clear();
  }

  /**
   * Returns the replica's state to report to the controller. Undefined if the cluster metadata
   * already shows that state, or is so old that it lacks this broker's current registration.
   */
  #reportOf(partition: Partition): ReplicaReport | undefined {
    const { image, localId, brokerEpoch } = this.#deps;
    const { topicId, number, failure, isOpen } = partition;
    const epoch = brokerEpoch();
    if (epoch === undefined || image().brokers.get(localId)?.epoch !== epoch) return undefined;
    const known = liveOrSoftDeletedPartitionOf(image(), topicId, number);
    if (known?.replicas.includes(localId) !== true) return undefined;
    const report = isOpen || failure !== undefined ? partition.report() : undefined;
    if (report === undefined) return undefined;
    const leaderEpoch = report.mayLack ? known.leaderEpoch : undefined;
    return { topicId, partition: number, ...report, leaderEpoch };
  }

  readonly #send = (): void => {
    const brokerEpoch = this.#deps.brokerEpoch();
    if (this.#isSending || this.#closed || brokerEpoch === undefined) return;
    const sent: Partition[] = [];
    const waiting: Partition[] = [];
    const replicas: ReplicaReport[] = [];
    for (const partition of this.#queue) {
      if (replicas.length === REPLICA_REPORTS_PER_REQUEST) break;
      this.#queue.delete(partition);
      const report = this.#reportOf(partition);
      if (report === undefined) continue;
      if (this.#awaitsOfflineMarker(partition, report)) {
        waiting.push(partition);
        continue;
      }
      sent.push(partition);
      replicas.push(report);
    }
    if (waiting.length > 0) void this.#reviewAfterMarkers(waiting);
    if (replicas.length === 0) return;
    this.#isSending = true;
    this.#deps.reportReplicas({ brokerId: this.#deps.localId, brokerEpoch, replicas }).then(
      () => {
        this.#isSending = false;
        this.#send();
      },
      (error: unknown) => {
        this.#isSending = false;
        const facts = { replicas: replicas.length, why: errorMessageOf(error) };
        this.#deps.logger.warn('could not report offline replicas to the controller', facts);
        this.#deps.timers.after(UNKNOWN_RETRY_MS, () => {
          for (const partition of sent) this.review(partition);
        });
      },
    );
  };

  /**
   * Whether a report to the controller must wait for a disk write. A working replica is reported as
   * offline if it may lack records, so that it is not elected. That reason must be on disk first,
   * or after a restart the broker would take the offline status to mean that the log has failed.
   */
  #awaitsOfflineMarker(partition: Partition, { offline, mayLack }: ReplicaReport): boolean {
    const wasRefused = this.#withoutOfflineMarker.delete(partition);
    return offline && mayLack && this.#deps.directory.hasUnwrittenFailures && !wasRefused;
  }

  async #reviewAfterMarkers(partitions: readonly Partition[]): Promise<void> {
    await this.#deps.directory.writeFailedLogs().catch(() => {
      for (const partition of partitions) this.#withoutOfflineMarker.add(partition);
    });
    for (const partition of partitions) this.review(partition);
  }
}
