/** The call with which a partition's leader gets permits under a queue's rate limit. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type {
  RateLimitPermitAnswer,
  RateLimitPermitPoll,
} from '@relevo/coordination/shares/permit-bucket';
import { PermitsService } from '@relevo/rpc/gen/cluster/permits';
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
