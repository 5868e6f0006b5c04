/** The producer that applications use. It checks and serializes records; the accumulator batches and sends them. */
import type { Writable } from 'node:stream';
import {
  RelevoError,
  abortedError,
  toRelevoError,
  closedError,
} from '@relevo/client-connection/errors';
import { checkOptionNames, nodeStreamHighWaterMarkOf } from '@relevo/client-connection/options';
import { onAbort } from '@relevo/client-connection/waiting';
import { declareSchedule } from '../schedules.ts';
import type { ScheduleOptions } from '../schedules.ts';
import { isTopicDefinition } from '../schemas/topic.ts';
import type { Reported, Topic, TopicRecord, TypeCheckedRecordTuple } from '../schemas/topic.ts';
import { ProducerTransactions } from '../transactions/transaction-calls.ts';
import type { Transaction, TransactionOptions } from '../transactions/transaction-options.ts';
import { Accumulator } from './accumulator.ts';
import type { AccumulatorDeps } from './accumulator.ts';
import { CoarseClock } from './coarse-clock.ts';
import { RecordPreparer } from './prepared-record.ts';
import type { AnyProducerRecord, PreparedRecord } from './prepared-record.ts';
import type { SendHandle } from './producer-batch.ts';
import { areDefaultProducerSettings, producerSettings } from './producer-options.ts';
import type {
  ProducerOptions,
  ProducerRecord,
  ProducerSettings,
  Receipt,
} from './producer-options.ts';
import type { AwakeAccumulatorTracker } from './awake-accumulator-tracker.ts';
import { producerWritable } from './record-stream.ts';
import { sendAllAndWait, isReadonlyArray, prepareAllRecords } from './send-all.ts';
import { ProducerBufferShare } from './share.ts';

export interface ProducerDeps extends AccumulatorDeps {
  readonly clientId: string;
  readonly producers: AwakeAccumulatorTracker;
}

interface SendOptions {
  readonly signal?: AbortSignal;
}

export class Producer<Key = Uint8Array | string | null, Value = Uint8Array | string | null> {
  readonly #settings: ProducerSettings;
  readonly #deps: ProducerDeps;
  readonly #preparer: RecordPreparer<Key, Value>;
  readonly #reportsDeliveries: boolean;
  /** For records outside of transactions. */
  readonly #accumulator: Accumulator;
  /** This producer's part of a shared accumulator; undefined if it has an accumulator of its own. */
  readonly #share: ProducerBufferShare | undefined;
  readonly #transactions: ProducerTransactions<Key, Value>;
  #closing: Promise<void> | undefined;

  /** Created by `Relevo.producer`. */
  constructor(options: ProducerOptions<Key, Value>, deps: ProducerDeps) {
    const settings = producerSettings(options);
    const { onDelivery } = options;
    this.#deps = deps;
    this.#settings = settings;
    this.#preparer = new RecordPreparer(new CoarseClock(deps.ports.clock), options, deps.tracing);
    this.#reportsDeliveries = onDelivery !== undefined;
    this.#transactions = new ProducerTransactions(options, this.#preparer, deps);
    const isShared = onDelivery === undefined && areDefaultProducerSettings(settings);
    this.#share = isShared ? new ProducerBufferShare() : undefined;
    this.#accumulator = isShared
      ? deps.producers.shared(deps)
      : new Accumulator({ settings, onDelivery }, deps);
  }

  /** Size of the unsettled records in the buffer, in bytes. */
  get bufferedBytes(): number {
    return (this.#share ?? this.#accumulator).bufferedBytes + this.#transactions.bufferedBytes;
  }

  /**
   * Resolves when the record is written as `acks` requires. Otherwise rejects with a RelevoError; its
   * `outcomeUnknown` says whether the record may still be in the log. Records for one partition are written in
   * the order of the calls, whether or not they are awaited. A record with an `id` keeps its order only among those
   * with the same key, and so do the records that wait behind it. It can be sent again after any error.
   *
   * An array of records resolves to their receipts, in the same order. If one of them is invalid, too large or for a
   * partition that does not exist, or if the partitioner fails, none is sent. If some are not acknowledged, because their
   * topic does not exist or a broker refuses them, the call rejects after each has an outcome; the others are written,
   * and the error has their `receipts`.
   *
   * Aborting `signal` ends the wait. A record that is already in a batch may still be written.
   */
  send(record: ProducerRecord<Key, Value>, options?: SendOptions): Promise<Receipt>;
  /** Sends to a topic from `defineTopic`, which encodes the record. Its schemas are registered on the first send. */
  send<To extends Topic>(record: TopicRecord<To>, options?: SendOptions): Promise<Receipt>;
  send<To extends readonly Topic[]>(
    records: TypeCheckedRecordTuple<To>,
    options?: SendOptions,
  ): Promise<Receipt[]>;
  send(records: readonly ProducerRecord<Key, Value>[], options?: SendOptions): Promise<Receipt[]>;
  send<To>(
    records: Reported<To, readonly ProducerRecord<Key, Value>[]>,
    options?: SendOptions,
  ): Promise<Receipt[]>;
  send(
    input: AnyProducerRecord<Key, Value> | readonly AnyProducerRecord<Key, Value>[],
    options?: SendOptions,
  ): Promise<Receipt | Receipt[]> {
    const signal = options?.signal;
    try {
      if (options !== undefined) checkOptionNames('send', options, { signal: true });
      if (signal?.aborted === true) throw abortedError('send', { cause: signal.reason });
      if (!isReadonlyArray(input)) return this.#send(this.#prepare(input), signal);
      const records = prepareAllRecords(input, (record) =>
        this.#accumulator.checked(this.#prepare(record)),
      );
      return this.#accumulator.runArraySend(() =>
        sendAllAndWait(records, (record, handle) => this.#submit(record, handle, signal)),
      );
    } catch (error) {
      return Promise.reject(asClientError(error));
    }
  }

  /**
   * A stream for record objects. It finishes when every record is acknowledged, and is destroyed if one fails. The
   * producer stays open.
   */
  stream(options: { readonly highWaterMark?: number } = {}): Writable {
    return producerWritable(this, nodeStreamHighWaterMarkOf(options));
  }

  /**
   * Adds a record without a promise; this is faster for bulk writes. The outcome of its batch is reported to
   * `onDelivery`. If this returns false, the record was added but its topic must wait: `await drained()` before
   * adding more. Throws BUFFER_FULL if you keep adding instead, and the same errors for invalid records as
   * `send`.
   */
  enqueue<To extends Topic>(record: TopicRecord<To>): boolean;
  enqueue(record: ProducerRecord<Key, Value>): boolean;
  enqueue<To>(record: [To] extends [Topic] ? TopicRecord<To> : ProducerRecord<Key, Value>): boolean;
  enqueue(record: AnyProducerRecord<Key, Value>): boolean {
    if (!this.#reportsDeliveries) {
      throw new RelevoError(
        'INVALID_ARGUMENT',
        'enqueue needs the option onDelivery, because failures are only reported there',
      );
    }
    const prepared = this.#prepare(record);
    this.#accumulator.submit(prepared, undefined);
    return !this.#accumulator.hasWaiting(prepared.topic);
  }

  /**
   * Resolves when the buffer has room for `enqueue` again: it has taken this producer's records that were waiting.
   * With `topic`, it waits only for the records of that topic, so that a stalled topic does not hold up the caller.
   */
  async drained(options: { readonly topic?: string | Topic } = {}): Promise<void> {
    const given = options?.topic;
    const topic = isTopicDefinition(given) ? given.name : given;
    await this.#accumulator.drained({ share: this.#share, topic });
  }

  /**
   * Runs `work` in a transaction (KIP-98, KIP-890): consumers get all records that it sends with `tx.send`, or none. When
   * `work` has finished and all its records are written, the transaction is committed, and this resolves with the result of
   * `work`. The transactions of one producer run one after the other, in the order of the calls.
   *
   * If `work` throws or a record fails, the transaction is aborted, and this rejects with that error. Other errors:
   * - TRANSACTION_ABORTED: it timed out, or an operator aborted it. You can run it again.
   * - PRODUCER_FENCED: a newer producer has the same `transactionalId`. All later transactions fail too.
   * - Any error with `outcomeUnknown`: the commit got no answer, so the transaction may be committed.
   */
  transaction<Result>(
    work: (tx: Transaction<Key, Value>) => Result | PromiseLike<Result>,
    options: TransactionOptions = {},
  ): Promise<Result> {
    if (this.#isClosing) return Promise.reject(closedError('the producer'));
    const run = (): Promise<Result> => this.#transactions.run(work, options);
    return this.#deps.tracing?.transaction(run) ?? run();
  }

  /** Sends all buffered records now. Resolves when every record sent before this call has succeeded or failed. */
  async flush(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    checkOptionNames('flush', options, { signal: true });
    await this.#accumulator.flush(options.signal, this.#share);
  }

  /**
   * Accepts no more records, waits for the pending ones (at most `timeoutMs`; default: deliveryTimeoutMs) and
   * releases all resources. Records that are unsettled then fail with CLOSED. Transactions get the same time,
   * and are aborted after it.
   */
  close(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkOptionNames('close', options, { timeoutMs: true });
    this.#closing ??= this.#close(options.timeoutMs ?? this.#settings.deliveryTimeoutMs);
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /**
   * Makes the cluster write this record at planned times, also while no client runs. Every instance
   * may declare the same schedule: a repeat changes nothing, and a different one with the same topic
   * and name replaces it. Resolves with the planned time of the next record, in ms since 1970.
   */
  schedule(
    record: Pick<ProducerRecord<Key, Value>, 'topic' | 'key' | 'value' | 'headers'>,
    options: ScheduleOptions,
  ): Promise<{ readonly nextMs: number }>;
  /** Schedules a record for a topic from `defineTopic`, which encodes it once, now. */
  schedule<To extends Topic>(
    record: TopicRecord<To>,
    options: ScheduleOptions,
  ): Promise<{ readonly nextMs: number }>;
  async schedule(input: AnyProducerRecord<Key, Value>, options: ScheduleOptions): Promise<object> {
    if (this.#isClosing) throw closedError('the producer');
    this.#transactions.checkOutsideTransaction();
    return declareSchedule(this.#deps, input, options, () => this.#preparer.prepareUntraced(input));
  }

  get #isClosing(): boolean {
    return this.#closing !== undefined || this.#deps.producers.isClosing;
  }

  async #close(timeoutMs: number): Promise<void> {
    const records =
      this.#share === undefined
        ? this.#accumulator.close(timeoutMs)
        : this.#accumulator.closeShare(this.#share, timeoutMs);
    await Promise.all([records, this.#transactions.close(timeoutMs)]);
  }

  #prepare(input: AnyProducerRecord<Key, Value>): PreparedRecord {
    if (this.#isClosing) throw closedError('the producer');
    this.#transactions.checkOutsideTransaction();
    return this.#preparer.prepareWithId(input);
  }

  #send(record: PreparedRecord, signal: AbortSignal | undefined): Promise<Receipt> {
    return new Promise<Receipt>((resolve, reject) => {
      this.#submit(record, { resolve, reject, timestamp: 0, share: undefined }, signal);
    });
  }

  #submit(record: PreparedRecord, handle: SendHandle, signal: AbortSignal | undefined): void {
    handle.share = this.#share;
    if (signal !== undefined) followSignal(handle, signal);
    try {
      this.#accumulator.submit(record, handle);
    } catch (error) {
      handle.reject(asClientError(error));
    }
  }
}

/** Rejects the promise when the signal is aborted. A later outcome is ignored. */
function followSignal(handle: SendHandle, signal: AbortSignal): void {
  const { resolve, reject } = handle;
  const abort = (): void =>
    reject(abortedError('send', { outcomeUnknown: true, cause: signal.reason }));
  const stopListening = onAbort(signal, abort);
  handle.resolve = (receipt) => {
    stopListening();
    resolve(receipt);
  };
  handle.reject = (error) => {
    stopListening();
    reject(error);
  };
}

const asClientError = (error: unknown): RelevoError => toRelevoError('sending a record', error);
