/**
 * The partitions that a consumer reads, with their fetched records. The application gets the
 * buffered records of one partition, then those of the next. Records are never skipped silently: an
 * out-of-range offset causes an error, or is logged and reported to `onGap` (invariant C2).
 *
 * After a failure, every read fails until `start` is called again. Otherwise an application that
 * ignores one error would not notice that a partition has stopped.
 */
import type { Buffer } from 'node:buffer';
import { Fifo } from '@relevo/base/fifo';
import type { RecordView } from '@relevo/record/records';
import type { EpochEnd } from '@relevo/rpc/gen/client/fetch';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { gapText } from '@relevo/domain/group-stops';
import { RelevoError, toRelevoError, closedError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { Gap } from '@relevo/client-connection/topic-partition';
import type { CloseDeadline } from '../close-deadline.ts';
import type { ClientMetricCounters } from '../figures.ts';
import type { HandlerHealthReport } from '../handlers/handler-state.ts';
import { ConsumerHealthActivity } from '../health/activity.ts';
import { tagErrorWithHealthProblem } from '../health/failures.ts';
import { SCHEMA_LOOKUP_PENDING_CALL_LABEL } from '../health/hanging-call-tracker.ts';
import { isSchemaPending } from '../schemas/registry.ts';
import type { RecordDecoderFactory } from '../schemas/decoding.ts';
import type { Serializer } from '../serializers.ts';
import type { Tracing } from '../tracing/tracing.ts';
import type {
  ConsumedRecord,
  ConsumerSettings,
  DefaultData,
  ReadingOptions,
  StartPosition,
} from './consumer-options.ts';
import { deserializersOf } from './deserializers.ts';
import { Fetcher } from './fetcher.ts';
import { InvalidRecordHandler } from './invalid-records.ts';
import { PartitionReader } from './partition-reader.ts';
import type { FetchedBatchLoadResult } from './partition-reader.ts';
import { StartOffsetResolver } from './start-offsets.ts';
import { WaitingConsumerReads } from './waiting-consumer-reads.ts';

export interface PartitionSetDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
  readonly deadline?: CloseDeadline;
  readonly figures: ClientMetricCounters;
  readonly tracing?: Tracing | undefined;
  /** Finds the decoder for a record of a topic from `defineTopic`. The decoded fields replace the raw ones. */
  readonly decoderOf?: RecordDecoderFactory<object> | undefined;
}

export interface ConsumedPartitionSetEvents {
  /** Whether the topic is subscribed to only through a pattern, and not by name. Default: no. */
  readonly isOfPattern?: (topic: string) => boolean;
  /** Whether records may be returned to the application now. Call `ConsumedPartitionSet.serve` when it turns true again. */
  readonly mayRead?: () => boolean;
  /** Called when a partition's first offset has been looked up. Fetching waits for the returned promise. */
  readonly onStart?: (reader: PartitionReader, offset: number) => Promise<void>;
  /** Returns the message of the error at a gap, if there is better advice than to seek. */
  readonly explainGap?: (gap: Gap) => string | undefined;
  /** Resolves when handlers have finished all records taken from this partition. Undefined if none is unfinished. */
  readonly untilHandled?: (reader: PartitionReader) => Promise<void> | undefined;
  /** Called when a read finds no record. It may still have advanced positions past markers and aborted batches. */
  readonly onEmpty?: () => void;
  readonly onData?: () => void;
  /** What the application does with the records that it has taken, for health checks. */
  readonly handlers?: () => HandlerHealthReport;
  /** Reading has stopped with this error. */
  onFailed(error: RelevoError): void;
  /** Called when the start offsets of these partitions cannot be looked up. */
  onNoStart(readers: readonly PartitionReader[], error: RelevoError): void;
}

/** Builds the value that a read returns for a record. Do not keep `view`: it is reused for the next record. */
export type BuildConsumedItem<Key, Value, Item> = (
  record: ConsumedRecord<Key, Value>,
  reader: PartitionReader,
  view: RecordView,
) => Item;

export class ConsumedPartitionSet<Key, Value> {
  readonly activity: ConsumerHealthActivity;
  readonly #deps: PartitionSetDeps;
  readonly #options: ReadingOptions<Key, Value>;
  readonly #settings: ConsumerSettings;
  readonly #events: ConsumedPartitionSetEvents;
  readonly #key: Serializer<never, Key>;
  readonly #value: Serializer<never, Value>;
  readonly #invalid: InvalidRecordHandler;
  readonly #fetcher: Fetcher;
  readonly #starts: StartOffsetResolver;
  #readers: readonly PartitionReader[] = [];
  readonly #readyQueue = new Fifo<PartitionReader>();
  readonly #waiting = new WaitingConsumerReads();
  #current: PartitionReader | undefined;
  #hasEnded = false;
  #failure:
    | { readonly error: RelevoError; readonly reader: PartitionReader | undefined }
    | undefined;

  constructor(
    options: ReadingOptions<Key, Value>,
    settings: ConsumerSettings,
    deps: PartitionSetDeps,
    events: ConsumedPartitionSetEvents,
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#settings = settings;
    this.#events = events;
    const { key, value } = deserializersOf(options);
    this.#key = key;
    this.#value = value;
    this.#invalid = new InvalidRecordHandler(settings, deps);
    this.activity = new ConsumerHealthActivity(deps.ports, {
      readers: () => this.#readers,
      handlers: () => events.handlers?.(),
    });
    this.#starts = new StartOffsetResolver(deps, settings.isolation, {
      onFound: (reader, offset) => this.#onStart(reader, offset),
      onRefused: (reader, code, message) => this.#fetcher.noteStall(reader, code, message),
      onFailed: (readers, error) => events.onNoStart(readers, error),
    });
    this.#fetcher = new Fetcher(deps, settings, {
      onData: (reader) => this.#onData(reader),
      onOutOfRange: (reader, error) => this.#onOutOfRange(reader, error),
      isOfPattern: ({ topic }) => events.isOfPattern?.(topic) ?? false,
      onDiverging: (reader, from) => this.#onDiverging(reader, from),
      onStalled: ({ topic, partition }, code, message, forMs) =>
        options.onStalled?.({ topic, partition, code, message, forMs }),
      onFailed: (reader, error) => this.#onReadError(reader, error),
    });
  }

  get readers(): readonly PartitionReader[] {
    return this.#readers;
  }

  find(topic: string, partition: number): PartitionReader | undefined {
    return this.#readers.find((reader) => reader.topic === topic && reader.partition === partition);
  }

  /** Returns the error that has stopped reading, if any. */
  failure(): RelevoError | undefined {
    return this.#failure?.error;
  }

  /** Throws if the consumer has failed or is closed. */
  checkNotEnded(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#hasEnded) throw closedError('the consumer');
  }

  /** The number of unread offsets up to the high watermark; undefined if that is currently unknown. */
  lag(reader: PartitionReader): number | undefined {
    const readable = this.readableLag(reader);
    return readable === undefined ? undefined : readable + reader.blocked;
  }

  /** The lag without the records that an open transaction holds back; undefined if it is unknown. */
  readableLag({ endOffset, position, stall }: PartitionReader): number | undefined {
    const isCut = stall !== undefined || this.#deps.metadata.contact.status.state !== 'connected';
    if (isCut || endOffset < 0 || position === undefined) return undefined;
    return Math.max(0, endOffset - position);
  }

  /** Makes dead letters of invalid records, unless the application has set `onInvalidRecord`. */
  buryInvalidRecords(deadLetterTopic: string): void {
    if (this.#options.onInvalidRecord === undefined) this.#invalid.deadLetterTo(deadLetterTopic);
  }

  hasFailedAt(reader: PartitionReader): boolean {
    return this.#failure?.reader === reader;
  }

  /** Starts fetching, also again after a failure. */
  start(): void {
    this.#failure = undefined;
    this.#fetcher.start();
    this.activity.start();
  }

  /** Ends all requests, and drops the fetched records. */
  stop(): void {
    this.#starts.stop();
    this.#fetcher.stop();
    this.activity.stop();
    for (const reader of this.#readers) reader.rewind();
    this.#invalid.close();
  }

  /** Ends the consumer's iterators. With `error`, their pending and future `next()` calls reject with it. */
  end(error: RelevoError | undefined): void {
    this.#hasEnded = true;
    if (error !== undefined) this.#failure ??= { error, reader: undefined };
    this.#waiting.end(error);
  }

  /** Rejects the pending `next()` calls of the consumer's iterators. Later calls are not affected. */
  failWaiting(error: RelevoError): void {
    this.#waiting.end(error);
  }

  /** Adds a partition. Fetching begins only after `resolveStarts` or `moveTo` has given it a start offset. */
  add(
    topic: { readonly name: string; readonly topicId: string },
    partition: number,
    start: StartPosition | undefined,
  ): PartitionReader {
    const { crc32c, codecs } = this.#deps.ports;
    const { checkCrc, group, includeCopies } = this.#settings;
    const deps = { crc32c, codecs, checkCrc, group, includeCopies };
    const reader = new PartitionReader(topic.name, topic.topicId, partition, deps);
    reader.start = start;
    this.#readers = [...this.#readers, reader];
    this.#fetcher.add(reader);
    return reader;
  }

  /** Stops fetching these partitions, and drops their buffered records. */
  remove(readers: readonly PartitionReader[]): void {
    const gone = new Set(readers);
    this.#readers = this.#readers.filter((reader) => !gone.has(reader));
    for (const reader of readers) {
      this.#fetcher.remove(reader);
      reader.close();
      if (this.#current === reader) this.#current = undefined;
    }
    this.#fetcher.sendFetches();
  }

  resolveStarts(readers: readonly PartitionReader[]): void {
    this.#starts.resolve(readers);
    this.#fetcher.sendFetches();
  }

  moveTo(reader: PartitionReader, offset: number, leaderEpoch: number | undefined): void {
    reader.moveTo(offset, leaderEpoch);
    this.#fetcher.sendFetches();
  }

  setPaused(readers: readonly PartitionReader[], isPaused: boolean): void {
    for (const reader of readers) reader.isPaused = isPaused;
    this.activity.watch();
    if (!isPaused) this.release(readers);
  }

  /** Resumes fetching and returning the records of these partitions, after they were unpaused. */
  release(readers: readonly PartitionReader[]): void {
    for (const reader of readers) this.#queue(reader);
    this.#fetcher.sendFetches();
    this.serve();
  }

  /** Passes available records to the waiting reads. */
  serve(): void {
    this.#waiting.serve(() => this.#failure?.error);
  }

  // -------------------------------------------------------------------------------------------- reads

  /** Calls `take` now, and again whenever records arrive. Resolves with its first result that is not undefined. */
  next<Item>(take: () => Item | undefined): Promise<IteratorResult<Item, undefined>> {
    let value: Item | undefined;
    try {
      value = this.#waiting.isEmpty ? take() : undefined;
    } catch (error) {
      return Promise.reject(toRelevoError('consuming', error));
    }
    if (value !== undefined) return Promise.resolve({ done: false, value });
    const error = this.failure();
    if (error !== undefined) return Promise.reject(error);
    if (this.#hasEnded) return Promise.resolve({ done: true, value: undefined });
    return this.#waiting.wait(take);
  }

  take<Item>(make: BuildConsumedItem<Key, Value, Item>): Item | undefined {
    for (;;) {
      const reader = this.#nextReadable();
      const view = reader === undefined ? undefined : this.#peek(reader);
      if (reader === undefined || view === undefined) return undefined;
      const record = this.#deserialize(reader, view);
      if (record === undefined) continue;
      const item = make(record, reader, view);
      reader.advance();
      this.#deps.figures.recordsConsumed++;
      return item;
    }
  }

  /** Takes the next records of one batch, up to `limit`. Returns undefined if no record is ready. */
  takeBatch<Item>(
    make: BuildConsumedItem<Key, Value, Item>,
    limit: (reader: PartitionReader) => number = () => Infinity,
  ): Item[] | undefined {
    for (;;) {
      const reader = this.#nextReadable();
      if (reader === undefined) return undefined;
      const items: Item[] = [];
      const max = limit(reader);
      // If a record is invalid, the ones before it are returned first, and the next read gets the error.
      while (reader.isOpen && items.length < max) {
        const view = this.#peek(reader);
        if (view === undefined) break;
        const record = this.#deserialize(reader, view);
        if (record === undefined) continue;
        items.push(make(record, reader, view));
        reader.advance();
      }
      this.#deps.figures.recordsConsumed += items.length;
      if (items.length > 0) return items;
    }
  }

  /** Returns the next record of this partition without consuming it, and loads the next batch if needed. */
  peekAt(reader: PartitionReader): RecordView | undefined {
    let view = this.#peek(reader);
    if (view === undefined && reader.hasData) {
      const before = reader.bufferedBytes;
      const loaded = this.#load(reader);
      if (reader.bufferedBytes < before) this.#fetcher.sendFetches();
      if (loaded) view = this.#peek(reader);
    }
    if (view === undefined && reader.gapError !== undefined)
      this.#stopAtGap(reader, reader.gapError);
    return view;
  }

  /**
   * Fails once the records before the gap are read, because nobody can fetch them again. A member
   * that may have lost the partition waits, as the next owner may have read the deleted records.
   */
  #stopAtGap(reader: PartitionReader, error: RelevoError): void {
    const isReached = reader.bufferedBytes === 0 && reader.isOpen;
    if (isReached && this.#events.mayRead?.() !== false) this.#failAtRecord(reader, error);
  }

  /** Picks the next partition that has a record ready for the application, if any. */
  #nextReadable(): PartitionReader | undefined {
    if (this.#events.mayRead?.() === false) return undefined;
    for (;;) {
      const reader = this.#current ?? this.#readyQueue.shift();
      if (reader === undefined) {
        this.#events.onEmpty?.();
        return undefined;
      }
      this.#current = reader;
      if (reader.isOpen && this.peekAt(reader) !== undefined) return reader;
      this.#current = undefined;
      reader.isQueued = false;
    }
  }

  /** If a batch is corrupt, the records before it are returned first and the next read gets the error. */
  #peek(reader: PartitionReader): RecordView | undefined {
    try {
      return reader.peek();
    } catch (error) {
      this.#onReadError(reader, toRelevoError(reader.name, error));
      return undefined;
    }
  }

  #load(reader: PartitionReader): boolean {
    let result: FetchedBatchLoadResult;
    try {
      result = reader.load();
    } catch (error) {
      this.#onReadError(reader, toRelevoError(reader.name, error));
      return false;
    }
    if (result === 'loaded') return true;
    if (result === 'empty') return false;
    result.then(
      () => this.#onData(reader),
      (error: unknown) => this.#onReadError(reader, toRelevoError(reader.name, error)),
    );
    return false;
  }

  /** Returns undefined if the record waits for its schema, is skipped as invalid, or has made the consumer fail. */
  #deserialize(reader: PartitionReader, view: RecordView): ConsumedRecord<Key, Value> | undefined {
    const { topic, partition, leaderEpoch } = reader;
    try {
      const record = {
        topic,
        partition,
        offset: view.offset,
        timestamp: view.timestamp,
        leaderEpoch,
        // The casts are safe, because key and value are subarrays of a Buffer.
        key: this.#key.deserialize(view.key as Buffer | null),
        value: this.#value.deserialize(view.value as Buffer | null),
        headers: reader.headersOf(view),
      };
      // The cast is safe: with `defineTopic` there are no deserializers, so these are raw bytes.
      const decode = this.#deps.decoderOf?.(record as ConsumedRecord<DefaultData, DefaultData>);
      return decode === undefined ? record : Object.assign(record, decode());
    } catch (error) {
      if (isSchemaPending(error)) {
        this.activity.track(
          { ...SCHEMA_LOOKUP_PENDING_CALL_LABEL, topic, partition, offset: view.offset },
          error.loading,
        );
        this.#suspend(reader, error.loading, 'repeat');
      } else this.#onInvalid(reader, view, error);
      return undefined;
    }
  }

  #onInvalid(reader: PartitionReader, view: RecordView, cause: unknown): void {
    const { topic, partition } = reader;
    const { offset, timestamp, headers } = view;
    const { message } = toRelevoError('a deserializer failed', cause);
    const error = new RelevoError(
      'SERIALIZATION_FAILED',
      `${reader.name} at offset ${offset}: ${message}; seek to ${offset + 1} to skip it, or set onInvalidRecord`,
      { cause },
    );
    tagErrorWithHealthProblem(error, { call: 'deserialize', topic, partition, offset });
    const key = view.key as Buffer | null;
    const value = view.value as Buffer | null;
    const record = { topic, partition, offset, timestamp, key, value, headers, error };
    let pendingInvalidRecord: Promise<void> | undefined;
    try {
      pendingInvalidRecord = this.#invalid.applyPolicy(record);
    } catch (failure) {
      this.#failAtRecord(reader, failure);
      return;
    }
    if (pendingInvalidRecord === undefined) return reader.advance();
    this.activity.track({ ...this.#invalid.call, topic, partition, offset }, pendingInvalidRecord);
    this.#suspend(reader, pendingInvalidRecord, 'skip');
  }

  /** Pauses a partition until `work` resolves. Its current record is then skipped or read again, as `after` says. */
  #suspend(reader: PartitionReader, work: Promise<void>, after: 'skip' | 'repeat'): void {
    reader.pendingInvalidRecord = work;
    // Ignore the outcome of `work` if the consumer has seeked, failed or closed in the meantime.
    const isOver = (): boolean => reader.pendingInvalidRecord !== work;
    work.then(
      () => {
        if (isOver()) return;
        reader.pendingInvalidRecord = undefined;
        if (after === 'skip') reader.advance();
        this.#onData(reader);
      },
      (failure: unknown) => {
        if (!isOver()) this.#failAtRecord(reader, failure);
      },
    );
  }

  /**
   * Fails the consumer at an invalid record, but only after handlers have finished the records
   * before it. Otherwise an application that seeks past the invalid record would also skip those.
   */
  #failAtRecord(reader: PartitionReader, failure: unknown): void {
    const error = toRelevoError(reader.name, failure);
    const failing = this.#events.untilHandled?.(reader)?.then(() => Promise.reject(error));
    if (failing === undefined) this.#fail(error, reader);
    else this.#suspend(reader, failing, 'repeat');
  }

  // ------------------------------------------------------------------------------------------- events

  #onData(reader: PartitionReader): void {
    this.activity.watch();
    this.#queue(reader);
    this.serve();
    this.#events.onData?.();
  }

  #queue(reader: PartitionReader): void {
    if (reader.isQueued || (!reader.hasData && reader.gapError === undefined)) return;
    reader.isQueued = true;
    this.#readyQueue.push(reader);
  }

  #onStart(reader: PartitionReader, offset: number): void {
    const { onStart } = this.#events;
    if (onStart === undefined || reader.position !== undefined) {
      this.#begin(reader, offset);
      return;
    }
    // The start offset no longer applies after a seek, or once the consumer is closed.
    const isOver = (): boolean => reader.start === undefined || this.#hasEnded;
    onStart(reader, offset).then(
      () => {
        if (!isOver()) this.#begin(reader, offset);
      },
      (error: unknown) => {
        if (!isOver()) this.#onReadError(reader, toRelevoError(reader.name, error));
      },
    );
  }

  #begin(reader: PartitionReader, offset: number): void {
    const gap = reader.resumeFetch(offset);
    if (gap !== undefined) {
      const { topic, partition, name } = reader;
      const { logger } = this.#deps.ports;
      logger.warn('skipped offsets that are no longer in the log', { partition: name, ...gap });
      this.#deps.figures.offsetsSkipped += Math.max(0, gap.to - gap.from);
      this.#options.onGap?.({ topic, partition, ...gap });
    }
    this.#fetcher.sendFetches();
    // The start offset is at or past the `until` option, so let waiting reads see that they are
    // done.
    if (offset >= reader.until) {
      if (!reader.hasData) reader.moveTo(offset);
      this.serve();
    }
  }

  /** Throws at a gap in the deletions of a compacted topic, unless the application skips gaps. */
  passMissedDeletions(gap: Gap): void {
    if (this.#settings.onOutOfRange === 'error') {
      const message = this.#events.explainGap?.(gap) ?? gapText(gap);
      throw new RelevoError('OFFSET_OUT_OF_RANGE', message, { gap });
    }
    this.#deps.ports.logger.warn('skipped deletions that are no longer in the log', { ...gap });
  }

  #onOutOfRange(reader: PartitionReader, error: RelevoError): void {
    const { code, gap } = error;
    const { onOutOfRange, onBeyondEnd = onOutOfRange } = this.#settings;
    const policy = gap === undefined ? onBeyondEnd : onOutOfRange;
    if (policy !== 'error') {
      reader.start = policy;
      this.resolveStarts([reader]);
    } else if (gap === undefined) this.#fail(error, reader);
    else {
      const message = this.#events.explainGap?.(gap) ?? error.message;
      reader.gapError = new RelevoError(code, message, { gap });
      this.#onData(reader);
    }
  }

  /** Handles a log truncation. It is reported only if the application has already received truncated records. */
  #onDiverging(reader: PartitionReader, from: EpochEnd): void {
    const { topic, partition, name, position } = reader;
    const divergence = reader.divergenceOffset(from);
    if (position === undefined || divergence >= position) {
      reader.rewind();
      this.#fetcher.sendFetches();
      return;
    }
    reader.divergence = divergence;
    const truncation = { topic, partition, position, divergence };
    this.#deps.ports.logger.warn('records that were read are no longer in the log', {
      partition: name,
      position,
      divergence,
    });
    this.#options.onTruncated?.(truncation);
    if (this.#settings.onTruncation === 'seek') {
      this.moveTo(reader, divergence, undefined);
      return;
    }
    const message =
      `${name}: the records from offset ${divergence} to ${position - 1} were read, but are no longer in the ` +
      `log; seek to ${divergence} to read the records that replaced them, or set onTruncation`;
    this.#fail(new RelevoError('LOG_TRUNCATED', message, { truncation }), reader);
  }

  /** Fails the consumer, unless the error is a corrupt batch that can be fetched again. */
  #onReadError(reader: PartitionReader, error: RelevoError): void {
    if (error.code === 'CORRUPT_RECORDS' && this.#fetcher.fetchAgain(reader, error)) return;
    this.#fail(error, reader);
  }

  /** Makes all pending and future reads reject with `error`, until `start()` is called again. */
  #fail(error: RelevoError, reader: PartitionReader): void {
    if (this.#hasEnded || this.#failure !== undefined) return;
    this.#failure = { error, reader };
    this.#events.onFailed(error);
    this.#waiting.fail(error);
  }
}
