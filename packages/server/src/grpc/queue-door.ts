/** Handlers for the gRPC services `Queues` and `QueueAdmin`. A queue is a share group. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { shownJobState } from '@relevo/coordination/shares/share-types';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import type { GroupService } from '@relevo/groups/group-service';
import type { JobRetries } from '@relevo/http-server/inspection/job-retries';
import type { NodeComponent } from '@relevo/node/component';
import type { SingleJobService } from '@relevo/queues/names/job-calls';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { WorkerStreamHandler } from '@relevo/queues/services/relayed-worker';
import type { WorkerStreams } from '@relevo/queues/services/worker-streams';
import { QueueAdminService as methods } from '@relevo/rpc/gen/client/queue-admin';
import type { QueueJobStatus } from '@relevo/rpc/gen/client/queue-admin';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import { toListedGroup, serveOffsetReset } from './group-admin-door.ts';
import { grpcCaller } from './grpc-caller.ts';

export interface QueuesOverGrpcDeps {
  readonly groupService: GroupService;
  readonly queues: QueueAdmin;
  readonly jobRetries: JobRetries;
  readonly jobCalls: SingleJobService;
  readonly workers: WorkerStreams;
  readonly work: WorkerStreamHandler;
}

export const queuesOverGrpc = ({ workers, work, ...deps }: QueuesOverGrpcDeps): NodeComponent => ({
  name: 'queues over gRPC',
  routes: () => [
    createRpcRoute(QueuesService.work, (stream, context) => work(grpcCaller(context), stream)),
    createRpcRoute(QueuesService.join, (stream, context) =>
      workers.join(grpcCaller(context), stream),
    ),
    createRpcRoute(QueuesService.workAtLeader, (stream, context) =>
      workers.workAtLeader(grpcCaller(context), stream),
    ),
    ...adminRoutes(deps),
  ],
});

const adminRoutes = ({
  groupService,
  queues,
  jobRetries,
  jobCalls,
}: Omit<QueuesOverGrpcDeps, 'workers' | 'work'>): RpcRoute[] => [
  createRpcRoute(methods.listQueues, async ({ states }, context) => {
    const { groups, missingBrokers } = await groupService.list(grpcCaller(context), states);
    return {
      groups: groups.filter(({ type }) => type === 'share').map(toListedGroup),
      missingBrokers,
    };
  }),
  createRpcRoute(methods.describeQueue, async ({ group }, context) => {
    const { members, partitions, ...queue } = await queues.describe(grpcCaller(context), group);
    return {
      ...queue,
      idleSinceMs: queue.idleSinceMs,
      workers: members.map(({ memberId, caller, topics, report }) => ({
        memberId,
        topics,
        report,
        ...caller,
      })),
      partitions: partitions.map((one) => ({
        ...one,
        lag: one.lag < 0 ? undefined : one.lag,
        stall: one.stall,
      })),
    };
  }),
  createRpcRoute(methods.createQueue, async (request, context) => {
    await queues.create(grpcCaller(context), request);
    return {};
  }),
  createRpcRoute(methods.alterQueue, async (change, context) => {
    const caller = grpcCaller(context);
    if (change.mustExist) await queues.checkExists(caller, 'alterSettings', change.group);
    return { settings: await queues.alter(caller, change.group, () => change) };
  }),
  createRpcRoute(methods.resetQueue, async (request, context) => {
    const caller = grpcCaller(context);
    if (request.mustExist) await queues.checkExists(caller, 'commitOffsets', request.group);
    return serveOffsetReset(queues, caller, request);
  }),
  createRpcRoute(methods.deleteQueue, async ({ group }, context) => {
    await queues.delete(grpcCaller(context), group);
    return {};
  }),
  createRpcRoute(methods.peekJobs, async (request, context) => ({
    jobs: (await queues.peek(grpcCaller(context), request)).map(statusMessage),
    canSelect: true,
  })),
  createRpcRoute(methods.retryJob, async (request, context) => {
    const caller = grpcCaller(context);
    return jobRetries.retry(caller, await jobCalls.locate(caller, request));
  }),
  createRpcRoute(methods.linkCopies, async (request, context) => {
    await queues.linkCopies(grpcCaller(context), request);
    return {};
  }),
  createRpcRoute(methods.cancelJob, (request, context) =>
    jobCalls.cancel(grpcCaller(context), request),
  ),
  createRpcRoute(methods.listFailedJobs, async (request, context) => {
    const { jobs, total } = await queues.failed(grpcCaller(context), request);
    return {
      jobs: jobs.map((job) => ({ ...job, isDeleted: job.isDeleted === true })),
      total: Math.min(total, 2 ** 32 - 1),
    };
  }),
  createRpcRoute(methods.getJob, async (request, context) =>
    statusMessage(await jobCalls.job(grpcCaller(context), request)),
  ),
];

function statusMessage(
  job: JobStatus & { readonly offset: number; readonly partition?: number },
): QueueJobStatus {
  const { offset, state, deliveryCount: attempts, member: holder, progress, result, error } = job;
  const deliverAtMs = job.deliverAtMs === undefined ? undefined : Math.ceil(job.deliverAtMs);
  return {
    partition: job.partition,
    offset,
    // A deleted job is `failed` here, so that a client that does not know the flag stops waiting for it.
    state: job.isDeleted === true ? state : shownJobState(job),
    attempts,
    deliverAtMs,
    holder,
    progress,
    result,
    error,
    finishedAtMs: job.finishedAtMs,
    isCancelled: job.isCancelled === true,
    isDeleted: job.isDeleted === true,
  };
}
