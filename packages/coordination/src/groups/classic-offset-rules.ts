/** Who may commit offsets of a classic group, and when they expire. */
import { ApiError } from '@relevo/base/errors';
import {
  illegalGenerationError,
  requireClassicMember,
  rebalanceInProgressError,
  unknownClassicMemberError,
} from './classic-checks.ts';
import type { ClassicGroup } from './classic-group.ts';
import { CONSUMER_PROTOCOL } from './classic-group.ts';
import { classicGroupTombstone } from './classic-records.ts';
import type { OffsetRequestMembershipChecks } from './offset-rules.ts';

export const classicOffsetRules = (group: ClassicGroup): OffsetRequestMembershipChecks => ({
  checkCommit: (claim) => {
    const { memberId, instanceId, memberEpoch } = claim;
    const isMember = memberEpoch >= 0 || memberId !== '' || instanceId !== undefined;
    if (memberEpoch < 0 && group.members.size === 0) return () => undefined;
    if (claim.isAnonymous === true) return () => undefined;
    if (!isMember) throw unknownClassicMemberError(group.id, memberId);
    requireClassicMember(group, memberId, instanceId);
    if (memberEpoch !== group.generation) throw illegalGenerationError(group, claim);
    // Refuse commits until the new assignment is known. Transactional commits are exempt, because
    // producers do not handle REBALANCE_IN_PROGRESS.
    if (group.state === 'CompletingRebalance' && claim.producer === undefined)
      throw rebalanceInProgressError(group);
    return () => undefined;
  },
  checkFetch: () => undefined,
  checkDelete: () => {
    // Unless the members are consumers, the coordinator cannot tell which topics they read.
    if (group.members.size === 0 || group.protocolType === CONSUMER_PROTOCOL) return;
    throw new ApiError('NON_EMPTY_GROUP', `group "${group.id}" has members; stop them first`);
  },
  subscribesTo: (topic) => {
    if (group.members.size === 0) return false;
    if (group.protocolType !== CONSUMER_PROTOCOL || group.state !== 'Stable') return true;
    return group.subscribedTopics?.has(topic) ?? true;
  },
  stoppedMs: () => (group.members.size === 0 ? Math.max(group.stateSinceMs, 0) : 0),
  hasOwnClients: () => false,
  deletion: () =>
    group.state === 'Empty' && group.pendingIds.size === 0 ? [classicGroupTombstone(group.id)] : [],
});
