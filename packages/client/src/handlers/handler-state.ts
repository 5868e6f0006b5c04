/** Types that describe, for health checks, how the application's processing of records is going. */
import type { TopicPartition } from '../topic-partition.ts';

export interface HandlerState {
  /** The handlers and loops that work on a record at the moment. */
  readonly running: number;
  readonly troubles: readonly HandlerTrouble[];
}

/** A record on which the application makes no progress. */
export interface HandlerTrouble extends TopicPartition {
  /** `holding` means that this unfinished record blocks its whole partition, as the read-ahead limit is reached. */
  readonly kind: 'hanging' | 'failing' | 'holding';
  readonly offset: number;
  readonly forMs: number;
  /** Failed attempts in a row. A queue counts those of all its jobs, because the next attempt may go to another worker. */
  readonly failures?: number;
  /** The message of the last failure. */
  readonly error?: string;
}
