/**
 * What members of classic groups ask their coordinator: JoinGroup, SyncGroup, Heartbeat and
 * LeaveGroup of the Kafka protocol. The members choose the assignment: one of them, the leader,
 * computes it for all.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { GroupClientIdentity, ClaimedMembership } from './callers.ts';

/** An assignment strategy that a member offers in JoinGroup, such as `range`, with its encoded subscription. */
export interface ClassicAssignmentStrategy {
  readonly name: string;
  readonly metadata: Uint8Array;
}

/** A JoinGroup request. It is answered when all members have joined, or the rebalance timeout has passed. */
export interface JoinGroup {
  readonly group: string;
  /** The member's id, or an empty string if the coordinator has not given it one yet. */
  readonly memberId: string;
  readonly instanceId: string | undefined;
  readonly caller: GroupClientIdentity;
  readonly sessionTimeoutMs: number;
  /** Version 0 of JoinGroup has no rebalance timeout. The session timeout is used instead. */
  readonly rebalanceTimeoutMs: number | undefined;
  /** The kind of client, such as `consumer` or `connect`. */
  readonly protocolType: string;
  /** The protocols that the member supports, in order of preference. */
  readonly protocols: readonly ClassicAssignmentStrategy[];
  readonly reason: string;
  /** Whether the client understands MEMBER_ID_REQUIRED, and rejoins with the given id (JoinGroup version 4+). */
  readonly acceptsMemberId: boolean;
  /** Whether the client, as group leader, can be told not to compute an assignment (JoinGroup version 9+). */
  readonly canSkipAssignment: boolean;
}

export interface JoinGroupAnswer {
  /** If true, the member must join again with `memberId`, and the other fields have no meaning. */
  readonly mustJoinAgain: boolean;
  readonly memberId: string;
  readonly generation: number;
  readonly protocolType: string | undefined;
  readonly protocol: string | undefined;
  readonly leaderId: string;
  /** If true, the group leader must not compute a new assignment, because the current one stays. */
  readonly skipAssignment: boolean;
  /** The members of the group. Only the group leader gets them. */
  readonly members: readonly JoinedMember[];
}

export interface JoinedMember {
  readonly memberId: string;
  readonly instanceId: string | undefined;
  readonly metadata: Uint8Array;
}

/** A SyncGroup request. It is answered when the group leader has sent the assignment. */
export interface SyncGroup extends ClassicMemberIdentity {
  /** SyncGroup requests before version 5 have neither the protocol type nor the protocol. */
  readonly protocolType: string | undefined;
  readonly protocol: string | undefined;
  /** The assignment of each member. Only the group leader sends it. */
  readonly assignments: readonly MemberAssignmentBytes[];
}

export interface MemberAssignmentBytes {
  readonly memberId: string;
  readonly assignment: Uint8Array;
}

export interface SyncGroupAnswer {
  readonly protocolType: string | undefined;
  readonly protocol: string | undefined;
  readonly assignment: Uint8Array;
}

/** Identifies the sender of a request to a classic group. `memberEpoch` holds the generation id. */
export type ClassicMemberIdentity = ClaimedMembership;

export interface LeaveGroup {
  readonly group: string;
  readonly members: readonly LeavingMember[];
}

export interface LeavingMember {
  /** The id of the leaving member. It is empty if an admin tool removes a static member by its instance id. */
  readonly memberId: string;
  readonly instanceId: string | undefined;
  readonly reason: string;
}

export interface LeaveGroupMemberResult {
  readonly memberId: string;
  readonly instanceId: string | undefined;
  /** The error code for this member in the LeaveGroup response; `NONE` on success. */
  readonly code: ErrorCode;
}

export interface ClassicGroupCalls {
  readonly joinGroup: [JoinGroup, JoinGroupAnswer];
  readonly syncGroup: [SyncGroup, SyncGroupAnswer];
  readonly classicHeartbeat: [ClassicMemberIdentity, undefined];
  readonly leaveGroup: [LeaveGroup, readonly LeaveGroupMemberResult[]];
}
