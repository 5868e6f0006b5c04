/** The rules, for each type of group, on who may commit offsets and when they expire. */
import { ApiError } from '@relevo/base/errors';
import type { CoordinatorRecord } from '../shard.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { consumerGroupTombstones } from './consumer-group-records.ts';
import type { TransactionalOffsetCommit, ClaimedMembership } from './group-calls.ts';
import { unknownMemberError } from './heartbeat-checks.ts';
import { hasOwnClients } from './older-offsets.ts';

/** Returns why the caller may not commit an offset for the partition, or undefined if it may. */
export type OffsetCommitCheck = (topicId: string, partition: number) => string | undefined;

export interface OffsetRequestMembershipChecks {
  /** Throws if the caller may not commit at all. */
  checkCommit(claim: ClaimedMembership & Partial<TransactionalOffsetCommit>): OffsetCommitCheck;
  /** Throws if an offset fetch claims to come from a group member, but that membership is not valid. */
  checkFetch(claim: ClaimedMembership): void;
  /** Throws if no offsets may be deleted now. */
  checkDelete(): void;
  /** Whether the group subscribes to the topic. If so, its offsets there cannot be deleted, and do not expire. */
  subscribesTo(topic: string): boolean;
  /** Returns the time at which the group stopped reading the partition, or 0 if that is unknown. */
  stoppedMs(topicId: string, partition: number): number;
  /** Whether the group's members are, or last were, Relevo's own clients. */
  hasOwnClients(): boolean;
  deletion(): readonly CoordinatorRecord[];
}

const ACCEPT: OffsetCommitCheck = () => undefined;

/** The rules for a group that only stores offsets and never had members. */
export const OFFSETS_ONLY_GROUP_RULES: OffsetRequestMembershipChecks = {
  checkCommit: ({ group, memberEpoch }) => {
    if (memberEpoch < 0) return ACCEPT;
    throw new ApiError('GROUP_ID_NOT_FOUND', `group "${group}" has no members`);
  },
  checkFetch: () => undefined,
  checkDelete: () => undefined,
  subscribesTo: () => false,
  stoppedMs: () => 0,
  hasOwnClients: () => false,
  deletion: () => [],
};

/**
 * The offset rules of a KIP-848 group. A commit with an older member epoch is accepted only for
 * partitions that the member already owned in that epoch (invariant G2).
 */
export function consumerGroupOffsetChecks(group: ConsumerGroup): OffsetRequestMembershipChecks {
  let read: ReadonlySet<string> | undefined;
  let isOwn: boolean | undefined;
  const memberOf = ({ memberId }: ClaimedMembership): ReturnType<typeof group.members.get> => {
    const member = group.members.get(memberId);
    if (member !== undefined) return member;
    if (memberId !== '') throw unknownMemberError(group.id, memberId);
    const count = group.members.size;
    throw new ApiError(
      'UNKNOWN_MEMBER_ID',
      `group "${group.id}" has ${count} ${count === 1 ? 'member' : 'members'}, and only members can commit; stop them first`,
    );
  };
  const stale = (claim: ClaimedMembership, epoch: number): string =>
    `member ${claim.memberId} is in epoch ${epoch}, not ${claim.memberEpoch}`;
  return {
    checkCommit: (claim) => {
      if (claim.isAnonymous === true) return ACCEPT;
      if (claim.memberEpoch < 0 && group.members.size === 0) return ACCEPT;
      const member = memberOf(claim);
      if (member === undefined || claim.memberEpoch === member.assignment.epoch) return ACCEPT;
      const { facts, assignment } = member;
      const message = stale(claim, assignment.epoch);
      if (facts.classic !== undefined) throw new ApiError('ILLEGAL_GENERATION', message);
      if (claim.memberEpoch > assignment.epoch) throw new ApiError('STALE_MEMBER_EPOCH', message);
      return (topicId, partition) => {
        const since =
          assignment.assigned.get(topicId)?.get(partition) ??
          assignment.revoking.get(topicId)?.get(partition);
        return since !== undefined && since <= claim.memberEpoch ? undefined : message;
      };
    },
    checkFetch: (claim) => {
      if (claim.memberId === '' && claim.memberEpoch < 0) return;
      const member = memberOf(claim);
      const epoch = member?.assignment.epoch ?? 0;
      if (claim.memberEpoch === epoch) return;
      const isClassic = member?.facts.classic !== undefined;
      const code = isClassic ? 'ILLEGAL_GENERATION' : 'STALE_MEMBER_EPOCH';
      throw new ApiError(code, stale(claim, epoch));
    },
    checkDelete: () => undefined,
    subscribesTo: (topic) => (read ??= group.subscribedTopics()).has(topic),
    stoppedMs: (topicId, partition) => group.history.lastMove(topicId, partition)?.atMs ?? 0,
    hasOwnClients: () => (isOwn ??= hasOwnClients(group)),
    deletion: () => (group.members.size === 0 ? consumerGroupTombstones(group) : []),
  };
}
