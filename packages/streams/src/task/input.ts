/** The interface through which a task reads one partition of an input topic or a repartition topic. */
import type { OwnedPartition } from '@relevo/client/internal';
import type { StreamEvent } from '../operators/operator.ts';

export type StreamInputPartitionReader = Omit<OwnedPartition, 'progress' | 'isOpen'>;
export type RawRecord = NonNullable<ReturnType<StreamInputPartitionReader['peek']>>;

/** The longest time for which a record is held back in case related records, such as older ones, still arrive. */
export const RECORD_HOLD_BACK_MAX_MS = 500;

export interface TaskInput {
  readonly source: StreamInputPartitionReader;
  /** Whether this input updates a table that streams are joined with. */
  readonly isTable: boolean;
  /** Whether the task has processed at least one event from this input. */
  readonly hasTaken: boolean;
  /** The sort time of this input's next event. The task processes the input with the lowest sort time first. */
  readonly orderMs: number;
  /** Whether the timestamp of the event from `peek` is an outlier, ahead of the records around it. */
  readonly isAhead: boolean;
  /** The time up to which this input's events have been processed, or Infinity if it has caught up. */
  readonly reachedMs: number;
  /** The offset to commit. Inputs read ahead, so it can be below the source's position. */
  readonly offset: number;
  /** The metadata to commit with `offset`, which a later task needs to resume there. */
  readonly metadata: string;
  /** Returns the next event without consuming it. After 'skipped', as for an invalid record, call it again. */
  peek(): StreamEvent | 'skipped' | undefined;
  /** Consumes the event that `peek` has just returned. */
  take(event: StreamEvent): void;
  /** Whether an event older than `timestamp` may still be on its way. Asked while `peek` has no event. */
  mayBring(timestamp: number): boolean;
  /** Sends this input's watermark downstream. The task has already processed all events older than `untilMs`. */
  advanceTime(untilMs: number, next?: StreamEvent): void;
}
