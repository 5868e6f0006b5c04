/**
 * A consumer without a group. It reads the given topics or partitions, starting at the first read.
 *
 * After an error, every read fails until the application seeks past the problem. `for await` does
 * not close an iterator that throws, so a failed consumer stops fetching and unregisters from the
 * client by itself. It can then be garbage-collected without `close`.
 */
import { Readable } from 'node:stream';
import { partitionName } from '@relevo/base/ids';
import type { TopicView, ClusterViewChange } from '@relevo/client-connection/cluster-view';
import {
  RelevoError,
  abortedError,
  toRelevoError,
  closedError,
} from '@relevo/client-connection/errors';
import { nodeStreamHighWaterMarkOf } from '@relevo/client-connection/options';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { onAbort, pollUntilDone } from '@relevo/client-connection/waiting';
import type { HandlerHealthReport } from '../handlers/handler-state.ts';
import type { RawClientHealth } from '../health/health.ts';
import { createListOffsetsSender, lookUpOffsets, offsetQueryOf } from '../offset-lookup.ts';
import type { FoundOffset, OffsetQuery } from '../offset-lookup.ts';
import {
  checkLeaderEpochOption,
  checkedOffset,
  checkedStartPosition,
  consumerSettings,
  partitionNotSubscribedError,
} from './consumer-options.ts';
import type {
  ConsumedRecord,
  ConsumerOptions,
  ConsumerSettings,
  DefaultData,
  PartitionStart,
  StartPosition,
} from './consumer-options.ts';
import type { PartitionReader } from './partition-reader.ts';
import { ConsumedPartitionSet } from './partition-set.ts';
import type { PartitionSetDeps } from './partition-set.ts';
import { mayResolveToLogEnd } from './start-offsets.ts';

/** The methods that the client calls on its consumers, to report their lag and to close them. */
export interface OpenedConsumerHandle {
  assignment(): readonly TopicPartition[];
  lag(partition: TopicPartition): number | undefined;
  close(): Promise<void>;
}

export interface ConsumerDeps extends PartitionSetDeps {
  /** Called when the consumer opens, or recovers from a failure. Throws CLOSED if the client is closed. */
  readonly onOpened: (consumer: OpenedConsumerHandle, activity: () => RawClientHealth) => void;
  /** Returns the activity that `health()` shows for a consumer. A processor adds its own to that of its consumer. */
  readonly activityOf?: (consumer: OpenedConsumerHandle) => RawClientHealth | undefined;
  /** Called when the consumer closes or fails. Only consumers in a group pass their error, for health checks. */
  readonly onClosed: (consumer: OpenedConsumerHandle, error?: RelevoError) => void;
}

export interface PartitionOffset extends TopicPartition {
  readonly offset: number;
  /** `leaderEpoch` of the last record before the offset, to detect a truncated log. Default: unknown. */
  readonly leaderEpoch?: number;
}

/** A stream whose chunks are records. */
export type RecordStream<Item> = {
  on(event: 'data', listener: (record: Item) => void): RecordStream<Item>;
  [Symbol.asyncIterator](): NodeJS.AsyncIterator<Item>;
} & Readable;

type Taken = PartitionOffset | PartitionOffset[];

const CLOSED_BEFORE =
  'the consumer is closed; leaving a for-await loop closes it, so create a new consumer for another loop';
/** Time limit for looking up the topics, ms. */
const START_TIMEOUT_MS = 30_000;
const OFFSETS_TIMEOUT_MS = 30_000;

export class Consumer<Key = DefaultData, Value = DefaultData> implements AsyncIterable<
  ConsumedRecord<Key, Value>
> {
  readonly #deps: ConsumerDeps;
  readonly #options: ConsumerOptions<Key, Value>;
  readonly #settings: ConsumerSettings;
  readonly #partitions: ConsumedPartitionSet<Key, Value>;
  /** The topics of the `topics` option, by topic id. Partitions that are added to them later are consumed too. */
  readonly #subscribed = new Map<string, TopicView>();
  readonly #abort = new AbortController();
  #stopListening: () => void = () => undefined;
  #ignoreFailure: () => void = () => undefined;
  #stopFollowing: () => void = () => undefined;
  #starting: Promise<void> | undefined;
  /** Whether the consumer's fetcher and metadata listeners are active. False once it has failed or closed. */
  #isAttached = false;
  #closed = false;
  #started = false;
  #allPaused = false;
  /** The record or batch that was returned last, until the application asks for more. */
  #lastReturned: Taken | undefined;
  /** Remembers `pause` (true) and `resume` (false) calls made before the consumer started, by partition name. */
  readonly #pausesBeforeStart = new Map<string, boolean>();

  /** Made by `Relevo.consumer`. */
  constructor(options: ConsumerOptions<Key, Value>, deps: ConsumerDeps) {
    this.#deps = deps;
    this.#options = options;
    this.#settings = consumerSettings(options);
    this.#partitions = new ConsumedPartitionSet(options, this.#settings, deps, {
      onEmpty: () => this.#closeAtEnd(),
      handlers: () => this.#handlerState(),
      onFailed: () => this.#detach(),
      onNoStart: (_, error) => this.#close(error),
    });
    this.#attach();
  }

  /** Leaving the loop closes the consumer. A later loop then fails with CLOSED. */
  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumedRecord<Key, Value>> {
    return this.#iterate(() => (this.#lastReturned = this.#partitions.take((record) => record)));
  }

  /** Returns the records of one batch at a time. This is faster than record by record. */
  batches(): AsyncIterableIterator<ConsumedRecord<Key, Value>[]> {
    return this.#iterate(
      () => (this.#lastReturned = this.#partitions.takeBatch((record) => record)),
    );
  }

  /** A stream of record objects. Destroying it closes the consumer. */
  stream(
    options: { readonly highWaterMark?: number } = {},
  ): RecordStream<ConsumedRecord<Key, Value>> {
    return Readable.from(this, {
      objectMode: true,
      highWaterMark: nodeStreamHighWaterMarkOf(options),
    });
  }

  /** Starts the consumer; the first read does so too. Records produced after this resolves will not be missed. */
  async start(): Promise<void> {
    await this.#startAndAwaitAssignment();
    await pollUntilDone(this.#deps.ports, {}, async () => {
      const late = this.#partitions.readers.find(({ start }) => mayResolveToLogEnd(start));
      if (late !== undefined) this.#partitions.checkNotEnded();
      return late?.name;
    });
  }

  /** The partitions of this consumer; complete when `start` has resolved. */
  assignment(): readonly TopicPartition[] {
    return this.#partitions.readers.map(({ topic, partition }) => ({ topic, partition }));
  }

  /**
   * Stops returning and fetching records of these partitions (default: all) until `resume`. Both
   * methods can be called before the consumer has started.
   */
  pause(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, true);
  }

  resume(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, false);
  }

  /** Continues the partition at `offset`, or at the first record after it. Starts the consumer if necessary. */
  async seek(to: PartitionOffset): Promise<void> {
    checkedOffset(to.offset);
    checkLeaderEpochOption(to.leaderEpoch);
    await this.#startAndAwaitAssignment();
    const reader = this.#reader(to);
    this.#partitions.moveTo(reader, to.offset, to.leaderEpoch);
    if (this.#partitions.hasFailedAt(reader)) this.#recover();
  }

  /**
   * The offset after the last returned record, and after the markers and aborted records that follow it. Undefined until the
   * start offset is known.
   */
  position(partition: TopicPartition): number | undefined {
    const reader = this.#readerOrNone(partition);
    return reader?.position === undefined ? undefined : Math.min(reader.position, reader.until);
  }

  /**
   * The high watermark of the last fetch response minus the consumer's position. Undefined before
   * the first response, and while the partition cannot be read.
   */
  lag(partition: TopicPartition): number | undefined {
    const reader = this.#readerOrNone(partition);
    return reader === undefined ? undefined : this.#partitions.lag(reader);
  }

  /** For each partition, the offset of the first record at or after the time; undefined if none is that recent. */
  async offsetsForTimestamp(
    timestampMs: number,
  ): Promise<readonly (TopicPartition & { readonly offset: number | undefined })[]> {
    checkedStartPosition({ timestamp: timestampMs });
    await this.#startAndAwaitAssignment();
    const found = new Map<OffsetQuery, FoundOffset>();
    const { readers } = this.#partitions;
    const queries = readers.map((reader) => offsetQueryOf(reader, timestampMs));
    const ask = createListOffsetsSender(this.#settings.isolation);
    const options = { timeoutMs: OFFSETS_TIMEOUT_MS, ask, signal: this.#abort.signal };
    await lookUpOffsets(this.#deps, queries, options, (query, offset) => found.set(query, offset));
    return readers.map(({ topic, partition }, index) => {
      const query = queries[index];
      const offset = (query === undefined ? undefined : found.get(query))?.offset ?? -1;
      return { topic, partition, offset: offset < 0 ? undefined : offset };
    });
  }

  /** Ends all iterations and frees everything. */
  close(): Promise<void> {
    this.#close(undefined);
    return Promise.resolve();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  // --------------------------------------------------------------------------------------- iterations

  #iterate<Item>(take: () => Item | undefined): AsyncIterableIterator<Item> {
    const isLate = this.#closed;
    const next = (): Promise<IteratorResult<Item, undefined>> => {
      const failure = this.#partitions.failure();
      if (failure !== undefined) return Promise.reject(failure);
      if (isLate) return Promise.reject(new RelevoError('CLOSED', CLOSED_BEFORE));
      if (this.#starting === undefined) void this.#startAndAwaitAssignment().catch(() => undefined);
      if (this.#closed) return Promise.resolve({ done: true, value: undefined });
      return this.#partitions.next(take);
    };
    return {
      next,
      return: async () => {
        await this.close();
        return { done: true, value: undefined };
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  #handlerState(): HandlerHealthReport {
    const records = [this.#lastReturned ?? []].flat();
    const [first] = records;
    // The application may have emptied the batch, or reused its array.
    if (first?.topic === undefined) return { running: 0, troubles: [] };
    const { topic, partition, offset } = first;
    const isPaused = this.#partitions.find(topic, partition)?.isPaused;
    const taken = isPaused === true ? undefined : { topic, partition, offset };
    const inProgress = [{ topic, partition, records: records.length }];
    return { running: 0, troubles: [], taken, inProgress };
  }

  // ------------------------------------------------------------------------------------------- starting

  /** Starts the consumer if needed. Resolves once it knows its partitions, without waiting for their offsets. */
  #startAndAwaitAssignment(): Promise<void> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  async #start(): Promise<void> {
    try {
      if (this.#closed) throw closedError('the consumer');
      this.#attach();
      const { topics, partitions } = this.#options;
      if (topics !== undefined) await this.#subscribe(topics);
      else await this.#assign(partitions ?? []);
      this.#checkPausesBeforeStart();
      this.#started = true;
      this.#partitions.resolveStarts(this.#partitions.readers);
      this.#partitions.serve();
    } catch (error) {
      const failure = toRelevoError('starting the consumer', error);
      // Forget this failed start, so that the application's next read starts the consumer again.
      this.#starting = undefined;
      this.#detach();
      this.#partitions.failWaiting(failure);
      throw failure;
    }
  }

  async #subscribe(topics: readonly string[]): Promise<void> {
    for (const name of new Set(topics)) {
      const view = await this.#topic(name);
      this.#subscribed.set(view.topicId, view);
      this.#addPartitions(view, this.#settings.from);
    }
  }

  async #assign(partitions: readonly PartitionStart[]): Promise<void> {
    for (const { topic, partition, from, until = Infinity } of partitions) {
      const view = await this.#topic(topic);
      if (!Number.isInteger(partition) || partition < 0 || partition >= view.partitionCount) {
        throw new RelevoError(
          'UNKNOWN_TOPIC_OR_PARTITION',
          `topic "${topic}" has partitions 0 to ${view.partitionCount - 1}, not ${partition}`,
        );
      }
      const reader = this.#addReader(
        view,
        partition,
        checkedStartPosition(from ?? this.#settings.from),
      );
      if (reader !== undefined) reader.until = until;
    }
  }

  #topic(name: string): Promise<TopicView> {
    const options = { timeoutMs: START_TIMEOUT_MS, signal: this.#abort.signal };
    return this.#deps.metadata.waitForTopic(name, options);
  }

  #addPartitions(view: TopicView, start: StartPosition): PartitionReader[] {
    const added: PartitionReader[] = [];
    for (let partition = 0; partition < view.partitionCount; partition++) {
      const reader = this.#addReader(view, partition, start);
      if (reader !== undefined) added.push(reader);
    }
    return added;
  }

  #addReader(
    view: TopicView,
    partition: number,
    start: StartPosition,
  ): PartitionReader | undefined {
    const { topicId } = view;
    const isKnown = this.#partitions.readers.some(
      (reader) => reader.topicId === topicId && reader.partition === partition,
    );
    if (isKnown || this.#closed) return undefined;
    const reader = this.#partitions.add(view, partition, start);
    reader.isPaused = this.#pausesBeforeStart.get(reader.name) ?? this.#allPaused;
    this.#pausesBeforeStart.delete(reader.name);
    return reader;
  }

  // ------------------------------------------------------------------------------------------ events

  #onMetadata(change: ClusterViewChange): void {
    for (const { topicId, name } of change.deleted) {
      const isRead = this.#partitions.readers.some((reader) => reader.topicId === topicId);
      if (isRead) this.#onDeleted(name);
    }
    for (const view of change.topics) {
      if (!this.#subscribed.has(view.topicId)) continue;
      this.#partitions.resolveStarts(this.#addPartitions(view, 'earliest'));
    }
  }

  #closeAtEnd(): void {
    if (!this.#started || this.#partitions.failure() !== undefined) return;
    const isAtEnd = ({ position = -1, until }: PartitionReader): boolean => position >= until;
    if (this.#partitions.readers.every(isAtEnd)) this.#close(undefined);
  }

  #onDeleted(topic: string): void {
    const message = `topic "${topic}" was deleted while it was consumed, or this user has lost its rights on it`;
    this.#close(new RelevoError('UNKNOWN_TOPIC_OR_PARTITION', message));
  }

  readonly #onAborted = (): void => {
    this.#close(abortedError('the consumer', { cause: this.#options.signal?.reason }));
  };

  /** Resumes a failed consumer, and adds the partitions that its topics have gained in the meantime. */
  #recover(): void {
    this.#attach();
    const { view } = this.#deps.metadata;
    for (const topicId of this.#subscribed.keys()) {
      const topic = view.topicById(topicId);
      if (topic !== undefined) this.#addPartitions(topic, 'earliest');
    }
    this.#partitions.resolveStarts(this.#partitions.readers);
  }

  #close(error: RelevoError | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#abort.abort();
    this.#detach();
    this.#partitions.end(error);
  }

  /** Starts fetching and listening for metadata changes. Throws CLOSED if the client is closed. */
  #attach(): void {
    if (this.#isAttached || this.#closed) return;
    const { metadata, onOpened } = this.#deps;
    const { signal } = this.#options;
    onOpened(this, () =>
      this.#started ? this.#partitions.activity.current() : { state: 'starting', problems: [] },
    );
    this.#isAttached = true;
    this.#ignoreFailure = metadata.onFailure((error) => this.#close(error));
    this.#stopListening = metadata.onChange((change) => this.#onMetadata(change));
    this.#partitions.start();
    this.#stopFollowing = onAbort(signal, this.#onAborted);
    if (signal?.aborted === true) this.#onAborted();
    const lost = this.#partitions.readers.find(
      ({ topicId }) => metadata.view.topicById(topicId) === undefined,
    );
    if (lost !== undefined) this.#onDeleted(lost.topic);
  }

  /** Stops everything, drops the fetched records, and removes all references to the consumer. */
  #detach(): void {
    if (!this.#isAttached) return;
    this.#isAttached = false;
    this.#stopFollowing();
    this.#stopListening();
    this.#ignoreFailure();
    this.#partitions.stop();
    this.#deps.onClosed(this);
  }

  #reader(wanted: TopicPartition): PartitionReader {
    const found = this.#readerOrNone(wanted);
    if (found === undefined) throw partitionNotSubscribedError(wanted);
    return found;
  }

  /** Returns a partition's reader, or undefined until the consumer has started. Throws if we do not consume it. */
  #readerOrNone(wanted: TopicPartition): PartitionReader | undefined {
    const { topic, partition } = wanted;
    const isWanted = (other: TopicPartition): boolean =>
      other.topic === topic && other.partition === partition;
    const found = this.#partitions.find(topic, partition);
    if (found !== undefined) return found;
    const { topics, partitions = [] } = this.#options;
    const mayCome = topics === undefined ? partitions.some(isWanted) : topics.includes(topic);
    if (this.#started || !mayCome) throw partitionNotSubscribedError(wanted);
    return undefined;
  }

  #setPaused(partitions: readonly TopicPartition[] | undefined, isPaused: boolean): void {
    if (partitions === undefined) {
      this.#allPaused = isPaused;
      this.#pausesBeforeStart.clear();
      this.#partitions.setPaused(this.#partitions.readers, isPaused);
      return;
    }
    const found = partitions.map((each) => this.#readerOrNone(each));
    for (const [index, each] of partitions.entries()) {
      if (found[index] !== undefined) continue;
      this.#pausesBeforeStart.set(partitionName(each.topic, each.partition), isPaused);
    }
    const readers = found.filter((reader) => reader !== undefined);
    this.#partitions.setPaused(readers, isPaused);
  }

  /** Throws if `pause` or `resume` was called, before the consumer started, for a partition that does not exist. */
  #checkPausesBeforeStart(): void {
    const [name] = this.#pausesBeforeStart.keys();
    this.#pausesBeforeStart.clear();
    if (name === undefined) return;
    const message = `pause or resume was called for ${name}, but this partition does not exist`;
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
}
