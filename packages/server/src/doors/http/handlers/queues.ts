import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import type { Output } from '@relevo/http-api/api';
import type { QUEUE_ROUTES } from '@relevo/http-api/routes/queues';
import { settingsIn } from '../call.ts';
import type { Call, Handlers, HttpDoorDeps } from '../call.ts';
import { shown } from '../record-bodies.ts';
import { JOB_TOKEN } from '../tokens.ts';

export function queueHandlers({
  jobTakes,
  queues,
  groupService,
}: HttpDoorDeps): Handlers<typeof QUEUE_ROUTES> {
  const acknowledge = (
    { queue, token }: Readonly<Record<'queue' | 'token', string>>,
    { caller }: Call,
    action: JobAction,
  ): Promise<void> => jobTakes.acknowledge(caller, queue, JOB_TOKEN.read(token), action);
  return {
    takeJobs: async (input, { caller, signal, claim }) => {
      const jobs = await jobTakes.take(caller, { ...input, group: input.queue, signal, claim });
      return {
        jobs: jobs.map(({ record, lock, attempt, lockMs }) => ({
          token: JOB_TOKEN.write(lock),
          attempt,
          lockMs,
          ...shown(record, input),
        })),
      };
    },
    extendJob: ({ progress, ...job }, call) =>
      acknowledge(job, call, { case: 'renew', value: { progress: bytesOf(progress) } }),
    acceptJob: ({ result, ...job }, call) =>
      acknowledge(job, call, { case: 'accept', value: { result: bytesOf(result) } }),
    releaseJob: ({ error, delayMs, ...job }, call) =>
      acknowledge(job, call, { case: 'release', value: { error, delayMs } }),
    rejectJob: ({ reason, ...job }, call) =>
      acknowledge(job, call, { case: 'reject', value: { reason } }),
    listQueues: async (_, { caller }) => {
      const { groups, missingBrokers } = await groupService.list(caller);
      const listed = groups.filter(({ type }) => type === 'share');
      return {
        queues: listed.map(({ group, state, memberCount }) => ({
          queue: group,
          state,
          workers: memberCount,
        })),
        missingBrokers,
      };
    },
    describeQueue: async ({ queue }, { caller }) => {
      const { state, settings, members, partitions } = await queues.describe(caller, queue);
      return {
        state,
        settings,
        workers: members.map((member) => ({ ...member, ...member.caller })),
        partitions: partitions.map((at) => ({
          ...at,
          unfinished: at.lag < 0 ? undefined : at.lag,
        })),
      };
    },
    peekJobs: async (input, { caller }) => ({
      jobs: (await queues.peek(caller, { ...input, group: input.queue })).map(jobOf),
    }),
    alterQueueSettings: async ({ queue, set, unset }, { caller }) => ({
      settings: await queues.alter(caller, queue, () => ({ set: settingsIn(set), unset })),
    }),
    deleteQueue: ({ queue }, { caller }) => queues.delete(caller, queue),
  };
}

export const jobOf = (
  job: JobStatus & { readonly offset: number },
): Output<'peekJobs'>['jobs'][number] => ({
  ...job,
  attempts: job.deliveryCount,
  holder: job.member,
  progress: job.progress && utf8Decode(job.progress),
  result: job.result && utf8Decode(job.result),
});

const bytesOf = (text: string | undefined): Uint8Array | undefined =>
  text === undefined ? undefined : utf8Encode(text);
