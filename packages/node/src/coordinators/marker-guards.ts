/**
 * Prevents hanging transactions in offset commits (KIP-890). A broker verifies that a transaction
 * is open before it writes the offsets. A guard detects if the transaction ends between these
 * steps.
 */
import { ApiError } from '@relevo/base/errors';
import type { ProducerIdAndEpochOfShardWrite } from '@relevo/coordination/shard';
import { markerEndsProducerEpoch } from '@relevo/coordination/shard-producers';
import type {
  PartitionAddress,
  PartitionIo,
  TransactionMarker,
} from '@relevo/replicas/partition-io';

export interface TxnOffsetCommitGuard {
  readonly at: PartitionAddress;
  /**
   * Whether the transactional offsets may still be written. False if the transaction has ended
   * since this guard was created, or the partition's leadership has changed, so that it might have
   * ended.
   */
  isValid(): boolean;
  /** Stops watching for transaction markers. Must be called for every guard. */
  release(): void;
}

type Watcher = (marker: TransactionMarker) => void;

export class TxnOffsetCommitGuards {
  readonly #partitions: Pick<PartitionIo, 'led'>;
  /** The callbacks to notify when a producer's transaction marker is written, by producer id. */
  readonly #watchers = new Map<number, Set<Watcher>>();

  constructor(partitions: Pick<PartitionIo, 'led'>) {
    this.#partitions = partitions;
  }

  /**
   * Starts watching for a marker that ends the producer's transaction. Throws NOT_COORDINATOR if
   * this broker does not lead the partition.
   */
  open(
    at: PartitionAddress,
    { producerId, producerEpoch }: ProducerIdAndEpochOfShardWrite,
  ): TxnOffsetCommitGuard {
    const leaderEpoch = this.#partitions.led(at)?.leaderEpoch;
    if (leaderEpoch === undefined) {
      const message = 'another broker coordinates the group: find it, and send the request there';
      throw new ApiError('NOT_COORDINATOR', message);
    }
    let hasEnded = false;
    const watcher: Watcher = (marker) => {
      hasEnded ||= markerEndsProducerEpoch(
        marker.producerEpoch,
        marker.transactionVersion,
        producerEpoch,
      );
    };
    const watchers = this.#watchers.get(producerId) ?? new Set();
    this.#watchers.set(producerId, watchers.add(watcher));
    return {
      at,
      isValid: () => !hasEnded && this.#partitions.led(at)?.leaderEpoch === leaderEpoch,
      release: () => {
        if (watchers.delete(watcher) && watchers.size === 0) this.#watchers.delete(producerId);
      },
    };
  }

  arrived(marker: TransactionMarker): void {
    for (const watcher of this.#watchers.get(marker.producerId) ?? []) watcher(marker);
  }
}
