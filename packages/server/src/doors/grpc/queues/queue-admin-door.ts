/** The `QueueAdmin` service. */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import { QueueAdminService as methods } from '@relevo/rpc/gen/client/queue-admin';
import type { GetJobRequest, QueueJobStatus } from '@relevo/rpc/gen/client/queue-admin';
import type { PartitionAddress } from '../../../partitions/partition-io.ts';
import { listed, resetWith } from '../group-admin-door.ts';
import { checkQueue } from './queue-stream.ts';
import type { QueueDoorDeps } from './queue-stream.ts';

const PEEK_MAX = 1_000;

export function queueAdminRoutes(deps: QueueDoorDeps): Route[] {
  const { queues, shares } = deps;
  return [
    route(methods.listQueues, async ({ states }) => {
      const { groups, missingBrokers } = await queues.list();
      const wanted = new Set(states.map((state) => state.toLowerCase()));
      const chosen = groups.filter(
        ({ state }) => wanted.size === 0 || wanted.has(state.toLowerCase()),
      );
      return { groups: chosen.map(listed), missingBrokers };
    }),
    route(methods.describeQueue, async ({ group }) => {
      const { state, members, partitions, settings } = await queues.describe(group);
      return {
        state,
        settings,
        workers: members.map(({ memberId, caller, topics }) => ({ memberId, topics, ...caller })),
        partitions: partitions.map((one) => ({ ...one, lag: one.lag < 0 ? undefined : one.lag })),
      };
    }),
    route(methods.alterQueue, async (change) => {
      await queues.alter(change);
      return { settings: await queues.settings.describe(change.group) };
    }),
    route(methods.resetQueue, (request) => resetWith(queues, request)),
    route(methods.deleteQueue, async ({ group }) => {
      await queues.delete(group);
      return {};
    }),
    route(methods.peekJobs, async (request) => {
      const { group, limit } = request;
      if (limit < 1 || limit > PEEK_MAX) {
        throw new ApiError('INVALID_REQUEST', `the limit must be 1 to ${PEEK_MAX}, not ${limit}`);
      }
      const jobs = await shares.peek(group, await addressOf(deps, request), limit);
      return { jobs: jobs.map((job) => statusMessage(job.offset, job)) };
    }),
    route(methods.getJob, async (request) => {
      const { group, offset } = request;
      if (offset < 0) throw new ApiError('INVALID_REQUEST', `offset ${offset} is below 0`);
      return statusMessage(
        offset,
        await shares.status(group, await addressOf(deps, request), offset),
      );
    }),
  ];
}

async function addressOf(
  { image, standing, queues }: QueueDoorDeps,
  { group, topic, partition }: Omit<GetJobRequest, 'offset'>,
): Promise<PartitionAddress> {
  // It may just have been created through another broker.
  if (image().topicsByName.get(topic)?.partitions[partition] === undefined)
    await standing.untilCurrent();
  checkQueue(image(), { group, topics: [topic] });
  return { topicId: queues.checkStart({ topic, partition, startOffset: 0 }), partition };
}

function statusMessage(offset: number, status: JobStatus): QueueJobStatus {
  const { state, deliveryCount: attempts, member: holder, progress, result, error } = status;
  const deliverAtMs = status.deliverAtMs === undefined ? undefined : Math.ceil(status.deliverAtMs);
  return { offset, state, attempts, deliverAtMs, holder, progress, result, error };
}
