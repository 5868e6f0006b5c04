/**
 * Collects a producer's records in batches, one open batch per partition. The partition's writer sends a batch
 * when it is full or its linger time is over.
 *
 * States of a record: *waiting* (its topic is being looked up, or its partition has no room in the buffer),
 * *buffered* (in a batch), *settled* (its promise is settled, or its batch was reported to onDelivery). Its deadline
 * counts from the call, through all states. `UnbatchedRecordQueues` keeps the order, and `ProducerBufferSpace` decides who has room.
 */
import { assert } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { TimerHandle } from '@relevo/base/ports';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type {
  PartitionView,
  TopicView,
  ClusterViewChange,
} from '@relevo/client-connection/cluster-view';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RelevoError, closedError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { withTimeoutAndSignal, isDoneWithin } from '@relevo/client-connection/waiting';
import type { CloseDeadline } from '../close-deadline.ts';
import type { ClientMetricCounters } from '../figures.ts';
import type { HealthProblem } from '../health/health.ts';
import { schemaRegistryOf } from '../schemas/registry.ts';
import type { Tracing } from '../tracing/tracing.ts';
import { BufferPool } from './buffer-pool.ts';
import { ProducerBufferSpace } from './buffer-space.ts';
import type { PartitionAndTopicBufferUsage } from './buffer-space.ts';
import { CoarseClock } from './coarse-clock.ts';
import { DeduplicatedRecordWriter } from './deduplicated-record-writer.ts';
import { ProducerIdRequester } from './identity.ts';
import { Linger } from './linger.ts';
import { StickyPartitioner, partitionForKey, explicitPartition } from './partitioner.ts';
import {
  ProducerPartitionSender,
  batchBufferBytesFor,
  batchGrowthLimitBytes,
} from './producer-partition-sender.ts';
import type {
  TransactionalIdentity,
  ProducerPartitionSenderContext,
} from './producer-partition-sender.ts';
import { checkedRecordSize, estimateRecordSize, withCopiedBytes } from './prepared-record.ts';
import type { PreparedRecord } from './prepared-record.ts';
import { ProduceChannel } from './produce-channel.ts';
import type { ProducedBatchOutcomeCallback, ProducerBatch, SendHandle } from './producer-batch.ts';
import type { ProducerBufferShare } from './share.ts';
import { refuseOldPartition, refuseOmittedValue } from './slips.ts';
import { ProducerStallLogger } from './producer-stall-logger.ts';
import type { Delivery, ProducerSettings, UnsentRecords } from './producer-options.ts';
import { UnbatchedRecordQueues } from './unbatched-record-queues.ts';
import type {
  UnbatchedRecordWaitReason,
  UnbatchedRecordFilter,
  UnbatchedRecord,
} from './unbatched-record-queues.ts';

export interface AccumulatorDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
  readonly deadline?: CloseDeadline;
  readonly figures: ClientMetricCounters;
  readonly tracing?: Tracing | undefined;
  readonly producers?: AccumulatorEvents;
}

export interface AccumulatorEvents {
  /** Called when the accumulator starts up, and whenever its last pending record has succeeded or failed. */
  onIdle(accumulator: Accumulator): void;
  /** Called when the accumulator has closed its streams to the brokers, after being idle or on `close`. */
  onReleased(accumulator: Accumulator): void;
}

export interface AccumulatorOptions {
  readonly settings: ProducerSettings;
  /** Called with the outcome of records from `enqueue`, which have no promise. */
  readonly onDelivery?: ProducedBatchOutcomeCallback | undefined;
  /** Makes all batches transactional. */
  readonly transactional?: TransactionalIdentity;
}

/** Something that records of a topic wait for. `forMs` counts from their latest progress. */
export type ProducerTopicWaitCause = HealthProblem & {
  readonly topic: string;
  readonly forMs: number;
};

interface TopicState {
  view: TopicView;
  readonly usage: PartitionAndTopicBufferUsage['topic'];
  readonly sticky: StickyPartitioner;
  readonly writers: (ProducerPartitionSender | undefined)[];
}

/** `enqueue` throws BUFFER_FULL for a topic that has waiting records, if all pending records would exceed this multiple of `bufferBytes`. */
const OVERFULL_FACTOR = 2;

export class Accumulator {
  readonly #ports: ClientPorts;
  readonly #metadata: ClientMetadataManager;
  readonly #settings: ProducerSettings;
  readonly #deps: AccumulatorDeps;
  readonly #onDelivery: ProducedBatchOutcomeCallback | undefined;
  readonly #identity: ProducerIdRequester | undefined;
  readonly #context: ProducerPartitionSenderContext;
  readonly #waiting: UnbatchedRecordQueues;
  readonly #linger: Linger;
  readonly #topics = new Map<string, TopicState>();
  readonly #channels = new Map<string, ProduceChannel>();
  /** Writers with unsettled batches. */
  readonly #active = new Set<ProducerPartitionSender>();
  /** The partitions that have unsettled records with ids. */
  readonly #idWriters = new Map<ProducerPartitionSender, DeduplicatedRecordWriter>();
  readonly #stalls: ProducerStallLogger;
  readonly #space: ProducerBufferSpace;
  #isInArray = false;
  #flushing = 0;
  #expiry: { readonly timer: TimerHandle; readonly atMs: number } | undefined;
  #closed = false;
  readonly #abort = new AbortController();
  /** Removes the metadata listeners. It is undefined while the accumulator is inactive (see `releaseResources`). */
  #stopListening: (() => void) | undefined;

  constructor({ settings, onDelivery, transactional }: AccumulatorOptions, deps: AccumulatorDeps) {
    const { ports, metadata } = deps;
    this.#deps = deps;
    this.#ports = ports;
    this.#metadata = metadata;
    this.#settings = settings;
    this.#onDelivery = onDelivery;
    this.#stalls = new ProducerStallLogger(ports, metadata.contact, this.#active);
    this.#linger = new Linger(ports, this.#settings.lingerMs, this.#settings.isLingerAdaptive);
    const needsId = settings.idempotent && transactional === undefined;
    this.#identity = needsId ? this.#newIdentity() : undefined;
    this.#space = new ProducerBufferSpace(settings.bufferBytes);
    this.#waiting = this.#newWaitingRecords();
    this.#context = this.#newContext(transactional);
  }

  get isIdle(): boolean {
    return this.#active.size === 0 && this.#idWriters.size === 0 && this.#waiting.bytes === 0;
  }

  get mayBeFenced(): boolean {
    return this.#identity?.mayBeFenced === true;
  }

  /** For health checks: how long the pending records of each partition or topic have been waiting, and why. */
  waits(): ProducerTopicWaitCause[] {
    const nowMs = this.#ports.clock.monotonicMs();
    const waits: ProducerTopicWaitCause[] = [];
    const cause = 'unavailable';
    for (const { topic, partition, name, waitingSinceMs, delayReason: whyLate } of this.#active) {
      const message = `${name}: ${whyLate}`;
      waits.push({ cause, topic, partition, forMs: nowMs - waitingSinceMs, message });
    }
    for (const [{ topic, partition }, { waitingSinceMs, delayReason: whyLate }] of this.#idWriters)
      waits.push({ cause, topic, partition, forMs: nowMs - waitingSinceMs, message: whyLate });
    for (const { obstacle, deadlineMs } of this.#waiting.waitReasons()) {
      const { topic, writer } = obstacle;
      const idsWrittenMs = writer && this.#idWriters.get(writer)?.waitingSinceMs;
      const calledMs = deadlineMs - this.#settings.deliveryTimeoutMs;
      const movedMs = Math.max(calledMs, writer?.writtenMs ?? calledMs, idsWrittenMs ?? calledMs);
      const wait = { topic, forMs: nowMs - movedMs, message: this.#explainWait(obstacle) };
      if (writer === undefined) waits.push({ ...wait, cause });
      else waits.push({ ...wait, cause: 'buffer-full', partition: writer.partition });
    }
    return waits;
  }

  unsent(): UnsentRecords[] {
    const waiting = this.#waiting
      .records()
      .map(({ record: { topic } }) => ({ topic, recordCount: 1, outcomeUnknown: false }));
    return this.#writers()
      .flatMap((writer) => writer.unsent())
      .concat(waiting);
  }

  /** Size of the unsettled records in the buffer, in bytes. */
  get bufferedBytes(): number {
    return this.#space.usedBytes;
  }

  /** Whether records of this topic are waiting to enter the buffer. */
  hasWaiting(topic: string): boolean {
    return this.#waiting.has(topic);
  }

  /** Resolves when the selected records that are waiting to enter the buffer have done so, or have failed. */
  async drained(filter: UnbatchedRecordFilter): Promise<void> {
    if (this.#waiting.bytes > 0)
      await new Promise<void>((go) => this.#waiting.whenAdmitted(filter, go));
  }

  /** Sends all records now, and waits for their outcomes. `share` limits the wait to one producer's records. */
  async flush(signal?: AbortSignal, share?: ProducerBufferShare): Promise<void> {
    if (this.#closed || share?.isClosed === true) return;
    const all = this.#untilSettled(share);
    share?.flushes.add(all);
    const settled = withTimeoutAndSignal(all, {
      timers: this.#ports.timers,
      // This timeout should never fire, because each record fails after `deliveryTimeoutMs` anyway.
      timeoutMs: this.#settings.deliveryTimeoutMs * 2,
      onTimeout: () =>
        new RelevoError('TIMED_OUT', 'flush did not finish in time', { outcomeUnknown: true }),
      signal,
    });
    await this.skipLingerUntil(settled).finally(() => share?.flushes.delete(all));
  }

  /** Sends batches without lingering until `done` is settled. */
  async skipLingerUntil(done: Promise<void>): Promise<void> {
    this.#flushing++;
    try {
      this.#drainAll();
      await done;
    } finally {
      this.#flushing--;
    }
  }

  /** Fails all pending records. Records sent afterwards start at sequence number 0 in the current producer epoch. */
  reset(error: (outcomeUnknown: boolean) => RelevoError): void {
    if (this.#waiting.bytes > 0) this.#waiting.rejectAll(error(false));
    for (const { writers } of this.#topics.values()) this.#closeWriters(writers.splice(0), error);
  }

  /** Waits for the pending records, at most `timeoutMs`. The rest fails with CLOSED. */
  async close(timeoutMs: number): Promise<void> {
    const { clock } = this.#ports;
    const endMs = clock.monotonicMs() + timeoutMs;
    if (timeoutMs > 0) await this.#isFlushedWithin(timeoutMs, undefined);
    await this.end(endMs - clock.monotonicMs());
  }

  /** Fails the pending records with CLOSED, and gives the streams `timeoutMs` to end. */
  async end(timeoutMs: number): Promise<void> {
    this.#closed = true;
    this.#abort.abort();
    this.#identity?.close();
    this.#detach();
    this.reset(closedProducer);
    await Promise.all([...this.#channels.values()].map((channel) => channel.close(timeoutMs)));
    this.#channels.clear();
    this.#deps.producers?.onReleased(this);
  }

  /** Closes one of the producers that share this accumulator. Its records fail if still pending after `timeoutMs`. */
  async closeShare(share: ProducerBufferShare, timeoutMs: number): Promise<void> {
    const isFlushed = timeoutMs > 0 && (await this.#isFlushedWithin(timeoutMs, share));
    share.close();
    if (isFlushed) return;
    this.#waiting.rejectAll(closedProducer(false), { share });
    for (const writer of [...this.#idWriters.values()]) writer.failAll(closedProducer, share);
    for (const writer of [...this.#active]) writer.withdraw(share, closedProducer);
  }

  #isFlushedWithin(timeoutMs: number, share: ProducerBufferShare | undefined): Promise<boolean> {
    const { timers, logger } = this.#ports;
    return isDoneWithin(timers, timeoutMs, this.flush(undefined, share)).catch((error: unknown) => {
      logger.warn('flush before close failed', { error: errorMessageOf(error) });
      return false;
    });
  }

  // ----------------------------------------------------------------------------------- idle resources

  /** Closes streams and removes listeners, so an idle accumulator can be garbage-collected. A send reopens them. */
  async releaseResources(): Promise<void> {
    assert(this.isIdle, 'only an accumulator without records releases its resources');
    this.#detach();
    await Promise.all([...this.#channels.values()].map((channel) => channel.closeStream()));
    if (this.#stopListening === undefined) this.#deps.producers?.onReleased(this);
  }

  #detach(): void {
    this.#stopListening?.();
    this.#linger.stopTimer();
    this.#stalls.stopWatching();
    this.#expiry?.timer.cancel();
    this.#stopListening = this.#expiry = undefined;
  }

  #attach(): void {
    if (this.#closed) throw closedProducer(false);
    const metadata = this.#metadata;
    const ignoreFailure = metadata.onFailure(({ code, message }) =>
      this.reset((outcomeUnknown) => new RelevoError(code, message, { outcomeUnknown })),
    );
    const ignoreChanges = metadata.onChange((change) => this.#onMetadata(change));
    this.#stopListening = () => {
      ignoreFailure();
      ignoreChanges();
    };
    for (const { view } of this.#topics.values())
      if (metadata.view.topic(view.name) !== view) this.#onDeleted(view);
    this.#notifyIfIdle();
  }

  #notifyIfIdle(): void {
    if (this.isIdle && !this.#closed) this.#deps.producers?.onIdle(this);
  }

  // ----------------------------------------------------------------------------- records into batches

  /** Checks a record's size and partition now, and not only when it enters a batch. Throws if it is invalid. */
  checked(record: PreparedRecord): PreparedRecord {
    if (this.#stopListening === undefined) this.#attach();
    const view = this.#topics.get(record.topic)?.view ?? this.#metadata.view.topic(record.topic);
    return checkedRecordSize(record, view, this.#settings.maxRecordBytes);
  }

  /** Runs `submitAll`, which adds the records of one `send([...])`. Meanwhile, batches may exceed `batchBytes`. */
  runArraySend<Result>(submitAll: () => Result): Result {
    this.#isInArray = true;
    try {
      return submitAll();
    } finally {
      this.#isInArray = false;
    }
  }

  /** Adds a record to a batch, or queues it until that is possible. Throws if the record cannot be accepted. */
  submit(record: PreparedRecord, handle: SendHandle | undefined): void {
    if (record.trace !== undefined) {
      record.trace(record, handle, this);
      return;
    }
    this.#metadata.checkNotFailed();
    if (this.#stopListening === undefined) this.#attach();
    if (handle !== undefined) handle.timestamp = record.timestamp;
    const topic = this.#waiting.tryFillSchemaIds(record)
      ? this.#topics.get(record.topic)
      : undefined;
    const writer = topic && this.#writerOf(topic, record);
    if (writer !== undefined && !this.#waiting.mustWait(writer, record)) {
      this.#appendToWriter(writer, record, handle, undefined);
      return;
    }
    if (handle === undefined) this.#checkOverfull(record);
    const deadlineMs = this.#newDeadlineMs();
    this.#expireAt(deadlineMs);
    // Request the producer id now, in parallel with the lookup of the topic.
    if (writer === undefined) this.#identity?.get(undefined);
    const kept = handle === undefined ? withCopiedBytes(record) : record;
    this.#waiting.add({ record: kept, handle, deadlineMs }, writer);
  }

  #newDeadlineMs(): number {
    return this.#ports.clock.monotonicMs() + this.#settings.deliveryTimeoutMs;
  }

  #writerOf(topic: TopicState, record: PreparedRecord): ProducerPartitionSender {
    const partition = choosePartition(topic, record);
    return topic.writers[partition] ?? this.#newWriter(topic, partition);
  }

  #needsIdWriter(writer: ProducerPartitionSender, { id, key }: PreparedRecord): boolean {
    if (id !== undefined) return true;
    return this.#idWriters.size > 0 && this.#idWriters.get(writer)?.hasPendingKey(key) === true;
  }

  /** Hands a record to its writer. `deadlineMs` is undefined unless the record has waited. */
  #appendToWriter(
    writer: ProducerPartitionSender,
    record: PreparedRecord,
    handle: SendHandle | undefined,
    deadlineMs: number | undefined,
  ): void {
    if (!this.#needsIdWriter(writer, record)) {
      writer.append(record, handle, deadlineMs);
      return;
    }
    checkedRecordSize(record, undefined, this.#settings.maxRecordBytes);
    const endMs = deadlineMs ?? this.#newDeadlineMs();
    (this.#idWriters.get(writer) ?? this.#newIdWriter(writer)).add(record, handle, endMs);
    this.#expireAt(endMs);
  }

  /** Counts a record that enters no batch now, so that records without a key still change their partition. */
  #countUnbatched({ topic, partition }: ProducerPartitionSender, record: PreparedRecord): void {
    this.#topics.get(topic)?.sticky.sealed(partition, estimateRecordSize(record));
  }

  #newWriter(topic: TopicState, partition: number): ProducerPartitionSender {
    const writer = new ProducerPartitionSender(topic, partition, this.#context);
    while (topic.writers.length <= partition) topic.writers.push(undefined);
    topic.writers[partition] = writer;
    return writer;
  }

  #newIdWriter(writer: ProducerPartitionSender): DeduplicatedRecordWriter {
    const idWriter = new DeduplicatedRecordWriter(writer, {
      ...this.#context,
      connections: this.#deps.connections,
      busyPartitions: () => this.#idWriters.size,
      onAdded: (bytes) => this.#topics.get(writer.topic)?.sticky.sealed(writer.partition, bytes),
      onEmpty: () => this.#idWriters.delete(writer),
    });
    this.#idWriters.set(writer, idWriter);
    return idWriter;
  }

  /** The writers that have unsettled records. */
  #writers(): (ProducerPartitionSender | DeduplicatedRecordWriter)[] {
    return [...this.#active, ...this.#idWriters.values()];
  }

  #refuse(waiting: UnbatchedRecord, error: RelevoError): void {
    const { record, handle } = waiting;
    this.#deps.figures.recordsFailed++;
    this.#notifyIfIdle();
    if (handle !== undefined) {
      handle.reject(error);
      return;
    }
    const partition = record.partition ?? -1;
    this.#callOnDelivery({ topic: record.topic, partition, recordCount: 1, error });
  }

  // ------------------------------------------------------------------------------- memory and deadlines

  #checkOverfull(record: PreparedRecord): void {
    const { bufferBytes } = this.#settings;
    const pendingBytes = this.#space.usedBytes + this.#waiting.bytes;
    if (pendingBytes + estimateRecordSize(record) <= bufferBytes * OVERFULL_FACTOR) return;
    // A caller that has awaited `drained` is not to blame for the records of other topics.
    if (!this.#waiting.has(record.topic)) return;
    throw new RelevoError(
      'BUFFER_FULL',
      `${pendingBytes} bytes are buffered, but bufferBytes is ${bufferBytes}; when enqueue ` +
        'returns false, await drained() before you enqueue more',
    );
  }

  #drainAll(): void {
    for (const writer of [...this.#active]) writer.drain();
  }

  #expireAt(atMs: number): void {
    if (atMs >= (this.#expiry?.atMs ?? Infinity) || this.#closed) return;
    const { clock, timers } = this.#ports;
    this.#expiry?.timer.cancel();
    const timer = timers.after(Math.max(1, atMs - clock.monotonicMs()), () => {
      this.#expiry = undefined;
      const nowMs = clock.monotonicMs();
      let earliest = this.#waiting.expire(nowMs, (obstacle) => this.#notSentError(obstacle));
      for (const writer of this.#writers()) earliest = Math.min(earliest, writer.expire(nowMs));
      this.#expireAt(earliest);
    });
    this.#expiry = { timer, atMs };
  }

  #notSentError(obstacle: UnbatchedRecordWaitReason): RelevoError {
    return new RelevoError(
      'DELIVERY_TIMED_OUT',
      `a record for topic "${obstacle.topic}" could not be sent within ${this.#settings.deliveryTimeoutMs} ms and was ` +
        `dropped: ${this.#explainWait(obstacle)}`,
      { cause: obstacle.lastError },
    );
  }

  #explainWait({ topic, writer, lastError }: UnbatchedRecordWaitReason): string {
    if (writer === undefined) {
      const what = this.#topics.has(topic) ? 'a schema' : 'the topic';
      return `${what} could not be looked up${lastError ? ` (${lastError.message})` : ''}`;
    }
    const ownBytes = writer.usage.bytes + writer.idUsage.bytes;
    const own = writer.isIdle
      ? this.#idWriters.get(writer)?.delayReason
      : `${writer.name}: ${writer.delayReason}`;
    return (
      `${writer.name} has no more room in the buffer: it holds ${ownBytes} bytes, all partitions hold ` +
      `${this.#space.usedBytes}, and bufferBytes is ${this.#settings.bufferBytes}${own ? `; ${own}` : this.whyLate()}`
    );
  }

  /** Returns a suffix for error messages that says why records are delayed, or '' if that is unknown. */
  whyLate(): string {
    for (const writer of this.#active) {
      if (writer.lastError !== undefined) return `; ${writer.name}: ${writer.delayReason}`;
    }
    return '';
  }

  /** Resolves when all records accepted so far have succeeded or failed. `share` limits this to one producer. */
  #untilSettled(share: ProducerBufferShare | undefined): PromiseWithResolvers<void> {
    const all = Promise.withResolvers<void>();
    this.#waiting.whenAdmitted({ share }, () => {
      let left = 1;
      const settled = (): void => {
        if (--left === 0) all.resolve();
      };
      const batches =
        share?.batches() ??
        this.#writers().flatMap<Pick<ProducerBatch, 'onSettled'>>((each) => each.batches());
      for (const batch of batches) {
        left++;
        batch.onSettled(settled);
      }
      settled();
    });
    return all;
  }

  // ------------------------------------------------------------------------------------------- events

  #onMetadata(change: ClusterViewChange): void {
    for (const deleted of change.deleted) this.#onDeleted(deleted);
    for (const view of change.partitions) this.#writer(view)?.onLeader(view);
    for (const view of change.inSync) this.#writer(view)?.retryNow();
  }

  #writer({ topicId, partition }: PartitionView): ProducerPartitionSender | undefined {
    const name = this.#metadata.view.topicById(topicId)?.name;
    const state = name === undefined ? undefined : this.#topics.get(name);
    return state?.view.topicId === topicId ? state.writers[partition] : undefined;
  }

  #onDeleted(topic: TopicView): void {
    const state = this.#topics.get(topic.name);
    if (state?.view.topicId !== topic.topicId) return;
    this.#topics.delete(topic.name);
    // We have just forgotten this deleted topic's sequence numbers. If it is restored, brokers
    // expect them to continue. So switch to a new producer id, for which they start at 0.
    this.#identity?.renew();
    const message = `topic "${topic.name}" was deleted before the record was acknowledged, or this user has lost its rights on it`;
    this.#closeWriters(
      state.writers,
      (outcomeUnknown) =>
        new RelevoError('UNKNOWN_TOPIC_OR_PARTITION', message, { outcomeUnknown }),
    );
  }

  #closeWriters(
    writers: TopicState['writers'],
    error: (outcomeUnknown: boolean) => RelevoError,
  ): void {
    if (this.#waiting.bytes > 0)
      this.#waiting.rejectAll(error(false), { writers: new Set(writers.filter(Boolean)) });
    for (const writer of writers) {
      if (writer === undefined) continue;
      this.#stalls.forget(writer);
      this.#idWriters.get(writer)?.failAll(error);
      writer.close(error);
    }
  }

  #onSettled(writer: ProducerPartitionSender): void {
    if (writer.isIdle) this.#active.delete(writer);
    this.#notifyIfIdle();
    this.#waiting.admit();
  }

  #callOnDelivery(delivery: Delivery): void {
    try {
      this.#onDelivery?.(delivery);
    } catch (error) {
      const { topic, partition } = delivery;
      this.#ports.logger.error('onDelivery threw', {
        partition: partitionName(topic, partition),
        error: errorMessageOf(error),
      });
    }
  }

  #onIdentityFailed(error: RelevoError): void {
    this.#ports.logger.warn('could not get a producer id', { error: error.message });
    // The other partitions still have the former id, and go on.
    const affected = [...this.#active].filter(({ needsIdentity }) => needsIdentity);
    if (error.retriable) {
      for (const writer of affected) writer.noteError(error);
      // Try to send the pending batches, which requests a producer id again.
      this.#drainAll();
      return;
    }
    for (const writer of affected) {
      writer.failAll(
        (outcomeUnknown) =>
          new RelevoError(error.code, error.message, { cause: error, outcomeUnknown }),
      );
    }
  }

  // ------------------------------------------------------------------------------------------- set-up

  #newIdentity(): ProducerIdRequester {
    const timeoutMs = this.#settings.deliveryTimeoutMs;
    const events = {
      onReady: () => this.#drainAll(),
      onFailed: (error: RelevoError) => this.#onIdentityFailed(error),
    };
    return new ProducerIdRequester(this.#deps, { timeoutMs }, events);
  }

  #newWaitingRecords(): UnbatchedRecordQueues {
    const timeoutMs = this.#settings.deliveryTimeoutMs;
    const { signal } = this.#abort;
    return new UnbatchedRecordQueues(schemaRegistryOf(this.#deps), this.#space, {
      lookUp: (topic) => this.#metadata.waitForTopic(topic, { timeoutMs, signal }),
      onFound: (topic, view) => {
        if (this.#topics.has(topic)) return;
        // Prefer the current metadata: the topic may have been re-created during the lookup.
        const latest = this.#metadata.view.topic(topic) ?? view;
        const writers: TopicState['writers'] = [];
        const isStalled = (partition: number): boolean => writers[partition]?.isStalled === true;
        const sticky = new StickyPartitioner(this.#ports, this.#settings.batchBytes, isStalled);
        const state = { view: latest, usage: { bytes: 0 }, sticky, writers };
        if (!this.#closed) this.#topics.set(topic, state);
      },
      writerOf: (record) => {
        const topic = this.#topics.get(record.topic);
        if (topic === undefined) throw this.#metadata.unknownTopic(record.topic);
        return this.#writerOf(topic, record);
      },
      needsIdWriter: (writer, record) => this.#needsIdWriter(writer, record),
      onQueued: (writer, record) => this.#countUnbatched(writer, record),
      place: (writer, { record, handle, deadlineMs }) =>
        this.#appendToWriter(writer, record, handle, deadlineMs),
      refuse: (waiting, error) => this.#refuse(waiting, error),
      onShort: (writers) => {
        if (this.#space.isFull) this.#drainAll();
        else for (const writer of writers) writer.drain();
      },
    });
  }

  #newPool(): BufferPool {
    const { batchBytes } = this.#settings;
    const sizes = new Set([batchBytes, batchGrowthLimitBytes(this.#settings)]);
    return new BufferPool([...sizes].map(batchBufferBytesFor));
  }

  #newContext(transactional: TransactionalIdentity | undefined): ProducerPartitionSenderContext {
    const { requestTimeoutMs, acks } = this.#settings;
    return {
      ports: this.#ports,
      metadata: this.#metadata,
      figures: this.#deps.figures,
      settings: this.#settings,
      identity: transactional ?? this.#identity,
      transactionalId: transactional?.transactionalId,
      deliver: (delivery) => this.#callOnDelivery(delivery),
      pool: this.#newPool(),
      space: this.#space,
      coarseClock: new CoarseClock(this.#ports.clock, 'monotonicMs'),
      channel: (address) => {
        const known = this.#channels.get(address);
        if (known !== undefined) return known;
        const channel = new ProduceChannel(address, this.#ports, this.#deps.connections, {
          requestTimeoutMs,
          answered: acks !== 0,
          onTrouble: () => this.#metadata.refresh(),
        });
        this.#channels.set(address, channel);
        return channel;
      },
      isHurried: (writer) => this.#flushing > 0 || this.#waiting.waitsFor(writer),
      isInArray: () => this.#isInArray,
      onOpened: (writer, batch) => {
        this.#active.add(writer);
        this.#expireAt(batch.deadlineMs);
        this.#linger.begin(writer, batch);
        this.#stalls.watch();
      },
      onSealed: (writer, batch) => {
        this.#linger.sealed(batch);
        this.#topics.get(writer.topic)?.sticky.sealed(writer.partition, batch.sizeInBytes);
      },
      onWritten: (writer) => this.#stalls.written(writer),
      onFailed: (error) => this.#identity?.noteFailure(error),
      onSettled: (writer) => this.#onSettled(writer),
    };
  }
}

const closedProducer = (outcomeUnknown: boolean): RelevoError =>
  closedError('the producer', outcomeUnknown);

function choosePartition({ view, sticky }: TopicState, record: PreparedRecord): number {
  refuseOmittedValue(view, record);
  refuseOldPartition(view, record);
  const partition = explicitPartition(view, record);
  if (partition !== undefined) return partition;
  // The sends of one name keep their order, because they go to one partition.
  const key = record.key ?? (record.job && record.id);
  return key === undefined ? sticky.get(view) : partitionForKey(key, view.partitionCount);
}
