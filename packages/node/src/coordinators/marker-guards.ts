/**
 * Tells a writer of transactional offsets whether the transaction may have ended in the partition
 * while the writer was checking it with the transaction coordinator (KIP-890).
 */
import { ApiError } from '@relevo/base/errors';
import type { ShardProducer } from '@relevo/coordination/shard';
import { endsEpoch } from '@relevo/coordination/shard-producers';
import type {
  PartitionAddress,
  PartitionIo,
  TransactionMarker,
} from '@relevo/replicas/partition-io';

export interface MarkerGuard {
  readonly at: PartitionAddress;
  /**
   * Whether the write may still go ahead. False if a marker has ended the transaction since the
   * guard was opened, or could have done so at another leader.
   */
  isValid(): boolean;
  /** Stops watching for transaction markers. Must be called for every guard. */
  release(): void;
}

type Watcher = (marker: TransactionMarker) => void;

export class MarkerGuards {
  readonly #partitions: Pick<PartitionIo, 'led'>;
  /** The callbacks of the open guards, by producer id. */
  readonly #watchers = new Map<number, Set<Watcher>>();

  constructor(partitions: Pick<PartitionIo, 'led'>) {
    this.#partitions = partitions;
  }

  /**
   * Starts watching for a marker that ends the producer's transaction. Throws NOT_COORDINATOR if
   * this broker does not lead the partition.
   */
  open(at: PartitionAddress, { producerId, producerEpoch }: ShardProducer): MarkerGuard {
    const leaderEpoch = this.#partitions.led(at)?.leaderEpoch;
    if (leaderEpoch === undefined) {
      const message = 'another broker coordinates the group: find it, and send the request there';
      throw new ApiError('NOT_COORDINATOR', message);
    }
    let hasEnded = false;
    const watcher: Watcher = (marker) => {
      hasEnded ||= endsEpoch(marker.producerEpoch, marker.transactionVersion, producerEpoch);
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
