/** Options of a worker, and their checks. */
import { WORKER_JOBS_MAX, WORKER_TOPICS_MAX } from '@relevo/client-core/work/held-job';
import { JOB_DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import type { RelevoError } from '@relevo/client-connection/errors';
import {
  DAY_MS,
  checkFunction,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { AdminCallOptions, TopicConfig } from '../admin-options.ts';
import type { ReadingOptions } from '../consumer/consumer-options.ts';
import { HANDLING_OPTION_NAMES, checkHandlingOptions } from '../handlers/handling-options.ts';
import type { HandlerContext, HandlingOptions } from '../handlers/handling-options.ts';
import type { Isolation } from '../isolation.ts';
import type { Serializer } from '../serializers.ts';
import type { Job } from './job.ts';

/** Settings for all workers of a queue, stored in the cluster when a worker joins. Omitted ones stay as they are. */
export interface QueueSettings extends Pick<HandlingOptions, 'by' | 'retry' | 'deadLetterTopic'> {
  /** Where the queue starts in a partition that it has not read before. Default: earliest. */
  readonly from?: 'earliest' | 'latest';
  /** How long a worker holds a job without renewing it, 100 ms to 12 hours. Default: 30,000. */
  readonly lockMs?: number;
  /** With `read_committed`, jobs of open and aborted transactions are not delivered. Default for a new queue: read_committed. */
  readonly isolation?: Isolation;
  /** How long the result of a job can be read, ms. Default: 24 hours. */
  readonly resultRetentionMs?: number;
  /**
   * All workers together start `max` jobs per `perMs` (1 ms to 1 day), evenly spaced. Retries count
   * too. `max: 0` removes the limit. Default: no limit.
   */
  readonly rateLimit?: { readonly max: number; readonly perMs: number };
}

/** The options of `admin.queues.create`. */
export interface NewQueue extends QueueSettings, AdminCallOptions {
  /** 1 to 100 topics, which must exist. */
  readonly topics: readonly string[];
  /** Further settings by Kafka's names, for example `share.paused`. */
  readonly set?: TopicConfig;
}

export interface QueueOptions<Key, Value>
  extends QueueSettings, Pick<ReadingOptions<Key, Value>, 'serializers' | 'key' | 'value'> {
  /** The name of the queue: a share group (KIP-932). No consumer group can have the same name. */
  readonly group: string;
  /** 1 to 100 topics, which must exist. */
  readonly topics: readonly string[];
  /** True: a topic is served only while the topics before it have no jobs. Default: false, so they take turns. */
  readonly prioritized?: boolean;
  /** How many jobs a for-await loop may hold without acknowledging them, 1 to 10,000. Default: 1. */
  readonly concurrency?: number;
  /**
   * The most jobs to prefetch, 0 to 10,000. The worker takes only what it expects to start within
   * 80 ms. If it is killed, each prefetched job uses up an attempt. So prefetching is off if the
   * queue allows only one attempt per job. Default: 500.
   */
  readonly prefetch?: number;
  /** Aborting this signal closes the worker. Its for-await loop or `run` then fails with ABORTED. */
  readonly signal?: AbortSignal;
}

export interface QueueRunOptions<Key, Value> {
  /** Called once for each job that this worker has accepted, when the cluster has confirmed that. `result` is what was stored. It is not awaited. */
  readonly onCompleted?: (job: Job<Key, Value>, result: unknown) => unknown;
  /**
   * Called once for each job that has failed for good at this worker, when the cluster has confirmed that. A job that cannot
   * be deserialized has no `key` and `value`. It is not awaited.
   */
  readonly onFailed?: (job: Job<Key | undefined, Value | undefined>, error: Error) => unknown;
  /**
   * Called once the worker has tried to accept a job whose handler succeeded. `error` means that
   * the accept failed or, with `error.outcomeUnknown`, may have failed. Default: errors are logged.
   */
  readonly onAccepted?: (job: Job<Key, Value>, error: RelevoError | undefined) => void;
  /** Called when the handler has thrown. Default: the error is logged. */
  readonly onError?: (job: Job<Key, Value>, error: unknown) => void;
}

export interface JobRunOptions<Key, Value> extends HandlingOptions, QueueRunOptions<Key, Value> {
  /** Called for each job. The job is accepted when this has finished, unless the handler has acknowledged it. */
  readonly handler: (job: Job<Key, Value>, context: HandlerContext) => unknown;
}

/** The options of `run` for a handler whose return value is stored. */
export interface ResultRunOptions<Key, Value, Result> extends Omit<
  JobRunOptions<Key, Value>,
  'handler' | 'onCompleted'
> {
  /** The serializer for results, which can have up to 16 KiB. A job whose result cannot be stored fails without a retry. */
  readonly result: Serializer<Result, unknown>;
  /** Called for each job. What it returns is stored, and `admin.queues.waitForJob` reads it with the same serializer. */
  readonly handler: (
    job: Job<Key, Value>,
    context: HandlerContext,
  ) => NoInfer<Result> | void | PromiseLike<NoInfer<Result> | void>;
  /** As without a serializer, but `result` has its type. */
  readonly onCompleted?: (job: Job<Key, Value>, result: NoInfer<Result> | undefined) => unknown;
}

/** The options of `run`, with or without a serializer for results. */
export type AnyJobRunOptions<Key, Value> = JobRunOptions<Key, Value> & {
  readonly result?: Serializer<unknown, unknown>;
};

/** The checked options with defaults. */
export interface QueueWorkerSettings {
  readonly group: string;
  readonly topics: readonly string[];
  readonly prioritized: boolean;
  readonly concurrency: number;
  readonly prefetch: number;
  /** The queue settings to store, by their names in the cluster, such as `share.delivery.count.limit`. */
  readonly settings: ReadonlyMap<string, string>;
  /** The name of the option for each queue setting that has one. */
  readonly optionNames: ReadonlyMap<string, string>;
}

export const QUEUE_SETTING_NAMES: OptionNames<QueueSettings> = {
  from: true,
  by: true,
  retry: true,
  deadLetterTopic: true,
  lockMs: true,
  isolation: true,
  resultRetentionMs: true,
  rateLimit: true,
};
const NAMES: OptionNames<QueueOptions<never, never>> = {
  group: true,
  topics: true,
  prioritized: true,
  concurrency: true,
  prefetch: true,
  signal: true,
  serializers: true,
  key: true,
  value: true,
  ...QUEUE_SETTING_NAMES,
};
const CALLBACK_NAMES: OptionNames<QueueRunOptions<never, never>> = {
  onCompleted: true,
  onFailed: true,
  onAccepted: true,
  onError: true,
};
const LOCK_MAX_MS = 12 * 3_600_000;

/** Validates a queue worker's options and fills in defaults. Throws INVALID_ARGUMENT. */
export function workerSettings<Key, Value>(options: QueueOptions<Key, Value>): QueueWorkerSettings {
  checkOptionNames('queue', options, NAMES);
  checkOptionalObjectHasMethods('signal', options.signal, [
    'addEventListener',
    'removeEventListener',
  ]);
  const topics = [
    ...new Set(
      checkedArray('topics', options.topics).map((name) => checkedString('a topic', name)),
    ),
  ];
  if (topics.length === 0 || topics.length > WORKER_TOPICS_MAX) {
    throw invalidArgument('topics', `1 to ${WORKER_TOPICS_MAX} names`, topics);
  }
  return {
    group: checkedString('group', options.group),
    topics,
    prioritized: checkedBoolean('prioritized', options.prioritized ?? false),
    concurrency: checkedInteger('concurrency', options.concurrency ?? 1, 1, WORKER_JOBS_MAX),
    prefetch: checkedInteger('prefetch', options.prefetch ?? 500, 0, WORKER_JOBS_MAX),
    ...clusterSettings(options),
  };
}

function clusterSettings(
  options: QueueSettings,
): Pick<QueueWorkerSettings, 'settings' | 'optionNames'> {
  const optionNames = new Map<string, string>();
  const settings = new Map<string, string>();
  checkHandlingOptions(options);
  const { attempts, initialMs, maxMs, jitter } = options.retry ?? {};
  const { rateLimit } = options;
  if (rateLimit !== undefined) {
    checkOptionNames('rate limit', rateLimit, { max: true, perMs: true });
    if (rateLimit.max === undefined || rateLimit.perMs === undefined)
      throw invalidArgument('rateLimit', 'an object with max and perMs', rateLimit);
  }
  const values = {
    ...options,
    'retry.attempts': attempts,
    'retry.initialMs': initialMs,
    'retry.maxMs': maxMs,
    'retry.jitter': jitter,
    'rateLimit.max': rateLimit?.max,
    'rateLimit.perMs': rateLimit?.perMs,
  };
  const add = <Name extends keyof typeof values>(
    name: Name,
    setting: string,
    check: (name: string, value: NonNullable<(typeof values)[Name]>) => string | number,
  ): void => {
    optionNames.set(setting, name);
    const value = values[name];
    if (value !== undefined) settings.set(setting, String(check(name, value)));
  };
  const between = (min: number, max: number) => (name: string, value: number) =>
    checkedInteger(name, value, min, max);
  const among =
    (...allowed: string[]) =>
    (name: string, value: string) =>
      checkedChoice(name, value, allowed);
  add('from', 'share.auto.offset.reset', among('earliest', 'latest'));
  add('retry.attempts', 'share.delivery.count.limit', between(1, 1000));
  add('retry.initialMs', 'share.retry.backoff.ms', between(0, JOB_DELAY_MAX_MS));
  add('retry.maxMs', 'share.retry.backoff.max.ms', between(0, JOB_DELAY_MAX_MS));
  add('retry.jitter', 'share.retry.backoff.jitter', (_, part) => part);
  add('deadLetterTopic', 'errors.deadletterqueue.topic.name', checkedString);
  add('by', 'share.ordering', among('none', 'key'));
  add('lockMs', 'share.record.lock.duration.ms', between(100, LOCK_MAX_MS));
  add('isolation', 'share.isolation.level', among('read_uncommitted', 'read_committed'));
  add('resultRetentionMs', 'share.result.retention.ms', between(0, JOB_DELAY_MAX_MS));
  add('rateLimit.max', 'share.rate.limit.max', between(0, 1_000_000_000));
  add('rateLimit.perMs', 'share.rate.limit.per.ms', between(1, DAY_MS));
  return { settings, optionNames };
}

/** Validates the options of `run`. Throws INVALID_ARGUMENT. */
export function checkJobRunOptions<Key, Value>(options: AnyJobRunOptions<Key, Value>): void {
  if (typeof options === 'function')
    throw invalidArgument('the argument of run', 'an object: run({ handler })', options);
  if (typeof options === 'object')
    checkOptionNames("worker's run", options, {
      handler: true,
      result: true,
      ...HANDLING_OPTION_NAMES,
      ...CALLBACK_NAMES,
    });
  if (typeof options?.handler !== 'function')
    throw invalidArgument('the handler', 'a function', options?.handler ?? options);
  checkOptionalObjectHasMethods('result', options.result, ['serialize']);
  checkFunction('onCompleted', options.onCompleted);
  checkFunction('onFailed', options.onFailed);
  checkFunction('onAccepted', options.onAccepted);
  checkFunction('onError', options.onError);
}

/** Adds the options of `run`, which take precedence. Throws INVALID_ARGUMENT. */
export const workerSettingsWithRunOptions = (
  worker: QueueWorkerSettings,
  run: HandlingOptions,
): QueueWorkerSettings => ({
  ...worker,
  concurrency: run.concurrency ?? worker.concurrency,
  settings: new Map([...worker.settings, ...clusterSettings(run).settings]),
});
