/**
 * A draft of changes to a consumer group. It shows the group as it will be, and produces the log
 * records for the changes. The real group changes only when those records are replayed.
 */
import { assert } from '@relevo/base/assert';
import { aclCallerIdentityKey } from '@relevo/base/rights';
import type { CoordinatorRecord, CoordinatorTime } from '../shard.ts';
import type { ClassicGroupUpgrade, ConsumerGroup, GroupMember } from './consumer-group.ts';
import { memberOwnsOrIsRevokingPartition } from './consumer-group.ts';
import {
  currentMemberAssignmentRecord,
  groupEpochRecord,
  memberMetadataRecord,
  memberJoinRecord,
  subscriptionPatternRecord,
  rebalanceRecord,
  targetAssignmentEpochRecord,
  targetAssignmentRecord,
} from './consumer-group-records.ts';
import type { OwnedPartitions, PartitionsByTopicId } from './partitions.ts';
import { NO_PARTITIONS, eachPartition, hasPartition, samePartitions } from './partitions.ts';
import type { Rebalance } from './rebalance-history.ts';

export class ConsumerGroupDraft {
  readonly before: ConsumerGroup;
  readonly now: CoordinatorTime;
  epoch: number;
  targetEpoch: number;
  topicsHash: number;
  /** Offset commit records to write with this change, such as offset 0 for newly added partitions. */
  readonly offsets: CoordinatorRecord[] = [];
  /** These maps hold only the entries that this change modifies. An undefined value marks a removal. */
  readonly #members = new Map<string, GroupMember | undefined>();
  readonly #targets = new Map<string, PartitionsByTopicId | undefined>();
  readonly #patterns = new Map<string, ReadonlySet<string> | undefined>();
  readonly #rebalances = new Map<number, Rebalance | undefined>();
  readonly #successors = new Map<string, string>();

  constructor(before: ConsumerGroup, now: CoordinatorTime) {
    this.before = before;
    this.now = now;
    this.epoch = before.epoch;
    this.targetEpoch = before.targetEpoch;
    this.topicsHash = before.topicsHash;
  }

  /** Adds the members of an upgraded classic group, which keep their partitions. */
  startWith({ epoch, members }: ClassicGroupUpgrade): void {
    this.epoch = epoch;
    this.targetEpoch = epoch;
    for (const member of members) {
      this.put(member);
      const { assigned } = member.assignment;
      this.setTarget(
        member.id,
        new Map(
          [...assigned].map(([topicId, partitions]) => [topicId, new Set(partitions.keys())]),
        ),
      );
    }
  }

  member(id: string): GroupMember | undefined {
    return this.#members.has(id) ? this.#members.get(id) : this.before.members.get(id);
  }

  withInstance(instanceId: string): GroupMember | undefined {
    for (const member of this.#members.values()) {
      if (member?.facts.instanceId === instanceId) return member;
    }
    const member = this.before.withInstance(instanceId);
    return member === undefined || this.#members.has(member.id) ? undefined : member;
  }

  *members(): Generator<GroupMember> {
    for (const member of this.before.members.values()) {
      if (!this.#members.has(member.id)) yield member;
    }
    for (const member of this.#members.values()) if (member !== undefined) yield member;
  }

  put(member: GroupMember): void {
    const before = this.member(member.id)?.assignment;
    if (before !== member.assignment) this.#checkOwners(member, before?.assigned);
    this.#members.set(member.id, member);
  }

  #checkOwners(member: GroupMember, before: OwnedPartitions = NO_PARTITIONS): void {
    for (const [topicId, partition] of eachPartition(member.assignment.assigned)) {
      if (hasPartition(before, topicId, partition)) continue;
      const owner = this.ownerOf(topicId, partition);
      assert(owner === undefined || owner === member.id, 'G1: a partition has one owner', {
        group: this.before.id,
        topicId,
        partition,
        owner,
        member: member.id,
      });
    }
  }

  remove(memberId: string): void {
    this.#members.set(memberId, undefined);
    this.setTarget(memberId, undefined);
  }

  /** Transfers a static member's state to the new member id with which it has rejoined. */
  replace(oldId: string, member: GroupMember): void {
    const target = this.target(oldId);
    this.remove(oldId);
    this.put(member);
    this.setTarget(member.id, target);
    this.#successors.set(oldId, member.id);
  }

  /** Returns the new member id of a static member that rejoins in this change; otherwise `memberId` itself. */
  successorOf(memberId: string): string {
    return this.#successors.get(memberId) ?? memberId;
  }

  target(memberId: string): PartitionsByTopicId {
    const target = this.#targets.has(memberId)
      ? this.#targets.get(memberId)
      : this.before.targets.get(memberId);
    return target ?? NO_PARTITIONS;
  }

  setTarget(memberId: string, target: PartitionsByTopicId | undefined): void {
    this.#targets.set(memberId, target);
  }

  /** Returns the topics that match a pattern, or undefined while it is still being evaluated. */
  pattern(pattern: string): ReadonlySet<string> | undefined {
    return this.#patterns.has(pattern)
      ? this.#patterns.get(pattern)
      : this.before.patterns.get(pattern);
  }

  setPattern(pattern: string, topics: ReadonlySet<string> | undefined): void {
    this.#patterns.set(pattern, topics);
  }

  *topicsOf({ facts: { subscription }, actor }: GroupMember): Generator<string> {
    yield* subscription.topics;
    yield* this.before.visibility.visible(this.pattern(subscription.topicPattern), actor);
  }

  rebalance(epoch: number): Rebalance | undefined {
    return this.#rebalances.has(epoch)
      ? this.#rebalances.get(epoch)
      : this.before.history.get(epoch);
  }

  setRebalance(epoch: number, rebalance: Rebalance | undefined): void {
    this.#rebalances.set(epoch, rebalance);
  }

  /** Returns the id of the member that owns the partition, even if that member has been told to revoke it. */
  ownerOf(topicId: string, partition: number): string | undefined {
    const before = this.before.ownerOf(topicId, partition);
    if (before !== undefined && !this.#members.has(before)) return before;
    for (const member of this.#members.values()) {
      if (member !== undefined && memberOwnsOrIsRevokingPartition(member, topicId, partition))
        return member.id;
    }
    return undefined;
  }

  get movesPartitions(): boolean {
    if (this.epoch !== this.before.epoch) return true;
    for (const [memberId, member] of this.#members) {
      if (member?.assignment !== this.before.members.get(memberId)?.assignment) return true;
    }
    return false;
  }

  /** Returns this change's log records. Member removals come first, to free their partitions for the new owners. */
  records(): CoordinatorRecord[] {
    const { id: groupId, members } = this.before;
    const records: CoordinatorRecord[] = [];
    for (const [memberId, member] of this.#members) {
      if (member !== undefined || !members.has(memberId)) continue;
      records.push(
        currentMemberAssignmentRecord(groupId, memberId, undefined),
        memberJoinRecord(groupId, memberId, undefined),
        memberMetadataRecord(groupId, memberId, undefined),
      );
    }
    for (const [memberId, member] of this.#members) {
      if (member === undefined) continue;
      const before = members.get(memberId);
      if (member.facts !== before?.facts) {
        records.push(memberMetadataRecord(groupId, memberId, member.facts));
      }
      if (
        member.joinedMs !== before?.joinedMs ||
        aclCallerIdentityKey(member.actor) !== aclCallerIdentityKey(before.actor)
      ) {
        records.push(memberJoinRecord(groupId, memberId, member));
      }
    }
    for (const [pattern, topics] of this.#patterns) {
      if (topics === undefined && !this.before.patterns.has(pattern)) continue;
      records.push(subscriptionPatternRecord(groupId, pattern, topics, this.now.wallMs));
    }
    if (this.epoch !== this.before.epoch || this.topicsHash !== this.before.topicsHash) {
      records.push(groupEpochRecord(groupId, this));
    }
    for (const [memberId, target] of this.#targets) {
      const before = this.before.targets.get(memberId);
      const isSame = target === undefined ? before === undefined : samePartitions(target, before);
      if (!isSame) records.push(targetAssignmentRecord(groupId, memberId, target));
    }
    if (this.targetEpoch !== this.before.targetEpoch) {
      records.push(targetAssignmentEpochRecord(groupId, this.targetEpoch, this.now.wallMs));
    }
    for (const [memberId, member] of this.#members) {
      if (member !== undefined && member.assignment !== members.get(memberId)?.assignment) {
        records.push(currentMemberAssignmentRecord(groupId, memberId, member.assignment));
      }
    }
    for (const [epoch, rebalance] of this.#rebalances) {
      records.push(rebalanceRecord(groupId, epoch, rebalance));
    }
    records.push(...this.offsets);
    return records;
  }
}
