/** One delivery of a job to this worker. */
import { Buffer } from 'node:buffer';
import { messageOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { RENEW, jobName } from '@relevo/client-core/work/held-job';
import type { HeldJob, JobFailure } from '@relevo/client-core/work/held-job';
import { originOf } from '@relevo/client-core/work/job-copy';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import {
  DELAY_MAX_MS,
  JOB_ERROR_LENGTH_MAX,
  JOB_RESULT_BYTES_MAX,
} from '@relevo/domain/queue-headers';
import { RelevoError } from '@relevo/client-connection/errors';
import { checkNames, invalid } from '@relevo/client-connection/options';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import type { Deserializers } from '../consumer/deserializers.ts';
import type { DecoderOf } from '../schemas/decoding.ts';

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
  /** 1 for the first delivery. */
  readonly attempt: number;
  /**
   * An idempotency key for the job's work: `TOPIC:PARTITION:OFFSET` of the record that was first
   * sent. Unlike `offset`, it stays the same when the job is retried or redriven.
   */
  readonly origin: string;
  /** Aborted when the job is cancelled, its lock is lost, or `timeoutMs` has passed. Stop working then: another worker may get the job. */
  readonly signal: AbortSignal;
  /** Marks the job as done. `result` is stored, and can be read with `admin.queues.job`. */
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

export interface JobContext<Key, Value> extends Deserializers<Key, Value> {
  readonly logger: Logger;
  readonly decoderOf: DecoderOf | undefined;
  /** Called when the job is acknowledged or has lost its lock. It may be called more than once. */
  readonly onEnded: (job: HeldJob) => void;
}

export const ACCEPT: JobAction = { case: 'accept', value: { result: undefined } };

export class DeliveredJob<Key, Value> implements Job<Key, Value> {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly leaderEpoch: number;
  readonly key: Key;
  readonly value: Value;
  readonly headers: Job['headers'];
  readonly attempt: number;
  readonly #held: HeldJob;
  readonly #context: JobContext<Key, Value>;
  /** The controller behind `signal`. It is created on first use, because it costs more than the rest of a job. */
  #controller: AbortController | undefined;

  /** Deserializes the job. Throws if that fails, or `SchemaPending` if its schema is still loading. */
  constructor(held: HeldJob, context: JobContext<Key, Value>) {
    const { record } = held;
    this.topic = held.topic;
    this.partition = record.partition;
    this.offset = record.offset;
    this.timestamp = record.timestampMs;
    this.leaderEpoch = record.leaderEpoch;
    this.key = context.key.deserialize(bufferOf(record.key) ?? null);
    this.value = context.value.deserialize(bufferOf(record.value) ?? null);
    this.headers = record.headers.map(({ key, value }) => [key, value ?? null]);
    this.attempt = held.attempt;
    this.#held = held;
    this.#context = context;
    // The cast is safe: with `defineTopic` there are no deserializers, so these are raw bytes.
    if (context.decoderOf !== undefined) Object.assign(this, context.decoderOf(this as Job)());
    held.onLost = ({ code, message }) => {
      const isLost = held.ended !== undefined;
      if (isLost)
        context.logger.warn('a job has lost its lock', { job: jobName(held), why: message });
      DeliveredJob.controllerOf(this).abort(new RelevoError(code, `${jobName(held)}: ${message}`));
      if (isLost) context.onEnded(held);
    };
  }

  get origin(): string {
    return originOf({ ...this.#held.record, topic: this.topic });
  }

  get signal(): AbortSignal {
    return DeliveredJob.controllerOf(this).signal;
  }

  static controllerOf<Key, Value>(job: DeliveredJob<Key, Value>): AbortController {
    return (job.#controller ??= new AbortController());
  }

  async accept(result?: JobData): Promise<void> {
    if (result === undefined) return this.#acknowledge(ACCEPT);
    return this.#acknowledge({ case: 'accept', value: { result: bytesOf('result', result) } });
  }

  async release(options: ReleaseOptions = {}): Promise<void> {
    checkNames('call of release', options, { delayMs: true, error: true });
    const delayMs = options.delayMs === undefined ? undefined : checkedDelay(options.delayMs);
    return this.#acknowledge({
      case: 'release',
      value: { delayMs, error: errorText(options.error) },
    });
  }

  async postpone(options: { readonly delayMs: number }): Promise<void> {
    checkNames('call of postpone', options, { delayMs: true });
    return this.#acknowledge({
      case: 'postpone',
      value: { delayMs: checkedDelay(options.delayMs) },
    });
  }

  async reject(reason?: unknown): Promise<void> {
    return this.#acknowledge({ case: 'reject', value: { reason: errorText(reason) } });
  }

  renew(): Promise<void> {
    return this.#acknowledge(RENEW);
  }

  async progress(progress: JobData): Promise<void> {
    return this.#acknowledge({ case: 'renew', value: { progress: bytesOf('progress', progress) } });
  }

  #acknowledge(action: JobAction): Promise<void> {
    const held = this.#held;
    return new Promise((resolve, reject) => {
      held.origin.acknowledge(held, action, (failure) => {
        if (failure !== undefined) return reject(acknowledgementError(held, action, failure));
        warnIfFailed(this.#context.logger, held, action);
        resolve();
      });
      if (held.ended !== undefined) this.#context.onEnded(held);
    });
  }
}

/** Logs a job if this confirmed acknowledgement was its rejection, or the release of its last attempt. */
export function warnIfFailed(logger: Logger, job: HeldJob, action: JobAction): void {
  const isFinal = action.case === 'reject' || (action.case === 'release' && job.isLastAttempt);
  if (!isFinal || job.isCancelled) return;
  const error =
    (action.case === 'reject' ? action.value.reason : action.value.error) ?? 'none was given';
  logger.warn('a job has failed for good', { job: jobName(job), attempt: job.attempt, error });
}

export function acknowledgementError(
  job: HeldJob,
  action: JobAction,
  { code, message }: JobFailure,
): RelevoError {
  const outcomeUnknown = code === 'REQUEST_TIMED_OUT';
  const text = outcomeUnknown
    ? `the call to ${action.case} ${jobName(job)} was not confirmed: ${message}; it may have taken effect, or the job may come again`
    : `cannot ${action.case} ${jobName(job)}: ${message}`;
  return new RelevoError(code, text, { outcomeUnknown });
}

/** Cuts an error message to the length that brokers store. `Buffer` replaces a surrogate pair that was cut in two. */
export const errorText = (error: unknown): string | undefined =>
  error === undefined
    ? undefined
    : Buffer.from(messageOf(error).slice(0, JOB_ERROR_LENGTH_MAX)).toString();

/** Wraps the bytes in a Buffer without copying them. */
export const bufferOf = (bytes: Uint8Array | undefined): Buffer | undefined =>
  bytes === undefined ? undefined : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

function checkedDelay(delayMs: number): number {
  if (typeof delayMs === 'number' && delayMs >= 0 && delayMs <= DELAY_MAX_MS)
    return Math.ceil(delayMs);
  throw invalid('delayMs', `a number from 0 to ${DELAY_MAX_MS} (30 days)`, delayMs);
}

function bytesOf(name: string, data: JobData): Uint8Array {
  let bytes: Uint8Array;
  try {
    if (data instanceof Uint8Array) bytes = data;
    else bytes = Buffer.from(typeof data === 'string' ? data : JSON.stringify(data));
  } catch {
    throw invalid(name, 'bytes, a string or a JSON value', data);
  }
  if (bytes.length <= JOB_RESULT_BYTES_MAX) return bytes;
  const message = `the ${name} has ${bytes.length} bytes, but at most ${JOB_RESULT_BYTES_MAX} are allowed; store it elsewhere, and pass a reference`;
  throw new RelevoError('INVALID_ARGUMENT', message);
}
