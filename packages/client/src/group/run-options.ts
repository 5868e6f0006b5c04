/** Options of `run`, and their checks. */
import { HANDLER_RETRY } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkOptionNames,
  invalidArgument,
  checkedChoice,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import { checkDeadLetterTopicNotConsumed } from '../consumer/consumer-options.ts';
import { HANDLING_OPTION_NAMES, checkHandlingOptions } from '../handlers/handling-options.ts';
import type {
  HandlerContext,
  HandlingOptions,
  HandlerOrdering,
  RetryOptions,
} from '../handlers/handling-options.ts';

/** The options of `run` for group consumers and processors, apart from the handler. */
export interface GroupHandlingOptions extends HandlingOptions {
  /**
   * The approximate memory limit, over all partitions, for records that are read ahead. That
   * happens to fill batches, or to process other keys while one record fails or hangs. Each record
   * counts as its size plus its outputs plus 512 bytes. Up to 4 GiB. Default: 64 MiB.
   */
  readonly aheadBytes?: number;
}

export interface RecordRunOptions<Key, Value> extends GroupHandlingOptions {
  /** Called for each record. The record is processed when this has finished, also if it is async. */
  readonly handler: (record: ConsumedRecord<Key, Value>, context: HandlerContext) => unknown;
}

export interface BatchRunOptions<Key, Value> extends GroupHandlingOptions {
  /** Called with several records of one partition, or with the same key. They are retried, and dead-lettered, together. */
  readonly batchHandler: (
    records: readonly ConsumedRecord<Key, Value>[],
    context: HandlerContext,
  ) => unknown;
  /** The most records per `batchHandler` call, 1 to 10,000. It does not wait for a full batch. Default: 100. */
  readonly batchRecords?: number;
}

export type RunOptions<Key, Value> = RecordRunOptions<Key, Value> | BatchRunOptions<Key, Value>;

export interface ConsumerRunSettings<Key, Value> {
  readonly concurrency: number;
  readonly by: HandlerOrdering;
  readonly timeoutMs: number | undefined;
  readonly aheadBytes: number;
  readonly attempts: number;
  readonly backoff: RetryPolicy;
  readonly deadLetterTopic: string | undefined;
  readonly batchRecords: number;
  readonly handle: (
    records: readonly ConsumedRecord<Key, Value>[],
    context: HandlerContext,
  ) => unknown;
}

export const BATCH_RECORDS_MAX = 10_000;
const HOUR_MS = 3_600_000;
const MIB = 1024 * 1024;
export const GROUP_HANDLING_OPTION_NAMES: OptionNames<GroupHandlingOptions> = {
  ...HANDLING_OPTION_NAMES,
  aheadBytes: true,
};
const NAMES: OptionNames<RecordRunOptions<never, never> & BatchRunOptions<never, never>> = {
  handler: true,
  batchHandler: true,
  batchRecords: true,
  ...GROUP_HANDLING_OPTION_NAMES,
};

/** Validates the `retry` option and fills in defaults. Throws INVALID_ARGUMENT. */
export function retrySettings(
  retry: RetryOptions,
): Pick<ConsumerRunSettings<never, never>, 'attempts' | 'backoff'> {
  checkHandlingOptions({ retry });
  const { attempts = HANDLER_RETRY.attempts, initialMs = HANDLER_RETRY.initialMs } = retry;
  const { maxMs = Math.max(initialMs, HANDLER_RETRY.maxMs), jitter = HANDLER_RETRY.jitter } = retry;
  return {
    attempts: checkedInteger('retry.attempts', attempts, 1, 1_000_000),
    backoff: {
      initialMs: checkedInteger('retry.initialMs', initialMs, 0, HOUR_MS),
      maxMs: checkedInteger('retry.maxMs', maxMs, 0, HOUR_MS),
      jitter,
    },
  };
}

/** Validates the options of `consumer.run` and fills in defaults. Throws INVALID_ARGUMENT. */
export function consumerRunSettings<Key, Value>(
  options: RunOptions<Key, Value>,
  reads: (topic: string) => boolean,
): ConsumerRunSettings<Key, Value> {
  checkOptionNames('run', options, NAMES);
  checkHandlingOptions(options);
  const { concurrency = 1, by = 'partition', retry = {}, deadLetterTopic } = options;
  if (deadLetterTopic !== undefined) checkDeadLetterTopicNotConsumed(deadLetterTopic, reads);
  return {
    concurrency,
    timeoutMs: options.timeoutMs,
    aheadBytes: checkedInteger('aheadBytes', options.aheadBytes ?? 64 * MIB, 1, 4096 * MIB),
    by: checkedChoice('by', by, ['partition', 'key', 'none']),
    ...retrySettings(retry),
    deadLetterTopic,
    ...handlingOf(options),
  };
}

function handlingOf<Key, Value>(
  options: RunOptions<Key, Value>,
): Pick<ConsumerRunSettings<Key, Value>, 'handle' | 'batchRecords'> {
  if ('batchHandler' in options) {
    if ('handler' in options) {
      throw new RelevoError('INVALID_ARGUMENT', 'use either handler or batchHandler');
    }
    const { batchHandler, batchRecords = 100 } = options;
    if (typeof batchHandler !== 'function') {
      throw invalidArgument('batchHandler', 'a function', batchHandler);
    }
    return {
      handle: batchHandler,
      batchRecords: checkedInteger('batchRecords', batchRecords, 1, BATCH_RECORDS_MAX),
    };
  }
  const { handler } = options;
  if (typeof handler !== 'function') throw invalidArgument('handler', 'a function', handler);
  if ('batchRecords' in options) {
    throw new RelevoError('INVALID_ARGUMENT', 'batchRecords needs a batchHandler');
  }
  return {
    batchRecords: 1,
    handle: ([record], context) => (record === undefined ? undefined : handler(record, context)),
  };
}
