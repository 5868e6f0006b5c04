/** Markers are the control batches that end transactions (KIP-98). */
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { Offset } from '@relevo/base/ids';
import { BatchError } from '@relevo/record/batch-error';
import type { BatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';

/** The coordinator epoch of a producer without markers, and of a marker from an operator. */
export const NO_COORDINATOR_EPOCH = -1;
/** From this `transaction.version` on, each marker bumps the producer's epoch (KIP-890). */
export const EPOCH_BUMP_VERSION = 2;
/** A marker has 78 bytes, and a few more with a delete horizon. */
const MARKER_BYTES_MAX = 96;

/** What the record of a marker says. */
export interface Marker {
  readonly result: 'commit' | 'abort';
  readonly coordinatorEpoch: number;
}

/** A marker that a coordinator wants to append. */
export interface NewMarker extends Marker {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly transactionVersion: number;
}

/** The last marker of a producer in a log. Its coordinator epoch is the highest so far. */
export interface LastMarker extends Marker {
  readonly producerEpoch: number;
  readonly offset: Offset;
  readonly timestamp: number;
}

/** Also true for a marker in which one of the two attribute bits is damaged. */
export const mayBeMarker = (header: BatchHeader): boolean =>
  (header.isControl || header.isTransactional) &&
  header.producerId !== NO_PRODUCER_ID &&
  header.sizeInBytes <= MARKER_BYTES_MAX;

/** Reads the batch at `at`, whose CRC is valid. Undefined: it is not a marker. */
export function markerOf(header: BatchHeader, bytes: Uint8Array, at = 0): Marker | undefined {
  if (!header.isControl || !mayBeMarker(header)) return undefined;
  try {
    const record = decodeControlBatch(bytes, at);
    if (record.type !== 'commit' && record.type !== 'abort') return undefined;
    return { result: record.type, coordinatorEpoch: record.coordinatorEpoch };
  } catch (error) {
    // Like a control record of an unknown type, it ends no transaction.
    if (error instanceof BatchError) return undefined;
    throw error;
  }
}
