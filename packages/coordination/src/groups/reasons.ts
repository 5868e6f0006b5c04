/** Builds the human-readable explanations of why partitions moved. */
import type { GroupMember, MemberMetadata } from './consumer-group.ts';
import { STATIC_LEAVE_EPOCH } from './consumer-group.ts';
import type { ConsumerGroupDraft } from './consumer-group-draft.ts';
import type { ExpiredGroupMember } from './member-sessions.ts';
import { eachPartition, hasPartition } from './partitions.ts';

/** The most reasons that the description of one rebalance lists. */
const REASONS_MAX = 3;

/** Returns the name of a member for messages: its instance id if it is static, else its member id. */
export const memberLabelOf = (memberId: string, { instanceId }: MemberMetadata): string =>
  instanceId ?? memberId;

export function memberRemovalReason(
  { id, facts, assignment }: GroupMember,
  expiry: ExpiredGroupMember,
): string {
  const member = `member ${memberLabelOf(id, facts)}`;
  const { cause, afterMs } = expiry;
  if (cause === 'keepsPartitions') return `${member} did not give up partitions for ${afterMs} ms`;
  if (assignment.epoch === STATIC_LEAVE_EPOCH)
    return `${member} did not come back for ${afterMs} ms`;
  if (cause === 'silent') return `${member} sent no heartbeat for ${afterMs} ms`;
  return `the connection of member ${memberLabelOf(id, facts)} ended, and it did not return`;
}

export function formatRebalanceReasons(reasons: readonly string[]): string {
  const more = reasons.length - REASONS_MAX;
  const listed = reasons.slice(0, REASONS_MAX);
  if (more > 0) listed.push(`and ${more} more`);
  return listed.join('; ');
}

/** The reason of the latest rebalance that gave the member a partition, or took one away. */
export function assignmentChangeReason(
  change: ConsumerGroupDraft,
  before: GroupMember,
  after: GroupMember,
): string {
  const current = change.rebalance(change.epoch);
  let latest = 0;
  const consider = (topicId: string, partition: number): void => {
    const movesNow = current !== undefined && hasPartition(current.moves, topicId, partition);
    const epoch = movesNow
      ? change.epoch
      : (change.before.history.lastMove(topicId, partition)?.epoch ?? 0);
    latest = Math.max(latest, epoch);
  };
  const [had, has] = [before.assignment.assigned, after.assignment.assigned];
  for (const [topicId, partition] of eachPartition(had)) {
    if (!hasPartition(has, topicId, partition)) consider(topicId, partition);
  }
  for (const [topicId, partition] of eachPartition(has)) {
    if (!hasPartition(had, topicId, partition)) consider(topicId, partition);
  }
  return change.rebalance(latest)?.reason ?? '';
}

/** The reason shown for a partition that has not moved since a protocol change reset the group's history. */
export const KEPT_ACROSS_PROTOCOLS_REASON = 'it already had it when the group changed its protocol';

export const DOWNGRADE_TO_CLASSIC_REASON = 'all members use the classic protocol now';
