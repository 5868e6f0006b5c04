/** An operator is one step of the topology in one task. */
import { readingOf } from '@relevo/client/internal';
import type { DeadLetter, PreparedRecord, Readings } from '@relevo/client/internal';
import type { RecordInfo, Windowed } from '../api.ts';
import type { Codec } from '../codec.ts';
import type { Settings } from '../options.ts';
import type { Spans } from '../spans.ts';
import type { KeyRange } from '../state/local-store.ts';
import type { Store } from '../state/store.ts';
import type { Timers } from '../state/timers.ts';

export interface Event<Key = string | null> extends RecordInfo<Key> {
  readonly value: unknown;
  /** The time of its input partition when it was read. This decides whether it is late. */
  readonly partitionTimeMs: number;
  /** The input record that it was made from, in this task. */
  readonly origin: Omit<DeadLetter, 'error'> | undefined;
  /** What the definition of its topic has changed in the record that it was made from. */
  readonly read?: Readings | undefined;
}

export interface Operator {
  /** `side`: the index of the input. What this throws follows the policy for errors. */
  onEvent(event: Event, side: number): void;
  /** The timer's entry has been deleted; `value` was its value. */
  onTimer?(timeMs: number, name: string, value: unknown): void;
  /** Timers fire when the watermark is so far past them. Default: 0. */
  readonly graceMs?: number;
  /** Closed windows are deleted this much later than timers of the same time fire. Undefined: the step has none. */
  readonly retentionMs?: number;
  onExpired?(timeMs: number, name: string): void;
  /** Default: the watermark is passed on, less `graceMs`. That is also what this gets. */
  onWatermark?(timeMs: number): void;
  /** Of a table: the current row. */
  lookUp?(key: string): unknown;
}

export interface OperatorContext {
  readonly store: Store;
  readonly timers: Timers;
  readonly closedWindows: Timers;
  /** All partitions that feed this step have reached this time. */
  readonly watermarkMs: number;
  /** Its events may come from several partitions or branches, in an order that differs between runs. */
  readonly isInterleaved: boolean;
  readonly task: TaskContext;
  emit(event: Event): void;
  /** To only one of the following steps. */
  emitTo(index: number, event: Event): void;
  emitWatermark(timeMs: number): void;
  /** The current row of the input table. */
  lookUp(side: number, key: string): unknown;
  /** Counts the event if it has no key. */
  hasKey(event: Event): event is Event<string>;
  late(event: Event): void;
  /** Counts an event for which a join has found nothing. */
  unmatched(): void;
  warn(event: string, why: string): void;
  /** Stops the task if the policy for errors says so, and does nothing else. */
  failedAgain(event: Event, error: unknown): void;
  /** Applies the policy for errors. */
  failed(event: Event, error: unknown): void;
}

export type Field = string | Uint8Array | null;

export interface TaskContext {
  readonly settings: Settings;
  /** Nothing more of it will be committed. */
  readonly isOver: boolean;
  /** The event that is passing through the steps has a timestamp that is too high for its place. */
  isEventAhead: boolean;
  readonly wallMs: number;
  /** It is aborted when the task is over. */
  readonly signal: AbortSignal;
  readonly spans: Spans | undefined;
  globalRow(table: string, key: string): unknown;
  /** Throws if the topic would refuse the record. */
  write(
    topic: string,
    key: Field,
    value: Field,
    record: Omit<RecordInfo, 'key'>,
    encoded?: Pick<PreparedRecord, 'definition' | 'canonicalKey'>,
  ): void;
  repartition(topic: string, event: Event, watermarkMs: number): void;
  /** Changes the number of events in asynchronous steps, and of such steps that take no more. */
  inFlight(events: number, fullSteps: number): void;
}

export type CreateOperator = (context: OperatorContext) => Operator;
export type EventHandler<Result = unknown> = (value: unknown, record: RecordInfo) => Result;

/** How queries read the entries of an operator's store. */
export type StoreLayout = RowLayout | WindowLayout;

export interface RowLayout {
  readonly kind: 'rows';
  /** A row's entry is this and its key. */
  readonly prefix: string;
  readonly codec: Codec;
}

/** The values of its windows are still packed. */
export interface WindowLayout {
  readonly kind: 'windows';
  readonly codec: Codec;
  /** A record belongs to the windows that are at most this far from its timestamp. */
  readonly gapMs: number;
  overlaps(window: Windowed<unknown>, period: Period): boolean;
  /** Includes all windows of the key that overlap the period. Undefined: a scan is cheaper. */
  find(
    read: (entry: string) => unknown,
    key: string,
    period: Period,
  ): Windowed<unknown>[] | undefined;
  /** Where such windows of all keys are. Open ones come first, so that a scan does not miss one that closes. */
  ranges(period: Period): readonly KeyRange[];
  /** Whether the entry may differ between two runs that give the same results. */
  isIncidental?(entry: string): boolean;
  windowsIn(entry: string, value: unknown): Windowed<unknown>[];
}

/** It begins at `fromMs`, and ends before `toMs`. */
export interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

export const NO_HEADERS: Event['headers'] = [];
export const NO_TIME = -1;

export const withValue = (
  { key, timestamp, headers, partitionTimeMs, origin, read }: Event,
  value: unknown,
): Event => ({
  key,
  value,
  timestamp,
  headers,
  partitionTimeMs,
  origin,
  read: readingOf(value) ? { ...read, value: readingOf(value) } : read,
});

/** The event with a value that the user's code has made. */
export function remade(event: Event, value: unknown): Event {
  const next = withValue(event, value);
  return next.read ? { ...next, read: { ...next.read, isRemade: true } } : next;
}

/** An event that stands for no single input record. */
export const result = (
  key: string | null,
  value: unknown,
  timestamp: number,
  partitionTimeMs: number = NO_TIME,
): Event => ({ key, value, timestamp, headers: NO_HEADERS, partitionTimeMs, origin: undefined });

/** The time by which an event is late or not. */
export const timeOf = (event: Event, context: OperatorContext): number =>
  Math.max(event.partitionTimeMs, context.watermarkMs);

/** A promise would pass every filter, and be written as `{}`. */
export function synchronous<Result>(value: Result): Result {
  if (!(value instanceof Promise)) return value;
  value.catch(() => undefined);
  throw new TypeError(
    'the function returned a promise; only mapAsync takes asynchronous functions',
  );
}
