/** Types that describe, for health checks, how the application's processing of records is going. */
import type { TopicPartition } from '@relevo/client-connection/topic-partition';

export interface HandlerState {
  /** How many handlers and for-await loops are processing a record right now. */
  readonly running: number;
  readonly troubles: readonly HandlerTrouble[];
}

/** A record on which the application makes no progress. */
export interface HandlerTrouble extends TopicPartition {
  /** `holding` means that the partition cannot be read any further until this record is finished. */
  readonly kind: 'hanging' | 'failing' | 'holding';
  readonly offset: number;
  readonly forMs: number;
  /** The number of consecutive failed attempts. A queue worker counts across jobs, as retries may go elsewhere. */
  readonly failures?: number;
  /** The message of the last failure. */
  readonly error?: string;
}
