/** Calls to the coordinators of groups. */
import type { ErrorCode } from '@relevo/base/errors';
import type {
  TransactionalOffsetCommit,
  CommitOffsets,
  CommittedOffset,
  ConsumerHeartbeat,
  ConsumerHeartbeatAnswer,
  GroupCoordinatorCallTypes,
  GroupSummary,
  MemberInEpoch,
  OffsetCommitRefusal,
  BatchedHeartbeatAnswers,
} from '@relevo/coordination/groups/group-calls';
import type { CoordinatorResponseOf } from '@relevo/coordination/shard';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import type { ReaderProblem } from '@relevo/domain/reader-report';
import { CALLER_SCHEMA, REFUSAL_SCHEMA } from './common.ts';
import type { Caller } from './common.ts';
import {
  array,
  boolean,
  bytes,
  nothing,
  number,
  object,
  oneOf,
  optional,
  string,
} from './schema.ts';
import type {
  BrokerCallDefinition,
  BrokerCallFieldSchemas,
  BrokerStreamDefinition,
} from './schema.ts';
import { defineCallByRequestKind } from './shard-call.ts';
import type { KindTaggedRequest, SchemasByCallKind, CoordinatorShardCall } from './shard-call.ts';

/**
 * A heartbeat or a commit on a group member's stream to its coordinator. The first call names the
 * group and the member; later calls may leave both empty.
 */
export interface GroupMemberCall {
  /** Pairs the request with its response. 0 is reserved for messages that the coordinator sends unasked. */
  readonly correlationId: number;
  readonly heartbeat?: Omit<ConsumerHeartbeat, 'caller'>;
  readonly commit?: CommitOffsets;
  /**
   * Renews the sessions of several group members of one client at once. If set, `heartbeat` and
   * `commit` are absent. Only clients send this field, never other brokers.
   */
  readonly renewal?: readonly MemberInEpoch[];
}

export interface GroupMemberAnswer {
  /**
   * The id of the call that this answers. 0 marks a notice that the member has a new assignment,
   * and should send a heartbeat now.
   */
  readonly correlationId: number;
  readonly heartbeat?: ConsumerHeartbeatAnswer | undefined;
  readonly commit?: readonly OffsetCommitRefusal[] | undefined;
  readonly renewal?: BatchedHeartbeatAnswers;
  readonly error?: { readonly code: ErrorCode; readonly message: string };
}

export const COMMITTED_OFFSET_SCHEMA: BrokerCallFieldSchemas<CommittedOffset> = {
  topic: string,
  partition: number,
  offset: number,
  leaderEpoch: number,
  metadata: string,
};

export const READER_PROBLEM_SCHEMA: BrokerCallFieldSchemas<ReaderProblem> = {
  cause: string,
  forMs: number,
  call: optional(string),
  topic: optional(string),
  partition: optional(number),
  offset: optional(number),
};

const report = optional(
  object({
    oldestUnfinishedMs: number,
    problems: array(object(READER_PROBLEM_SCHEMA)),
    isPaused: boolean,
    pausedPartitions: array(string),
  }),
);
const group = { group: string };
const member = { memberId: string, memberEpoch: number };
const claim = { ...group, ...member, instanceId: optional(string) };
const caller = object({ clientId: string, host: string });
const topics = array(object({ topic: string, partitions: array(number) }));
const assignment = array(object({ topicId: string, topic: string, partitions: array(number) }));
const refusals = array(object({ topic: string, partition: number, ...REFUSAL_SCHEMA }));
const commit = {
  ...claim,
  retentionMs: optional(number),
  lifetime: optional(oneOf('lasting', 'temporary')),
  user: optional(string),
  offsets: array(
    object({ ...COMMITTED_OFFSET_SCHEMA, topicId: optional(string), canBeMark: optional(boolean) }),
  ),
};
const session = {
  ...member,
  heartbeatIntervalMs: number,
  sessionTimeoutMs: number,
  assignment: optional(assignment),
};
const summary = {
  ...group,
  type: oneOf('classic', 'consumer', 'offsets', 'share'),
  state: oneOf(
    'Assigning',
    'CompletingRebalance',
    'Dead',
    'Empty',
    'PreparingRebalance',
    'Reconciling',
    'Stable',
  ),
  memberCount: number,
  protocolType: string,
};

const anyMember = { ...member, caller, rack: optional(string), silentMs: number, report };
const consumer = object({
  ...anyMember,
  instanceId: optional(string),
  subscription: object({ topics: array(string), topicPattern: string }),
  owned: assignment,
  target: assignment,
  joinedMs: number,
  isDisconnected: boolean,
  resumedMs: optional(number),
  classic: optional(object({ metadata: bytes, assignment: bytes })),
});
const committed = object({
  offset: number,
  leaderEpoch: number,
  metadata: string,
  committedMs: number,
  movedMs: number,
});
const partition = object({
  topic: string,
  partition: number,
  memberId: optional(string),
  assignedMs: number,
  reason: string,
  committed: optional(committed),
});
const rebalance = object({
  epoch: number,
  startedMs: number,
  tookMs: optional(number),
  reason: string,
  waits: array(object({ memberId: string, forMemberId: string, ms: number })),
  movedPartitions: number,
});

/**
 * The kinds of group calls that any broker forwards to the coordinator. Members of consumer groups
 * call their coordinator directly.
 */
export type ForwardedGroupCallKind = (typeof PASSED_ON)[number];

const PASSED_ON = [
  'commitOffsets',
  'deleteGroup',
  'deleteOffsets',
  'describeGroup',
  'fetchOffsets',
  'removeMember',
  'shareHeartbeat',
  'describeShareGroup',
  'lockShareGroup',
  'unlockShareGroup',
] as const;

export const isForwardedGroupCallKind = (kind: string): kind is ForwardedGroupCallKind =>
  PASSED_ON.some((one) => one === kind);

type PassedOnCalls = Pick<GroupCoordinatorCallTypes, ForwardedGroupCallKind>;
export type ForwardedGroupRequest = KindTaggedRequest<PassedOnCalls>;
export type ForwardedGroupResponse = CoordinatorResponseOf<PassedOnCalls>;

export const FORWARDED_GROUP_CALL: BrokerCallDefinition<
  ForwardedGroupRequest,
  ForwardedGroupResponse
> = defineCallByRequestKind('callGroup', {
  commitOffsets: [object(commit), refusals],
  deleteGroup: [object(group), nothing],
  deleteOffsets: [object({ ...group, topics }), refusals],
  describeGroup: [
    object(group),
    object({
      ...summary,
      epoch: number,
      assignor: string,
      members: array(consumer),
      partitions: array(partition),
      rebalances: array(rebalance),
    }),
  ],
  fetchOffsets: [
    object({
      ...claim,
      requireStable: optional(boolean),
      marksPermanent: optional(boolean),
      withTimes: optional(boolean),
      topics: optional(topics),
    }),
    array(
      object({
        ...COMMITTED_OFFSET_SCHEMA,
        isUnstable: optional(boolean),
        committedMs: optional(number),
      }),
    ),
  ],
  removeMember: [
    object({ ...group, memberId: optional(string), instanceId: optional(string) }),
    nothing,
  ],
  shareHeartbeat: [
    object({
      ...group,
      ...member,
      rack: optional(string),
      topics: optional(array(string)),
      caller,
      report,
    }),
    object(session),
  ],
  describeShareGroup: [
    object(group),
    object({
      ...group,
      state: oneOf('Empty', 'Stable'),
      epoch: number,
      members: array(object({ ...anyMember, topics: array(string), assignment })),
      idleSinceMs: optional(number),
    }),
  ],
  lockShareGroup: [object({ ...group, topicIds: array(string) }), object({ exists: boolean })],
  unlockShareGroup: [object({ ...group, deletes: boolean }), nothing],
} satisfies SchemasByCallKind<PassedOnCalls>);

/**
 * An RPC declaration without any calls, which the class `InternalTopicCoordinatorRouter` needs for the topic's name.
 * Requests to another broker's group coordinator are sent with `FORWARDED_GROUP_CALL` instead.
 */
export const GROUP_COORDINATOR_PLACEHOLDER_CALL: CoordinatorShardCall<GroupCoordinatorCallTypes> =
  defineCallByRequestKind(GROUPS_TOPIC, {});

export const LIST_GROUPS_CALL: BrokerCallDefinition<undefined, readonly GroupSummary[]> = {
  name: 'listGroups',
  request: nothing,
  response: array(object(summary)),
};

export const REDRIVE_OFFSET_COMMIT_CALL: BrokerCallDefinition<
  TransactionalOffsetCommit,
  readonly OffsetCommitRefusal[]
> = {
  name: 'redrive.commit',
  request: object({
    ...commit,
    producer: object({ producerId: number, producerEpoch: number }),
    isAnonymous: boolean,
  }),
  response: refusals,
};

const heartbeat = object({
  ...claim,
  rack: optional(string),
  rebalanceTimeoutMs: optional(number),
  subscription: optional(
    object({ topics: optional(array(string)), topicPattern: optional(string) }),
  ),
  assignor: optional(string),
  owned: optional(array(object({ topicId: string, partitions: array(number) }))),
  actor: optional(object({ user: string, roles: array(string), isAdmin: boolean, host: string })),
  report,
});
const heartbeatAnswer = optional(object({ ...session, disconnectGraceMs: number, reason: string }));

export const GROUP_MEMBER_STREAM: BrokerStreamDefinition<
  Caller,
  GroupMemberCall,
  GroupMemberAnswer
> = {
  name: 'member',
  head: CALLER_SCHEMA,
  request: object({
    correlationId: number,
    heartbeat: optional(heartbeat),
    commit: optional(object(commit)),
    renewal: optional(array(object({ ...group, ...member }))),
  }),
  response: object({
    correlationId: number,
    heartbeat: heartbeatAnswer,
    commit: optional(refusals),
    renewal: optional(array(heartbeatAnswer)),
    error: optional(object(REFUSAL_SCHEMA)),
  }),
};
