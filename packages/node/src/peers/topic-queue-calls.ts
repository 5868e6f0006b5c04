/** The call that asks a share coordinator which of its queues read a topic. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { TopicQueuesService } from '@relevo/rpc/gen/cluster/topic-queues';
import type { ListTopicQueuesRequest as Request } from '@relevo/rpc/gen/cluster/topic-queues';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

const DEADLINE_MS = 3_000;

export const fetchQueuesOfTopic = async (
  connections: InterBrokerConnections,
  coordinator: BrokerId,
  request: Request,
): Promise<readonly string[]> =>
  (await connections.call(coordinator, TopicQueuesService.listTopicQueues, request, DEADLINE_MS))
    .groups;

export const listQueuesOfTopicRoute = (serve: (request: Request) => Promise<string[]>): RpcRoute =>
  createRpcRoute(TopicQueuesService.listTopicQueues, async (request) => ({
    groups: await serve(request),
  }));
