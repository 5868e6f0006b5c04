/** Markers are the control batches that end transactions (KIP-98). */
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { Offset } from '@relevo/base/ids';
import { BatchError } from '@relevo/record/batch-error';
import type { BatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';

/**
 * The placeholder for "no coordinator epoch". It is used for a producer that has no transaction
 * marker in the log yet, and in markers that an operator writes.
 */
export const NO_COORDINATOR_EPOCH = -1;
/** From this `transaction.version` on, each marker bumps the producer's epoch (KIP-890). */
export const EPOCH_BUMP_TRANSACTION_VERSION = 2;
/**
 * Larger batches cannot be transaction markers. A marker has 78 bytes, and a few more with a delete
 * horizon.
 */
const MARKER_BYTES_MAX = 96;

/** The content of a transaction marker's control record. */
export interface TransactionMarker {
  readonly result: 'commit' | 'abort';
  readonly coordinatorEpoch: number;
}

/** A marker that a coordinator wants to append. */
export interface NewTransactionMarker extends TransactionMarker {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly transactionVersion: number;
}

/** A producer's last transaction marker. `coordinatorEpoch` is the highest among all its markers. */
export interface LastTransactionMarker extends TransactionMarker {
  readonly producerEpoch: number;
  readonly offset: Offset;
  readonly timestamp: number;
}

/**
 * Whether the header could be that of a transaction marker, even one whose control bit or
 * transactional bit is damaged.
 */
export const mayBeTransactionMarker = (header: BatchHeader): boolean =>
  (header.isControl || header.isTransactional) &&
  header.producerId !== NO_PRODUCER_ID &&
  header.sizeInBytes <= MARKER_BYTES_MAX;

/**
 * Decodes the transaction marker at `at`, whose CRC must be valid. Returns undefined if the batch
 * is not a marker.
 */
export function decodeTransactionMarkerAt(
  header: BatchHeader,
  bytes: Uint8Array,
  at = 0,
): TransactionMarker | undefined {
  if (!header.isControl || !mayBeTransactionMarker(header)) return undefined;
  try {
    const record = decodeControlBatch(bytes, at);
    if (record.type !== 'commit' && record.type !== 'abort') return undefined;
    return { result: record.type, coordinatorEpoch: record.coordinatorEpoch };
  } catch (error) {
    // Treat a control record that cannot be decoded as not being a transaction marker.
    if (error instanceof BatchError) return undefined;
    throw error;
  }
}
