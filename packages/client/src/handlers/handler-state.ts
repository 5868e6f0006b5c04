/** What the handlers or loops of a reader are doing. */
import type { TopicPartition } from '../topic-partition.ts';

export interface HandlerState {
  /** The handlers and loops that work on a record at the moment. */
  readonly running: number;
  readonly troubles: readonly HandlerTrouble[];
}

/** A record on which the application makes no progress. */
export interface HandlerTrouble extends TopicPartition {
  /** `holding`: the record is stuck and the read-ahead limit is reached, so its whole partition waits. */
  readonly kind: 'hanging' | 'failing' | 'holding';
  readonly offset: number;
  readonly forMs: number;
  /** Failed attempts in a row. A queue counts those of all its jobs, because the next attempt may go to another worker. */
  readonly failures?: number;
  /** The message of the last failure. */
  readonly error?: string;
}
