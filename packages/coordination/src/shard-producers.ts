/**
 * The transactional producers that write to the log of a shard. Elsewhere the log checks epochs and markers. Here the shard
 * must do it, because its state is ahead of its log.
 */
import { ApiError } from '@relevo/base/errors';
import type { ShardMarker, ShardProducer } from './shard.ts';

/** The most producers whose last marker is remembered. A forgotten marker can be written twice, harmlessly. */
const MARKERS_MAX = 10_000;

export class ShardProducers {
  /** The epoch of each producer's open transaction. */
  readonly #open = new Map<number, number>();
  /** The last transaction marker of each producer id, oldest first. */
  readonly #lastMarkers = new Map<number, ShardMarker>();

  /** Throws an ApiError if the producer may not write now. */
  checkWrite({ producerId, producerEpoch }: ShardProducer): void {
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
   * False: the marker is a repeat. Throws an ApiError if it comes from a deposed coordinator. Any other marker must be
   * written even without an open transaction: only a committed append proves that this broker still leads.
   */
  isNew(marker: ShardMarker, transactionVersion: number): boolean {
    const { producerId, producerEpoch, coordinatorEpoch } = marker;
    const last = this.#lastMarkers.get(producerId);
    if (last !== undefined && coordinatorEpoch >= 0 && coordinatorEpoch < last.coordinatorEpoch) {
      const message = `the coordinator of producer ${producerId} is in epoch ${last.coordinatorEpoch}, not ${coordinatorEpoch}`;
      throw new ApiError('TRANSACTION_COORDINATOR_FENCED', message);
    }
    const latest = this.#open.get(producerId) ?? last?.producerEpoch ?? -1;
    return endsEpoch(producerEpoch, transactionVersion, latest);
  }

  wrote({ producerId, producerEpoch }: ShardProducer): void {
    this.#open.set(producerId, producerEpoch);
  }

  ended(marker: ShardMarker): void {
    const { producerId } = marker;
    this.#open.delete(producerId);
    this.#lastMarkers.delete(producerId);
    this.#lastMarkers.set(producerId, marker);
    const [oldest] = this.#lastMarkers.size > MARKERS_MAX ? this.#lastMarkers.keys() : [];
    if (oldest !== undefined) this.#lastMarkers.delete(oldest);
  }
}

/** Whether a marker ends a transaction of `epoch`. From version 2 on, it has the epoch of the next transaction (KIP-890). */
export const endsEpoch = (
  markerEpoch: number,
  transactionVersion: number,
  epoch: number,
): boolean => (transactionVersion >= 2 ? markerEpoch > epoch : markerEpoch >= epoch);
