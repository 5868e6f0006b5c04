/**
 * How a broker leaves the cluster for good:
 *
 *   state           │ decommission    │ cancel     │ it has no replica and no vote
 *   ────────────────┼─────────────────┼────────────┼──────────────────────────────
 *   registered      │ decommissioning │ -          │ -
 *   decommissioning │ -               │ registered │ removed, its directory retired
 *
 * The planner empties it meanwhile. Its id can register again with another data directory.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { registeredBroker, brokerRemovalRecords } from '../brokers/broker-removal.ts';
import { atomicControllerDecisionOf } from '../commands.ts';
import type {
  AlterBalancer,
  DecommissionBroker,
  ControllerDecision,
  EmptyAnswer,
  CompleteBrokerDecommission,
} from '../commands.ts';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import type { BalancingPlan } from './plan.ts';

/**
 * Throws if the broker cannot be emptied. `plan` must have been made as if the broker were already
 * being decommissioned.
 */
export function checkDecommission(
  image: ClusterImage,
  plan: BalancingPlan,
  { brokerId, force }: { readonly brokerId: BrokerId; readonly force: boolean },
): void {
  const stays = (id: BrokerId): boolean =>
    id !== brokerId && isBrokerEligibleToLead(image, id) && !image.decommissioning.has(id);
  if (![...image.brokers.keys()].some(stays)) {
    throw cannotDecommissionError(brokerId, 'no other live broker would be left: add one first');
  }
  for (const { kind, text, brokerId: blocked } of plan.obstacles) {
    // Also refuse to decommission this broker if another broker's decommission could then not
    // finish, for example because only this broker has room for the other broker's replicas.
    const isNeeded = image.decommissioning.has(blocked) && kind !== 'leader' && kind !== 'racks';
    if (blocked !== brokerId && !isNeeded) continue;
    if (kind !== 'racks') throw cannotDecommissionError(brokerId, text);
    if (!force) throw cannotDecommissionError(brokerId, `${text}, or accept that with --force`);
  }
}

export const cannotDecommissionError = (id: BrokerId, why: string): ApiError =>
  new ApiError('INVALID_REQUEST', `broker ${id} cannot be decommissioned: ${why}`);

export function decideDecommission(
  image: ClusterImage,
  { brokerId, isActive }: DecommissionBroker,
): ControllerDecision<EmptyAnswer> {
  registeredBroker(image, brokerId);
  const isDone = image.decommissioning.has(brokerId) === isActive;
  return atomicControllerDecisionOf(
    isDone ? [] : [{ kind: 'brokerDecommission', brokerId, isActive }],
  );
}

/** Removes an emptied broker from the cluster, unless its decommission was cancelled meanwhile. */
export function decideBrokerRetirement(
  image: ClusterImage,
  { brokerId }: CompleteBrokerDecommission,
): ControllerDecision<EmptyAnswer> {
  if (!image.decommissioning.has(brokerId)) return atomicControllerDecisionOf([]);
  return atomicControllerDecisionOf(brokerRemovalRecords(image, registeredBroker(image, brokerId)));
}

export function decideAlterBalancer(
  image: ClusterImage,
  { change, ifRebalance = image.balancer.rebalance }: AlterBalancer,
): ControllerDecision<EmptyAnswer> {
  if (ifRebalance !== image.balancer.rebalance) return atomicControllerDecisionOf([]);
  return atomicControllerDecisionOf([{ kind: 'balancerChange', ...image.balancer, ...change }]);
}
