/**
 * Validates producer epochs and transaction markers for a coordinator's partition. The log's own
 * checks would come too late, because a coordinator applies records in memory before appending
 * them.
 */
import { ApiError } from '@relevo/base/errors';
import type { ShardTransactionMarker, ProducerIdAndEpochOfShardWrite } from './shard.ts';

/** The most producers whose last marker is remembered. A forgotten marker can be written twice, harmlessly. */
const MARKERS_MAX = 10_000;

export class CoordinatorProducerEpochValidator {
  /** The epoch of each producer's open transaction. */
  readonly #open = new Map<number, number>();
  /** The last transaction marker of each producer id, oldest first. */
  readonly #lastMarkers = new Map<number, ShardTransactionMarker>();

  /** Throws an ApiError if the producer may not write now. */
  checkWrite({ producerId, producerEpoch }: ProducerIdAndEpochOfShardWrite): void {
    const open = this.#open.get(producerId);
    const latest = open ?? this.#lastMarkers.get(producerId)?.producerEpoch ?? -1;
    if (producerEpoch < latest) {
      const message = `producer ${producerId} is in epoch ${latest}, not ${producerEpoch}: its transaction has ended`;
      throw new ApiError('INVALID_PRODUCER_EPOCH', message);
    }
    if (open !== undefined && open < producerEpoch) {
      const message = `the previous transaction of producer ${producerId} has not ended here yet: try again shortly`;
      throw new ApiError('CONCURRENT_TRANSACTIONS', message);
    }
  }

  /**
   * Whether a transaction marker must be written; false for a duplicate. Throws if its sender is a
   * fenced transaction coordinator. A marker is written even if no open transaction is known: if
   * this broker is a deposed leader with outdated state, the write fails, and the sender retries.
   */
  isNew(marker: ShardTransactionMarker, transactionVersion: number): boolean {
    const { producerId, producerEpoch, coordinatorEpoch } = marker;
    const last = this.#lastMarkers.get(producerId);
    if (last !== undefined && coordinatorEpoch >= 0 && coordinatorEpoch < last.coordinatorEpoch) {
      const message = `the coordinator of producer ${producerId} is in epoch ${last.coordinatorEpoch}, not ${coordinatorEpoch}`;
      throw new ApiError('TRANSACTION_COORDINATOR_FENCED', message);
    }
    const latest = this.#open.get(producerId) ?? last?.producerEpoch ?? -1;
    return markerEndsProducerEpoch(producerEpoch, transactionVersion, latest);
  }

  noteTransactionalWrite({ producerId, producerEpoch }: ProducerIdAndEpochOfShardWrite): void {
    this.#open.set(producerId, producerEpoch);
  }

  ended(marker: ShardTransactionMarker): void {
    const { producerId } = marker;
    this.#open.delete(producerId);
    this.#lastMarkers.delete(producerId);
    this.#lastMarkers.set(producerId, marker);
    const [oldest] = this.#lastMarkers.size > MARKERS_MAX ? this.#lastMarkers.keys() : [];
    if (oldest !== undefined) this.#lastMarkers.delete(oldest);
  }
}

/**
 * Whether a marker applies to the transaction with this producer epoch. transaction.version 2 bumps
 * the epoch at the end of each transaction, so there the marker's epoch must be higher.
 */
export const markerEndsProducerEpoch = (
  markerEpoch: number,
  transactionVersion: number,
  epoch: number,
): boolean => (transactionVersion >= 2 ? markerEpoch > epoch : markerEpoch >= epoch);
