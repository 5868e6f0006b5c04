/** What a log remembers of one idempotent producer, and the fields of a batch that it is built from. */
import type { Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { NO_SEQUENCE } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { LastMarker } from '../segment/markers.ts';

export interface ProducerBatch {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly firstOffset: Offset;
  readonly lastOffset: Offset;
  readonly timestamp: number;
}

export interface ProducerEntry {
  readonly producerId: ProducerId;
  readonly epoch: ProducerEpoch;
  /**
   * The producer's last batches, up to five, oldest first. Only batches of this epoch that have
   * sequence numbers count.
   */
  batches: ProducerBatch[];
  marker?: LastMarker | undefined;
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

/** Markers have no sequence numbers, and neither have the transactional batches of coordinators. */
export const hasSequence = ({ baseSequence }: Pick<BatchHeader, 'baseSequence'>): boolean =>
  baseSequence !== NO_SEQUENCE;

/** The heap that an entry with one batch takes, with its place in the map. */
export const ENTRY_BYTES = 320;
/** The heap that each further batch or a marker takes. */
const BATCH_BYTES = 96;

export const bytesOf = ({ batches, marker }: ProducerEntry): number =>
  ENTRY_BYTES + BATCH_BYTES * (batches.length - (marker === undefined ? 1 : 0));
