/** The calls that a partition's leader makes for a queue's rate limit: for permits, and for a worker's priorities. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type {
  RateLimitPermitAnswer,
  RateLimitPermitPoll,
} from '@relevo/coordination/shares/permit-bucket';
import { PermitsService } from '@relevo/rpc/gen/cluster/permits';
import type { IsPrioritizedRequest, IsPrioritizedResponse } from '@relevo/rpc/gen/cluster/permits';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

/** The permits in an answer that misses this deadline are lost. A call to a dead broker ends sooner, when it is fenced. */
const DEADLINE_MS = 10_000;

export const pollRatePermits = (
  connections: InterBrokerConnections,
  coordinator: BrokerId,
  poll: RateLimitPermitPoll,
): Promise<RateLimitPermitAnswer> =>
  connections.call(coordinator, PermitsService.takePermits, poll, DEADLINE_MS);

export const ratePermitsRpcRoute = (
  serve: (poll: RateLimitPermitPoll) => Promise<RateLimitPermitAnswer>,
): RpcRoute => createRpcRoute(PermitsService.takePermits, serve);

export const askIsWorkerPrioritized = (
  connections: InterBrokerConnections,
  broker: BrokerId,
  worker: IsPrioritizedRequest,
): Promise<IsPrioritizedResponse> =>
  connections.call(broker, PermitsService.isPrioritized, worker, DEADLINE_MS);

export const workerPriorityRpcRoute = (
  find: (worker: IsPrioritizedRequest) => boolean | undefined,
): RpcRoute =>
  createRpcRoute(PermitsService.isPrioritized, async (worker) => ({ prioritized: find(worker) }));
