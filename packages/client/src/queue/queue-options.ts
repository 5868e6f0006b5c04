/** Options of a worker, and their checks. */
import { DELAY_MAX_MS } from '@relevo/base/queue-headers';
import { WORKER_JOBS_MAX, WORKER_TOPICS_MAX } from '@relevo/client-core/work/held-job';
import type { ReadingOptions } from '../consumer/consumer-options.ts';
import type { RelevoError } from '../errors.ts';
import type { Isolation } from '../isolation.ts';
import {
  checkFunction,
  checkMethods,
  checkNames,
  flag,
  invalid,
  list,
  oneOf,
  text,
  wholeWithin,
} from '../options.ts';
import type { NamesOf } from '../options.ts';
import type { Job } from './job.ts';

/** These are stored in the cluster when the worker joins, and apply to all workers of the group. Omitted ones stay as they are. */
export interface QueueSettings {
  /** Where the queue starts in a partition that it has not read before. Default: earliest. */
  readonly from?: 'earliest' | 'latest';
  /** How often a job is delivered before it has failed, 1 to 1,000. Default: 5. */
  readonly attempts?: number;
  /** The delay after the first failed attempt, ms. It doubles with each further one. Default: 0. */
  readonly backoffMs?: number;
  /** The limit of that delay, ms. Default: 1 hour. */
  readonly backoffMaxMs?: number;
  /** Gets the jobs that are rejected or out of attempts (KIP-1191). It must exist. Default: none, so they are skipped. */
  readonly deadLetterTopic?: string;
  /** With `key`, jobs with the same key and partition are delivered one at a time, in order. Default: none. */
  readonly ordering?: 'none' | 'key';
  /** How long a worker holds a job without renewing it, 100 ms to 12 hours. Default: 30,000. */
  readonly lockMs?: number;
  /** With `read_committed`, jobs of open and aborted transactions are not delivered. Default for a new queue: read_committed. */
  readonly isolation?: Isolation;
  /** How long the result of a job can be read, ms. Default: 24 hours. */
  readonly resultRetentionMs?: number;
}

export interface QueueOptions<Key, Value>
  extends QueueSettings, Pick<ReadingOptions<Key, Value>, 'serializers' | 'key' | 'value'> {
  /** The name of the queue: a share group (KIP-932). No consumer group can have the same name. */
  readonly group: string;
  /** 1 to 100 topics, which must exist. */
  readonly topics: readonly string[];
  /** True: a topic is served only while the topics before it have no jobs. Default: false, so they take turns. */
  readonly prioritized?: boolean;
  /** How many jobs this worker works on at a time, 1 to 10,000. Default: 1. */
  readonly concurrency?: number;
  /**
   * The limit of jobs that are fetched ahead, 0 to 10,000. The worker only fetches what it expects to start within 80 ms. If
   * it is killed, these jobs lose an attempt too, so nothing is fetched ahead if the queue allows only one. Default: 500.
   */
  readonly prefetch?: number;
  /** Aborting it closes the worker. Its loop or `run` then fails with ABORTED. */
  readonly signal?: AbortSignal;
}

/** The job is accepted when the handler returns, and released when it throws, unless the handler has acknowledged it. */
export type JobHandler<Key, Value> = (job: Job<Key, Value>) => unknown;

export interface QueueRunOptions<Key, Value> {
  /**
   * Called with the outcome of each automatic accept. Without `error`, the job never comes again. With
   * `error.outcomeUnknown` it may; with any other error it was not accepted. Default: errors are logged.
   */
  readonly onAccepted?: (job: Job<Key, Value>, error: RelevoError | undefined) => void;
  /** Called when the handler has thrown. Default: the error is logged. */
  readonly onError?: (job: Job<Key, Value>, error: unknown) => void;
}

/** The checked options with defaults. */
export interface WorkerSettings {
  readonly group: string;
  readonly topics: readonly string[];
  readonly prioritized: boolean;
  readonly concurrency: number;
  readonly prefetch: number;
  /** By their names in the cluster. */
  readonly settings: ReadonlyMap<string, string>;
}

const NAMES: NamesOf<QueueOptions<never, never>> = {
  group: true,
  topics: true,
  prioritized: true,
  concurrency: true,
  prefetch: true,
  signal: true,
  serializers: true,
  key: true,
  value: true,
  from: true,
  attempts: true,
  backoffMs: true,
  backoffMaxMs: true,
  deadLetterTopic: true,
  ordering: true,
  lockMs: true,
  isolation: true,
  resultRetentionMs: true,
};
const LOCK_MAX_MS = 12 * 3_600_000;

/** Throws INVALID_ARGUMENT. */
export function workerSettings<Key, Value>(options: QueueOptions<Key, Value>): WorkerSettings {
  checkNames('queue', options, NAMES);
  checkMethods('signal', options.signal, ['addEventListener', 'removeEventListener']);
  const topics = [...new Set(list('topics', options.topics).map((name) => text('a topic', name)))];
  if (topics.length === 0 || topics.length > WORKER_TOPICS_MAX) {
    throw invalid('topics', `1 to ${WORKER_TOPICS_MAX} names`, topics);
  }
  return {
    group: text('group', options.group),
    topics,
    prioritized: flag('prioritized', options.prioritized ?? false),
    concurrency: wholeWithin('concurrency', options.concurrency ?? 1, 1, WORKER_JOBS_MAX),
    prefetch: wholeWithin('prefetch', options.prefetch ?? 500, 0, WORKER_JOBS_MAX),
    settings: clusterSettings(options),
  };
}

function clusterSettings(options: QueueSettings): ReadonlyMap<string, string> {
  const settings = new Map<string, string>();
  const add = <Name extends keyof QueueSettings>(
    name: Name,
    setting: string,
    check: (name: string, value: NonNullable<QueueSettings[Name]>) => string | number,
  ): void => {
    const value = options[name];
    if (value !== undefined) settings.set(setting, String(check(name, value)));
  };
  const between = (min: number, max: number) => (name: string, value: number) =>
    wholeWithin(name, value, min, max);
  const among =
    (...allowed: string[]) =>
    (name: string, value: string) =>
      oneOf(name, value, allowed);
  add('from', 'share.auto.offset.reset', among('earliest', 'latest'));
  add('attempts', 'share.delivery.count.limit', between(1, 1000));
  add('backoffMs', 'share.retry.backoff.ms', between(0, DELAY_MAX_MS));
  add('backoffMaxMs', 'share.retry.backoff.max.ms', between(0, DELAY_MAX_MS));
  add('deadLetterTopic', 'errors.deadletterqueue.topic.name', text);
  add('ordering', 'share.ordering', among('none', 'key'));
  add('lockMs', 'share.record.lock.duration.ms', between(100, LOCK_MAX_MS));
  add('isolation', 'share.isolation.level', among('read_uncommitted', 'read_committed'));
  add('resultRetentionMs', 'share.result.retention.ms', between(0, DELAY_MAX_MS));
  return settings;
}

export function checkRun<Key, Value>(
  handler: JobHandler<Key, Value>,
  options: QueueRunOptions<Key, Value>,
): void {
  if (typeof handler !== 'function') throw invalid('the handler', 'a function', handler);
  checkNames('call of run', options, { onAccepted: true, onError: true });
  checkFunction('onAccepted', options.onAccepted);
  checkFunction('onError', options.onError);
}
