/** Types that describe, for health checks, how the application's processing of records is going. */
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PartitionRecordCount } from '../health/health.ts';

export interface HandlerHealthReport {
  /** How many handlers and for-await loops are processing a record right now. */
  readonly running: number;
  readonly troubles: readonly StuckHandlerRecord[];
  /** How long the application has been at its oldest unfinished record, including retries. */
  readonly oldestMs?: number | undefined;
  readonly inProgress?: readonly PartitionRecordCount[];
  /** The record that a consumer without a group has returned last, while the next one is not asked for. */
  readonly taken?: (TopicPartition & { readonly offset: number }) | undefined;
}

/** A record on which the application makes no progress. */
export interface StuckHandlerRecord extends TopicPartition {
  /** `holding` means that the partition cannot be read any further until this record is finished. */
  readonly kind: 'hanging' | 'failing' | 'holding';
  /** Default: `handler`. */
  readonly call?: 'handler' | 'loop';
  readonly offset: number;
  readonly forMs: number;
  /** The number of consecutive failed attempts. A queue worker counts across jobs, as retries may go elsewhere. */
  readonly failures?: number;
  /** The kind of the last error, from `errorClassAndCodeText`. */
  readonly error?: string;
}
