import { sameAssignmentStrategies } from './classic-group.ts';
import type { ClassicMemberMetadata, MemberMetadata } from './consumer-group.ts';
import type { ConsumerHeartbeat, Subscription, SubscriptionChange } from './group-calls.ts';

/** What is known about a member after a heartbeat. Returns the same object if nothing is new. */
export function memberMetadataAfterHeartbeat(
  before: MemberMetadata,
  request: ConsumerHeartbeat,
  classic: ClassicMemberMetadata | undefined,
): MemberMetadata {
  const { caller } = request;
  const isSameCaller =
    caller.clientId === before.caller.clientId && caller.host === before.caller.host;
  const after: MemberMetadata = {
    instanceId: request.instanceId ?? before.instanceId,
    rack: request.rack ?? before.rack,
    caller: isSameCaller ? before.caller : caller,
    subscription: subscriptionAfter(before.subscription, request.subscription),
    assignor: request.assignor ?? before.assignor,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? before.rebalanceTimeoutMs,
    classic: isSameClassic(before.classic, classic) ? before.classic : classic,
  };
  const isSame =
    after.instanceId === before.instanceId &&
    after.rack === before.rack &&
    after.caller === before.caller &&
    after.subscription === before.subscription &&
    after.assignor === before.assignor &&
    after.rebalanceTimeoutMs === before.rebalanceTimeoutMs &&
    after.classic === before.classic;
  return isSame ? before : after;
}

const isSameClassic = (
  a: ClassicMemberMetadata | undefined,
  b: ClassicMemberMetadata | undefined,
): boolean =>
  a === b ||
  (a !== undefined &&
    b !== undefined &&
    a.sessionTimeoutMs === b.sessionTimeoutMs &&
    sameAssignmentStrategies(a.protocols, b.protocols));

/** Applies a subscription change. Topics are sorted and deduplicated, so that equal subscriptions compare equal. */
function subscriptionAfter(
  before: Subscription,
  change: SubscriptionChange | undefined,
): Subscription {
  if (change === undefined) return before;
  const { topicPattern = before.topicPattern } = change;
  const topics = [...new Set(change.topics ?? before.topics)].toSorted();
  const isSame =
    topicPattern === before.topicPattern &&
    topics.length === before.topics.length &&
    topics.every((topic, index) => topic === before.topics[index]);
  return isSame ? before : { topics, topicPattern };
}
