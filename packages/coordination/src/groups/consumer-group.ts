/**
 * The state of a consumer group (KIP-848), built by replaying its log records.
 *
 * Each change of members, subscriptions or topics increments the group epoch, and leads to a new
 * target assignment. `reconciliation.ts` moves each member towards that assignment.
 */
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { GroupClientIdentity, GroupState, Subscription } from './group-calls.ts';
import type { OwnedPartitions, PartitionsByTopicId } from './partitions.ts';
import { NO_PARTITIONS, eachPartition, hasPartition } from './partitions.ts';
import { RebalanceHistory } from './rebalance-history.ts';
import type { MemberAssignment } from './reconciliation.ts';
import { INITIAL_MEMBER_ASSIGNMENT } from './reconciliation.ts';
import type { TopicVisibility } from './topic-visibility.ts';

/** The epoch of a static member that has left and will be back. */
export const STATIC_LEAVE_EPOCH = -2;

export interface MemberMetadata {
  readonly instanceId: string | undefined;
  readonly rack: string | undefined;
  readonly caller: GroupClientIdentity;
  readonly subscription: Subscription;
  /** The server-side assignor that the member prefers, if any. */
  readonly assignor: string | undefined;
  readonly rebalanceTimeoutMs: number;
  /** Set for members that use the classic protocol. */
  readonly classic: ClassicMemberMetadata | undefined;
}

export interface ClassicMemberMetadata {
  readonly sessionTimeoutMs: number;
  readonly protocols: readonly { readonly name: string; readonly metadata: Uint8Array }[];
}

export interface GroupMember {
  readonly id: string;
  readonly facts: MemberMetadata;
  readonly assignment: MemberAssignment;
  readonly joinedMs: number;
  /** The user whose ACLs limit what the member's topic pattern matches. Unset without a pattern. */
  readonly actor?: AclCallerIdentity | undefined;
}

/** The initial epoch and members of a KIP-848 group that is upgraded from a classic group. */
export interface ClassicGroupUpgrade {
  readonly epoch: number;
  readonly members: readonly GroupMember[];
}

const NO_FACTS: MemberMetadata = {
  instanceId: undefined,
  rack: undefined,
  caller: { clientId: '', host: '' },
  subscription: { topics: [], topicPattern: '' },
  assignor: undefined,
  rebalanceTimeoutMs: 0,
  classic: undefined,
};

export const newConsumerGroupMember = (id: string): GroupMember => ({
  id,
  facts: NO_FACTS,
  assignment: INITIAL_MEMBER_ASSIGNMENT,
  joinedMs: 0,
});

export class ConsumerGroup {
  readonly id: string;
  readonly visibility: TopicVisibility;
  epoch = 0;
  /** The group epoch at which the target assignment was computed. */
  targetEpoch = 0;
  /** A hash of the subscribed topics' metadata at the time when the target assignment was computed. */
  topicsHash = 0;
  readonly members: Map<string, GroupMember> = new Map();
  /**
   * The members that were sent a new assignment without a new member epoch, and have not confirmed
   * it. It is resent until they do, because their epoch would not reveal a lost response.
   */
  readonly unconfirmed: Set<string> = new Set();
  readonly targets: Map<string, PartitionsByTopicId> = new Map();
  /** The topics that match each pattern. A missing pattern is still being evaluated. */
  readonly patterns: Map<string, ReadonlySet<string>> = new Map();
  readonly history: RebalanceHistory = new RebalanceHistory();
  readonly #owners = new Map<string, Map<number, string>>();
  readonly #instances = new Map<string, string>();

  constructor(id: string, visibility: TopicVisibility) {
    this.id = id;
    this.visibility = visibility;
  }

  /** Whether tombstones have removed the group's epoch and all its members. */
  get isDeleted(): boolean {
    return this.epoch === 0 && this.members.size === 0;
  }

  get state(): GroupState {
    if (this.members.size === 0) return 'Empty';
    if (this.epoch > this.targetEpoch) return 'Assigning';
    for (const { assignment } of this.members.values()) {
      if (assignment.state !== 'stable' || assignment.epoch !== this.targetEpoch) {
        return 'Reconciling';
      }
    }
    return 'Stable';
  }

  target(memberId: string): PartitionsByTopicId {
    return this.targets.get(memberId) ?? NO_PARTITIONS;
  }

  /** Returns the id of the member that owns the partition, even if that member has been told to revoke it. */
  ownerOf(topicId: string, partition: number): string | undefined {
    return this.#owners.get(topicId)?.get(partition);
  }

  withInstance(instanceId: string): GroupMember | undefined {
    return this.members.get(this.#instances.get(instanceId) ?? '');
  }

  *topicsOf({ facts: { subscription }, actor }: GroupMember): Generator<string> {
    yield* subscription.topics;
    yield* this.visibility.visible(this.patterns.get(subscription.topicPattern), actor);
  }

  subscribedTopics(): ReadonlySet<string> {
    const names = new Set<string>();
    for (const member of this.members.values()) {
      for (const name of this.topicsOf(member)) names.add(name);
    }
    return names;
  }

  /** Applies a member's metadata record. Undefined removes the member. */
  setMetadata(memberId: string, facts: MemberMetadata | undefined): void {
    const member = this.members.get(memberId);
    const before = member?.facts.instanceId;
    if (before !== undefined && this.#instances.get(before) === memberId) {
      this.#instances.delete(before);
    }
    if (facts === undefined) {
      this.setAssignment(memberId, undefined);
      this.members.delete(memberId);
      this.unconfirmed.delete(memberId);
      return;
    }
    if (facts.instanceId !== undefined) this.#instances.set(facts.instanceId, memberId);
    this.members.set(memberId, { ...(member ?? newConsumerGroupMember(memberId)), facts });
  }

  /** Applies a member's assignment record. For a tombstone (undefined), the member loses all its partitions. */
  setAssignment(memberId: string, assignment: MemberAssignment | undefined): void {
    const member = this.members.get(memberId);
    if (member !== undefined) {
      this.#disown(memberId, member.assignment.assigned);
      this.#disown(memberId, member.assignment.revoking);
    }
    if (assignment === undefined) {
      if (member !== undefined) {
        this.members.set(memberId, { ...member, assignment: INITIAL_MEMBER_ASSIGNMENT });
      }
      return;
    }
    this.members.set(memberId, { ...(member ?? newConsumerGroupMember(memberId)), assignment });
    this.#own(memberId, assignment.assigned);
    this.#own(memberId, assignment.revoking);
  }

  setJoined(memberId: string, joinedMs: number, actor: AclCallerIdentity | undefined): void {
    this.members.set(memberId, {
      ...(this.members.get(memberId) ?? newConsumerGroupMember(memberId)),
      joinedMs,
      actor,
    });
  }

  /**
   * Records the member as the owner of these partitions. During loading they may still seem to have
   * a previous owner, if compaction has removed the record that released them. That owner is
   * replaced.
   */
  #own(memberId: string, partitions: OwnedPartitions): void {
    for (const [topicId, partition] of eachPartition(partitions)) {
      const owners = this.#owners.get(topicId);
      if (owners === undefined) this.#owners.set(topicId, new Map([[partition, memberId]]));
      else owners.set(partition, memberId);
    }
  }

  #disown(memberId: string, partitions: OwnedPartitions): void {
    for (const [topicId, partition] of eachPartition(partitions)) {
      const owners = this.#owners.get(topicId);
      if (owners?.get(partition) !== memberId) continue;
      owners.delete(partition);
      if (owners.size === 0) this.#owners.delete(topicId);
    }
  }

  /** Returns a partition that two members own, if any. That would violate invariant G1. */
  findConflict(): string | undefined {
    for (const { id, assignment } of this.members.values()) {
      for (const partitions of [assignment.assigned, assignment.revoking]) {
        for (const [topicId, partition] of eachPartition(partitions)) {
          const owner = this.ownerOf(topicId, partition);
          if (owner !== id) return `partition ${partition} of ${topicId}: ${id} and ${owner}`;
        }
      }
    }
    return undefined;
  }
}

/** True if the member has the partition, or has not yet given it up. */
export const memberOwnsOrIsRevokingPartition = (
  { assignment }: GroupMember,
  topicId: string,
  partition: number,
): boolean =>
  hasPartition(assignment.assigned, topicId, partition) ||
  hasPartition(assignment.revoking, topicId, partition);
