/** Admin calls for groups. They go to any broker, which gets the data from coordinators and partition leaders. */
import { Buffer } from 'node:buffer';
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Method } from '@relevo/base/ports';
import type { ReaderReport } from '@relevo/domain/reader-report';
import {
  GroupAdminService,
  assignedTopic,
  committedOffset,
  exactOffsets,
  type DescribeGroupResponse,
  type GroupAssignment,
  type GroupMember,
  type GroupPartition,
  type ListedGroup as ListedMessage,
  type ResetOffsetsRequestTo,
} from '@relevo/rpc/gen/client/groups';
import { RelevoError, brokerError } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { AdminCallOptions } from './admin-options.ts';
import type { GroupOffsetReset, ResetPosition, TopicPartitions } from './groups-admin-options.ts';

export interface ListedGroup {
  readonly group: string;
  /** `consumer`, `classic` (members that use Kafka's older protocol), `share` (a queue), or `offsets`: it never had members. */
  readonly type: string;
  /** `Stable`, or `Empty` if the group has no members. Any other state means that it is rebalancing. */
  readonly state: string;
  readonly members: number;
  /** The broker that coordinates the group. */
  readonly coordinator: number;
}

export interface ListedGroups {
  readonly groups: readonly ListedGroup[];
  /** Brokers that did not answer, so the groups that they coordinate are missing. -1: some groups have no coordinator. */
  readonly missingBrokers: readonly number[];
}

export interface DescribedMember {
  readonly memberId: string;
  /** Undefined: not a static member. */
  readonly instanceId: string | undefined;
  readonly clientId: string;
  /** The address that the member connects from. */
  readonly host: string;
  readonly rack: string | undefined;
  readonly memberEpoch: number;
  readonly topics: readonly string[];
  readonly topicPattern: string | undefined;
  /** The partitions that the member owns now. `target` has those that it will own after the rebalance. */
  readonly owned: readonly TopicPartition[];
  readonly target: readonly TopicPartition[];
  readonly joinedMs: number;
  /** The time since the member's last heartbeat, in ms. */
  readonly silentMs: number;
  /** Whether the member has lost its connection. Unless it reconnects, it is soon removed from the group. */
  readonly isDisconnected: boolean;
  /** What the member has last said about its progress. Undefined if it has nothing to report, or is a client that sends no reports. */
  readonly report?: ReaderReport | undefined;
}

export interface DescribedGroupPartition extends TopicPartition {
  /** The next offset that the group will read; undefined: nothing was committed. */
  readonly offset: number | undefined;
  readonly committedMs: number;
  readonly metadata: string;
  /** The partition's first offset; undefined if its leader did not answer. */
  readonly logStartOffset: number | undefined;
  readonly highWatermark: number | undefined;
  /** Records that the group has not read yet; undefined: not known. */
  readonly lag: number | undefined;
  /** The age of the first unread record, ms. */
  readonly lagMs: number | undefined;
  /** An upper bound for the lag. Set if the exact lag is unknown: nothing is committed, or the offsets have gaps. */
  readonly maxLag?: number | undefined;
  /** Set if compaction may have removed tombstones from `offset` up to this one, while the group was away. */
  readonly missedDeletionsBelow?: number | undefined;
  /** The open transaction that members with `read_committed` cannot get past. */
  readonly blockedBy?: BlockingTransaction | undefined;
  /** The member that owns the partition; undefined if there is none. */
  readonly memberId: string | undefined;
  readonly assignedMs: number;
  /** Why the partition was assigned to its current owner. */
  readonly reason: string;
  /** Set if the group is stuck at one record of this partition, although the partition's owner is alive. */
  readonly stall: GroupStall | undefined;
}

export interface BlockingTransaction {
  /** Undefined if no coordinator knows the transaction, or you are not authorized to describe it. */
  readonly transactionalId: string | undefined;
  readonly producerId: number;
  /** The offset of the transaction's first record in this partition. */
  readonly firstOffset: number;
  readonly sinceMs: number;
}

export interface GroupStall {
  /** When the group got stuck at this record, in ms since 1970. */
  readonly sinceMs: number;
  readonly offset: number;
  readonly key: Buffer | undefined;
}

export interface Rebalance {
  readonly epoch: number;
  readonly startedMs: number;
  /** How long the rebalance took; undefined while it is still running. */
  readonly tookMs: number | undefined;
  readonly reason: string;
  readonly movedPartitions: number;
  readonly waits: readonly {
    /** The member from which this rebalance revoked partitions. */
    readonly memberId: string;
    /** The new owner of the partitions, which had to wait until `memberId` gave them up. */
    readonly forMemberId: string;
    readonly ms: number;
  }[];
}

export interface DescribedGroup extends Omit<ListedGroup, 'members'> {
  readonly epoch: number;
  readonly assignor: string;
  readonly members: readonly DescribedMember[];
  /** The partitions of the group's topics, except empty ones that have neither an owner nor a committed offset. */
  readonly partitions: readonly DescribedGroupPartition[];
  /** The most recent rebalances, newest first. */
  readonly rebalances: readonly Rebalance[];
}

export interface ResetOffset extends TopicPartition {
  /** The committed offset before the reset; undefined if there was none. */
  readonly before: number | undefined;
  /** The committed offset after the reset; undefined if the reset failed for this partition. */
  readonly after: number | undefined;
  readonly error: RelevoError | undefined;
  /** A human-readable remark on the new offset; empty if there is none. */
  readonly note: string;
}

export type GroupsAdminRpcCall = <Request, Response>(
  method: Method<Request, Response, 'unary'>,
  request: Request,
  what: string,
  options: AdminCallOptions,
) => Promise<Response>;

/** The admin calls that have the same messages for groups and for queues. */
type Methods = Pick<typeof GroupAdminService, 'listGroups' | 'deleteGroup' | 'resetOffsets'>;

export class GroupsAdmin {
  readonly #methods: Methods;
  readonly #call: GroupsAdminRpcCall;

  constructor(call: GroupsAdminRpcCall, methods: Methods = GroupAdminService) {
    this.#methods = methods;
    this.#call = call;
  }

  async list(states: readonly string[], options: AdminCallOptions): Promise<ListedGroups> {
    const { listGroups } = this.#methods;
    const answer = await this.#call(listGroups, { states }, 'listing the groups', options);
    const { groups, missingBrokers } = answer;
    return { groups: groups.map((group) => ({ ...group })), missingBrokers };
  }

  async describe(group: string, options: AdminCallOptions): Promise<DescribedGroup> {
    const { describeGroup } = GroupAdminService;
    const what = `describing group "${group}"`;
    return describedGroup(await this.#call(describeGroup, { group }, what, options), group);
  }

  async delete(group: string, options: AdminCallOptions): Promise<void> {
    const what = `deleting group "${group}"`;
    await this.#call(this.#methods.deleteGroup, { group }, what, options).catch(
      unlessDoneBefore('GROUP_ID_NOT_FOUND'),
    );
  }

  async removeMember(
    group: string,
    member: { readonly memberId?: string; readonly instanceId?: string },
    options: AdminCallOptions,
  ): Promise<void> {
    const { memberId = '', instanceId = '' } = member;
    const what = `removing member "${memberId || instanceId}" of group "${group}"`;
    const request = { group, memberId, instanceId };
    await this.#call(GroupAdminService.removeMember, request, what, options).catch(
      unlessDoneBefore('UNKNOWN_MEMBER_ID'),
    );
  }

  async reset(reset: GroupOffsetReset, options: AdminCallOptions): Promise<readonly ResetOffset[]> {
    const { to, execute = false } = reset;
    if (!execute || typeof to !== 'object' || !('shiftBy' in to))
      return this.#reset(reset, options);
    // Turn `shiftBy` into absolute offsets with a dry run, so that a retry cannot shift them twice.
    const planned = await this.#reset({ ...reset, execute: false }, options);
    const offsets = planned.flatMap(({ topic, partition, after }) =>
      after === undefined ? [] : [{ topic, partition, offset: after }],
    );
    // With no offsets to change, skip the request only for a queue. For a consumer group, send it
    // anyway, so that the caller gets an error if the group has members.
    if (offsets.length === 0 && this.#methods !== GroupAdminService) return planned;
    const { group, temporary = false } = reset;
    const done = await this.#reset({ group, to: { offsets }, execute, temporary }, options);
    const notes = new Map(
      planned.map((plan) => [partitionName(plan.topic, plan.partition), plan.note]),
    );
    return [
      ...done.map((each) => ({
        ...each,
        note: each.note || (notes.get(partitionName(each.topic, each.partition)) ?? ''),
      })),
      ...planned.filter(({ error }) => error !== undefined),
    ];
  }

  async #reset(
    reset: GroupOffsetReset,
    options: AdminCallOptions,
  ): Promise<readonly ResetOffset[]> {
    const { group, to, topics = [], execute = false, temporary } = reset;
    const mustExist = this.#methods !== GroupAdminService;
    const request = {
      group,
      to: positionMessage(to),
      topics: topics.map(namedTopic),
      execute,
      temporary,
      mustExist,
    };
    const what = `resetting the offsets of group "${group}"`;
    const { offsets } = await this.#call(this.#methods.resetOffsets, request, what, options);
    return offsets.map(({ topic, partition, before, after, error, message }) => {
      const failure =
        error === 0 ? undefined : brokerError(`${topic}-${partition}`, error, message);
      const place = { topic, partition, before };
      if (failure !== undefined) return { ...place, after: undefined, error: failure, note: '' };
      return { ...place, after, error: undefined, note: message };
    });
  }

  async deleteOffsets(
    group: string,
    topics: readonly TopicPartitions[],
    options: AdminCallOptions,
  ): Promise<void> {
    const request = { group, topics: topics.map(namedTopic) };
    const what = `deleting offsets of group "${group}"`;
    const { errors } = await this.#call(GroupAdminService.deleteOffsets, request, what, options);
    const [first] = errors;
    if (first === undefined) return;
    throw brokerError(`${what}: ${first.topic}-${first.partition}`, first.error, first.message);
  }
}

/** Ignores an error such as "group not found" on a retry, because the unanswered first attempt did the deletion. */
const unlessDoneBefore =
  (refusal: ErrorCode) =>
  (error: unknown): void => {
    const isDone = error instanceof RelevoError && error.code === refusal && error.outcomeUnknown;
    if (!isDone) throw error;
  };

const namedTopic = ({
  topic,
  partitions = [],
}: TopicPartitions): ReturnType<typeof assignedTopic> => assignedTopic({ topic, partitions });

function positionMessage(to: ResetPosition): ResetOffsetsRequestTo {
  if (to === 'earliest' || to === 'latest') return { case: to, value: true };
  if ('offset' in to) return { case: 'offset', value: to.offset };
  if ('timestamp' in to) return { case: 'timestampMs', value: to.timestamp };
  if ('shiftBy' in to) return { case: 'shiftBy', value: to.shiftBy };
  const offsets = to.offsets.map((offset) => committedOffset({ ...offset, leaderEpoch: -1 }));
  return { case: 'exact', value: exactOffsets({ offsets }) };
}

const NONE: ListedMessage = { group: '', type: '', state: '', members: 0, coordinator: -1 };

function describedGroup(answer: DescribeGroupResponse, name: string): DescribedGroup {
  const { group = { ...NONE, group: name }, epoch, assignor } = answer;
  return {
    ...group,
    epoch,
    assignor,
    members: answer.members.map(describedMember),
    partitions: answer.partitions
      .map(describedPartition)
      .sort((a, b) =>
        a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
      ),
    rebalances: answer.rebalances,
  };
}

const orUndefined = (text: string): string | undefined => (text === '' ? undefined : text);

function describedMember({ disconnected, subscription, ...member }: GroupMember): DescribedMember {
  return {
    ...member,
    instanceId: orUndefined(member.instanceId),
    rack: orUndefined(member.rack),
    topics: subscription?.topics ?? [],
    topicPattern: orUndefined(subscription?.topicPattern ?? ''),
    owned: partitionsOf(member.owned),
    target: partitionsOf(member.target),
    isDisconnected: disconnected,
  };
}

const partitionsOf = (assignment: GroupAssignment | undefined): readonly TopicPartition[] =>
  (assignment?.topics ?? []).flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic, partition })),
  );

function describedPartition({
  committedOffset: offset,
  memberId,
  stall,
  ...partition
}: GroupPartition): DescribedGroupPartition {
  const key = stall?.key === undefined ? undefined : Buffer.from(stall.key);
  return {
    ...partition,
    offset,
    memberId: orUndefined(memberId),
    stall: stall === undefined ? undefined : { ...stall, key },
  };
}
