/** What happens to records whose key or value cannot be deserialized. */
import type { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PendingCallLabel } from '../health/hanging-call-tracker.ts';
import type { AccumulatorDeps } from '../producer/accumulator.ts';
import {
  DEAD_LETTER_HEALTH_CHECK_LABEL,
  DeadLetterWriter,
  warnIfNoDeadLetterTopic,
} from './dead-letters.ts';
import type { DeadLetter } from './dead-letters.ts';

/** A record that could not be deserialized, as it is in the log. */
export interface InvalidRecord extends TopicPartition {
  readonly offset: number;
  /** Ms since 1970 UTC. */
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
  /** Has the code SERIALIZATION_FAILED. */
  readonly error: RelevoError;
}

/** What to do with a record that cannot be deserialized: fail, call a function and skip it, or dead-letter it. */
export type InvalidRecordPolicy =
  | 'error'
  | ((record: InvalidRecord) => unknown)
  | { readonly deadLetterTopic: string };

export class InvalidRecordHandler {
  #policy: InvalidRecordPolicy;
  readonly #handling: DeadLetter['handling'];
  readonly #deadLetters: DeadLetterWriter;

  constructor(
    {
      onInvalidRecord: policy,
      group,
    }: { readonly onInvalidRecord: InvalidRecordPolicy; readonly group: string },
    deps: AccumulatorDeps,
  ) {
    this.#policy = policy;
    this.#handling = group === '' ? undefined : { group, attempts: 0 };
    this.#deadLetters = new DeadLetterWriter(deps);
    if (typeof policy === 'object') warnIfNoDeadLetterTopic(policy.deadLetterTopic, deps);
  }

  /** What a promise from `applyPolicy` waits for. */
  get call(): PendingCallLabel {
    return typeof this.#policy === 'object'
      ? DEAD_LETTER_HEALTH_CHECK_LABEL
      : { call: 'onInvalidRecord' };
  }

  deadLetterTo(deadLetterTopic: string): void {
    this.#policy = { deadLetterTopic };
  }

  /**
   * Applies the policy to an invalid record. Returns undefined if it can be skipped now, or a
   * promise if it can be skipped later. Throws if it must not be skipped.
   */
  applyPolicy(record: InvalidRecord): Promise<void> | undefined {
    const policy = this.#policy;
    if (policy === 'error') throw record.error;
    if (typeof policy === 'object') {
      const letter = { ...record, error: record.error.message, handling: this.#handling };
      return this.#deadLetters.write(letter, policy.deadLetterTopic);
    }
    try {
      const result = policy(record);
      return isThenable(result) ? finished(result, record) : undefined;
    } catch (error) {
      throw notHandled(record, error);
    }
  }

  close(): void {
    this.#deadLetters.close();
  }
}

const isThenable = (result: unknown): result is PromiseLike<unknown> =>
  typeof result === 'object' &&
  result !== null &&
  'then' in result &&
  typeof result.then === 'function';

async function finished(result: PromiseLike<unknown>, record: InvalidRecord): Promise<void> {
  try {
    await result;
  } catch (error) {
    throw notHandled(record, error);
  }
}

function notHandled({ topic, partition, offset }: InvalidRecord, cause: unknown): RelevoError {
  if (cause instanceof RelevoError) return cause;
  const what = `${topic}-${partition} at offset ${offset}: the record is invalid, and onInvalidRecord failed`;
  return new RelevoError('SERIALIZATION_FAILED', `${what}: ${errorMessageOf(cause)}`, { cause });
}
