/**
 * Keeps a late batch from opening a transaction that nobody will end (KIP-890). A guard is a token
 * which proves that the transaction has not ended since its coordinator was asked about it:
 *
 *     take a guard ──> the coordinator confirms the transaction ──> append, if the guard is valid
 *                          a marker in between voids the guard
 *
 * Guards are discarded when the partition's leader changes, and so before any log truncation.
 */
import { EPOCH_BUMP_TRANSACTION_VERSION } from '@relevo/log/segment/markers';
import type { TransactionMarker, VerificationGuard } from './partition-io.ts';

/**
 * Limit for the verification guards of a partition; above it, the oldest becomes void. A guard
 * shows that a transaction has not ended since its coordinator confirmed it (KIP-890). Without a
 * limit, the guards of refused batches would pile up, because no append removes them.
 */
const GUARDS_MAX = 10_000;

interface Guard extends VerificationGuard {
  /**
   * The highest producer epoch among the batches for which this verification guard was requested.
   */
  epoch: number;
}

export class VerificationGuards {
  readonly #byProducer = new Map<number, Guard>();

  take(producerId: number, epoch: number): VerificationGuard {
    const guard = this.#byProducer.get(producerId) ?? { kind: 'guard', epoch };
    guard.epoch = Math.max(guard.epoch, epoch);
    this.#byProducer.delete(producerId);
    this.#byProducer.set(producerId, guard);
    if (this.#byProducer.size > GUARDS_MAX) {
      const [oldest = producerId] = this.#byProducer.keys();
      this.#byProducer.delete(oldest);
    }
    return guard;
  }

  isValid(producerId: number, epoch: number, guard: VerificationGuard | undefined): boolean {
    const current = this.#byProducer.get(producerId);
    return current !== undefined && current === guard && epoch <= current.epoch;
  }

  /** Invalidates the producer's verification guard (KIP-890), once its transaction has begun or ended here. */
  remove(producerId: number): void {
    this.#byProducer.delete(producerId);
  }

  /**
   * Invalidates the producer's verification guard (KIP-890) when a marker ends its transaction.
   * With `transaction.version` 2, a marker has the producer epoch of the next transaction. A guard
   * with that epoch therefore belongs to the next transaction, and stays valid.
   */
  markerArrived({ producerId, producerEpoch, transactionVersion }: TransactionMarker): void {
    const epoch = this.#byProducer.get(producerId)?.epoch ?? -1;
    if (transactionVersion < EPOCH_BUMP_TRANSACTION_VERSION || epoch < producerEpoch)
      this.remove(producerId);
  }
}
