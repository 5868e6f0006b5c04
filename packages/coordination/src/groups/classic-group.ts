/**
 * A group whose members use the classic protocol. They join, then one of them, the leader, assigns
 * the partitions.
 *
 *   state               │ event                                           │ next
 *   ────────────────────┼─────────────────────────────────────────────────┼────────────────────
 *   Empty               │ a member joins                                  │ PreparingRebalance
 *   PreparingRebalance  │ all have joined, or the time is over            │ CompletingRebalance
 *                       │ the last member has left                        │ Empty
 *   CompletingRebalance │ the leader sends the assignment                 │ Stable
 *                       │ a member joins, leaves or is silent             │ PreparingRebalance
 *   Stable              │ a member joins with other metadata, or leaves;  │ PreparingRebalance
 *                       │ the leader joins again                          │
 */
import { assert } from '@relevo/base/assert';
import { bytesEqual } from '@relevo/base/bytes';
import { decodeSubscribedTopics } from '@relevo/kafka-protocol/consumer-protocol';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import type { CallId } from '../shard.ts';
import type { PartitionCounts } from './added-partitions.ts';
import type { ClassicAssignmentStrategy } from './classic-calls.ts';
import { ClassicRebalanceHistory } from './classic-history.ts';
import type { GroupClientIdentity } from './callers.ts';

export type ClassicGroupState = 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Stable';

const NEXT: Readonly<Record<ClassicGroupState, readonly ClassicGroupState[]>> = {
  Empty: ['PreparingRebalance'],
  PreparingRebalance: ['CompletingRebalance', 'Empty'],
  CompletingRebalance: ['Stable', 'PreparingRebalance'],
  Stable: ['PreparingRebalance'],
};

/** The protocol type of consumers. Only for this type can the coordinator decode the members' subscriptions. */
export const CONSUMER_PROTOCOL = 'consumer';
export const NO_ASSIGNMENT: Uint8Array = new Uint8Array(0);

export interface ClassicMember {
  readonly id: string;
  readonly instanceId: string | undefined;
  readonly caller: GroupClientIdentity;
  sessionTimeoutMs: number;
  rebalanceTimeoutMs: number;
  protocols: readonly ClassicAssignmentStrategy[];
  assignment: Uint8Array;
  /** The member's pending JoinGroup call, which waits for the other members to join. */
  joinCall: CallId | undefined;
  /** When the member sent its JoinGroup request in the current rebalance. */
  readyMs: number;
  /** The member's pending SyncGroup call, which waits for the assignment. */
  syncCall: CallId | undefined;
  /** True until the member's first JoinGroup is answered. The member sends no heartbeats before that. */
  isNew: boolean;
  readonly joinedMs: number;
}

export class ClassicGroup {
  readonly id: string;
  #state: ClassicGroupState = 'Empty';
  /** Wall time of the last change of the state; -1: unknown. */
  stateSinceMs = -1;
  generation = 0;
  protocolType: string | undefined;
  /** The assignment protocol that all members use in this generation. */
  protocol: string | undefined;
  leaderId: string | undefined;
  readonly members: Map<string, ClassicMember> = new Map();
  /** The member ids that were returned with MEMBER_ID_REQUIRED, and that no JoinGroup has used yet. */
  readonly pendingIds: Set<string> = new Set();
  /** Members that have not asked for their assignment in this generation. */
  readonly toSync: Set<string> = new Set();
  /** True during an empty group's first rebalance, which waits `group.initial.rebalance.delay.ms` for members. */
  isFirstRebalance = false;
  /** The topics that the members read. Undefined if they are unknown, or the members are not consumers. */
  subscribedTopics: ReadonlySet<string> | undefined;
  /** How many partitions the subscribed topics had at the last assignment. */
  partitionCounts: PartitionCounts = new Map();
  readonly history: ClassicRebalanceHistory = new ClassicRebalanceHistory();
  readonly #instances = new Map<string, string>();
  /** How many members support each protocol. */
  readonly #support = new Map<string, number>();
  #joining = 0;

  constructor(id: string) {
    this.id = id;
  }

  get state(): ClassicGroupState {
    return this.#state;
  }

  moveTo(next: ClassicGroupState, nowMs: number): void {
    assert(NEXT[this.#state].includes(next), 'the group cannot change its state like that', {
      group: this.id,
      state: this.#state,
      next,
    });
    this.isFirstRebalance = this.#state === 'Empty';
    this.#state = next;
    this.stateSinceMs = nowMs;
  }

  /** Finishes loading a group from the log. It is Empty or Stable, because only completed rebalances are stored. */
  restore(stateSinceMs: number): void {
    this.#state = this.members.size === 0 ? 'Empty' : 'Stable';
    this.stateSinceMs = stateSinceMs;
    this.readSubscriptions();
  }

  // -----------------------------------------------------------------------------------------
  // members

  withInstance(instanceId: string): ClassicMember | undefined {
    return this.members.get(this.#instances.get(instanceId) ?? '');
  }

  add(member: ClassicMember, protocolType: string): void {
    const { id, instanceId } = member;
    if (this.members.size === 0) this.protocolType = protocolType;
    if (instanceId !== undefined) {
      assert(!this.#instances.has(instanceId), 'two members have the same instance id', {
        group: this.id,
        instanceId,
      });
      this.#instances.set(instanceId, id);
    }
    this.leaderId ??= id;
    this.pendingIds.delete(id);
    this.members.set(id, member);
    this.#countSupport(member.protocols, 1);
    if (member.joinCall !== undefined) this.#joining++;
  }

  /** Removes a member. The caller must have answered the member's pending calls. */
  remove(memberId: string): void {
    this.pendingIds.delete(memberId);
    this.toSync.delete(memberId);
    const member = this.members.get(memberId);
    if (member === undefined) return;
    this.members.delete(memberId);
    this.#countSupport(member.protocols, -1);
    if (member.joinCall !== undefined) this.#joining--;
    if (member.instanceId !== undefined) this.#instances.delete(member.instanceId);
    if (this.leaderId === memberId) [this.leaderId] = this.members.keys();
  }

  /** Replaces a static member that has rejoined with a new member id. Answer the old one's pending requests first. */
  replace(oldId: string, member: ClassicMember): void {
    const wasLeader = this.leaderId === oldId;
    this.remove(oldId);
    this.add(member, this.protocolType ?? '');
    if (wasLeader) this.leaderId = member.id;
  }

  setJoinCall(member: ClassicMember, call: CallId | undefined): void {
    this.#joining += Number(call !== undefined) - Number(member.joinCall !== undefined);
    member.joinCall = call;
  }

  setProtocols(member: ClassicMember, protocols: readonly ClassicAssignmentStrategy[]): void {
    this.#countSupport(member.protocols, -1);
    member.protocols = protocols;
    this.#countSupport(protocols, 1);
  }

  get joiningCount(): number {
    return this.#joining;
  }

  get haveAllJoined(): boolean {
    return this.#joining === this.members.size && this.pendingIds.size === 0;
  }

  get rebalanceTimeoutMs(): number {
    let longest = 0;
    for (const member of this.members.values()) {
      longest = Math.max(longest, member.rebalanceTimeoutMs);
    }
    return longest;
  }

  /**
   * If the leader has not joined, another member that has becomes the leader. Returns false if
   * nobody has.
   */
  electJoinedLeader(): boolean {
    if (this.members.get(this.leaderId ?? '')?.joinCall !== undefined) return true;
    for (const { id, joinCall } of this.members.values()) {
      if (joinCall === undefined) continue;
      this.leaderId = id;
      return true;
    }
    return false;
  }

  // ---------------------------------------------------------------------------------------
  // protocols

  /** True if a member with these protocols could join. */
  supports(protocolType: string, protocols: readonly ClassicAssignmentStrategy[]): boolean {
    if (this.members.size === 0) return protocolType !== '' && protocols.length > 0;
    return protocolType === this.protocolType && protocols.some(({ name }) => this.#isCommon(name));
  }

  /** Picks the assignment strategy by vote. Each member votes for its favourite among those that all support. */
  selectProtocol(): string | undefined {
    const votes = new Map<string, number>();
    for (const { protocols } of this.members.values()) {
      const vote = protocols.find(({ name }) => this.#isCommon(name))?.name;
      if (vote !== undefined) votes.set(vote, (votes.get(vote) ?? 0) + 1);
    }
    let selected: string | undefined;
    for (const [name, count] of votes) {
      if (selected === undefined || count > (votes.get(selected) ?? 0)) selected = name;
    }
    return selected;
  }

  #isCommon(name: string): boolean {
    return this.#support.get(name) === this.members.size;
  }

  #countSupport(protocols: readonly ClassicAssignmentStrategy[], change: 1 | -1): void {
    for (const name of new Set(protocols.map((protocol) => protocol.name))) {
      const count = (this.#support.get(name) ?? 0) + change;
      if (count === 0) this.#support.delete(name);
      else this.#support.set(name, count);
    }
  }

  /** Returns the metadata that the member sent for the group's selected protocol. */
  metadataOf(member: ClassicMember): Uint8Array {
    const protocol = member.protocols.find(({ name }) => name === this.protocol);
    return protocol?.metadata ?? NO_ASSIGNMENT;
  }

  startGeneration(nowMs: number): void {
    this.generation++;
    this.toSync.clear();
    this.protocol = this.selectProtocol();
    this.moveTo(this.members.size === 0 ? 'Empty' : 'CompletingRebalance', nowMs);
    this.readSubscriptions();
  }

  readSubscriptions(): void {
    this.subscribedTopics = undefined;
    if (this.protocolType !== CONSUMER_PROTOCOL) return;
    const topics = new Set<string>();
    for (const member of this.members.values()) {
      const subscribed = topicsOfSubscription(this.metadataOf(member));
      if (subscribed === undefined) return;
      for (const topic of subscribed) topics.add(topic);
    }
    this.subscribedTopics = topics;
  }
}

export const sameAssignmentStrategies = (
  a: readonly ClassicAssignmentStrategy[],
  b: readonly ClassicAssignmentStrategy[],
): boolean =>
  a.length === b.length &&
  a.every(({ name, metadata }, index) => {
    const other = b[index];
    return other !== undefined && other.name === name && bytesEqual(other.metadata, metadata);
  });

/** Returns the member's subscribed topics, sorted and comma-separated. Empty if they cannot be decoded. */
export const subscribedTopicsText = (group: ClassicGroup, member: ClassicMember): string =>
  (topicsOfSubscription(group.metadataOf(member)) ?? []).toSorted().join();

/** Decodes the topic names in a consumer's JoinGroup metadata. Returns undefined if it is malformed. */
export function topicsOfSubscription(metadata: Uint8Array): readonly string[] | undefined {
  try {
    return decodeSubscribedTopics(metadata);
  } catch (error) {
    if (error instanceof MalformedMessage) return undefined;
    throw error;
  }
}
