/** The state that a log keeps for one idempotent producer. */
import type { Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { NO_SEQUENCE } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { LastTransactionMarker } from '../segment/markers.ts';

export interface ProducerBatchMetadata {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly firstOffset: Offset;
  readonly lastOffset: Offset;
  readonly timestamp: number;
}

export interface ProducerStateEntry {
  readonly producerId: ProducerId;
  readonly epoch: ProducerEpoch;
  /**
   * The producer's last batches, up to five, oldest first. Only batches of this epoch that have
   * sequence numbers count.
   */
  batches: ProducerBatchMetadata[];
  marker?: LastTransactionMarker | undefined;
  /** When this replica received the last batch, on the monotonic clock. */
  receivedMs: number;
}

export type ProducerBatchHeader = Pick<
  BatchHeader,
  | 'producerId'
  | 'producerEpoch'
  | 'baseSequence'
  | 'lastSequence'
  | 'baseOffset'
  | 'lastOffset'
  | 'maxTimestamp'
  | 'isControl'
  | 'isTransactional'
>;

/** False for transaction markers and for batches that a coordinator writes, which have no sequence numbers. */
export const hasProducerSequence = ({ baseSequence }: Pick<BatchHeader, 'baseSequence'>): boolean =>
  baseSequence !== NO_SEQUENCE;

/** The estimated heap size of one producer's state, if it remembers a single batch. */
export const PRODUCER_ENTRY_HEAP_BYTES = 320;
/** The estimated heap size of each additional batch or transaction marker in a producer's state. */
const BATCH_BYTES = 96;

export const producerEntryHeapBytes = ({ batches, marker }: ProducerStateEntry): number =>
  PRODUCER_ENTRY_HEAP_BYTES + BATCH_BYTES * (batches.length - (marker === undefined ? 1 : 0));
