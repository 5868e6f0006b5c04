/**
 * Sends one partition's records that have ids, with `Produce.SendOnce`. Records without an id
 * travel on another stream, in the batches of the `PartitionWriter`. To keep the order of a key
 * across the two, all of the partition's records queue here while one with an id is unsettled.
 * They leave in rounds:
 *
 *     batch the records without an id ──> wait for all batches ──> send the records with an id
 *
 * So a round ends before a record without an id whose key already occurs in it with an id.
 */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { Fifo } from '@relevo/base/fifo';
import { RpcError } from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { SEND_ONCE_RECORDS_MAX } from '@relevo/domain/record-ids';
import type { FieldInput } from '@relevo/record/batch-builder';
import { murmur2 } from '@relevo/record/murmur2';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import type { RecordWithId, SendOnceOutcome } from '@relevo/rpc/gen/client/produce';
import type { Connections } from '@relevo/client-connection/connections';
import { RelevoError, brokerError, callError, isRetriable } from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import { sleepUnlessAborted } from '@relevo/client-connection/waiting';
import type { PartitionWriter, WriterContext } from './partition-writer.ts';
import { roughSize } from './prepared-record.ts';
import type { PreparedRecord } from './prepared-record.ts';
import type { SendHandle } from './producer-batch.ts';
import type { UnsentRecords } from './producer-options.ts';

/** The estimated memory of a queued record, without its key, value and headers. */
const ENTRY_BYTES = 1024;
const ROUND_BYTES_MAX = 1024 * 1024;
/** A broker gets this part of the request timeout, so that its reason for giving up arrives in time. */
const BROKER_TIMEOUT_SHARE = 0.8;
/** The errors with which a broker refuses a record before it writes anything. */
const REFUSALS: readonly RelevoErrorCode[] = [
  'DUPLICATE_RESOURCE',
  'INVALID_RECORD',
  'INVALID_TIMESTAMP',
  'MESSAGE_TOO_LARGE',
  'TOPIC_AUTHORIZATION_FAILED',
  'UNSUPPORTED_VERSION',
];

interface Entry {
  /** The record as it goes to the broker. Its `id` is empty if it has none. */
  readonly record: RecordWithId & { readonly timestampMs: number };
  readonly handle: SendHandle | undefined;
  readonly bytes: number;
  readonly deadlineMs: number;
  readonly listeners: (() => void)[];
  /** How many calls have carried the record. */
  attempts: number;
  onSettled(listener: () => void): void;
}

interface IdWriterContext extends WriterContext {
  readonly connections: Connections;
  /** The number of the producer's partitions that have unsettled records with ids. */
  busyPartitions(): number;
  /** Called with the bytes by which the producer's buffer has grown. */
  onBuffered(bytes: number): void;
  /** Called when the last record has left. The writer must not be used again. */
  onEmpty(): void;
}

export class IdWriter {
  /** The records that are neither settled nor in a batch, oldest first. */
  readonly #entries = new Set<Entry>();
  readonly #queue = new Fifo<Entry>();
  readonly #writer: PartitionWriter;
  readonly #context: IdWriterContext;
  readonly #emptied = new AbortController();
  #lastError: RelevoError | undefined;

  constructor(writer: PartitionWriter, context: IdWriterContext) {
    this.#writer = writer;
    this.#context = context;
    context.ports.timers.soon(() => void this.#run());
  }

  /** A message for the user that says why the records are delayed. */
  get whyLate(): string {
    return this.#lastError?.message ?? `${this.#writer.name}: ${this.#writer.whyLate}`;
  }

  /** When the oldest record was added, in monotonic ms. */
  get waitingSinceMs(): number {
    const [oldest] = this.#entries;
    return (oldest?.deadlineMs ?? Infinity) - this.#context.settings.deliveryTimeoutMs;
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
      sendId: Math.floor(this.#context.ports.random.float() * Number.MAX_SAFE_INTEGER),
      key: copyOf(prepared.key),
      value: copyOf(prepared.value),
      headers: prepared.headers.map(([key, value]) => ({ key, value: copyOf(value) })),
      timestampMs: prepared.timestamp,
      partition: this.#writer.partition,
    };
    let bytes = ENTRY_BYTES + roughSize(prepared);
    for (const { key, value } of record.headers) bytes += key.length + (value?.length ?? 0);
    const listeners: Entry['listeners'] = [];
    const onSettled: Entry['onSettled'] = (listener) => void listeners.push(listener);
    const entry = { record, handle, bytes, deadlineMs, listeners, onSettled, attempts: 0 };
    this.#entries.add(entry);
    this.#queue.push(entry);
    handle?.share?.add(entry, bytes);
    this.#context.onBuffered(bytes);
  }

  /** Fails the records that are past their deadline; returns the next deadline. */
  expire(nowMs: number): number {
    const message = `not acknowledged within ${this.#context.settings.deliveryTimeoutMs} ms: ${this.whyLate}`;
    for (const entry of this.#entries) {
      if (entry.deadlineMs > nowMs) return entry.deadlineMs;
      const more = { outcomeUnknown: entry.attempts > 0, cause: this.#lastError };
      const advice = more.outcomeUnknown
        ? 'it is safe to send the record again with the same id'
        : 'the record was not sent';
      this.#fail(entry, new RelevoError('DELIVERY_TIMED_OUT', `${message}; ${advice}`, more));
    }
    return Infinity;
  }

  /** Fails all records. `share` limits this to one producer's records. */
  failAll(error: (outcomeUnknown: boolean) => RelevoError, share?: SendHandle['share']): void {
    for (const entry of [...this.#entries])
      if (share === undefined || entry.handle?.share === share)
        this.#fail(entry, error(entry.attempts > 0));
  }

  async #run(): Promise<void> {
    while (this.#queue.size > 0) {
      const round = this.#nextRound();
      const batches = this.#writer.batches();
      for (const batch of batches) this.#writer.makeDue(batch);
      if (round.length === 0) continue;
      await Promise.all(batches.map((batch) => new Promise<void>((done) => batch.onSettled(done))));
      await this.#send(round);
    }
  }

  /** Takes a round of records from the queue. Batches those without an id, and returns the others. */
  #nextRound(): Entry[] {
    const round: Entry[] = [];
    const keyHashes = new Set<number>();
    // The partitions share the limit of one call. With thousands of ids in flight, the calls would
    // time out, and their retries would add to the brokers' work.
    const lengthMax = Math.max(1, SEND_ONCE_RECORDS_MAX / this.#context.busyPartitions());
    let bytes = 0;
    for (let entry = this.#queue.peek(); entry !== undefined; entry = this.#queue.peek()) {
      const { id, key } = entry.record;
      if (id === '' && key !== undefined && keyHashes.has(murmur2(key))) break;
      bytes += entry.bytes;
      if (round.length >= lengthMax || (round.length > 0 && bytes > ROUND_BYTES_MAX)) break;
      this.#queue.shift();
      if (!this.#entries.has(entry)) continue;
      if (id === '') this.#batch(entry);
      else round.push(entry);
      if (id !== '' && key !== undefined) keyHashes.add(murmur2(key));
    }
    return round;
  }

  #batch(entry: Entry): void {
    const { key = null, value = null, headers, timestampMs } = entry.record;
    const pairs = headers.map((header) => [header.key, header.value ?? null] as const);
    this.#context.onBuffered(this.#writer.append(key, value, pairs, timestampMs, entry.handle));
    // A flush that waits for the record must now wait for its batch.
    const batch = this.#writer.batches().at(-1);
    if (batch) for (const listener of entry.listeners.splice(0)) batch.onSettled(listener);
    this.#remove(entry);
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
        left.forEach((entry, at) => this.#settle(entry, defined(outcomes[at], 'an outcome')));
      } catch (thrown) {
        const error = errorOf(this.#writer.name, thrown);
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
    const records = entries.map(({ record }) => record);
    const timeoutMs = Math.floor(deadlineMs * BROKER_TIMEOUT_SHARE);
    const request = { topic, records, receiptTokens, timeoutMs };
    const channel = connections.channel(address);
    return (await channel.call(ProduceService.sendOnce, request, { deadlineMs })).outcomes;
  }

  #settle(entry: Entry, { receipt, isRepeat, error, message }: SendOnceOutcome): void {
    if (!this.#entries.has(entry)) return;
    const { topic, name } = this.#writer;
    if (receipt === undefined) return this.#refuse(entry, brokerError(name, error, message));
    const { figures, ports, settings, deliver } = this.#context;
    const tookMs = ports.clock.monotonicMs() - entry.deadlineMs + settings.deliveryTimeoutMs;
    figures.acknowledged(1, entry.bytes - ENTRY_BYTES, tookMs);
    const { partition, offset, leaderEpoch, timestampMs: timestamp, syncedOn, token } = receipt;
    const common = { topic, partition, leaderEpoch, syncedOn, isRepeat };
    this.#remove(entry);
    if (entry.handle)
      entry.handle.resolve({ ...common, offset, timestamp, ...(token && { token }) });
    else {
      const tokens = token === undefined ? {} : { tokens: [token] };
      deliver({ ...common, ...tokens, baseOffset: offset, recordCount: 1, error: undefined });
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
    if (this.#entries.size === 0) {
      this.#emptied.abort();
      this.#context.onEmpty();
    }
    for (const listener of entry.listeners) listener();
    this.#context.onSettled(this.#writer, entry.bytes);
  }
}

/** Copies the bytes, because the application may reuse its buffer while the record is queued. */
function copyOf(field: FieldInput): Uint8Array | undefined {
  if (field === null) return undefined;
  return typeof field === 'string' ? utf8Encode(field) : new Uint8Array(field);
}

function errorOf(partition: string, cause: unknown): RelevoError {
  const isOldBroker =
    cause instanceof RpcError && cause.status === 'UNIMPLEMENTED' && cause.code === undefined;
  if (!isOldBroker) return callError(partition, cause);
  const message = 'a broker runs a version without record ids: upgrade all nodes first';
  return new RelevoError('UNSUPPORTED_VERSION', message, { cause });
}
