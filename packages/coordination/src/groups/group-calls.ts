/**
 * What the coordinator of a group can be asked. The rules and error codes are Kafka's, so any protocol can offer these
 * calls. The gRPC messages in `proto/relevo/client/v1/groups.proto` describe the fields that have the same names there.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { Actor } from '@relevo/base/rights';
import type { ShardMarker, ShardProducer } from '../shard.ts';
import type { Caller, MemberClaim } from './callers.ts';
import type { ClassicCalls } from './classic-calls.ts';
import type { ShareGroupCalls } from './share-calls.ts';
import type { TopicPartitions } from './topic-catalog.ts';

export type { Caller, MemberClaim } from './callers.ts';
export type { TopicPartitions } from './topic-catalog.ts';

export interface Subscription {
  readonly topics: readonly string[];
  /** RE2 syntax; empty: none. */
  readonly topicPattern: string;
}

/** `undefined`: unchanged. */
export interface SubscriptionChange {
  readonly topics: readonly string[] | undefined;
  readonly topicPattern: string | undefined;
}

/** KIP-848. `undefined`: unchanged since the last heartbeat. */
export interface ConsumerHeartbeat {
  readonly group: string;
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly instanceId: string | undefined;
  readonly rack: string | undefined;
  readonly rebalanceTimeoutMs: number | undefined;
  readonly subscription: SubscriptionChange | undefined;
  readonly assignor: string | undefined;
  readonly owned: readonly Pick<TopicPartitions, 'topicId' | 'partitions'>[] | undefined;
  readonly caller: Caller;
  /** Whose rights decide what the pattern matches. Default: it matches all topics. */
  readonly actor?: Actor;
}

export interface ConsumerHeartbeatAnswer {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  readonly disconnectGraceMs: number;
  /** Undefined: unchanged. */
  readonly assignment: readonly TopicPartitions[] | undefined;
  readonly reason: string;
}

export interface CommittedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** -1: unknown. */
  readonly leaderEpoch: number;
  readonly metadata: string;
}

export interface OffsetToCommit extends CommittedOffset {
  /** The topic that was read. Another one can have its name by now. Missing or empty: not checked. */
  readonly topicId?: string;
  /**
   * Allows an `offset` below 0. It is a mark that clients of the Kafka protocol leave for each other: the group has no
   * offset, and `fetchOffsets` returns the mark.
   */
  readonly canBeMark?: boolean;
}

export interface OffsetRefusal {
  readonly topic: string;
  readonly partition: number;
  readonly code: ErrorCode;
  readonly message: string;
}

export interface CommitOffsets extends MemberClaim {
  /** Old clients choose when the offsets expire. Missing: the retention of the broker decides. */
  readonly retentionMs?: number | undefined;
  readonly offsets: readonly OffsetToCommit[];
}

/** Offsets that count when the producer's transaction is committed (KIP-447). */
export interface CommitInTransaction extends CommitOffsets {
  readonly producer: ShardProducer;
  /** Older Kafka clients do not name a member, so membership is not checked. Only their transactional id fences them. */
  readonly isAnonymous: boolean;
}

/** A coordinator accepts copies only from the round of a mirror that began last. */
export interface OffsetRound {
  readonly mirror: string;
  readonly round: string;
}

export interface CopyOffsets extends OffsetRound {
  readonly group: string;
  readonly topicId: string;
  /** The offset -1 says that the source has deleted it. That needs metadata.version 17. */
  readonly offsets: readonly (Pick<CommittedOffset, 'partition' | 'offset' | 'metadata'> & {
    readonly isPermanent?: boolean;
  })[];
}

export interface FetchedOffset extends CommittedOffset {
  /** With `requireStable`: an open transaction may change the offset, so it is reported as -1. */
  readonly isUnstable?: true;
}

export interface FetchOffsets extends MemberClaim {
  /** Report the partitions for which an open transaction has an offset. Default: false. */
  readonly requireStable?: boolean;
  /** Mark offsets that never expire, so that `isMarkedPermanent` knows them. Default: false. */
  readonly marksPermanent?: boolean;
  /** Undefined: all. */
  readonly topics: readonly Pick<TopicPartitions, 'topic' | 'partitions'>[] | undefined;
}

export interface DeleteOffsets {
  readonly group: string;
  readonly topics: readonly Pick<TopicPartitions, 'topic' | 'partitions'>[];
}

export type GroupType = 'consumer' | 'classic' | 'share' | 'offsets';
export type GroupState =
  | 'Empty'
  | 'Assigning'
  | 'Reconciling'
  | 'Stable'
  | 'PreparingRebalance'
  | 'CompletingRebalance'
  | 'Dead';

export interface GroupSummary {
  readonly group: string;
  readonly type: GroupType;
  readonly state: GroupState;
  readonly memberCount: number;
  /** `consumer`, or what classic members joined with (`connect`, …). */
  readonly protocolType: string;
}

export interface MemberDescription {
  readonly memberId: string;
  readonly instanceId: string | undefined;
  readonly caller: Caller;
  readonly rack: string | undefined;
  readonly memberEpoch: number;
  readonly subscription: Subscription;
  readonly owned: readonly TopicPartitions[];
  readonly target: readonly TopicPartitions[];
  readonly joinedMs: number;
  readonly silentMs: number;
  readonly isDisconnected: boolean;
  /** Classic members: their metadata and assignment as the members encoded them. */
  readonly classic: { readonly metadata: Uint8Array; readonly assignment: Uint8Array } | undefined;
}

export interface PartitionDescription {
  readonly topic: string;
  readonly partition: number;
  /** Undefined: nobody has it. */
  readonly memberId: string | undefined;
  readonly assignedMs: number;
  /** Why it moved there: "member a left". */
  readonly reason: string;
  readonly committed:
    | (Pick<CommittedOffset, 'offset' | 'leaderEpoch' | 'metadata'> & {
        readonly committedMs: number;
        /**
         * Since when it is this offset: repeating a commit does not change it. After a failover the coordinator may
         * only know the last commit.
         */
        readonly movedMs: number;
      })
    | undefined;
}

export interface RebalanceDescription {
  readonly epoch: number;
  readonly startedMs: number;
  /** Undefined: not complete. */
  readonly tookMs: number | undefined;
  readonly reason: string;
  readonly waits: readonly {
    /** The member that gave up partitions. */
    readonly memberId: string;
    /** The member that waited for them. */
    readonly forMemberId: string;
    readonly ms: number;
  }[];
  readonly movedPartitions: number;
}

export interface GroupDescription extends GroupSummary {
  readonly epoch: number;
  readonly assignor: string;
  readonly members: readonly MemberDescription[];
  /** Those that are assigned or have a committed offset. */
  readonly partitions: readonly PartitionDescription[];
  /** The last 100, newest first. */
  readonly rebalances: readonly RebalanceDescription[];
}

export interface RemoveMember {
  readonly group: string;
  /** One of the two. */
  readonly memberId: string | undefined;
  readonly instanceId: string | undefined;
}

/** How far the groups of one coordinator have read a partition: the one that is furthest behind. */
export interface LowestOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly group: string;
}

export type MemberInEpoch = Pick<MemberClaim, 'group' | 'memberId' | 'memberEpoch'>;
/** One for each member. Undefined: it must send a heartbeat. */
export type RenewalAnswers = readonly (ConsumerHeartbeatAnswer | undefined)[];

/** Every call with its request and response. */
export interface GroupCalls extends ClassicCalls, ShareGroupCalls {
  readonly consumerHeartbeat: [ConsumerHeartbeat, ConsumerHeartbeatAnswer];
  /** The member's connection has ended, and the member ended it: the grace period starts. */
  readonly memberDisconnected: [MemberInEpoch, boolean];
  /** Extends the sessions of members that are where they should be, and changes nothing else. */
  readonly renewMembers: [readonly MemberInEpoch[], RenewalAnswers];
  readonly commitOffsets: [CommitOffsets, readonly OffsetRefusal[]];
  readonly commitInTransaction: [CommitInTransaction, readonly OffsetRefusal[]];
  /** Ends a transaction for all groups of the coordinator. */
  readonly writeMarker: [ShardMarker & { readonly transactionVersion: number }, undefined];
  readonly beginOffsetRound: [OffsetRound, undefined];
  /** The answer has warnings about offsets that stay as they are. */
  readonly copyOffsets: [CopyOffsets, readonly string[]];
  readonly fetchOffsets: [FetchOffsets, readonly FetchedOffset[]];
  readonly deleteOffsets: [DeleteOffsets, readonly OffsetRefusal[]];
  readonly listGroups: [undefined, readonly GroupSummary[]];
  readonly describeGroup: [{ readonly group: string }, GroupDescription];
  readonly deleteGroup: [{ readonly group: string }, undefined];
  readonly removeMember: [RemoveMember, undefined];
  /** In these topics. Partitions with neither a committed offset nor a live group are missing. */
  readonly lowestOffsets: [{ readonly topics: ReadonlySet<string> }, readonly LowestOffset[]];
}

/** The member should send a heartbeat now, because its assignment has changed. */
export interface GroupNotice {
  readonly group: string;
  readonly memberId: string;
}
