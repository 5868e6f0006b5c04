/**
 * Tracks a group member's owned and assigned partitions, and builds its heartbeats (KIP-848).
 *
 *   joining --answer--> member --assignment without P--> gives up P --told--> member
 *      ^                  |
 *      '--fenced | unknown | lease over: everything is lost--'
 *
 * The coordinator reassigns a partition P only after this member has reported giving it up. The SDK
 * uses this class, and so do brokers that join a group on behalf of clients without an SDK.
 */
import { partitionName } from '@relevo/base/ids';
import { MemberLease } from './lease.ts';
import type { GroupTimeouts } from './lease.ts';

export interface AssignedTopicPartition {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: number;
}

export interface AssignedTopic extends Omit<AssignedTopicPartition, 'partition'> {
  readonly partitions: readonly number[];
}

export interface Assignment {
  readonly topics: readonly AssignedTopic[];
}

export interface GroupMemberConfig {
  readonly group: string;
  readonly memberId: string;
  /** Undefined: not a static member. */
  readonly instanceId: string | undefined;
  readonly rack: string;
  readonly rebalanceTimeoutMs: number;
  readonly subscription: { readonly topics: readonly string[]; readonly topicPattern: string };
  readonly assignor: string;
  /** Whether the group's offsets expire. Each commit says so. Default: false. */
  readonly temporary?: boolean | undefined;
}

/** A member's heartbeat. Fields that are left out have not changed since the last one. */
export interface GroupMemberHeartbeat
  extends
    Pick<GroupMemberConfig, 'group' | 'memberId'>,
    Partial<Omit<GroupMemberConfig, 'group' | 'memberId' | 'instanceId'>> {
  readonly memberEpoch: number;
  /** Empty: not a static member. */
  readonly instanceId: string;
  readonly owned?: Assignment;
}

export interface HeartbeatResult extends GroupTimeouts {
  readonly memberEpoch: number;
  /** Undefined: unchanged. */
  readonly assignment: Assignment | undefined;
}

/** The next change to a member's partitions in a rebalance. It gives up old ones before it takes new ones. */
export type RebalanceStep =
  | { readonly kind: 'give up'; readonly partitions: readonly AssignedTopicPartition[] }
  | { readonly kind: 'take'; readonly partitions: readonly AssignedTopicPartition[] };

const JOIN = 0;
const LEAVE = -1;
/** A static member keeps its place for the session timeout. */
const LEAVE_FOR_A_WHILE = -2;

export class GroupMemberStateMachine {
  readonly facts: GroupMemberConfig;
  readonly lease: MemberLease = new MemberLease();
  #epoch = JOIN;
  readonly #owned = new Map<string, AssignedTopicPartition>();
  #target: ReadonlyMap<string, AssignedTopicPartition> = new Map();
  /** The keys of the partitions that this member last reported as owned. */
  #reported: ReadonlySet<string> | undefined;

  constructor(facts: GroupMemberConfig) {
    this.facts = facts;
  }

  /** The member epoch, or 0 while this is not a member. */
  get epoch(): number {
    return this.#epoch;
  }

  get isMember(): boolean {
    return this.#epoch > JOIN;
  }

  /**
   * The partitions to report as owned: the current ones and the assigned ones. Without the latter,
   * the coordinator could give a partition to another member just as this one starts to read it.
   */
  get #partitionsToReport(): ReadonlyMap<string, AssignedTopicPartition> {
    return new Map([...this.#target, ...this.#owned]);
  }

  /** Whether the owned partitions have changed since they were last reported. The coordinator may wait for that. */
  get hasUnreportedChanges(): boolean {
    if (!this.isMember) return false;
    const claims = this.#partitionsToReport;
    const reported = this.#reported;
    return reported?.size !== claims.size || ![...claims.keys()].every((key) => reported.has(key));
  }

  /** Builds the next heartbeat. The first one on a new stream (`isFirst`) carries the member's full state. */
  heartbeat(isFirst: boolean): GroupMemberHeartbeat {
    const { group, memberId, instanceId = '', ...facts } = this.facts;
    const claims = this.#partitionsToReport;
    const owned = isFirst || !this.isMember || this.hasUnreportedChanges;
    if (owned) this.#reported = new Set(claims.keys());
    return {
      group,
      memberId,
      memberEpoch: this.#epoch,
      instanceId,
      ...(isFirst || !this.isMember ? facts : {}),
      ...(owned ? { owned: assignmentFromPartitions(claims.values()) } : {}),
    };
  }

  /** The last heartbeat. A static member that will be back does not cause a rebalance. */
  leave(): GroupMemberHeartbeat {
    const { group, memberId, instanceId } = this.facts;
    const memberEpoch = instanceId === undefined ? LEAVE : LEAVE_FOR_A_WHILE;
    return { group, memberId, memberEpoch, instanceId: instanceId ?? '' };
  }

  /** Applies the response to a heartbeat that was sent at `sentMs`. */
  applyResponse(answer: HeartbeatResult, sentMs: number): void {
    const { memberEpoch, assignment } = answer;
    this.lease.renew(sentMs, answer);
    this.#epoch = memberEpoch;
    if (assignment === undefined) return;
    this.#target = new Map(
      partitionsIn(assignment).map((each) => [partitionName(each.topicId, each.partition), each]),
    );
  }

  /** Returns the next step towards the target assignment, or undefined if it is reached. */
  nextStep(): RebalanceStep | undefined {
    if (!this.isMember) return undefined;
    const surplus = [...this.#owned].filter(([key]) => !this.#target.has(key));
    if (surplus.length > 0) return { kind: 'give up', partitions: surplus.map(([, each]) => each) };
    const missing = [...this.#target].filter(([key]) => !this.#owned.has(key));
    if (missing.length > 0) return { kind: 'take', partitions: missing.map(([, each]) => each) };
    return undefined;
  }

  completeStep({ kind, partitions }: RebalanceStep): void {
    for (const each of partitions) {
      const key = partitionName(each.topicId, each.partition);
      if (kind === 'take') this.#owned.set(key, each);
      else this.#owned.delete(key);
    }
  }

  /** The member is not in the group any more, and joins again with its next heartbeat. */
  lose(): void {
    this.#epoch = JOIN;
    this.lease.drop();
    this.#owned.clear();
    this.#target = new Map();
    this.#reported = undefined;
  }
}

const partitionsIn = ({ topics }: Assignment): readonly AssignedTopicPartition[] =>
  topics.flatMap(({ topicId, topic, partitions }) =>
    partitions.map((partition) => ({ topicId, topic, partition })),
  );

export function assignmentFromPartitions(partitions: Iterable<AssignedTopicPartition>): Assignment {
  const topics = new Map<string, AssignedTopic & { readonly partitions: number[] }>();
  for (const { topicId, topic, partition } of partitions) {
    const known = topics.get(topicId);
    if (known === undefined) topics.set(topicId, { topicId, topic, partitions: [partition] });
    else known.partitions.push(partition);
  }
  return { topics: [...topics.values()] };
}
