/** Identifies the node that has sent a cluster-internal RPC. */
import { ApiError } from './errors.ts';
import type { BrokerId } from './ids.ts';
import type { CallContext } from './ports.ts';

/** The node that the caller has authenticated as; undefined if it has not. */
export const authenticatedNodeOf = ({
  principal,
}: Pick<CallContext, 'principal'>): BrokerId | undefined =>
  principal.kind === 'node' ? principal.nodeId : undefined;

/** Throws if a request claims to be from `nodeId`, but the caller has authenticated as a different node. */
export function checkCallerMatchesClaimedNode(caller: CallContext, nodeId: number): void {
  const sender = authenticatedNodeOf(caller);
  if (sender === undefined || sender === nodeId) return;
  throw new ApiError(
    'CLUSTER_AUTHORIZATION_FAILED',
    `the caller at ${caller.address} authenticated as node ${sender} but sent a request as node ${nodeId}: check its node.id`,
  );
}
