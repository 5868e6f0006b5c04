/** What the steps of one task share: its uncommitted outputs, and whether it can take more work. */
import { Buffer } from 'node:buffer';
import { setMaxListeners } from 'node:events';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import { toRelevoError, deadLetterHeaders } from '@relevo/client/internal';
import type { PreparedRecord, SchemaRegistryClient, Tracing } from '@relevo/client/internal';
import type { RecordInfo } from '../api.ts';
import { jsonBeforeSchemaTransform } from '../codec.ts';
import { StreamRecordFailure } from '../error-policy.ts';
import { StreamsWorkCounters } from '../metrics.ts';
import { NO_HEADERS } from '../operators/operator.ts';
import type { StreamEvent, RawRecordKeyOrValue, TaskContext } from '../operators/operator.ts';
import type { ResolvedStreamsSettings } from '../options.ts';
import { deadLetterValue } from '../output-format.ts';
import { StreamsTraceSpans } from '../spans.ts';
import type { GlobalTableStore } from '../state/global-store.ts';
import type { StateStoreGrowthAndErrorHooks } from '../state/store.ts';
import { encodeRepartitionEvent } from './repartition-format.ts';
import type { RunningUserCallback } from './running-calls.ts';

/** An output topic's limits. We check them early, as a record rejected by the broker fails the whole transaction. */
export interface OutputTopicLimits {
  readonly bytesMax: number;
  readonly needsKey: boolean;
  /** The topic refuses timestamps that are older than this many ms. */
  readonly ageMaxMs: number;
  /** An output timestamp more than this far in the future is replaced by the current time, lest brokers reject it. */
  readonly aheadMaxMs: number;
}

export const DEFAULT_OUTPUT_TOPIC_LIMITS: OutputTopicLimits = {
  bytesMax: 1_048_588,
  needsKey: false,
  ageMaxMs: Infinity,
  aheadMaxMs: 1_800_000,
};

/** The environment in which a task runs: an instance, or the test driver. */
export interface StreamTaskHost {
  /** False for a virtual clock, which stands still while tasks run, so that they must not wait for it. */
  readonly isRealTime: boolean;
  readonly tracing: Tracing | undefined;
  readonly registry?: SchemaRegistryClient;
  globalStore(name: string): GlobalTableStore;
  wallMs(): number;
  /** A task waits for its checkpoint when it holds this many bytes of outputs and state changes. */
  bytesMax(): number;
  limitsOf(topic: string): OutputTopicLimits;
  /** Asks the host to run its tasks, because one may be able to continue. */
  wake(): void;
  warn(
    event: string,
    fields: { readonly step: string; readonly why?: string },
    error?: unknown,
  ): void;
}

/** The bytes added to each record's size estimate, to cover its framing in a batch or its overhead in memory. */
const RECORD_OVERHEAD_BYTES = 100;
const HEADER_OVERHEAD_BYTES = 10;

export class StreamTaskSharedContext implements TaskContext, StateStoreGrowthAndErrorHooks {
  readonly settings: ResolvedStreamsSettings;
  readonly host: StreamTaskHost;
  readonly partition: number;
  readonly spans: StreamsTraceSpans | undefined;
  readonly calls: Set<RunningUserCallback> = new Set();
  /** The wall-clock time at the start of the current `StreamTask.run`. */
  wallMs: number;
  counters: StreamsWorkCounters = new StreamsWorkCounters();
  records: PreparedRecord[] = [];
  /** The size of the output records and the cached store entries since the last checkpoint. */
  bytes = 0;
  isEventAhead = false;
  eventsInFlight = 0;
  /** How many events the task has written to repartition topics. */
  eventsRepartitioned = 0;
  /** Whether a checkpoint is waiting for the events in flight. */
  isDraining = false;
  /** The number of operators that still have due timers to fire. */
  stepsWithDueTimers = 0;
  failure: RelevoError | undefined;
  readonly #ended = new AbortController();
  #isOver = false;
  #fullSteps = 0;

  constructor(settings: ResolvedStreamsSettings, host: StreamTaskHost, partition: number) {
    this.settings = settings;
    this.host = host;
    this.partition = partition;
    this.wallMs = host.wallMs();
    this.spans = host.tracing && new StreamsTraceSpans(host.tracing, settings.id);
    // Avoid Node's listener leak warning: any number of `mapAsync` calls may listen to this signal.
    setMaxListeners(0, this.signal);
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  get isFull(): boolean {
    return this.isDraining || this.bytes >= this.host.bytesMax();
  }

  get hasRoom(): boolean {
    return !this.isOver && this.#fullSteps === 0 && !this.isFull;
  }

  grow(bytes: number): void {
    this.bytes += bytes;
  }

  globalRow(table: string, key: string): unknown {
    return this.host.globalStore(table).lookUp(key);
  }

  /** Ends the task, and aborts its running async calls. Work since the last checkpoint is never committed. */
  end(): void {
    this.#isOver = true;
    this.#ended.abort();
  }

  stop(error: unknown): void {
    if (this.isOver) return;
    this.end();
    this.failure = toRelevoError('a task failed', error);
    this.host.wake();
  }

  inFlight(events: number, fullSteps: number): void {
    this.eventsInFlight += events;
    this.#fullSteps += fullSteps;
    if (events < 0) this.host.wake();
  }

  write(
    topic: string,
    key: RawRecordKeyOrValue,
    value: RawRecordKeyOrValue,
    { timestamp, headers }: Omit<RecordInfo, 'key'>,
    encoded?: Pick<PreparedRecord, 'definition' | 'canonicalKey'>,
  ): void {
    const { bytesMax, needsKey, ageMaxMs, aheadMaxMs } = this.host.limitsOf(topic);
    if (needsKey && key === null)
      throw new TypeError(`topic "${topic}" is compacted, so its records need a key`);
    const time = timestamp > this.wallMs + aheadMaxMs ? this.wallMs : timestamp;
    if (this.wallMs - time > ageMaxMs)
      throw new RangeError(
        `the timestamp ${time} is too old for topic "${topic}"; raise its message.timestamp.before.max.ms`,
      );
    const untraced = {
      topic,
      key,
      value,
      headers,
      timestamp: time,
      partition: undefined,
      choose: undefined,
      definition: encoded?.definition,
      canonicalKey: encoded?.canonicalKey,
    };
    const record = this.spans?.traced(untraced) ?? untraced;
    const size = sizeOf(record, lengthOf);
    if (size * 3 > bytesMax && sizeOf(record, (data) => Buffer.byteLength(data)) > bytesMax) {
      throw new RangeError(
        `the record is too large for topic "${topic}"; raise its max.message.bytes (${bytesMax})`,
      );
    }
    this.records.push(record);
    this.bytes += size;
    this.counters.recordsWritten++;
  }

  repartition(topic: string, event: StreamEvent, watermarkMs: number): void {
    const record = this.internalRecord(
      topic,
      undefined,
      event.key,
      encodeRepartitionEvent(this.partition, watermarkMs, event, this.isEventAhead),
      event.headers,
    );
    this.records.push(this.spans?.traced(record) ?? record);
    this.bytes += sizeOf(record, lengthOf);
    this.eventsRepartitioned++;
  }

  internalRecord(
    topic: string,
    partition: number | undefined,
    key: RawRecordKeyOrValue,
    value: RawRecordKeyOrValue,
    headers: StreamEvent['headers'] = NO_HEADERS,
  ): PreparedRecord {
    return { topic, key, value, headers, timestamp: this.wallMs, partition, choose: undefined };
  }

  failed(step: string, event: StreamEvent, cause: unknown): void {
    const failure = failureOf(step, event, cause);
    const policy = failure.applyPolicy(this.settings);
    this.spans?.failed(event.origin, cause);
    if (policy instanceof RelevoError) return this.stop(policy);
    this.counters.recordsFailed++;
    const fate = policy === 'skip' ? 'skipping records that fail' : 'writing dead letters';
    this.host.warn(fate, { step, why: failure.description }, cause);
    try {
      if (policy !== 'skip') this.#deadLetter(policy.deadLetterTopic, step, event, failure.error);
    } catch (refusal) {
      this.stop(failure.fatal(`its dead letter cannot be written: ${errorMessageOf(refusal)}`));
    }
  }

  failedAgain(step: string, event: StreamEvent, cause: unknown): void {
    const policy = failureOf(step, event, cause).applyPolicy(this.settings);
    if (policy instanceof RelevoError) this.stop(policy);
  }

  #deadLetter(topic: string, step: string, { origin, ...event }: StreamEvent, error: string): void {
    const reason = origin
      ? deadLetterHeaders({ ...origin, error })
      : [['dead-letter.error', error] as const];
    const added = [
      ...reason,
      ['dead-letter.group', this.settings.id],
      ['dead-letter.step', step],
    ] as const;
    const { key, value, headers } = origin ?? {
      ...event,
      value: deadLetterValue(jsonBeforeSchemaTransform(event)),
    };
    this.write(topic, key, value, {
      timestamp: this.wallMs,
      headers: [...headers, ...added.map(([name, text]) => [name, Buffer.from(text)] as const)],
    });
  }
}

function failureOf(
  step: string,
  { key, value, timestamp, headers, origin }: StreamEvent,
  cause: unknown,
): StreamRecordFailure {
  const { topic, partition, offset } = origin ?? {};
  return new StreamRecordFailure(
    { step, key, value, timestamp, headers, topic, partition, offset },
    cause,
  );
}

const lengthOf = (data: string | Uint8Array): number => data.length;

function sizeOf({ key, value, headers }: PreparedRecord, length: typeof lengthOf): number {
  let size = RECORD_OVERHEAD_BYTES + length(key ?? '') + length(value ?? '');
  for (const [name, data] of headers)
    size += HEADER_OVERHEAD_BYTES + length(name) + length(data ?? '');
  return size;
}
