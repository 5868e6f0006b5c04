/**
 * Sends one partition's records that have ids, with `Produce.SendOnce`. Records without an id
 * travel on another stream, in the batches of the `ProducerPartitionSender`. A key keeps its order across the two:
 *
 *   - Records with ids leave in rounds. A round first waits for the partition's earlier batches.
 *   - A record without an id is held here while an earlier one with its key and an id is unsettled.
 *     So are the key's records after it. Records with other keys, or with none, are not.
 */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { Fifo } from '@relevo/base/fifo';
import type { Logger } from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { nextTurn } from '@relevo/base/sleep';
import {
  CANCELLED_JOB_ID_WARNING,
  REPLACED_JOB_STATES,
  SEND_ONCE_RECORDS_MAX,
} from '@relevo/domain/record-ids';
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import type { RecordWithId, SendOnceOutcome } from '@relevo/rpc/gen/client/produce';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import {
  RelevoError,
  brokerError,
  toRelevoError,
  isRetriable,
} from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import { sleepUnlessAborted } from '@relevo/client-connection/waiting';
import type {
  ProducerPartitionSender,
  ProducerPartitionSenderContext,
} from './producer-partition-sender.ts';
import { keyHash } from './partitioner.ts';
import { estimateRecordSize } from './prepared-record.ts';
import type { PreparedRecord } from './prepared-record.ts';
import type { SendHandle } from './producer-batch.ts';
import type { Receipt, UnsentRecords } from './producer-options.ts';

/** The estimated memory of a queued record, without its key, value and headers. */
const ENTRY_BYTES = 1024;
/** The partitions share this limit for records in flight. With far more, calls would time out and be repeated. */
const IN_FLIGHT_MAX = 2_000;
const ROUND_BYTES_MAX = 1024 * 1024;
/** A broker gets this part of the request timeout, so that its reason for giving up arrives in time. */
const BROKER_TIMEOUT_SHARE = 0.8;
/** The errors with which a broker refuses a record before it writes anything. */
const REFUSALS: readonly RelevoErrorCode[] = [
  'DUPLICATE_RESOURCE',
  'INVALID_RECORD',
  'INVALID_TIMESTAMP',
  'MESSAGE_TOO_LARGE',
  'POLICY_VIOLATION',
  'RESOURCE_NOT_FOUND',
  'GROUP_AUTHORIZATION_FAILED',
  'TOPIC_AUTHORIZATION_FAILED',
  'UNSUPPORTED_VERSION',
];

interface Entry {
  /** The record as it goes to the broker. Its `id` is empty if it has none, and is its `jobId` if it has that. */
  record: RecordWithId & { readonly timestampMs: number };
  readonly handle: SendHandle | undefined;
  readonly keyOrder: KeyOrder | undefined;
  isHeld: boolean;
  readonly bytes: number;
  readonly deadlineMs: number;
  readonly listeners: (() => void)[];
  /** How many calls have carried the record. */
  attempts: number;
  onSettled(listener: () => void): void;
}

/** The unsettled records of one key. */
interface KeyOrder {
  readonly hash: number;
  /** How many records with ids are queued for a round, or in one. */
  sending: number;
  /** The records after those, from the first one without an id. */
  readonly held: Fifo<Entry>;
}

interface IdWriterContext extends ProducerPartitionSenderContext {
  readonly connections: BrokerConnectionPool;
  /** The number of the producer's partitions that have unsettled records with ids. */
  busyPartitions(): number;
  /** Counts added records like a batch, so that records without a key change their partition. */
  onAdded(bytes: number): void;
  /** Called when the last record has left. The writer must not be used again. */
  onEmpty(): void;
}

export class DeduplicatedRecordWriter {
  /** The records that are neither settled nor in a batch, oldest first. */
  readonly #entries = new Set<Entry>();
  /** The records with ids that the next rounds take. */
  readonly #queue = new Fifo<Entry>();
  readonly #keys = new Map<number, KeyOrder>();
  /** The keys whose last record that was being sent has just been settled. */
  readonly #freedKeys = new Set<KeyOrder>();
  readonly #writer: ProducerPartitionSender;
  readonly #context: IdWriterContext;
  readonly #emptied = new AbortController();
  /** The records that `onAdded` has not counted yet. */
  #added = { count: 0, bytes: 0 };
  #lastError: RelevoError | undefined;
  #writtenMs = -Infinity;
  #state: 'idle' | 'waitsForBatches' | 'sending' = 'idle';

  constructor(writer: ProducerPartitionSender, context: IdWriterContext) {
    this.#writer = writer;
    this.#context = context;
  }

  /** A message for the user that says why the records are delayed. */
  get delayReason(): string {
    const { name, delayReason: whyLate } = this.#writer;
    if (this.#state === 'waitsForBatches') return `${name}: ${whyLate}`;
    return (
      this.#lastError?.message ??
      `${name}: no broker has answered for a record with an id; check that the controllers have a quorum`
    );
  }

  /** Since when the records have been waiting without an acknowledgement, in monotonic ms. */
  get waitingSinceMs(): number {
    const [oldest] = this.#entries;
    const calledMs = (oldest?.deadlineMs ?? Infinity) - this.#context.settings.deliveryTimeoutMs;
    return Math.max(calledMs, this.#writtenMs);
  }

  /** Whether a record with this key must be added here, to keep its order. */
  hasPendingKey(key: RecordFieldInput): boolean {
    return key !== null && this.#keys.has(keyHash(key));
  }

  /** The unsettled records, for `flush` to wait for as it does for batches. */
  batches(): Pick<Entry, 'onSettled'>[] {
    return [...this.#entries];
  }

  unsent(): UnsentRecords[] {
    const { topic } = this.#writer;
    return [...this.#entries].map((one) => ({
      topic,
      recordCount: 1,
      outcomeUnknown: one.attempts > 0,
    }));
  }

  add(prepared: PreparedRecord, handle: SendHandle | undefined, deadlineMs: number): void {
    const record = {
      id: prepared.id ?? '',
      jobId: (prepared.job && prepared.id) ?? '',
      replaceIn: prepared.job?.replaceIn ?? '',
      revision: undefined,
      sendId: Math.floor(this.#context.ports.random.float() * Number.MAX_SAFE_INTEGER),
      key: copyOf(prepared.key),
      value: copyOf(prepared.value),
      headers: prepared.headers.map(([key, value]) => ({ key, value: copyOf(value) })),
      timestampMs: prepared.timestamp,
      partition: this.#writer.partition,
    };
    let bytes = ENTRY_BYTES + estimateRecordSize(prepared);
    for (const { key, value } of record.headers) bytes += key.length + (value?.length ?? 0);
    const listeners: Entry['listeners'] = [];
    const onSettled: Entry['onSettled'] = (listener) => void listeners.push(listener);
    const keyOrder = record.key && this.#orderOf(keyHash(record.key));
    const isHeld = keyOrder !== undefined && (record.id === '' || keyOrder.held.size > 0);
    const entry = {
      record,
      handle,
      keyOrder,
      isHeld,
      bytes,
      deadlineMs,
      listeners,
      onSettled,
      attempts: 0,
    };
    this.#entries.add(entry);
    if (isHeld) keyOrder.held.push(entry);
    else this.#enqueue(entry);
    handle?.share?.add(entry, bytes);
    this.#context.space.add(this.#writer.idUsage, bytes);
    this.#countAdded(bytes - ENTRY_BYTES);
  }

  /** Fails the records that are past their deadline; returns the next deadline. */
  expire(nowMs: number): number {
    const message = `not acknowledged within ${this.#context.settings.deliveryTimeoutMs} ms: ${this.delayReason}`;
    for (const entry of this.#entries) {
      if (entry.deadlineMs > nowMs) break;
      const more = { outcomeUnknown: entry.attempts > 0, cause: this.#lastError };
      const advice = more.outcomeUnknown
        ? 'it is safe to send the record again with the same id'
        : 'the record was not sent';
      this.#fail(entry, new RelevoError('DELIVERY_TIMED_OUT', `${message}; ${advice}`, more));
    }
    this.#releaseHeld();
    const [oldest] = this.#entries;
    return oldest?.deadlineMs ?? Infinity;
  }

  /** Fails all records. `share` limits this to one producer's records. */
  failAll(error: (outcomeUnknown: boolean) => RelevoError, share?: SendHandle['share']): void {
    for (const entry of [...this.#entries])
      if (share === undefined || entry.handle?.share === share)
        this.#fail(entry, error(entry.attempts > 0));
    this.#releaseHeld();
  }

  /** Keeps the records of one turn in one partition until they fill a round, because each round has a high fixed cost. */
  #countAdded(bytes: number): void {
    const added = this.#added;
    if (added.count++ === 0) this.#context.ports.timers.soon(this.#reportAdded);
    added.bytes += bytes;
    if (added.count === SEND_ONCE_RECORDS_MAX || added.bytes >= ROUND_BYTES_MAX)
      this.#reportAdded();
  }

  readonly #reportAdded = (): void => {
    if (this.#added.count > 0) this.#context.onAdded(this.#added.bytes);
    this.#added = { count: 0, bytes: 0 };
  };

  #orderOf(hash: number): KeyOrder {
    return this.#keys.getOrInsertComputed(hash, () => ({ hash, sending: 0, held: new Fifo() }));
  }

  #enqueue(entry: Entry): void {
    entry.isHeld = false;
    if (entry.keyOrder !== undefined) entry.keyOrder.sending++;
    this.#queue.push(entry);
    if (this.#state !== 'idle') return;
    this.#state = 'sending';
    this.#context.ports.timers.soon(() => void this.#run());
  }

  /** Passes on the held records of the keys whose records with ids are settled. */
  #releaseHeld(): void {
    if (this.#freedKeys.size === 0) return;
    for (const order of this.#freedKeys) {
      this.#freedKeys.delete(order);
      const { held } = order;
      for (let entry = held.peek(); entry !== undefined; entry = held.peek()) {
        const isUnsettled = this.#entries.has(entry);
        if (isUnsettled && entry.record.id === '' && order.sending > 0) break;
        held.shift();
        if (!isUnsettled) continue;
        if (entry.record.id === '') this.#batch(entry);
        else this.#enqueue(entry);
      }
      if (order.sending === 0) this.#keys.delete(order.hash);
    }
  }

  async #run(): Promise<void> {
    while (this.#queue.size > 0) {
      const round = this.#nextRound();
      if (round.length === 0) continue;
      const batches = this.#writer.batches();
      for (const batch of batches) this.#writer.endLinger(batch);
      this.#state = 'waitsForBatches';
      await Promise.all(batches.map((batch) => new Promise<void>((done) => batch.onSettled(done))));
      this.#state = 'sending';
      await this.#send(round);
      this.#releaseHeld();
      // Senders who have just got their receipts often send again at once. They share the next round.
      if (this.#queue.size > 0) await nextTurn(this.#context.ports.timers);
    }
    this.#state = 'idle';
  }

  #nextRound(): Entry[] {
    const round: Entry[] = [];
    const lengthMax = Math.min(
      SEND_ONCE_RECORDS_MAX,
      Math.max(1, IN_FLIGHT_MAX / this.#context.busyPartitions()),
    );
    let bytes = 0;
    for (let entry = this.#queue.peek(); entry !== undefined; entry = this.#queue.peek()) {
      bytes += entry.bytes;
      if (round.length >= lengthMax || (round.length > 0 && bytes > ROUND_BYTES_MAX)) break;
      this.#queue.shift();
      if (this.#entries.has(entry)) round.push(entry);
    }
    return round;
  }

  #batch(entry: Entry): void {
    const { key = null, value = null, headers, timestampMs } = entry.record;
    const pairs = headers.map((header) => [header.key, header.value ?? null] as const);
    const fields = { key, value, headers: pairs, timestamp: timestampMs };
    this.#writer.append(fields, entry.handle, entry.deadlineMs);
    // A flush that waits for the record must now wait for its batch.
    const batch = this.#writer.batches().at(-1);
    if (batch) for (const listener of entry.listeners.splice(0)) batch.onSettled(listener);
    this.#remove(entry);
    // The record has waited long enough. Those that are released with it still join its batch.
    if (batch?.due === false) this.#context.ports.timers.soon(() => this.#writer.endLinger(batch));
    if (batch) batch.due = true;
  }

  /** Repeats the call until each record is settled, which `expire` does at the latest. */
  async #send(round: readonly Entry[]): Promise<void> {
    const { timers, random } = this.#context.ports;
    for (let attempt = 0; ; attempt++) {
      const left = round.filter((entry) => this.#entries.has(entry));
      if (left.length === 0) return;
      try {
        const outcomes = await this.#call(left, attempt);
        this.#lastError = undefined;
        attempt = -1;
        left.forEach((entry, at) => this.#settle(entry, defined(outcomes[at], 'an outcome')));
      } catch (thrown) {
        const error = toRelevoError(this.#writer.name, thrown);
        if (!isRetriable(thrown)) return left.forEach((entry) => this.#refuse(entry, error));
        this.#lastError = error;
        const waitMs = backoffMs(DEFAULT_RETRY, attempt, random);
        // The wait is aborted when no record is left, and the loop then ends.
        await sleepUnlessAborted(timers, waitMs, this.#emptied.signal).catch(() => undefined);
      }
    }
  }

  async #call(entries: readonly Entry[], attempt: number): Promise<readonly SendOnceOutcome[]> {
    const { metadata, connections, settings } = this.#context;
    const { receiptTokens, requestTimeoutMs: deadlineMs } = settings;
    const { topic, topicId, partition } = this.#writer;
    // Any broker takes the call, but the partition's leader does not have to forward the records.
    const view = attempt === 0 ? metadata.view.partition(topicId, partition) : undefined;
    const address = (view && metadata.leaderAddress(view)) ?? metadata.anyBroker.pick();
    for (const entry of entries) entry.attempts++;
    const records = entries.map(({ record }) => (record.jobId ? { ...record, id: '' } : record));
    const timeoutMs = Math.floor(deadlineMs * BROKER_TIMEOUT_SHARE);
    const request = { topic, records, receiptTokens, timeoutMs };
    const channel = connections.channel(address);
    return (await channel.call(ProduceService.sendOnce, request, { deadlineMs })).outcomes;
  }

  #settle(entry: Entry, outcome: SendOnceOutcome): void {
    if (!this.#entries.has(entry)) return;
    const { receipt, isRepeat, error, message, revision } = outcome;
    const { topic, name } = this.#writer;
    if (receipt === undefined && error === 0) {
      // The next call carries the record again, with the revision of the name that it is to change.
      entry.record = { ...entry.record, revision };
      entry.attempts--;
      return;
    }
    if (receipt === undefined) return this.#refuse(entry, brokerError(name, error, message));
    const { figures, ports, settings, deliver } = this.#context;
    this.#writtenMs = ports.clock.monotonicMs();
    const tookMs = this.#writtenMs - entry.deadlineMs + settings.deliveryTimeoutMs;
    figures.acknowledged(1, entry.bytes - ENTRY_BYTES, tookMs);
    const { partition, offset, leaderEpoch, timestampMs: timestamp, syncedOn, token } = receipt;
    const ofJob = reportJob(topic, outcome, ports.logger);
    this.#remove(entry);
    if (entry.handle) {
      const written = { topic, partition, leaderEpoch, syncedOn, isRepeat, offset, timestamp };
      entry.handle.resolve(Object.assign(token ? { ...written, token } : written, ofJob));
    } else {
      const common = { topic, partition, leaderEpoch, syncedOn, isRepeat };
      const tokens = token === undefined ? {} : { tokens: [token] };
      deliver({
        ...common,
        ...ofJob,
        ...tokens,
        baseOffset: offset,
        recordCount: 1,
        error: undefined,
      });
    }
  }

  #refuse(entry: Entry, cause: RelevoError): void {
    const { code, message } = cause;
    // An earlier attempt may have written the record, unless its id belongs to another record.
    const mayBeWritten = entry.attempts > 1 && code !== 'DUPLICATE_RESOURCE';
    const outcomeUnknown = mayBeWritten || !REFUSALS.includes(code);
    this.#fail(entry, new RelevoError(code, message, { cause, outcomeUnknown }));
  }

  #fail(entry: Entry, error: RelevoError): void {
    if (!this.#entries.has(entry)) return;
    const { topic, partition } = this.#writer;
    this.#context.figures.recordsFailed++;
    this.#remove(entry);
    if (entry.handle) entry.handle.reject(error);
    else this.#context.deliver({ topic, partition, recordCount: 1, error });
  }

  #remove(entry: Entry): void {
    this.#entries.delete(entry);
    const { keyOrder } = entry;
    if (keyOrder && !entry.isHeld && --keyOrder.sending === 0) this.#freedKeys.add(keyOrder);
    this.#context.space.add(this.#writer.idUsage, -entry.bytes);
    if (this.#entries.size === 0) {
      this.#emptied.abort();
      this.#context.onEmpty();
    }
    for (const listener of entry.listeners) listener();
    this.#context.onSettled(this.#writer);
  }
}

/** Copies the bytes, because the application may reuse its buffer while the record is queued. */
function copyOf(field: RecordFieldInput): Uint8Array | undefined {
  if (field === null) return undefined;
  return typeof field === 'string' ? utf8Encode(field) : new Uint8Array(field);
}

/** Returns what a receipt says about the record's job, and logs what must not be overlooked. */
function reportJob(
  topic: string,
  { isCancelled, replaced: text }: SendOnceOutcome,
  logger: Logger,
): Pick<Receipt, 'isCancelled' | 'replaced'> | undefined {
  if (isCancelled) {
    logger.warn(CANCELLED_JOB_ID_WARNING, { topic });
    return { isCancelled };
  }
  const replaced = REPLACED_JOB_STATES.find((state) => state === text);
  return replaced && { replaced };
}
