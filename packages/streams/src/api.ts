/** The public types of the fluent API, such as `Stream` and `Table`. `topology/builder.ts` implements them. */
import type { Buffer } from 'node:buffer';
import type { RecordHeaders, RetryOptions, Topic } from '@relevo/client';
import type { Duration } from './durations.ts';
import type { JoinWindow, SessionWindows, TimeWindows } from './windows.ts';

export type KeyInput = string | number | bigint | boolean | null | undefined;
/** The type of a key after its conversion to a string. All keys in a topology are strings or null. */
export type KeyOf<Input extends KeyInput> = Input extends string
  ? Input
  : Input extends null | undefined
    ? null
    : `${Input}`;

/** The string type that the keys of a `defineTopic` topic have in a topology. Object keys become JSON text. */
export type KeyText<Key> = Key extends KeyInput ? NonNullable<KeyOf<Key>> : string;

export interface RecordInfo<Key = string | null> {
  readonly key: Key;
  /** The event time, in ms since 1970 UTC. */
  readonly timestamp: number;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

export type Handler<Value, Key, Result> = (value: Value, record: RecordInfo<Key>) => Result;

type Awaitable<Result> = Result | PromiseLike<Result>;

/** Turns the bytes of a key or value into data. It is not called for a missing key or value. */
interface Deserializer<Data> {
  deserialize(bytes: Buffer | null): Awaitable<Data>;
  /** The reverse of `deserialize`. Only the test driver needs it, to encode a test's input records. */
  serialize?(data: never): Awaitable<Uint8Array | string | null>;
}

/** How values are kept in stores and repartition topics. It must be synchronous, and never gets null. */
export interface StateSerializer<Value> {
  serialize(value: NonNullable<Value>): Uint8Array | string | null;
  deserialize(bytes: Buffer): Value | null;
}

export interface StreamSourceOptions<Value> {
  /** The deserializer for keys. Default: UTF-8 text. */
  readonly key?: Deserializer<KeyInput>;
  /** The deserializer for values. Default: JSON, whose type is not checked. */
  readonly value?: Deserializer<Value | null>;
  /**
   * The serializer for the topic's values in state stores and repartition topics. Default: a value
   * with class instances is stored as its original record bytes, and is deserialized again when it
   * is read. That works only if the `value` deserializer is synchronous.
   */
  readonly storedAs?: StateSerializer<Value>;
  /** When the event happened: a Date or ms since 1970 UTC. A number that looks like seconds is an error. Default: the record's timestamp. */
  readonly timestamp?: (value: Value) => number | Date;
  /** Repartitions the input. Use it to join topics whose partition counts or partitioners differ. Default: false. */
  readonly repartition?: boolean;
}

export interface StreamOptions<Value> extends StreamSourceOptions<Value> {
  /** Where the application starts when it first reads the topic. Default: earliest. */
  readonly from?: 'earliest' | 'latest';
  /** Whether the stream includes tombstones, with null as their value, instead of skipping them. Default: false. */
  readonly tombstones?: boolean;
}

export interface TableOptions<Value> extends StreamSourceOptions<Value> {
  /** The name of the table's store. Default: the topic's name. */
  readonly name?: string;
}

export type GlobalTableOptions<Value> = Omit<TableOptions<Value>, 'timestamp' | 'repartition'>;

/** The options for a topic from `defineTopic`, which has its own serializers. */
export type WithoutSerializers<Options> = Omit<Options, 'key' | 'value'>;

/** A topic from `defineTopic` to which keys of type `Key` and values of type `Value` can be written. */
type Accepting<Key, Value> = Topic<unknown, unknown, Key, Value>;

/** The options of `.to(topic)`. `Deleted` is the type of the value that callbacks get for a deleted table row. */
export interface SinkOptions<Value, Key, Deleted = null> {
  /** The serializer for keys. Default: UTF-8 text. */
  readonly key?: {
    readonly serialize: (key: NonNullable<Key>) => Awaitable<Uint8Array | string | null>;
  };
  /**
   * The serializer for values. Default: bytes as they are, and else JSON, with sets as arrays, maps
   * as objects and bigints as text. Null is always a tombstone.
   */
  readonly value?: {
    readonly serialize: (value: NonNullable<Value>) => Awaitable<Uint8Array | string | null>;
  };
  /** Headers that replace the record's own. */
  readonly headers?: RecordHeaders | Handler<Value | Deleted, Key, RecordHeaders>;
  /** Returns the output's timestamp, in ms since 1970 UTC. Default: the record's own. */
  readonly timestamp?: Handler<Value | Deleted, Key, number | Date>;
}

export interface MapAsyncOptions {
  /** The maximum number of concurrent calls in an instance, up to 10,000. Default: 16. */
  readonly concurrency?: number;
  /** An attempt that takes longer fails with a `TimeoutError`; 1 ms to 1 d. Default: no limit. */
  readonly timeout?: Duration;
  /** How a failed call is retried. `onError` applies only to the last failure. Default: for over an hour. */
  readonly retry?: RetryOptions;
}

export interface AsyncCall {
  /** Aborted when the call times out, or when this instance stops processing the record's partition. */
  readonly signal: AbortSignal;
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
}

/** Both sides of a join must have keys of one type, or of types of which one includes the other. */
type SameKeys<Left, Right> = [NonNullable<Left>] extends [Right]
  ? unknown
  : [NonNullable<Right>] extends [Left]
    ? unknown
    : { readonly 'the keys of a join must have the same type': Left };

/** The overloads of a stream's `join` and `leftJoin` methods. */
interface Join<Value, Key extends string | null, Missing, ResultKey extends string | null> {
  /** Joins each record with the table's row for its key. `name` names the repartition topic, if one is needed. */
  <Row, RowKey extends string, Result>(
    table: Table<Row, RowKey> & SameKeys<Key, RowKey>,
    join: (value: Value, row: Row | Missing) => Result,
    options?: { readonly name?: string },
  ): Stream<Result, ResultKey>;
  /** Joins each record with the global table's current row for the record's key. */
  <Row, RowKey extends string, Result>(
    table: GlobalTable<Row, RowKey> & SameKeys<Key, RowKey>,
    join: (value: Value, row: Row | Missing) => Result,
  ): Stream<Result, ResultKey>;
  /** Joins each record with the global table's current row for `key`. The result keeps the record's key. */
  <Row, RowKey extends string, Result>(
    table: GlobalTable<Row, RowKey>,
    key: Handler<Value, Key, NoInfer<RowKey> | Exclude<KeyInput, string>>,
    join: (value: Value, row: Row | Missing) => Result,
  ): Stream<Result, Key>;
  /** Joins each record with the other stream's records that have the same key and fall within the window. */
  <Other, OtherKey extends string | null, Result>(
    name: string,
    other: Stream<Other, OtherKey> & SameKeys<Key, OtherKey>,
    window: JoinWindow,
    join: (value: Value, other: Other | Missing) => Result,
  ): Stream<Result, ResultKey>;
}

/** A stream of events. Several steps can follow one stream; each gets all its records. */
export interface Stream<out Value, out Key extends string | null = string | null> {
  map<Result>(map: Handler<Value, Key, Result>): Stream<Result, Key>;
  /**
   * Maps records asynchronously, and keeps their order. An instance runs up to `concurrency` calls
   * at a time (default: 16), but only one for each key of a partition.
   */
  mapAsync<Result>(
    map: (value: Value, record: RecordInfo<Key> & AsyncCall) => PromiseLike<Result>,
    options?: MapAsyncOptions,
  ): Stream<Result, Key>;
  mapAsync<Result>(map: Handler<Value, Key, PromiseLike<Result>>): Stream<Result, Key>;
  /** Passes each record on as it is. After a failure, the function may see a record again. */
  peek(look: Handler<Value, Key, void>): Stream<Value, Key>;
  /**
   * Sets the serializer with which later steps keep this stream's values in repartition topics and
   * in the stores of `toTable`, `reduce` and joins. It applies until a step such as `map` replaces
   * the values.
   */
  storedAs(serializer: StateSerializer<Value>): Stream<Value, Key>;
  flatMap<Result>(map: Handler<Value, Key, Iterable<Result>>): Stream<Result, Key>;
  filter<Kept extends Value>(
    test: (value: Value, record: RecordInfo<Key>) => value is Kept,
  ): Stream<Kept, Key>;
  filter(test: Handler<Value, Key, boolean>): Stream<Value, Key>;
  keyBy<Input extends KeyInput>(key: Handler<Value, Key, Input>): Stream<Value, KeyOf<Input>>;
  /** A record goes to the first branch whose test it passes, or else to `rest`. */
  branch<Name extends string>(
    tests: Readonly<Record<Name, Handler<Value, Key, boolean>>>,
  ): Record<Name | 'rest', Stream<Value, Key>>;
  merge<Other, OtherKey extends string | null>(
    other: Stream<Other, OtherKey>,
  ): Stream<Value | Other, Key | OtherKey>;
  groupBy<Input extends KeyInput>(
    key: Handler<Value, Key, Input>,
  ): Grouped<Value, NonNullable<KeyOf<Input>>>;
  groupByKey(): Grouped<Value, NonNullable<Key>>;
  readonly join: Join<Value, Key, never, NonNullable<Key>>;
  readonly leftJoin: Join<Value, Key, undefined, Key>;
  outerJoin<Other, OtherKey extends string | null, Result>(
    name: string,
    other: Stream<Other, OtherKey> & SameKeys<Key, OtherKey>,
    window: JoinWindow,
    join: (value: Value | undefined, other: Other | undefined) => Result,
  ): Stream<Result, Key | OtherKey>;
  /** Runs your own handler for each record. The handler can keep state and set timers for the record's key. */
  process<State, Result>(
    name: string,
    processor: KeyedProcessor<Value, NonNullable<Key>, State, Result>,
  ): Stream<Result, NonNullable<Key>> & Queryable<KeyValueStore<State, NonNullable<Key>>>;
  /** Turns the stream into a table of each key's latest value. A null value deletes the key's row. */
  toTable(name: string): StoredTable<NonNullable<Value>, NonNullable<Key>>;
  to(
    topic: Accepting<NonNullable<Key>, Value>,
    options?: WithoutSerializers<SinkOptions<Value, Key, never>>,
  ): void;
  /** Writes to a `defineTopic` topic whose keys are not strings. `options.key` builds each record's key. */
  to<Written>(
    topic: Accepting<Written, Value>,
    options: WithoutSerializers<SinkOptions<Value, Key, never>> & {
      readonly key: Handler<Value, Key, NoInfer<Written>>;
    },
  ): void;
  to(topic: string, options?: SinkOptions<Value, Key, never>): void;
}

/** A table with one row per key. Its `map`, `filter` and join callbacks may run again whenever a row is looked up. */
export interface Table<out Value, out Key extends string = string> {
  map<Result>(
    map: (value: Value, row: { readonly key: Key }) => Result,
  ): Table<NonNullable<Result>, Key>;
  filter(test: (value: Value, row: { readonly key: Key }) => boolean): Table<Value, Key>;
  readonly join: TableJoin<Value, Key, never>;
  readonly leftJoin: TableJoin<Value, Key, undefined>;
  readonly outerJoin: TableJoin<Value | undefined, Key, undefined>;
  /** Returns the stream of the table's changes. A null value means that the row was deleted. */
  toStream(): Stream<Value | null, Key>;
  /** Writes the table's changes to a topic. The topic must allow tombstones, as a deleted row is written as null. */
  to(
    topic: Accepting<Key, Value | null>,
    options?: WithoutSerializers<SinkOptions<Value, Key>>,
  ): void;
  /** Writes to a `defineTopic` topic whose keys are not strings. `options.key` builds each record's key. */
  to<Written>(
    topic: Accepting<Written, Value | null>,
    options: WithoutSerializers<SinkOptions<Value, Key>> & {
      readonly key: Handler<Value | null, Key, NoInfer<Written>>;
    },
  ): void;
  to(topic: string, options?: SinkOptions<Value, Key>): void;
}

/** A table of which each instance has all rows. */
export interface GlobalTable<Value, Key extends string = string> extends Queryable<
  KeyValueStore<Value, Key>
> {
  /** Carries the key and value types for the compiler. It does not exist at run time. */
  readonly globalRowType: readonly [Key, Value];
}

type TableJoin<Value, Key extends string, Missing> = <Other, OtherKey extends string, Result>(
  other: Table<Other, OtherKey> & SameKeys<Key, OtherKey>,
  join: (value: Value, other: Other | Missing) => Result,
) => Table<NonNullable<Result>, Key>;

export type StoredTable<Value, Key extends string = string> = Table<Value, Key> &
  Queryable<KeyValueStore<Value, Key>>;

export interface Aggregator<Value, Key, Sum> {
  readonly initial: () => Sum;
  /** Adds a value to the aggregate `sum`, and returns the result. It may change `sum` in place. */
  readonly add: (sum: Sum, value: Value, record: RecordInfo<Key>) => Sum;
  readonly storedAs?: StateSerializer<NoInfer<Sum>>;
}

export interface Grouped<Value, Key extends string> {
  count(name: string): StoredTable<number, Key>;
  reduce(name: string, reduce: (sum: Value, value: Value) => Value): StoredTable<Value, Key>;
  /** Aggregates the values of each key into a table. An aggregate of null deletes the row. */
  aggregate<Sum>(
    name: string,
    aggregator: Aggregator<Value, Key, Sum>,
  ): StoredTable<NonNullable<Sum>, Key>;
  window(windows: TimeWindows): GroupedInWindows<Value, Key>;
  window(windows: SessionWindows): GroupedInSessions<Value, Key>;
}

export interface GroupedInWindows<Value, Key extends string> {
  count(name: string): WindowedStream<number, Key>;
  reduce(name: string, reduce: (sum: Value, value: Value) => Value): WindowedStream<Value, Key>;
  aggregate<Sum>(name: string, aggregator: Aggregator<Value, Key, Sum>): WindowedStream<Sum, Key>;
}

export interface GroupedInSessions<Value, Key extends string> extends Omit<
  GroupedInWindows<Value, Key>,
  'aggregate'
> {
  /** `merge` is called when a record connects two sessions. */
  aggregate<Sum>(
    name: string,
    aggregator: Aggregator<Value, Key, Sum> & { readonly merge: (earlier: Sum, later: Sum) => Sum },
  ): WindowedStream<Sum, Key>;
}

export interface Windowed<Value, Key = string> {
  readonly key: Key;
  /** The start of the window, in ms since 1970 UTC. */
  readonly start: number;
  /** The window's end in ms since 1970 UTC, exclusive. For a session, it is the last record's timestamp. */
  readonly end: number;
  readonly value: Value;
}

export type WindowedStream<Value, Key extends string = string> = Stream<Windowed<Value, Key>, Key> &
  Queryable<WindowStore<Value, Key>>;

export interface KeyedProcessor<Value, Key, State, Result> {
  readonly onRecord: (value: Value, step: KeyedStep<Key, State, Result>) => void;
  /** The serializer with which each key's state is written to the state store. */
  readonly storedAs?: StateSerializer<State>;
  readonly onTimer?: (step: KeyedStep<Key, State, Result>) => void;
}

/** The context of one `onRecord` or `onTimer` call, valid only during it. `timestamp` is the record's or timer's. */
export interface KeyedStep<Key, State, Result> extends RecordInfo<Key> {
  /** The key's state, which is stored when the call returns. Undefined means that it has none. */
  state: State | undefined;
  emit(value: Result): void;
  /** Calls `onTimer` for this key once event time reaches `timeMs`. Setting the same time twice makes one timer. */
  setTimer(timeMs: number): void;
  clearTimer(timeMs: number): void;
}

/** A step whose store can be queried with `app.store`. */
export interface Queryable<Store> {
  readonly storeName: string;
  /** Carries the store's type for the compiler. It does not exist at run time. */
  readonly storeType?: Store;
}

export interface KeyLocation {
  readonly partition: number;
  readonly isLocal: boolean;
  /** The `address` option of the instance that owns the key. Undefined if it is not set, or during a rebalance. */
  readonly address: string | undefined;
}

/** Keys compare as strings do in JavaScript. `from` is included, and `to` is not. */
export interface KeyBounds {
  readonly from?: string;
  readonly to?: string;
  readonly prefix?: string;
}

/** A time range in ms since 1970 UTC. `from` is included, and `to` is not. */
export interface TimeBounds {
  readonly from?: number | Date;
  readonly to?: number | Date;
}

/** Read access to the committed state of a store. */
export interface KeyValueStore<Value, Key = string> {
  /** Rejects with NOT_LEADER_OR_FOLLOWER if this instance does not have the key, or is still restoring it. */
  get(key: Key): Promise<Value | undefined>;
  /** Yields all entries that this instance has, partition by partition. */
  entries(): AsyncIterable<readonly [key: Key, value: Value]>;
  /** The entries of this instance in a range, in the order of their keys. */
  range(keys: KeyBounds): AsyncIterable<readonly [key: Key, value: Value]>;
  locate(key: Key): Promise<KeyLocation>;
}

/** Read access to open windows, and to closed ones for their `retention`. It rejects as a `KeyValueStore` does. */
export interface WindowStore<Value, Key = string> {
  /** The windows that a record with this timestamp would belong to. Default: now. */
  get(key: Key, time?: number | Date): Promise<Windowed<Value, Key>[]>;
  /** The key's windows that overlap these times, oldest first. */
  range(key: Key, times?: TimeBounds): Promise<Windowed<Value, Key>[]>;
  /** The windows of this instance that overlap these times, partition by partition. */
  entries(times?: TimeBounds): AsyncIterable<readonly [key: Key, window: Windowed<Value, Key>]>;
  locate(key: Key): Promise<KeyLocation>;
}
