import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import { originalJobPositionId } from '@relevo/client-core/work/job-copy';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import { shownJobState } from '@relevo/coordination/shares/share-types';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import { JOB_ID_HEADER } from '@relevo/domain/queue-headers';
import { summarizeQueue } from '@relevo/domain/queue-summary';
import type { ApiRecord, ValidatedHttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { QUEUE_ROUTES } from '@relevo/http-api/routes/queues';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { SingleJobLookup } from '@relevo/queues/names/job-calls';
import type { Caller } from '@relevo/services/core/caller';
import { forEachWithin } from '../../inspection/for-each-within.ts';
import { readRecordsAtOffsets } from '../../inspection/job-records.ts';
import { gapText, type ListedJob } from '../../inspection/queue-inspector.ts';
import { settingValuesAsText } from '../call.ts';
import type { HttpRequestContext, RouteHandlers, HttpApiServerDeps } from '../call.ts';
import { invalidRequestError, toProblemDetails } from '../problems.ts';
import { toApiRecord } from '../record-bodies.ts';
import { JOB_LOCK_TOKEN } from '../tokens.ts';

/**
 * Characters of a job's key or value that a preview shows. This is a multiple of 4, so that base64
 * stays valid when it is cut.
 */
const PREVIEW_LENGTH = 256;
const FINAL_STATES: readonly JobStatus['state'][] = ['accepted', 'failed', 'done'];
const POLLING: RetryPolicy = { initialMs: 5, maxMs: 500 };
const PREVIEWS = { ms: 5_000, concurrency: 8 };

type Job = HttpRouteOutput<'peekJobs'>['jobs'][number];
type Preview = NonNullable<Job['preview']>;

export function queueHttpRouteHandlers(
  deps: HttpApiServerDeps,
): RouteHandlers<typeof QUEUE_ROUTES> {
  const { jobTakes, jobCalls, jobRetries, queues, groupService, deadLetterCounts, queueInspector } =
    deps;
  const acknowledge = (
    { queue, token }: Readonly<Record<'queue' | 'token', string>>,
    { caller }: HttpRequestContext,
    action: JobAction,
  ): Promise<void> => jobTakes.acknowledge(caller, queue, JOB_LOCK_TOKEN.read(token), action);
  return {
    takeJobs: async (input, { caller, signal, reservation }) => {
      const jobs = await jobTakes.take(caller, {
        ...input,
        group: input.queue,
        signal,
        reservation,
      });
      return {
        jobs: jobs.map(({ record, lock, attempt, lockMs }) => ({
          token: JOB_LOCK_TOKEN.write(lock),
          attempt,
          lockMs,
          origin: originalJobPositionId({ ...record, topic: input.topic }),
          jobId: jobIdIn(record),
          ...toApiRecord(record, input),
        })),
        ...warned(jobTakes.warnings(input.queue)),
      };
    },
    extendJob: ({ progress, ...job }, call) =>
      acknowledge(job, call, { case: 'renew', value: { progress: bytesOf(progress) } }),
    acceptJob: ({ result, ...job }, call) =>
      acknowledge(job, call, { case: 'accept', value: { result: bytesOf(result) } }),
    acceptJobs: async ({ queue, tokens }, { caller }) => {
      const distinct = [...new Set(tokens)];
      const locks = distinct.map((token) => JOB_LOCK_TOKEN.read(token));
      const errors = await jobTakes.acceptAll(caller, queue, locks);
      return {
        refused: distinct.flatMap((token, at) =>
          errors[at] ? { token, ...toProblemDetails(errors[at], deps.logger) } : [],
        ),
      };
    },
    releaseJob: ({ error, delayMs, ...job }, call) =>
      acknowledge(job, call, { case: 'release', value: { error, delayMs } }),
    rejectJob: ({ reason, ...job }, call) =>
      acknowledge(job, call, { case: 'reject', value: { reason } }),
    postponeJob: ({ delayMs, ...job }, call) =>
      acknowledge(job, call, { case: 'postpone', value: { delayMs } }),
    getJob: async (input, { caller, signal }) => {
      const endMs = deps.clock.monotonicMs() + input.waitMs;
      for (let poll = 0; ; poll++) {
        const job = await jobCalls.job(caller, askedJob(input));
        const leftMs = endMs - deps.clock.monotonicMs();
        if (FINAL_STATES.includes(job.state) || leftMs < 1 || signal.aborted)
          return { ...jobToJson(job), partition: job.partition };
        await sleep(deps.timers, Math.min(leftMs, backoffMs(POLLING, poll, deps.random)));
      }
    },
    cancelJob: (input, { caller }) => jobCalls.cancel(caller, askedJob(input)),
    retryJob: async (input, { caller }) =>
      jobRetries.retry(caller, await jobCalls.locate(caller, askedJob(input))),
    listQueues: async (_, { caller }) => {
      const { groups, missingBrokers } = await groupService.list(caller);
      const listed = groups.filter(({ type }) => type === 'share');
      const names = listed.map(({ group }) => group);
      const [summaries, counts] = await Promise.all([
        queueInspector.summaries(caller, names),
        deadLetterCounts.of(caller, names),
      ]);
      return {
        queues: listed.map(({ group, state, memberCount }) => ({
          queue: group,
          state,
          ...(summaries.get(group) ?? summarizeQueue(undefined)),
          workers: memberCount,
          deadLetters: counts.get(group),
        })),
        missingBrokers,
      };
    },
    createQueue: ({ queue, topics, set }, { caller }) =>
      queues.create(caller, { group: queue, topics, set: settingValuesAsText(set) }),
    describeQueue: async ({ queue }, { caller }) => {
      const [{ members, partitions, ...described }, failed] = await Promise.all([
        queues.describe(caller, queue),
        queueInspector.failedCount(caller, queue),
      ]);
      return {
        ...described,
        ...summarizeQueue({ ...described, partitions, workers: members }),
        failed,
        deadLetters: (await deadLetterCounts.of(caller, [queue])).get(queue),
        workers: members.map((member) => ({ ...member, ...member.caller })),
        partitions: partitions.map((at) => ({
          ...at,
          unfinished: at.lag < 0 ? undefined : at.lag,
          stall: at.stall && { ...at.stall, key: at.stall.key && utf8Decode(at.stall.key) },
        })),
      };
    },
    peekJobs: async (input, { caller }) => {
      checkJobFilter(input);
      const gaps: string[] = [];
      const jobs = await queueInspector.jobs(caller, input, gaps);
      const previews = await readPreviews(deps, caller, input, input.preview ? jobs : [], gaps);
      return {
        jobs: jobs.map((job) => {
          const { topic, partition } = job;
          return { ...jobToJson(job), topic, partition, preview: previews.get(job) };
        }),
        ...(gaps.length > 0 && { gaps }),
      };
    },
    alterQueueSettings: async ({ queue, set, unset }, { caller }) => {
      await queues.checkExists(caller, 'alterSettings', queue);
      const settings = await queues.alter(caller, queue, () => ({
        set: settingValuesAsText(set),
        unset,
      }));
      return { settings, ...warned(settings.flatMap(({ warning }) => warning ?? [])) };
    },
    deleteQueue: ({ queue }, { caller, signal }) =>
      deps.groupChanges.deleteQueue(caller, queue, signal),
  };
}

function checkJobFilter(filter: ValidatedHttpRouteInput<'peekJobs'>): void {
  const { topic, partition, jobId, state, fromOffset } = filter;
  if (jobId !== undefined && (partition ?? state ?? fromOffset) !== undefined)
    throw invalidRequestError('with "jobId", leave out "partition", "state" and "fromOffset"');
  if (
    (topic ?? partition ?? fromOffset) !== undefined &&
    (topic === undefined || partition === undefined)
  )
    throw invalidRequestError('to list one partition, give both "topic" and "partition"');
}

/** Reads the records of as many jobs as time allows, and adds to `gaps` the partitions that fail. */
async function readPreviews(
  deps: HttpApiServerDeps,
  caller: Caller,
  { decode }: { readonly decode: boolean },
  jobs: readonly ListedJob[],
  gaps: string[],
): Promise<ReadonlyMap<ListedJob | undefined, Preview>> {
  const previews = new Map<ListedJob | undefined, Preview>();
  const places = Map.groupBy(jobs, ({ topic, partition }) => partitionName(topic, partition));
  await forEachWithin(
    [...places],
    { timers: deps.timers, ...PREVIEWS },
    async ([place, listed]) => {
      const { topic, partition } = defined(listed[0], 'the first job of a partition');
      const byOffset = new Map(listed.map((job) => [job.offset, job]));
      const offsets = [...byOffset.keys()].sort((a, b) => a - b);
      const options = { topic, decode, values: 'text' } as const;
      try {
        const { id: topicId } = await deps.pages.open(caller, topic);
        const records = readRecordsAtOffsets(deps, { topicId, partition }, offsets, (stored) =>
          deps.recordCodec.decode(caller, stored, options),
        );
        for await (const record of records) {
          const preview = { ...previewOf(toApiRecord(record, options)), jobId: jobIdIn(record) };
          previews.set(byOffset.get(record.offset), preview);
        }
      } catch (error) {
        gaps.push(gapText(place, error));
      }
    },
  );
  return previews;
}

function jobIdIn({ headers }: Pick<ConsumedRecord, 'headers'>): string | undefined {
  const bytes = headers.findLast(({ key }) => key === JOB_ID_HEADER)?.value;
  return bytes && utf8Decode(bytes);
}

function askedJob(input: ValidatedHttpRouteInput<'cancelJob'>): SingleJobLookup {
  const { queue: group, topic, partition, offset, jobId } = input;
  if (jobId !== undefined && (partition ?? offset) === undefined)
    return { group, topic, partition: 0, offset: -1, jobId };
  if (jobId === undefined && partition !== undefined && offset !== undefined)
    return { group, topic, partition, offset };
  throw invalidRequestError('name the job either by "jobId", or by "partition" and "offset"');
}

export const jobToJson = (
  job: JobStatus & { readonly offset: number },
): Omit<Job, 'topic' | 'partition'> => ({
  ...job,
  state: shownJobState(job),
  attempts: job.deliveryCount,
  holder: job.member,
  copyOffset: job.copy?.isCommitted ? job.copy.offset : undefined,
  progress: job.progress && utf8Decode(job.progress),
  result: job.result && utf8Decode(job.result),
});

function previewOf(record: ApiRecord): Preview {
  // The UTF-8 round trip forces a copy. In V8, a slice keeps the whole original string in memory.
  const cut = (text: unknown): string | null =>
    typeof text === 'string' ? utf8Decode(utf8Encode(text.slice(0, PREVIEW_LENGTH))) : null;
  const { headers: _, ...fields } = record;
  const [key, value] = [cut(record.key), cut(record.value)];
  const isCut = key !== record.key || value !== record.value;
  return { ...fields, key, value, isCut };
}

const warned = (warnings: string[]): { warnings?: string[] } =>
  warnings.length > 0 ? { warnings } : {};

const bytesOf = (text: string | undefined): Uint8Array | undefined =>
  text === undefined ? undefined : utf8Encode(text);
