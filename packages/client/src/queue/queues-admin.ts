/** `admin.queues`: manages queues, and looks up the status of their jobs. */
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { RedriveTargetTopicGuard } from '@relevo/client-core/work/redrive-target-topic-guard';
import { LISTABLE_JOB_STATES } from '@relevo/domain/queue-headers';
import { QueueAdminService as methods } from '@relevo/rpc/gen/client/queue-admin';
import type { GetJobRequest, QueueJobStatus } from '@relevo/rpc/gen/client/queue-admin';
import { SecurityService, checkRightsRequest } from '@relevo/rpc/gen/client/security';
import { RelevoError, olderBrokerError } from '@relevo/client-connection/errors';
import {
  checkFunction,
  checkOptionalObjectHasMethods,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import { sleepUnlessAborted } from '@relevo/client-connection/waiting';
import {
  checkAdminCallOptions,
  checkTopicConfigOption,
  topicConfigToMap,
} from '../admin-options.ts';
import type { AdminCallOptions } from '../admin-options.ts';
import { checkGroupId, checkOffsetReset } from '../groups-admin-options.ts';
import type { OffsetReset } from '../groups-admin-options.ts';
import { GroupsAdmin } from '../groups-admin.ts';
import type { GroupsAdminRpcCall, ListedGroups, ResetOffset } from '../groups-admin.ts';
import { checkedRecordId } from '../producer/prepared-record.ts';
import { bufferOf } from './job.ts';
import { JOB_READ_TIMEOUT_MS, withJobRecords } from './job-records.ts';
import type { RecordReadingDeps } from './job-records.ts';
import { withDeserializedResult } from './job-results.ts';
import { QUEUE_SETTING_NAMES, workerSettings } from './queue-options.ts';
import type { NewQueue } from './queue-options.ts';
import type {
  DescribedQueue,
  DescribedQueueSetting,
  FailedJobs,
  FailedJobsQuery,
  JobCancellation,
  JobName,
  JobReceipt,
  JobState,
  JobStatus,
  JobWait,
  PeekedJob,
  QueueChange,
  QueuePeek,
  QueueRedrive,
  RedrivenJobs,
  ResultLookup,
  ResultStatus,
  ResultWait,
  RetriedJob,
} from './queues-admin-types.ts';
import { redriveDeadLetters } from './redrive.ts';

const PEEK_MAX = 1_000;
const PAUSED = 'share.paused';
const FINAL_STATES: readonly JobState[] = [
  'accepted',
  'failed',
  'cancelled',
  'deleted',
  'done',
  'forgotten',
];
const STATES: readonly JobState[] = ['waiting', 'delayed', 'held', ...FINAL_STATES];
const POLLING: RetryPolicy = { initialMs: 5, maxMs: 500 };
/** The least time that one poll gets, even just before the deadline. */
const POLL_MIN_MS = 1_000;

export class QueuesAdmin {
  readonly #call: GroupsAdminRpcCall;
  readonly #deps: RecordReadingDeps;
  readonly #groups: GroupsAdmin;

  /** Created by `Admin`. */
  constructor(call: GroupsAdminRpcCall, deps: RecordReadingDeps) {
    this.#call = call;
    this.#deps = deps;
    this.#groups = new GroupsAdmin(call, {
      listGroups: methods.listQueues,
      deleteGroup: methods.deleteQueue,
      resetOffsets: methods.resetQueue,
    });
  }

  /**
   * Creates a queue before its first worker, so that its jobs are kept and can be cancelled. It is safe to repeat:
   * an existing queue gets the settings, and keeps its progress. Adding a topic rejects with NON_EMPTY_GROUP while it has workers.
   */
  async create(group: string, options: NewQueue): Promise<void> {
    checkAdminCallOptions('call of queues.create', options, {
      ...QUEUE_SETTING_NAMES,
      topics: true,
      set: true,
    });
    checkTopicConfigOption('set', options.set);
    const { set: given, timeoutMs: _, signal: __, ...queue } = options;
    const { topics, settings } = workerSettings({ ...queue, group });
    const set = new Map([...topicConfigToMap(given), ...settings]);
    const what = `creating queue "${checkGroupId(group)}"`;
    await this.#call(methods.createQueue, { group, topics, set }, what, options);
  }

  /** Lists the queues, sorted by name. */
  async list(options: AdminCallOptions = {}): Promise<ListedGroups> {
    checkAdminCallOptions('call of queues.list', options);
    return this.#groups.list([], options);
  }

  /** Returns a queue's workers, partitions and settings. Rejects with GROUP_ID_NOT_FOUND for an unknown queue. */
  async describe(group: string, options: AdminCallOptions = {}): Promise<DescribedQueue> {
    checkAdminCallOptions('call of queues.describe', options);
    const what = `describing queue "${checkGroupId(group)}"`;
    const { idleSinceMs: _, ...answer } = await this.#call(
      methods.describeQueue,
      { group },
      what,
      options,
    );
    const values = new Map(answer.settings.map(({ name, value }) => [name, value]));
    const topic = values.get('errors.deadletterqueue.topic.name');
    return {
      group,
      deadLetterTopic: topic === '' ? undefined : topic,
      ...answer,
      isPaused: answer.isPaused || values.get(PAUSED) === 'true',
      partitions: answer.partitions.map(({ stall, ...partition }) => ({
        ...partition,
        ...(stall && { stall: { ...stall, key: stall.key && bufferOf(stall.key) } }),
      })),
    };
  }

  /** Changes settings, and returns all of them. Rejects with INVALID_CONFIG, and with RESOURCE_NOT_FOUND for an unknown queue. */
  async alter({
    group,
    set,
    unset = [],
    mustExist = true,
    ...options
  }: QueueChange): Promise<readonly DescribedQueueSetting[]> {
    checkAdminCallOptions('call of queues.alter', options);
    checkTopicConfigOption('set', set);
    checkedBoolean('mustExist', mustExist);
    for (const name of checkedArray('unset', unset)) checkedString('a setting', name);
    const what = `changing the settings of queue "${checkGroupId(group)}"`;
    const request = { group, set: topicConfigToMap(set), unset, mustExist };
    const { settings } = await this.#call(methods.alterQueue, request, what, options);
    for (const { warning } of settings)
      if (warning) this.#deps.ports.logger.warn(warning, { group });
    return settings;
  }

  /** Workers get no more jobs, but finish those that they have. Rejects with RESOURCE_NOT_FOUND. */
  async pause(group: string, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of queues.pause', options);
    await this.alter({ ...options, group, set: { [PAUSED]: true } });
  }

  /** Lets a paused queue deliver jobs again. Rejects with RESOURCE_NOT_FOUND for an unknown queue. */
  async resume(group: string, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of queues.resume', options);
    await this.alter({ ...options, group, unset: [PAUSED] });
  }

  /**
   * Resets the queue's offsets, and clears its jobs' attempts, delays and results. Without
   * `execute`, it is a dry run. Rejects with NON_EMPTY_GROUP if the queue has workers, and with RESOURCE_NOT_FOUND if it is unknown.
   */
  async reset(options: OffsetReset): Promise<readonly ResetOffset[]> {
    checkOffsetReset(options);
    return this.#groups.reset(options, options);
  }

  /** Deletes the state and the settings of the queue. Its topics stay. Rejects with NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND. */
  async delete(group: string, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of queues.delete', options);
    await this.#groups.delete(checkGroupId(group), options);
  }

  /** Returns a job's state, progress, and its result as the serializer `result` reads it. */
  job<Result>(
    group: string,
    receipt: JobReceipt | JobName,
    options: ResultLookup<Result>,
  ): Promise<ResultStatus<Result>>;
  /**
   * Returns a job's state, progress and result. `receipt` is what `producer.send` returned for the job, or `{ topic, jobId }`.
   * After a retry or a redrive, the status and its `offset` are those of the job's newest copy.
   */
  job(group: string, receipt: JobReceipt | JobName, options?: AdminCallOptions): Promise<JobStatus>;
  async job(
    group: string,
    receipt: JobReceipt | JobName,
    options: Partial<ResultLookup<unknown>> = {},
  ): Promise<ResultStatus<unknown>> {
    checkAdminCallOptions('call of queues.job', options, { result: true });
    checkOptionalObjectHasMethods('result', options.result, ['deserialize']);
    const { asked, label } = askedJob(receipt);
    const what = `looking up ${label} in queue "${checkGroupId(group)}"`;
    const request = { group, ...asked };
    const status = await this.#call(methods.getJob, request, what, options);
    return withDeserializedResult(statusOf(asked.topic, asked.partition, status), options.result);
  }

  /**
   * Cancels a job: a waiting or delayed one never runs, and a running one gets its `signal`. It is
   * safe to repeat. Rejects with OFFSET_OUT_OF_RANGE if the topic has no such job yet, and with
   * RESOURCE_NOT_FOUND if no queue of that name reads the topic.
   */
  async cancel(
    group: string,
    receipt: JobReceipt | JobName,
    options: AdminCallOptions = {},
  ): Promise<JobCancellation> {
    checkAdminCallOptions('call of queues.cancel', options);
    const { asked, label } = askedJob(receipt);
    const what = `cancelling ${label} in queue "${checkGroupId(group)}"`;
    // The call names the job's place too, or its repeat could cancel a newer job with that name.
    const { partition, offset } = asked.jobId ? await this.job(group, receipt, options) : asked;
    const request = { group, ...asked, partition, offset };
    const { outcome } = await this.#call(methods.cancelJob, request, what, options);
    return { outcome: outcome === 'cancelled' || outcome === 'running' ? outcome : 'finished' };
  }

  /**
   * Runs a failed job again, as a copy in its partition. A job gets only one copy, so the call is safe
   * to repeat; if the copy fails too, retry that. A name means the newest copy. Rejects with INVALID_RECORD_STATE if the job has not
   * failed, and with RESOURCE_NOT_FOUND if its record is gone.
   */
  async retry(
    group: string,
    receipt: JobReceipt | JobName,
    options: AdminCallOptions = {},
  ): Promise<RetriedJob> {
    checkAdminCallOptions('call of queues.retry', options);
    const { asked, label } = askedJob(receipt);
    const what = `retrying ${label} in queue "${checkGroupId(group)}"`;
    const { topic, partition, offset } = asked.jobId
      ? await this.job(group, receipt, options)
      : asked;
    const request = { group, topic, partition, offset, jobId: undefined };
    const copy = await this.#call(methods.retryJob, request, what, options);
    return { topic, ...copy };
  }

  /** Lists the jobs that were rejected or ran out of attempts and have no copy yet, and then those that were deleted unfinished. */
  async failed(
    group: string,
    { limit = 100, skip = 0, ...options }: FailedJobsQuery = {},
  ): Promise<FailedJobs> {
    checkAdminCallOptions('call of queues.failed', options);
    checkedInteger('limit', limit, 1, 1000);
    checkedInteger('skip', skip, 0, 2 ** 31 - 1);
    const what = `listing the failed jobs of queue "${checkGroupId(group)}"`;
    const request = { group, limit, skip };
    const { jobs, total } = await this.#call(methods.listFailedJobs, request, what, options);
    return {
      jobs: jobs.map(({ isDeleted, ...job }) => ({
        ...job,
        state: isDeleted ? 'deleted' : 'failed',
      })),
      total,
    };
  }

  /** Waits until the job is finished, and reads its result with the serializer `result`. */
  waitForJob<Result>(
    group: string,
    receipt: JobReceipt | JobName,
    options: ResultWait<Result>,
  ): Promise<ResultStatus<Result>>;
  /** Polls until the job is finished, in any way: check its `state`. Rejects with TIMED_OUT; the job stays in the queue then. */
  waitForJob(group: string, receipt: JobReceipt | JobName, options?: JobWait): Promise<JobStatus>;
  async waitForJob(
    group: string,
    receipt: JobReceipt | JobName,
    { onChange, ...options }: JobWait = {},
  ): Promise<JobStatus> {
    checkAdminCallOptions('call of queues.waitForJob', options, { result: true });
    checkFunction('onChange', onChange);
    const { clock, timers, random } = this.#deps.ports;
    const { timeoutMs = JOB_READ_TIMEOUT_MS, signal } = options;
    const startMs = clock.monotonicMs();
    const leftMs = (): number => timeoutMs - (clock.monotonicMs() - startMs);
    let seen = '';
    for (let poll = 0; ; poll++) {
      const status = await this.job(group, receipt, {
        ...options,
        timeoutMs: Math.max(POLL_MIN_MS, leftMs()),
      });
      const { topic, partition, offset, state, attempts, progress } = status;
      const summary = `${state} ${attempts} ${progress?.toString('base64')}`;
      if (summary !== seen) onChange?.(status);
      seen = summary;
      if (FINAL_STATES.includes(state)) return status;
      const waitMs = Math.min(leftMs(), backoffMs(POLLING, poll, random));
      if (waitMs < 1) {
        const message = `job ${offset} of ${topic}-${partition} is still ${state} after ${timeoutMs} ms; wait longer, or check that queue "${group}" has workers`;
        throw new RelevoError('TIMED_OUT', message);
      }
      await sleepUnlessAborted(timers, waitMs, signal);
    }
  }

  /**
   * Lists the unfinished jobs, or those in one `state`, with their records, in the order of topic,
   * partition and offset. Nothing is locked, and no attempt is counted.
   */
  async peek(
    group: string,
    { topic: only, state, after, limit = 10, ...options }: QueuePeek = {},
  ): Promise<readonly PeekedJob[]> {
    checkAdminCallOptions('call of queues.peek', options);
    checkedInteger('limit', limit, 1, 1000);
    if (only !== undefined) checkedString('topic', only);
    if (state !== undefined) checkedChoice('state', state, LISTABLE_JOB_STATES);
    if (after !== undefined && askedJob(after).asked.jobId !== undefined)
      throw invalidArgument('after', 'a job with { topic, partition, offset }', after);
    const { partitions, settings } = await this.describe(group, options);
    if (only !== undefined && partitions.every(({ topic }) => topic !== only)) {
      const message = `queue "${group}" has never read the topic "${only}"; describe the queue to see its topics`;
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
    const isCommitted = settings.some(
      ({ name, value }) => name === 'share.isolation.level' && value === 'read_committed',
    );
    const reading = {
      ...options,
      isolation: isCommitted ? 'read_committed' : 'read_uncommitted',
    } as const;
    const peeked: PeekedJob[] = [];
    const isOfFinished = state !== undefined && FINAL_STATES.includes(state);
    for (const { topic, partition, lag } of partitions) {
      if ((lag === 0 && !isOfFinished) || topic !== (only ?? topic)) continue;
      let fromOffset = after === undefined ? 0 : firstOffsetAfter(after, topic, partition);
      // Some offsets have no record, such as those of aborted transactions, so one call may not fill the list.
      for (
        let wanted = limit - peeked.length;
        fromOffset !== undefined && peeked.length < limit;
        wanted = PEEK_MAX
      ) {
        const request = { group, topic, partition, state: state ?? '', fromOffset, limit: wanted };
        const { jobs, canSelect } = await this.#call(
          methods.peekJobs,
          request,
          `peeking at queue "${group}"`,
          options,
        );
        if (!canSelect) throw olderBrokerError(`peeking at queue "${group}"`);
        const statuses = jobs.map((job) => statusOf(topic, partition, job));
        const { found, endOffset } = await withJobRecords(this.#deps, statuses, reading);
        peeked.push(...found.slice(0, limit - peeked.length));
        const last = jobs[wanted - 1];
        fromOffset = last && last.offset < endOffset ? last.offset + 1 : undefined;
      }
    }
    return peeked;
  }

  /**
   * Writes the queue's dead letters back to their topics, as new jobs. The next call continues after them. It uses
   * transactions, so a read_committed queue gets each job once, even if a call is interrupted. Rejects with PRODUCER_FENCED
   * if another redrive of the queue starts meanwhile.
   */
  async redrive(group: string, wanted: QueueRedrive = {}): Promise<RedrivenJobs> {
    const {
      deadLetterTopic: given,
      limit = Number.MAX_SAFE_INTEGER,
      dryRun = false,
      to = [],
      ...options
    } = wanted;
    checkAdminCallOptions('call of queues.redrive', options);
    checkedInteger('limit', limit, 1, Number.MAX_SAFE_INTEGER);
    checkedBoolean('dryRun', dryRun);
    for (const name of checkedArray('to', to)) checkedString('a topic', name);
    const queue = await this.describe(group, options);
    const topic = given ?? queue.deadLetterTopic;
    if (topic === undefined) {
      const message = `queue "${group}" has no dead-letter topic; if it had one before, name that topic`;
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
    const allowed = [...queue.partitions.map((one) => one.topic), ...to];
    const targets = new RedriveTargetTopicGuard(
      (await this.#enforcesAcls(options)) ? allowed : 'all',
    );
    return redriveDeadLetters(
      { group, topic, targets, limit, dryRun, options },
      { ...this.#deps, call: this.#call },
    );
  }

  async #enforcesAcls(options: AdminCallOptions): Promise<boolean> {
    const what = 'asking whether ACLs are enforced';
    const request = checkRightsRequest({});
    const { mode } = await this.#call(SecurityService.checkRights, request, what, options);
    return mode === 'enforce';
  }
}

/** Returns the offset at which a list continues in this partition, or undefined if the list has passed the partition. */
function firstOffsetAfter(last: JobReceipt, topic: string, partition: number): number | undefined {
  if (topic !== last.topic) return topic > last.topic ? 0 : undefined;
  if (partition !== last.partition) return partition > last.partition ? 0 : undefined;
  return last.offset + 1;
}

/** Returns the fields of a request about one job, and words for it. A delivered job has both forms, and means itself. */
function askedJob(job: JobReceipt | JobName): {
  asked: Omit<GetJobRequest, 'group'>;
  label: string;
} {
  if (typeof job !== 'object' || job === null) {
    const forms = 'an object with { topic, partition, offset } or { topic, jobId }';
    throw invalidArgument('the receipt', forms, job);
  }
  const topic = checkedString('the topic of the receipt', job.topic);
  if (isName(job)) {
    const jobId = checkedRecordId('jobId', job.jobId);
    const asked = { topic, partition: 0, offset: -1, jobId };
    return { asked, label: `job ${JSON.stringify(jobId)} of ${topic}` };
  }
  const partition = checkedInteger('the partition of the receipt', job.partition, 0, 2 ** 31 - 1);
  const offset = checkedInteger(
    'the offset of the receipt',
    job.offset,
    0,
    Number.MAX_SAFE_INTEGER,
  );
  const asked = { topic, partition, offset, jobId: undefined };
  return { asked, label: `job ${offset} of ${topic}-${partition}` };
}

const isName = (job: JobReceipt | JobName): job is JobName => 'jobId' in job && !('offset' in job);

const statusOf = (
  topic: string,
  partition: number,
  { isCancelled, isDeleted, ...status }: QueueJobStatus,
): JobStatus => ({
  topic,
  ...status,
  partition: status.partition ?? partition,
  state: isCancelled
    ? 'cancelled'
    : isDeleted
      ? 'deleted'
      : (STATES.find((state) => state === status.state) ?? 'unknown'),
  progress: bufferOf(status.progress),
  result: bufferOf(status.result),
});
