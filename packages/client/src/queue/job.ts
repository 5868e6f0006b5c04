/** One delivery of a job to this worker. */
import { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { RENEW_JOB_LOCK_ACTION, jobDisplayName } from '@relevo/client-core/work/held-job';
import type { HeldJob, AcknowledgementFailure } from '@relevo/client-core/work/held-job';
import { originalJobPositionId } from '@relevo/client-core/work/job-copy';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import {
  JOB_DELAY_MAX_MS,
  JOB_CANCELLED_MESSAGE,
  JOB_ERROR_LENGTH_MAX,
  JOB_ID_HEADER,
} from '@relevo/domain/queue-headers';
import { RelevoError } from '@relevo/client-connection/errors';
import { checkOptionNames, invalidArgument } from '@relevo/client-connection/options';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import type { Deserializers } from '../consumer/deserializers.ts';
import type { RecordDecoderFactory } from '../schemas/decoding.ts';
import type { Serializer } from '../serializers.ts';
import { toJobBytes, serializeJobResult } from './job-results.ts';

/** A result or progress, up to 16 KiB. Bytes are stored as they are, strings as UTF-8, and other values as JSON. */
export type JobData = Uint8Array | string | number | boolean | object | null;

export interface ReleaseOptions {
  /** How long until the job is delivered again, up to 30 days. Default: the queue's retry backoff. */
  readonly delayMs?: number;
  /** Why the attempt has failed. Its message is kept for the job's status and its dead letter. */
  readonly error?: unknown;
}

/**
 * The methods resolve when the cluster has confirmed the change. They reject with INVALID_RECORD_STATE if the lock was
 * lost, or if the job was already accepted, released or rejected. Nothing has changed after an error, unless it has
 * `outcomeUnknown`.
 */
export interface Job<Key = DefaultData, Value = DefaultData> extends ConsumedRecord<Key, Value> {
  /** The name that the sender has given to the job, if any. Retries and redrives keep it. */
  readonly jobId: string | undefined;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /**
   * An idempotency key for the job's work: `TOPIC:PARTITION:OFFSET` of the record that was first
   * sent. Unlike `offset`, it stays the same when the job is retried or redriven.
   */
  readonly origin: string;
  /**
   * Aborted when the job is cancelled (`signal.reason.isCancelled`), its lock is lost, or `timeoutMs` has passed. Stop working
   * then: another worker may get the job.
   */
  readonly signal: AbortSignal;
  /** Marks the job as done. `result` is stored, by the serializer `result` of `run` if there is one, and can be read with `admin.queues.job`. */
  accept(result?: JobData): Promise<void>;
  /** The attempt has failed. The job comes again if it has attempts left. */
  release(options?: ReleaseOptions): Promise<void>;
  /** The job cannot run yet. It comes again after `delayMs`, up to 30 days, and this attempt does not count. */
  postpone(options: { readonly delayMs: number }): Promise<void>;
  /** The job cannot be done. It goes to the dead-letter topic, if the queue has one. */
  reject(reason?: unknown): Promise<void>;
  /** Renews this worker's lock on the job (KIP-1222). For handlers of `run`, that happens automatically. */
  renew(): Promise<void>;
  /** Stores a progress report for the job, and renews its lock. */
  progress(progress: JobData): Promise<void>;
}

/** How a worker has ended an attempt. `given` is the result or the error, as the application gave it. */
export interface JobAttemptEnding {
  readonly action: JobAction;
  readonly given: unknown;
}

/** Is told how each attempt begins and ends. See `JobOutcomeCallbackRunner`. */
export interface JobAttemptListener<Key, Value> {
  started(held: HeldJob): void;
  ended(
    job: Job<Key, Value>,
    held: HeldJob,
    ending: JobAttemptEnding,
    failure: AcknowledgementFailure | undefined,
  ): void;
  lost(job: Job<Key, Value>, held: HeldJob): void;
}

export interface DeliveredJobDeps<Key, Value> extends Deserializers<Key, Value> {
  /** The serializer for results, if `run` was given one. */
  result: Serializer<unknown, unknown> | undefined;
  /** Set by `run`. A for-await loop reports nothing. */
  reports: JobAttemptListener<Key, Value> | undefined;
  readonly logger: Logger;
  readonly decoderOf: RecordDecoderFactory | undefined;
  /** Called when the job is acknowledged or has lost its lock. It may be called more than once. */
  readonly onEnded: (job: HeldJob) => void;
}

export const ACCEPT_ACTION: JobAction = { case: 'accept', value: { result: undefined } };

export class DeliveredJob<Key, Value> implements Job<Key, Value> {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly leaderEpoch: number;
  readonly key: Key;
  readonly value: Value;
  readonly headers: Job['headers'];
  readonly jobId: string | undefined;
  readonly attempt: number;
  readonly #held: HeldJob;
  readonly #context: DeliveredJobDeps<Key, Value>;
  /** The controller behind `signal`. It is created on first use, because it costs more than the rest of a job. */
  #controller: AbortController | undefined;

  /** Deserializes the job. Throws if that fails, or `SchemaPending` if its schema is still loading. */
  constructor(held: HeldJob, context: DeliveredJobDeps<Key, Value>) {
    const { record } = held;
    this.topic = held.topic;
    this.partition = record.partition;
    this.offset = record.offset;
    this.timestamp = record.timestampMs;
    this.leaderEpoch = record.leaderEpoch;
    this.key = context.key.deserialize(bufferOf(record.key) ?? null);
    this.value = context.value.deserialize(bufferOf(record.value) ?? null);
    this.headers = record.headers.map(({ key, value }) => [key, value ?? null]);
    this.jobId = bufferOf(record.headers.findLast(isJobId)?.value)?.toString();
    this.attempt = held.attempt;
    this.#held = held;
    this.#context = context;
    // The cast is safe: with `defineTopic` there are no deserializers, so these are raw bytes.
    if (context.decoderOf !== undefined) Object.assign(this, context.decoderOf(this as Job)());
    held.onLost = (failure) => {
      const { code, message } = failure;
      const isLost = held.ended !== undefined;
      if (isLost)
        context.logger.warn('a job has lost its lock', { job: jobDisplayName(held), why: message });
      const more = { isCancelled: isCancellation(held, failure) };
      DeliveredJob.controllerOf(this).abort(
        new RelevoError(code, `${jobDisplayName(held)}: ${message}`, more),
      );
      if (!isLost) return;
      context.reports?.lost(this, held);
      context.onEnded(held);
    };
  }

  get origin(): string {
    return originalJobPositionId({ ...this.#held.record, topic: this.topic });
  }

  get signal(): AbortSignal {
    return DeliveredJob.controllerOf(this).signal;
  }

  static controllerOf<Key, Value>(job: DeliveredJob<Key, Value>): AbortController {
    return (job.#controller ??= new AbortController());
  }

  async accept(result?: JobData): Promise<void> {
    return this.#acknowledge(acceptJobActionOf(result, this.#context.result), result);
  }

  async release(options: ReleaseOptions = {}): Promise<void> {
    checkOptionNames('call of release', options, { delayMs: true, error: true });
    const delayMs = options.delayMs === undefined ? undefined : checkedDelay(options.delayMs);
    return this.#acknowledge(
      { case: 'release', value: { delayMs, error: truncatedErrorText(options.error) } },
      options.error,
    );
  }

  async postpone(options: { readonly delayMs: number }): Promise<void> {
    checkOptionNames('call of postpone', options, { delayMs: true });
    return this.#acknowledge({
      case: 'postpone',
      value: { delayMs: checkedDelay(options.delayMs) },
    });
  }

  async reject(reason?: unknown): Promise<void> {
    return this.#acknowledge(
      { case: 'reject', value: { reason: truncatedErrorText(reason) } },
      reason,
    );
  }

  renew(): Promise<void> {
    return this.#acknowledge(RENEW_JOB_LOCK_ACTION);
  }

  async progress(progress: JobData): Promise<void> {
    return this.#acknowledge({
      case: 'renew',
      value: { progress: toJobBytes('progress', progress) },
    });
  }

  #acknowledge(action: JobAction, given?: unknown): Promise<void> {
    const held = this.#held;
    const isEnding = held.ended === undefined && action.case !== 'renew';
    return new Promise((resolve, reject) => {
      held.origin.acknowledge(held, action, (failure) => {
        if (isEnding) this.#context.reports?.ended(this, held, { action, given }, failure);
        if (failure !== undefined) return reject(acknowledgementError(held, action, failure));
        warnIfJobFailed(this.#context.logger, held, action);
        resolve();
      });
      if (held.ended !== undefined) this.#context.onEnded(held);
    });
  }
}

/** Returns the action that accepts a job with this result. Throws if the result cannot be stored. */
export function acceptJobActionOf(
  given: unknown,
  serializer: Serializer<unknown, unknown> | undefined,
): JobAction {
  const result = serializeJobResult(given, serializer);
  return result === undefined ? ACCEPT_ACTION : { case: 'accept', value: { result } };
}

/** Returns the error text that an action gives to the leader. */
export const errorTextCarriedByJobAction = (action: JobAction): string | undefined =>
  action.case === 'reject'
    ? action.value.reason
    : action.case === 'release'
      ? action.value.error
      : undefined;

/** A new leader tells of a cancellation only in the reason with which it refuses the job's claim. */
const isCancellation = (job: HeldJob, { message }: AcknowledgementFailure): boolean =>
  job.isCancelled || message.includes(JOB_CANCELLED_MESSAGE);

/** Logs a job if this confirmed acknowledgement was its rejection, or the release of its last attempt. */
export function warnIfJobFailed(logger: Logger, job: HeldJob, action: JobAction): void {
  const isFinal = action.case === 'reject' || (action.case === 'release' && job.isLastAttempt);
  if (!isFinal || job.isCancelled) return;
  const error = errorTextCarriedByJobAction(action) ?? 'none was given';
  logger.warn('a job has failed for good', {
    job: jobDisplayName(job),
    attempt: job.attempt,
    error,
  });
}

export function acknowledgementError(
  job: HeldJob,
  action: JobAction,
  failure: AcknowledgementFailure,
): RelevoError {
  const { code, message } = failure;
  const outcomeUnknown = code === 'REQUEST_TIMED_OUT';
  const text = outcomeUnknown
    ? `the call to ${action.case} ${jobDisplayName(job)} was not confirmed: ${message}; it may have taken effect, or the job may come again`
    : `cannot ${action.case} ${jobDisplayName(job)}: ${message}`;
  return new RelevoError(code, text, { outcomeUnknown, isCancelled: isCancellation(job, failure) });
}

/** Cuts an error message to the length that brokers store. `Buffer` replaces a surrogate pair that was cut in two. */
export const truncatedErrorText = (error: unknown): string | undefined =>
  error === undefined
    ? undefined
    : Buffer.from(errorMessageOf(error).slice(0, JOB_ERROR_LENGTH_MAX)).toString();

/** Wraps the bytes in a Buffer without copying them. */
export const bufferOf = (bytes: Uint8Array | undefined): Buffer | undefined =>
  bytes === undefined ? undefined : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

const isJobId = ({ key }: { readonly key: string }): boolean => key === JOB_ID_HEADER;

function checkedDelay(delayMs: number): number {
  if (typeof delayMs === 'number' && delayMs >= 0 && delayMs <= JOB_DELAY_MAX_MS)
    return Math.ceil(delayMs);
  throw invalidArgument('delayMs', `a number from 0 to ${JOB_DELAY_MAX_MS} (30 days)`, delayMs);
}
