/** An operator is one step of the topology in one task. */
import { types } from 'node:util';
import { schemaTransformOriginOf } from '@relevo/client/internal';
import type {
  DeadLetter,
  PreparedRecord,
  ValuesBeforeAndAfterTransform,
} from '@relevo/client/internal';
import type { RecordInfo, Windowed } from '../api.ts';
import type { StateStoreCodec } from '../codec.ts';
import type { ResolvedStreamsSettings } from '../options.ts';
import type { StreamsTraceSpans } from '../spans.ts';
import type { KeyRange } from '../state/local-store.ts';
import type { TaskStateStore } from '../state/store.ts';
import type { StateStoreTimers } from '../state/timers.ts';
import type { RunningUserCallback } from '../task/running-calls.ts';
import { isThenable } from '../values.ts';

export interface StreamEvent<Key = string | null> extends RecordInfo<Key> {
  readonly value: unknown;
  /** The event time of the input partition when the event was read. It decides whether the event is late. */
  readonly partitionTimeMs: number;
  /** The input record behind this event, for dead letters. Undefined after a repartition, aggregation or timer. */
  readonly origin: Omit<DeadLetter, 'error'> | undefined;
  /** The transforms that the input topic's schemas applied to the key and value of the original record. */
  readonly read?: ValuesBeforeAndAfterTransform | undefined;
}

export interface StreamOperator {
  /** Handles an event from the input with the index `side`. `onError` applies to what this throws. */
  onEvent(event: StreamEvent, side: number): void;
  /** Handles a timer that fires. Its store entry is already deleted, and `value` is what the entry held. */
  onTimer?(timeMs: number, name: string, value: unknown): void;
  /** A timer fires when the watermark is this many ms past its time. Default: 0. */
  readonly graceMs?: number;
  /** How long a window stays in the store after it has closed. Undefined if the step keeps no closed windows. */
  readonly retentionMs?: number;
  onExpired?(timeMs: number, name: string): void;
  /** Called with the watermark minus the grace period. If omitted, that time is sent to the downstream operators. */
  onWatermark?(timeMs: number): void;
  /** Returns the current row for a key. Only tables implement it. */
  lookUp?(key: string): unknown;
}

export interface OperatorContext {
  readonly store: TaskStateStore;
  readonly timers: StateStoreTimers;
  readonly closedWindows: StateStoreTimers;
  /** The watermark: the event time that all partitions feeding this operator have reached. */
  readonly watermarkMs: number;
  /** Whether this operator gets events from several partitions or branches, so their order is not deterministic. */
  readonly isInterleaved: boolean;
  readonly task: TaskContext;
  emit(event: StreamEvent): void;
  /** Emits the event only to the following step with this index. */
  emitTo(index: number, event: StreamEvent): void;
  emitWatermark(timeMs: number): void;
  /** Returns the current row for `key` in an input table. `side` is that input's index: 0 for left, 1 for right. */
  lookUp(side: number, key: string): unknown;
  /** Whether the event has a key. One without a key is counted in `recordsWithoutKey`. */
  hasKey(event: StreamEvent): event is StreamEvent<string>;
  late(event: StreamEvent): void;
  unmatched(): void;
  /** Logs a warning, with the stack of `error` if it is of a new kind. */
  warn(event: string, why: string, error?: unknown): void;
  /** Applies `onError` to an error that was already reported once, without writing a second dead letter. */
  failedAgain(event: StreamEvent, error: unknown): void;
  /** Applies `onError` to an event that has failed. */
  failed(event: StreamEvent, error: unknown): void;
}

export type RawRecordKeyOrValue = string | Uint8Array | null;

export interface TaskContext {
  readonly settings: ResolvedStreamsSettings;
  /** Whether the task has ended, so that no more of its work will be committed. */
  readonly isOver: boolean;
  /** Whether the current event's timestamp is an outlier, ahead of the records around it in its partition. */
  isEventAhead: boolean;
  readonly wallMs: number;
  readonly signal: AbortSignal;
  readonly spans: StreamsTraceSpans | undefined;
  /** Operators list each asynchronous call of the user's code here while it runs. */
  readonly calls: Set<RunningUserCallback>;
  globalRow(table: string, key: string): unknown;
  /** Queues an output record for the next commit. Throws if it breaks a limit of the topic, such as its size. */
  write(
    topic: string,
    key: RawRecordKeyOrValue,
    value: RawRecordKeyOrValue,
    record: Omit<RecordInfo, 'key'>,
    encoded?: Pick<PreparedRecord, 'definition' | 'canonicalKey'>,
  ): void;
  repartition(topic: string, event: StreamEvent, watermarkMs: number): void;
  /** Adjusts two counters of the task: events that await an async call, and operators whose call queue is full. */
  inFlight(events: number, fullSteps: number): void;
}

export type StreamOperatorFactory = (context: OperatorContext) => StreamOperator;
export type EventHandler<Result = unknown> = (value: unknown, record: RecordInfo) => Result;

/** How queries read the entries of an operator's store. */
export type StoreLayout = KeyValueStoreLayout | WindowStoreLayout;

export interface KeyValueStoreLayout {
  readonly kind: 'rows';
  /** A row is stored under this prefix followed by its key. */
  readonly prefix: string;
  readonly codec: StateStoreCodec;
}

/** Tells queries how to find and read the windows in an operator's state store. */
export interface WindowStoreLayout {
  readonly kind: 'windows';
  readonly codec: StateStoreCodec;
  /** The session gap, or 0 for other windows. A record this close to a session belongs to it. */
  readonly gapMs: number;
  overlaps(window: Windowed<unknown>, period: EventTimeRange): boolean;
  /** Looks up a key's windows in or near a time range. Returns undefined if the caller must scan the store instead. */
  find(
    read: (entry: string) => unknown,
    key: string,
    period: EventTimeRange,
  ): Windowed<unknown>[] | undefined;
  /** The key ranges to scan: open windows and then closed ones, so that a window closing meanwhile is not missed. */
  ranges(period: EventTimeRange): readonly KeyRange[];
  /** Whether the test driver should ignore this store entry when comparing runs, as it depends on timing. */
  isIncidental?(entry: string): boolean;
  windowsIn(entry: string, value: unknown): Windowed<unknown>[];
}

/** A time range that includes `fromMs` and excludes `toMs`. */
export interface EventTimeRange {
  readonly fromMs: number;
  readonly toMs: number;
}

export const NO_HEADERS: StreamEvent['headers'] = [];
export const NO_EVENT_TIME = -1;

export const eventWithValue = (
  { key, timestamp, headers, partitionTimeMs, origin, read }: StreamEvent,
  value: unknown,
): StreamEvent => ({
  key,
  value,
  timestamp,
  headers,
  partitionTimeMs,
  origin,
  read: schemaTransformOriginOf(value) ? { ...read, value: schemaTransformOriginOf(value) } : read,
});

/** Returns the event with a value from a `DeepCopiedValueSnapshot`, which mostly is the one that it has. */
export const eventWithPreservedValue = (event: StreamEvent, value: unknown): StreamEvent =>
  Object.is(value, event.value) ? event : eventWithValue(event, value);

/** Copies the event with a new value, and marks that value as computed by the user's code. */
export function eventWithComputedValue(event: StreamEvent, value: unknown): StreamEvent {
  const next = eventWithValue(event, value);
  return next.read ? { ...next, read: { ...next.read, isRemade: true } } : next;
}

/** Creates an event without headers or an input record, such as the result of a window or a timer. */
export const createResultEvent = (
  key: string | null,
  value: unknown,
  timestamp: number,
  partitionTimeMs: number = NO_EVENT_TIME,
): StreamEvent => ({
  key,
  value,
  timestamp,
  headers: NO_HEADERS,
  partitionTimeMs,
  origin: undefined,
});

/** The current event time, against which this event's lateness is judged. */
export const currentEventTime = (event: StreamEvent, context: OperatorContext): number =>
  Math.max(event.partitionTimeMs, context.watermarkMs);

/** Throws if a user's function returned a promise. Other thenables pass, because a later `mapAsync` may await them. */
export const requireSynchronous = <Result>(value: Result): Result =>
  value instanceof Promise ? requireNonThenable(value) : value;

/** Throws if a result that is used at once, such as that of a test, is a promise of any library or realm. */
export function requireNonThenable<Result>(value: Result): Result {
  if (!isThenable(value)) return value;
  // Ignore a rejection, because the error below is reported instead. Calling a library's `then` could start a query.
  if (types.isPromise(value)) value.catch(() => undefined);
  throw new TypeError(
    'the function returned a promise; only mapAsync takes asynchronous functions',
  );
}
