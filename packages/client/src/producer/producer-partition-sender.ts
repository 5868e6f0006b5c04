/**
 * Collects one partition's records in batches, sends them to its leader, and reports the results to
 * the application. Sequence numbers and retry decisions are left to `PartitionProducer`.
 */
import { assert } from '@relevo/base/assert';
import { ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { LeaderEpoch } from '@relevo/base/ids';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import type { TimerHandle } from '@relevo/base/ports';
import { PartitionProducer } from '@relevo/client-core/partition-producer';
import type {
  ProducerBatchOutcome,
  UnsettledBatch,
  ProducerIdentity,
  RecordError,
} from '@relevo/client-core/partition-producer';
import { BatchBuilder } from '@relevo/record/batch-builder';
import type { CompressionType } from '@relevo/record/compression';
import { produceResponse } from '@relevo/rpc/gen/client/produce';
import type { ProduceResponse } from '@relevo/rpc/gen/client/produce';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { PartitionView, TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError, brokerError, toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { ClientMetricCounters } from '../figures.ts';
import type { BufferPool } from './buffer-pool.ts';
import type { ProducerBufferSpace, PartitionAndTopicBufferUsage } from './buffer-space.ts';
import type { CoarseClock } from './coarse-clock.ts';
import type { ProducerIdRequester } from './identity.ts';
import type { BatchAttempt, ProduceChannelListener, ProduceChannel } from './produce-channel.ts';
import { recordTooLargeError } from './prepared-record.ts';
import { ProducerBatch } from './producer-batch.ts';
import type { PreparedRecord } from './prepared-record.ts';
import type { ProducedBatchOutcomeCallback, SendHandle } from './producer-batch.ts';
import type { ProducerSettings, UnsentRecords } from './producer-options.ts';
import type { ProducerBufferShare } from './share.ts';

/** The transactional id, producer id and epoch with which transactional batches are sent. */
export interface TransactionalIdentity {
  readonly transactionalId: string;
  /** The producer id and epoch of the open transaction. */
  get(): ProducerIdentity | undefined;
}

export interface ProducerPartitionSenderContext {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly figures: ClientMetricCounters;
  readonly settings: ProducerSettings;
  /** Undefined if the producer is not idempotent. */
  readonly identity: Pick<ProducerIdRequester, 'get'> | undefined;
  /** Undefined if the batches are not transactional. */
  readonly transactionalId: string | undefined;
  readonly deliver: ProducedBatchOutcomeCallback;
  readonly pool: BufferPool;
  readonly space: ProducerBufferSpace;
  /** The monotonic clock, for use with each record. */
  readonly coarseClock: CoarseClock;
  channel(address: string): ProduceChannel;
  /** Whether the open batch must be sent without waiting for more records. */
  isHurried(writer: ProducerPartitionSender): boolean;
  /** Whether the records now being added come from one `send([...])` call. */
  isInArray(): boolean;
  onOpened(writer: ProducerPartitionSender, batch: ProducerBatch): void;
  /** A batch was closed for new records, so records without a key may switch to another partition. */
  onSealed(writer: ProducerPartitionSender, batch: ProducerBatch): void;
  onWritten(writer: ProducerPartitionSender): void;
  /** A batch has failed for good. */
  onFailed(error: RelevoError): void;
  /** A batch was settled and its memory is free. */
  onSettled(writer: ProducerPartitionSender): void;
}

type RecordFields = Pick<PreparedRecord, 'key' | 'value' | 'headers' | 'timestamp'>;
type PendingBatch = UnsettledBatch<ProducerBatch, ProduceResponse>;

const CAPACITY_MIN = 1024;
/** Extra bytes in a batch's buffer, so that the last record's overhead does not force the buffer to double. */
const CAPACITY_SLACK = 64;
const GROWTH_FACTOR = 4;
/** After this long without an acknowledgement, records without a key avoid the partition. */
const STALLED_MS = 1_000;
/** A batch times out with its oldest record. The deadlines of its records differ by at most this part of the timeout. */
const DEADLINE_SPREAD = 0.01;

/** What the user can do about an error. */
const REMEDIES: Partial<Record<RelevoErrorCode, string>> = {
  DISK_FULL:
    "free space on the broker's disk, for example with relevo topic delete-records TOPIC --before latest",
  NOT_ENOUGH_REPLICAS:
    'start more brokers if some are down, wait for replicas to catch up, or lower min.insync.replicas or min.insync.racks',
  LEADER_NOT_AVAILABLE: 'start a broker that has a replica of the partition',
  NO_BROKER: 'check that the brokers are running and can be reached',
  THROTTLED: 'send less at once',
  STORAGE_ERROR: "check the broker's log and its disk",
};

/** Created only once: errors are costly, and a new topic can have thousands of partitions without a leader. */
const NO_LEADER = new RelevoError('LEADER_NOT_AVAILABLE', 'the partition has no known leader');

/** Returns the size of the buffer to allocate for a batch that is expected to reach `bytes`. */
export const batchBufferBytesFor = (bytes: number): number =>
  Math.max(CAPACITY_MIN, bytes + CAPACITY_SLACK);

/**
 * How large a batch may grow while it waits for in-flight batches. With compression, the limit
 * stays at `batchBytes`, because a compressed batch cannot be split if the broker rejects its size.
 */
export const batchGrowthLimitBytes = ({
  batchBytes,
  maxRecordBytes,
  compression,
}: ProducerSettings): number =>
  compression === 'none'
    ? Math.max(batchBytes, Math.min(maxRecordBytes, batchBytes * GROWTH_FACTOR))
    : batchBytes;

export class ProducerPartitionSender implements ProduceChannelListener {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** What the partition's batches take of the buffer. */
  readonly usage: PartitionAndTopicBufferUsage;
  /** What the partition's `DeduplicatedRecordWriter` takes. It is counted apart, because that can stall while batches move. */
  readonly idUsage: PartitionAndTopicBufferUsage;
  readonly #context: ProducerPartitionSenderContext;
  #channel: ProduceChannel | undefined;
  #open: ProducerBatch | undefined;
  /** Whether the first record of the open batch had waited before the batch began. */
  #hasOpenWaited = false;
  /** Holds the closed batches until they are acknowledged, and decides their sequence numbers and retries. */
  readonly #producer: PartitionProducer<ProducerBatch, ProduceResponse>;
  /** Leader epoch that the in-flight batches were sent with. */
  #sentEpoch: LeaderEpoch | undefined;
  #failedInARow = 0;
  #lastError: RelevoError | undefined;
  /** When a batch was last acknowledged, monotonic ms. */
  #writtenMs = -Infinity;
  #retryTimer: TimerHandle | undefined;
  #capacity = CAPACITY_MIN;
  /** Whether the leader has ever rejected one of this partition's batches with MESSAGE_TOO_LARGE. */
  #wasTooLarge = false;
  #closed = false;

  constructor(
    {
      view,
      usage,
    }: { readonly view: TopicView; readonly usage: PartitionAndTopicBufferUsage['topic'] },
    partition: number,
    context: ProducerPartitionSenderContext,
  ) {
    this.topic = view.name;
    this.topicId = view.topicId;
    this.usage = { bytes: 0, topic: usage };
    this.idUsage = { bytes: 0, topic: usage };
    this.partition = partition;
    this.#context = context;
    this.#producer = new PartitionProducer({
      maxInFlight: context.settings.maxInFlight,
      isIdempotent: context.identity !== undefined,
      isTransactional: context.transactionalId !== undefined,
      isShared: (batch) => batch.isShared,
      split: (batch, code) => {
        this.#wasTooLarge ||= code === 'MESSAGE_TOO_LARGE';
        return batch.split() ?? this.#compressOversized(batch, code);
      },
      reduce: (batch, errors, isInDoubt) =>
        void this.#removeInvalidRecords(batch, errors, isInDoubt),
    });
  }

  get name(): string {
    return partitionName(this.topic, this.partition);
  }

  get isIdle(): boolean {
    return this.#open === undefined && this.#producer.queue.length === 0;
  }

  get hasOpenBatch(): boolean {
    return this.#open !== undefined;
  }

  /** The last error since a batch was acknowledged. */
  get lastError(): RelevoError | undefined {
    return this.#lastError;
  }

  /** Whether the batches cannot be sent until the producer has an id. */
  get needsIdentity(): boolean {
    return this.#producer.needsIdentity;
  }

  /** When a batch was last acknowledged, in monotonic ms. */
  get writtenMs(): number {
    return this.#writtenMs;
  }

  /** Since when this partition has been waiting for an acknowledgement, in monotonic ms. Infinity if it is idle. */
  get waitingSinceMs(): number {
    const oldest = this.#producer.queue[0]?.batch ?? this.#open;
    if (oldest === undefined) return Infinity;
    const { lingerMs, deliveryTimeoutMs } = this.#context.settings;
    return Math.max(oldest.deadlineMs - deliveryTimeoutMs + lingerMs, this.#writtenMs);
  }

  /** Whether the pending batches have met an error, or have been unanswered for unusually long. */
  get isStalled(): boolean {
    if (this.isIdle) return false;
    const waitedMs = this.#context.ports.clock.monotonicMs() - this.waitingSinceMs;
    return this.#lastError !== undefined || waitedMs > STALLED_MS;
  }

  /** A message for the user that says why this partition's records are delayed, and how to fix that. */
  get delayReason(): string {
    const last = this.#lastError;
    if (last !== undefined) {
      const remedy = REMEDIES[last.code] ?? 'send again later, or raise deliveryTimeoutMs';
      return `last error: ${last.code}, ${last.message}; ${remedy}`;
    }
    if (this.#producer.needsIdentity)
      return 'the producer has no id yet; check that the controllers have a quorum';
    return this.#channel?.isThrottled === true
      ? 'the leader has paused this client, which exceeds its quota; send less, or raise the quota'
      : 'the leader did not answer; check whether it is running or overloaded';
  }

  /** Remembers a retriable error that delays the batches, such as a failed request for a producer id. */
  noteError(error: RelevoError): void {
    this.#lastError = error;
  }

  /** Unsettled batches, oldest first. */
  batches(): readonly ProducerBatch[] {
    const sealed = this.#producer.queue.map(({ batch }) => batch);
    return this.#open === undefined ? sealed : [...sealed, this.#open];
  }

  unsent(): UnsentRecords[] {
    return this.batches().map(({ topic, recordCount }, at) => ({
      topic,
      recordCount,
      outcomeUnknown: this.#producer.queue[at]?.isInDoubt ?? false,
    }));
  }

  /**
   * Adds a record. `deadlineMs` is that of a record which has waited elsewhere; for a new one it is
   * undefined. Throws MESSAGE_TOO_LARGE.
   */
  append(
    { key, value, headers, timestamp }: RecordFields,
    handle: SendHandle | undefined,
    deadlineMs: number | undefined,
  ): void {
    const { settings, space } = this.#context;
    const open = this.#open;
    if (open !== undefined) {
      const before = open.sizeInBytes;
      if (
        this.#sharesDeadline(open, deadlineMs) &&
        open.tryAppend(key, value, headers, timestamp, handle, this.#batchLimit())
      ) {
        const added = open.sizeInBytes - before;
        handle?.share?.add(open, added);
        space.add(this.usage, added);
        return;
      }
      this.#seal(open);
    }
    const batch = this.#openNewBatch(deadlineMs);
    const { maxRecordBytes } = settings;
    if (!batch.tryAppend(key, value, headers, timestamp, handle, maxRecordBytes)) {
      this.drain();
      throw recordTooLargeError(this.name, maxRecordBytes);
    }
    this.#open = batch;
    handle?.share?.add(batch, batch.sizeInBytes);
    space.add(this.usage, batch.sizeInBytes);
    this.#context.onOpened(this, batch);
    if (batch.sizeInBytes >= settings.batchBytes) this.#seal(batch);
    if (open !== undefined || this.#open === undefined) this.drain();
  }

  /** Ends a batch's linger time, and tries to send it. Returns true if this call has closed the batch for sending. */
  endLinger(batch: ProducerBatch): boolean {
    batch.due = true;
    if (this.#open !== batch) return false;
    this.drain();
    return this.#open !== batch;
  }

  /** Sends all batches that can be sent now. */
  drain(): void {
    const { metadata } = this.#context;
    const producer = this.#producer;
    while (producer.hasRoom && !this.#closed) {
      const open = this.#open;
      if (producer.next === undefined && (open === undefined || !this.#isReady(open))) return;
      if (this.#retryTimer !== undefined || !this.#hasIdentity()) return;
      const view = metadata.view.partition(this.topicId, this.partition);
      const address = view === undefined ? undefined : metadata.leaderAddress(view);
      if (view === undefined || address === undefined) {
        this.#lastError = NO_LEADER;
        // An unknown partition is probably new. It needs no refresh: the metadata stream will
        // report it.
        this.#retryLater('LEADER_NOT_AVAILABLE', { refresh: view !== undefined });
        return;
      }
      const channel = (this.#channel = this.#context.channel(address));
      if (!channel.canSend(this)) return;
      if (producer.next === undefined && open !== undefined) this.#seal(open);
      if (producer.next?.isPacked !== true) return;
      this.#transmit(channel, view);
    }
  }

  onChannelReady(): void {
    this.drain();
  }

  onAnswer(attempt: BatchAttempt, answer: ProduceResponse): void {
    this.#apply(attempt, answer);
    this.drain();
  }

  onBroken(attempt: BatchAttempt): void {
    if (!this.#producer.requeueAfterDisconnect(attempt)) return;
    const message = 'the connection to the leader broke, or the leader did not answer in time';
    this.#lastError ??= new RelevoError('NO_BROKER', message);
    this.drain();
  }

  /** The metadata has a new leader for the partition, or none. */
  onLeader(view: PartitionView): void {
    const { metadata } = this.#context;
    const isNews = this.#sentEpoch === undefined || view.leaderEpoch > this.#sentEpoch;
    if (isNews) this.#producer.requeueForNewLeader();
    this.#failedInARow = 0;
    const address = this.isIdle ? undefined : metadata.leaderAddress(view);
    if (address !== undefined) this.#context.channel(address).endBackoff();
    this.retryNow();
  }

  /** Skips the rest of the retry backoff. It is called when the partition's leader or ISR has changed. */
  retryNow(): void {
    this.#cancelRetry();
    this.drain();
  }

  /** Fails the batches that are past their deadline; returns the next deadline. */
  expire(nowMs: number): number {
    if (this.#open !== undefined && this.#open.deadlineMs <= nowMs) this.#seal(this.#open);
    for (;;) {
      // A record that has waited for its key can be older than those of earlier batches.
      const late = this.#producer.queue.find(({ batch }) => batch.deadlineMs <= nowMs);
      if (late === undefined) break;
      this.#giveUp(late, this.#deliveryTimeoutError(late));
      for (const decision of this.#producer.processResponses()) this.#applyDecision(decision);
    }
    this.drain();
    return this.batches().reduce((next, { deadlineMs }) => Math.min(next, deadlineMs), Infinity);
  }

  /** Fails all batches and stops sending. */
  close(error: (outcomeUnknown: boolean) => RelevoError): void {
    this.#closed = true;
    this.#cancelRetry();
    this.failAll(error);
  }

  /** Fails all current batches. */
  failAll(error: (outcomeUnknown: boolean) => RelevoError): void {
    if (this.#open !== undefined) this.#seal(this.#open);
    for (const pending of [...this.#producer.queue]) {
      this.#giveUp(pending, error(pending.isInDoubt));
    }
  }

  /**
   * Fails the sends of one closed producer. Their batch is still sent if it also has records of
   * other producers, or if dropping it would leave a gap in the sequence numbers.
   */
  withdraw(share: ProducerBufferShare, error: (outcomeUnknown: boolean) => RelevoError): void {
    if (this.#open?.isAbandoned === true) this.#seal(this.#open);
    const { queue } = this.#producer;
    for (const pending of queue.filter(({ batch }) => batch.isAbandoned)) {
      if (pending === queue[0] || pending.numbers === undefined)
        this.#giveUp(pending, error(pending.isInDoubt));
    }
    for (const decision of this.#producer.processResponses()) this.#applyDecision(decision);
    const unknown = error(true);
    for (const batch of this.batches()) batch.rejectSendsOf(share, unknown);
    this.drain();
  }

  /** Whether a record's deadline is so close to that of a batch that it may fail with the batch. */
  #sharesDeadline(open: ProducerBatch, deadlineMs: number | undefined): boolean {
    // Most records join a new batch that still lingers, and need no look at the clock.
    if (deadlineMs === undefined && !open.due && !this.#hasOpenWaited) return true;
    const { settings, coarseClock } = this.#context;
    const spreadMs = settings.deliveryTimeoutMs * DEADLINE_SPREAD;
    if (deadlineMs !== undefined)
      return deadlineMs >= open.deadlineMs && deadlineMs - open.deadlineMs <= spreadMs;
    return coarseClock.nowMs() + settings.deliveryTimeoutMs - open.deadlineMs <= spreadMs;
  }

  #openNewBatch(givenDeadlineMs: number | undefined): ProducerBatch {
    const { ports, settings, pool } = this.#context;
    const createdMs = ports.clock.monotonicMs();
    const deadlineMs = givenDeadlineMs ?? createdMs + settings.deliveryTimeoutMs;
    this.#hasOpenWaited = givenDeadlineMs !== undefined;
    const { topic, partition } = this;
    const builder = new BatchBuilder(this.#capacity, (size) => pool.acquire(size));
    const needsTokens = settings.receiptTokens;
    return new ProducerBatch({ topic, partition, createdMs, deadlineMs, needsTokens }, builder);
  }

  #isReady(open: ProducerBatch): boolean {
    const { settings } = this.#context;
    return open.due || this.#context.isHurried(this) || open.sizeInBytes >= settings.batchBytes;
  }

  /**
   * Returns the size limit of the open batch. To save fsyncs, it is raised when that adds no
   * latency: while the in-flight limit is reached, or while the records of one `send([...])` are
   * added.
   */
  #batchLimit(): number {
    const { settings } = this.#context;
    const isBacklogged = this.#producer.queue.length >= settings.maxInFlight;
    const takesArray = settings.growsForArrays && !this.#wasTooLarge && this.#context.isInArray();
    return isBacklogged || takesArray ? batchGrowthLimitBytes(settings) : settings.batchBytes;
  }

  #seal(batch: ProducerBatch): void {
    assert(this.#open === batch, 'only the open batch is sealed');
    const { settings } = this.#context;
    this.#open = undefined;
    this.#producer.add(batch);
    // Expect the next batch to be about as large.
    this.#capacity = batchBufferBytesFor(
      Math.min(batch.sizeInBytes, batchGrowthLimitBytes(settings)),
    );
    if (settings.compression !== 'none') void this.#pack(batch, settings.compression);
    this.#context.onSealed(this, batch);
  }

  #compressOversized(batch: ProducerBatch, code: ErrorCode): ProducerBatch[] | undefined {
    const isWanted = this.#context.settings.compressesOversized?.(this.topic) === true;
    const copy = isWanted && code === 'MESSAGE_TOO_LARGE' ? batch.reopen() : undefined;
    if (copy === undefined) return undefined;
    void this.#pack(copy, 'gzip');
    return [copy];
  }

  async #pack(batch: ProducerBatch, compression: CompressionType): Promise<void> {
    const { ports } = this.#context;
    try {
      await batch.pack(compression, (type, bytes) => ports.codecs.compress(type, bytes));
    } catch (error) {
      ports.logger.warn('compression failed, sending uncompressed', {
        error: errorMessageOf(error),
      });
    }
    this.drain();
  }

  async #removeInvalidRecords(
    batch: ProducerBatch,
    errors: readonly RecordError[],
    isInDoubt: boolean,
  ): Promise<void> {
    const indexes = indexesOf(errors);
    const handles = batch.remove(indexes);
    // Finish handling the response first, as the user's `onDelivery` may produce more records.
    await Promise.resolve();
    this.#failEach(handles, errors, isInDoubt);
    try {
      await batch.rebuild(indexes, this.#context.ports.codecs);
    } catch (error) {
      const pending = this.#producer.queue.find((each) => each.batch === batch);
      if (pending) this.#giveUp(pending, toRelevoError(this.name, error, pending.isInDoubt));
    }
    this.drain();
  }

  #failEach(
    handles: readonly (SendHandle | undefined)[],
    errors: readonly RecordError[],
    outcomeUnknown: boolean,
  ): void {
    const { topic, partition, name } = this;
    this.#context.figures.recordsFailed += errors.length;
    for (const [at, { message }] of errors.entries()) {
      const error = new RelevoError('INVALID_RECORD', `${name}: ${message}`, { outcomeUnknown });
      const handle = handles[at];
      if (handle === undefined) this.#context.deliver({ topic, partition, recordCount: 1, error });
      else handle.reject(error);
    }
  }

  /** False while waiting for a producer id; `drain` is called when it has arrived. */
  #hasIdentity(): boolean {
    const producer = this.#producer;
    if (!producer.needsIdentity) return true;
    const identity = this.#context.identity?.get(producer.exhaustedProducerId);
    if (identity !== undefined) producer.setProducerId(identity);
    return identity !== undefined;
  }

  #transmit(channel: ProduceChannel, { leaderEpoch }: PartitionView): void {
    const { ports, settings } = this.#context;
    const attempt = this.#producer.send();
    if (attempt.pending.attempts > 1) this.#context.figures.batchesRepeated++;
    this.#sentEpoch = leaderEpoch;
    channel.send(this, attempt, {
      topicId: this.topicId,
      partition: this.partition,
      leaderEpoch,
      acks: settings.acks,
      timeoutMs: settings.requestTimeoutMs,
      transactionalId: this.#context.transactionalId ?? '',
      batch: attempt.pending.batch.encode(attempt.numbers, ports.crc32c),
    });
    // With acks=0 the leader sends no response, so the batch succeeds at once.
    if (settings.acks === 0) {
      this.#apply(attempt, produceResponse({ baseOffset: -1, leaderEpoch }));
    }
  }

  #apply(attempt: BatchAttempt, answer: ProduceResponse): void {
    for (const decision of this.#producer.answered(attempt, answer)) this.#applyDecision(decision);
  }

  #applyDecision({
    kind,
    pending,
    code,
    answer,
  }: ProducerBatchOutcome<ProducerBatch, ProduceResponse>): void {
    const { metadata, ports } = this.#context;
    switch (kind) {
      case 'written':
      case 'duplicate':
        this.#failedInARow = 0;
        this.#lastError = undefined;
        this.#succeed(pending, answer);
        return;
      case 'failed': {
        const { recordErrors: errors } = answer;
        if (errors.length === pending.batch.recordCount)
          this.#failEach(pending.batch.remove(indexesOf(errors)), errors, pending.isInDoubt);
        const cause = brokerError(this.name, answer.error, answer.message);
        const more = { cause, outcomeUnknown: pending.isInDoubt };
        const doubt =
          code === 'UNKNOWN_PRODUCER_ID' && pending.isInDoubt
            ? '; an earlier attempt got no answer, so the records may be in the log; this producer can go on sending'
            : '';
        this.#fail(pending, new RelevoError(code, cause.message + doubt, more));
        return;
      }
      case 'restart':
        ports.logger.warn('restarting the producer sequence', {
          partition: this.name,
          reason: code,
        });
        return;
      case 'retry': {
        ports.logger.debug('retrying produce', { partition: this.name, reason: code });
        this.#lastError = new RelevoError(code, answer.message || ERROR_CODE_TABLE[code].meaning);
        // If the response names a new leader, `applyHint` triggers `onLeader`, which resends at
        // once.
        const { currentLeader } = answer;
        const isMoved = metadata.applyHint(this.topicId, this.partition, currentLeader);
        if (!isMoved) this.#retryLater(code);
      }
    }
  }

  #retryLater(code: ErrorCode, { refresh } = { refresh: true }): void {
    if (this.#retryTimer !== undefined) return;
    const { metadata, ports } = this.#context;
    const waitMs = backoffMs(DEFAULT_RETRY, this.#failedInARow++, ports.random);
    if (refresh && ERROR_CODE_TABLE[code].retriable && code !== 'THROTTLED') metadata.refresh();
    this.#retryTimer = ports.timers.after(waitMs, () => {
      this.#retryTimer = undefined;
      this.drain();
    });
  }

  #cancelRetry(): void {
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
  }

  #deliveryTimeoutError({ attempts, isInDoubt }: PendingBatch): RelevoError {
    const { deliveryTimeoutMs } = this.#context.settings;
    const advice =
      this.#context.transactionalId === undefined
        ? ' (records that have an "id" can be sent again without a duplicate)'
        : '';
    const outcome = isInDoubt
      ? `${attempts} ${attempts === 1 ? 'attempt was' : 'attempts were'} not acknowledged, so the records may be in the log${advice}`
      : 'the records were not written and will not be';
    const cause = this.#lastError;
    const message = `${this.name}: not acknowledged within ${deliveryTimeoutMs} ms; ${outcome}; ${this.delayReason}`;
    return new RelevoError('DELIVERY_TIMED_OUT', message, { outcomeUnknown: isInDoubt, cause });
  }

  #succeed({ batch, attempts }: PendingBatch, answer: ProduceResponse): void {
    const { pool, deliver, settings, figures, ports } = this.#context;
    this.#writtenMs = ports.clock.monotonicMs();
    this.#context.onWritten(this);
    const bytes = batch.sizeInBytes - batch.removedBytes;
    figures.acknowledged(batch.recordCount, bytes, this.#writtenMs - batch.createdMs);
    const tokens = batch.receiptTokens(this.topicId, answer, ports.crc32c);
    // Reuse the buffer only if its one send was answered. Otherwise gRPC may still be reading it.
    const isOurs = attempts === 1 && settings.acks !== 0;
    if (batch.bytes !== undefined && isOurs) pool.release(batch.bytes);
    batch.succeed(answer, deliver, tokens);
    this.#free(batch);
  }

  #giveUp(pending: PendingBatch, error: RelevoError): void {
    this.#producer.giveUp(pending);
    this.#fail(pending, error);
  }

  #fail({ batch }: PendingBatch, error: RelevoError): void {
    this.#context.figures.recordsFailed += batch.recordCount;
    this.#context.onFailed(error);
    batch.fail(error, this.#context.deliver);
    this.#free(batch);
  }

  #free(batch: ProducerBatch): void {
    this.#context.space.add(this.usage, -batch.sizeInBytes);
    this.#context.onSettled(this);
  }
}

const indexesOf = (errors: readonly RecordError[]): ReadonlySet<number> =>
  new Set(errors.map(({ index }) => index));
