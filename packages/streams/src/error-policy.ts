/** What happens to a record that has failed. */
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import { invalidArgument, tagErrorWithHealthProblem } from '@relevo/client/internal';
import { StateStoreCodecError } from './codec.ts';
import { requireSynchronous } from './operators/operator.ts';
import { isErrorPolicy } from './options.ts';
import type { ErrorPolicy, FailedRecord, ResolvedStreamsSettings } from './options.ts';

const ERROR_LENGTH_MAX = 2_000;

export class StreamRecordFailure {
  readonly error: string;
  /** The error's message, with the step and the record that failed. */
  readonly description: string;
  readonly #record: FailedRecord;
  readonly #cause: unknown;

  constructor(record: FailedRecord, cause: unknown) {
    const { step, key, topic, partition, offset } = record;
    const what =
      topic === undefined
        ? `the key ${JSON.stringify(key?.slice(0, 100) ?? null)}`
        : `offset ${offset} of ${topic}-${partition}`;
    this.error = errorMessageOf(cause).slice(0, ERROR_LENGTH_MAX);
    this.description = `the step "${step}" failed for ${what}: ${this.error}`;
    this.#record = record;
    this.#cause = cause;
  }

  /** Applies the `onError` option. Returns 'skip', a dead-letter topic, or the error that stops the application. */
  applyPolicy({
    onError,
    deadLetterTopics,
  }: ResolvedStreamsSettings): Exclude<ErrorPolicy, 'stop'> | RelevoError {
    if (this.#cause instanceof StateStoreCodecError)
      return this.fatal('onError does not apply to this');
    if (onError === 'stop')
      return this.fatal("mend that, or set onError to 'skip' or { deadLetterTopic }");
    if (typeof onError !== 'function') return onError;
    try {
      const policy = requireSynchronous(onError(this.#cause, this.#record));
      if (!isErrorPolicy(policy))
        throw invalidArgument('its result', "'stop', 'skip' or { deadLetterTopic }", policy);
      if (policy === 'stop') return this.fatal("onError returned 'stop'");
      if (policy === 'skip' || deadLetterTopics.includes(policy.deadLetterTopic)) return policy;
      return this.fatal(`add "${policy.deadLetterTopic}" to the option deadLetterTopics`);
    } catch (error) {
      return this.fatal(`onError failed too: ${errorMessageOf(error)}`);
    }
  }

  fatal(advice: string): RelevoError {
    const cause = this.#cause;
    const isSerialization = cause instanceof RelevoError && cause.code === 'SERIALIZATION_FAILED';
    const code = isSerialization ? 'SERIALIZATION_FAILED' : 'HANDLER_FAILED';
    const { step: call, topic, partition, offset } = this.#record;
    const isRead = topic !== undefined && partition !== undefined && offset !== undefined;
    const error = new RelevoError(code, `${this.description}; ${advice}`, { cause });
    return tagErrorWithHealthProblem(error, { call, ...(isRead && { topic, partition, offset }) });
  }
}
