/**
 * What the coordinator of a group can be asked. The rules and error codes are Kafka's, so any protocol can offer these
 * calls. The gRPC messages in `proto/relevo/client/v1/groups.proto` describe the fields that have the same names there.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { ReaderReport } from '@relevo/domain/reader-report';
import type { ShardTransactionMarker, ProducerIdAndEpochOfShardWrite } from '../shard.ts';
import type { GroupClientIdentity, ClaimedMembership } from './callers.ts';
import type { ClassicGroupCalls } from './classic-calls.ts';
import type { ShareGroupCalls } from './share-calls.ts';
import type { TopicPartitions } from './topic-catalog.ts';

export type { GroupClientIdentity, ClaimedMembership } from './callers.ts';
export type { TopicPartitions } from './topic-catalog.ts';

export interface Subscription {
  readonly topics: readonly string[];
  /** A regular expression for topic names, in RE2 syntax. It is empty if there is none. */
  readonly topicPattern: string;
}

/** An update of a member's subscription. An undefined field stays unchanged. */
export interface SubscriptionChange {
  readonly topics: readonly string[] | undefined;
  readonly topicPattern: string | undefined;
}

/** A consumer group heartbeat (KIP-848). An undefined field has not changed since the last one. */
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
  readonly caller: GroupClientIdentity;
  /** The member's user. If set, its topic pattern matches only the topics that this user may describe. */
  readonly actor?: AclCallerIdentity;
  /** What the member knows about its own progress; undefined if that has not changed. */
  readonly report?: ReaderReport | undefined;
}

export interface ConsumerHeartbeatAnswer {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  readonly disconnectGraceMs: number;
  /** The member's partitions, or undefined if they have not changed. */
  readonly assignment: readonly TopicPartitions[] | undefined;
  readonly reason: string;
}

export interface CommittedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** The leader epoch that was committed with the offset, or -1 if it is unknown. */
  readonly leaderEpoch: number;
  readonly metadata: string;
}

export interface OffsetToCommit extends CommittedOffset {
  /** The id of the topic that was read, to detect a recreated topic. If missing or empty, it is not checked. */
  readonly topicId?: string;
  /**
   * Whether `offset` may be negative. Kafka clients commit such values as placeholders. The group
   * then counts as having no offset, but an offset fetch returns the negative value.
   */
  readonly canBeMark?: boolean;
}

export interface OffsetCommitRefusal {
  readonly topic: string;
  readonly partition: number;
  readonly code: ErrorCode;
  readonly message: string;
}

/**
 * `lasting` offsets stay as long as their topic. `temporary` ones expire like those of Kafka's
 * clients, after `offsets.retention.minutes`.
 */
export type OffsetLifetime = 'lasting' | 'temporary';

export interface CommitOffsets extends ClaimedMembership {
  /** Kafka's clients give none. Their offsets expire, but a tool that only moves a lasting offset leaves it so. */
  readonly lifetime?: OffsetLifetime | undefined;
  /** The user who commits. The group counts as theirs when memory runs out. */
  readonly user?: string | undefined;
  /** How long to keep the offsets, which old Kafka clients can choose. Default: the broker's offset retention. */
  readonly retentionMs?: number | undefined;
  readonly offsets: readonly OffsetToCommit[];
}

/** An offset commit that takes effect only when the producer's transaction commits (KIP-447). */
export interface TransactionalOffsetCommit extends CommitOffsets {
  readonly producer: ProducerIdAndEpochOfShardWrite;
  /** Older Kafka clients do not name a member, so membership is not checked. Only their transactional id fences them. */
  readonly isAnonymous: boolean;
}

/** Identifies one run of a mirror's periodic copying of group offsets. Requests from earlier runs are refused. */
export interface MirrorOffsetSyncRound {
  readonly mirror: string;
  readonly round: string;
}

export interface CopyMirroredOffsetsRequest extends MirrorOffsetSyncRound {
  readonly group: string;
  readonly topicId: string;
  /** The group's committed offsets in the source cluster. -1 deletes an offset . */
  readonly offsets: readonly (Pick<CommittedOffset, 'partition' | 'offset' | 'metadata'> & {
    readonly isPermanent?: boolean;
  })[];
}

export interface FetchedOffset extends CommittedOffset {
  /** With `requireStable`: an open transaction may change the offset, so it is reported as -1. */
  readonly isUnstable?: true;
  /** With `withTimes`: when the offset was committed, in ms since 1970. */
  readonly committedMs?: number;
}

export interface FetchOffsets extends ClaimedMembership {
  /** Whether to flag a partition as unstable if an open transaction has committed an offset for it. Default: false. */
  readonly requireStable?: boolean;
  /** If true, offsets that never expire are returned with leader epoch -4, so that a mirror can recognize them. */
  readonly marksPermanent?: boolean;
  /** Whether to return when each offset was committed. Only for a call to this broker's own coordinator. */
  readonly withTimes?: boolean;
  /** The partitions whose offsets are fetched, or undefined for all. */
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
  /** The group's protocol type, such as `consumer`, or `connect` for Kafka Connect workers. */
  readonly protocolType: string;
}

export interface MemberDescription {
  readonly memberId: string;
  readonly instanceId: string | undefined;
  readonly caller: GroupClientIdentity;
  readonly rack: string | undefined;
  readonly memberEpoch: number;
  readonly subscription: Subscription;
  readonly owned: readonly TopicPartitions[];
  readonly target: readonly TopicPartitions[];
  readonly joinedMs: number;
  readonly silentMs: number;
  readonly isDisconnected: boolean;
  /** The member's last report, unless it has nothing to report. */
  readonly report?: ReaderReport | undefined;
  /** When the member stopped reporting paused partitions, in ms since 1970. */
  readonly resumedMs?: number | undefined;
  /** Classic members: their metadata and assignment as the members encoded them. */
  readonly classic: { readonly metadata: Uint8Array; readonly assignment: Uint8Array } | undefined;
}

export interface GroupPartitionDescription {
  readonly topic: string;
  readonly partition: number;
  /** The member that owns the partition, if any. */
  readonly memberId: string | undefined;
  readonly assignedMs: number;
  /** Why the partition got its current owner, such as "member a left". */
  readonly reason: string;
  readonly committed:
    | (Pick<CommittedOffset, 'offset' | 'leaderEpoch' | 'metadata'> & {
        readonly committedMs: number;
        /** When the committed offset last changed. After a coordinator failover, it may be the last commit's time. */
        readonly movedMs: number;
      })
    | undefined;
}

export interface RebalanceDescription {
  readonly epoch: number;
  readonly startedMs: number;
  /** How long the rebalance took, or undefined while it is in progress. */
  readonly tookMs: number | undefined;
  readonly reason: string;
  readonly waits: readonly {
    /** The member that gave up partitions. */
    readonly memberId: string;
    /** The member that was kept waiting during the rebalance. `memberId` is the member that it waited for. */
    readonly forMemberId: string;
    readonly ms: number;
  }[];
  readonly movedPartitions: number;
}

export interface GroupDescription extends GroupSummary {
  readonly epoch: number;
  readonly assignor: string;
  readonly members: readonly MemberDescription[];
  /** The partitions that are assigned or have a committed offset. */
  readonly partitions: readonly GroupPartitionDescription[];
  /** The last 100 rebalances, newest first. */
  readonly rebalances: readonly RebalanceDescription[];
}

export interface RemoveMember {
  readonly group: string;
  /** Either `memberId` or `instanceId` names the member to remove. */
  readonly memberId: string | undefined;
  readonly instanceId: string | undefined;
}

/** The lowest committed offset of a partition among one coordinator's groups, and the group that has it. */
export interface LowestCommittedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly group: string;
  /** Whether the group is a queue that has delayed jobs in the partition. */
  readonly isDelayed?: boolean;
}

/** How much memory a group holds, and whether it may be evicted at the memory budget. */
export interface GroupUsage {
  readonly group: string;
  /** The user who last committed. It is empty without a login, and undefined if the group has no offsets. */
  readonly user: string | undefined;
  /** That of the group's longest-lived offset. */
  readonly lifetime: OffsetLifetime | 'kafka';
  readonly bytes: number;
  /** When the group was last used, in ms since 1970. Undefined if the group must not be evicted. */
  readonly idleSinceMs: number | undefined;
}

export type MemberInEpoch = Pick<ClaimedMembership, 'group' | 'memberId' | 'memberEpoch'>;
/** One answer for each member. Undefined means that the member must send a full heartbeat. */
export type BatchedHeartbeatAnswers = readonly (ConsumerHeartbeatAnswer | undefined)[];

/** Every call with its request and response. */
export interface GroupCoordinatorCallTypes extends ClassicGroupCalls, ShareGroupCalls {
  readonly consumerHeartbeat: [ConsumerHeartbeat, ConsumerHeartbeatAnswer];
  /** Reports that a member closed its connection, which starts its disconnect grace period. */
  readonly memberDisconnected: [MemberInEpoch, boolean];
  /** Extends the sessions of members that have reached their target assignment, and changes nothing else. */
  readonly renewMembers: [readonly MemberInEpoch[], BatchedHeartbeatAnswers];
  readonly commitOffsets: [CommitOffsets, readonly OffsetCommitRefusal[]];
  readonly commitInTransaction: [TransactionalOffsetCommit, readonly OffsetCommitRefusal[]];
  /** Writes a transaction marker, which commits or aborts the producer's pending offsets at this coordinator. */
  readonly writeMarker: [
    ShardTransactionMarker & { readonly transactionVersion: number },
    undefined,
  ];
  readonly beginOffsetRound: [MirrorOffsetSyncRound, undefined];
  /** Stores offsets that a mirror has copied. Returns warnings about those that were not applied. */
  readonly copyOffsets: [CopyMirroredOffsetsRequest, readonly string[]];
  readonly fetchOffsets: [FetchOffsets, readonly FetchedOffset[]];
  readonly deleteOffsets: [DeleteOffsets, readonly OffsetCommitRefusal[]];
  readonly listGroups: [undefined, readonly GroupSummary[]];
  readonly describeGroup: [{ readonly group: string }, GroupDescription];
  readonly deleteGroup: [{ readonly group: string }, undefined];
  readonly groupUsage: [undefined, readonly GroupUsage[]];
  /** Deletes a group, unless it has been used since `groupUsage` said that it was idle. */
  readonly evictGroup: [{ readonly group: string }, undefined];
  readonly removeMember: [RemoveMember, undefined];
  /** Returns each partition's lowest committed offset over all groups. Partitions that no group uses are omitted. */
  readonly lowestOffsets: [
    { readonly topics: ReadonlySet<string> },
    readonly LowestCommittedOffset[],
  ];
}

/** The member should send a heartbeat now, because its assignment has changed. */
export interface HeartbeatNowNotice {
  readonly group: string;
  readonly memberId: string;
}
