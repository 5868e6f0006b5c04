import type { CallContext } from '@relevo/base/ports';
import { canonicalHost } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';

export const grpcCaller = ({
  principal,
  listener,
  address,
  origin,
  clientId = '',
  arrivedMs,
  isCancelled,
  hold,
}: CallContext): Caller => ({
  principal,
  listener,
  address,
  host: canonicalHost(origin.host),
  clientId,
  protocol: 'grpc',
  ...hold,
  ...(arrivedMs !== undefined && {
    arrival: () => ({ atMs: arrivedMs, isAbandoned: isCancelled?.() === true }),
  }),
});
