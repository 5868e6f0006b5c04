/** The call in which a partition's leader asks a queue's share coordinator for the permits of its rate limit. */
import type { BrokerId } from '@relevo/base/ids';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { PermitAnswer, PermitPoll } from '@relevo/coordination/shares/permit-bucket';
import { PermitsService } from '@relevo/rpc/gen/cluster/permits';
import type { Connections } from './connections.ts';

export const pollPermits = (
  connections: Connections,
  coordinator: BrokerId,
  poll: PermitPoll,
  deadlineMs: number,
): Promise<PermitAnswer> =>
  connections.call(coordinator, PermitsService.takePermits, poll, deadlineMs);

export const permitsRoute = (serve: (poll: PermitPoll) => PermitAnswer): Route =>
  route(PermitsService.takePermits, async (poll) => serve(poll));
