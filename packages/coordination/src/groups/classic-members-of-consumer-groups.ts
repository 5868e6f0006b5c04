/**
 * Serves classic-protocol members of a KIP-848 group. The coordinator assigns the partitions, and each
 * JoinGroup moves the member one step towards its target assignment:
 *
 *   Heartbeat   answers REBALANCE_IN_PROGRESS if the member should give up or get partitions
 *   JoinGroup   is handled like a KIP-848 heartbeat that reports the member's owned partitions
 *   SyncGroup   returns the resulting assignment
 *
 * No member waits for another one.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { decodeSubscription } from '@relevo/kafka-protocol/consumer-protocol';
import type { ConsumerProtocolSubscription } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import type { CoordinatorTime } from '../shard.ts';
import type {
  ClassicMemberIdentity,
  JoinGroup,
  JoinGroupAnswer,
  LeaveGroup,
  LeavingMember,
  LeaveGroupMemberResult,
  SyncGroup,
  SyncGroupAnswer,
} from './classic-calls.ts';
import { unknownClassicMemberError } from './classic-checks.ts';
import { CONSUMER_PROTOCOL } from './classic-group.ts';
import { encodeClassicAssignment, partitionsByTopicIdFromNames } from './classic-upgrade.ts';
import type { ConsumerGroup, GroupMember } from './consumer-group.ts';
import type {
  ConsumerGroupStateMachine,
  ConsumerGroupOutcome,
} from './consumer-group-state-machine.ts';
import { toSortedTopicPartitions } from './partitions.ts';
import { canAssignmentProgress } from './reconciliation.ts';
import type { TopicCatalog } from './topic-catalog.ts';

interface ClassicMembersOfConsumerGroupsDeps {
  readonly consumers: ConsumerGroupStateMachine;
  readonly topics: TopicCatalog;
  readonly newMemberId: () => string;
}

export class ClassicMembersOfConsumerGroups {
  readonly #consumers: ConsumerGroupStateMachine;
  readonly #topics: TopicCatalog;
  readonly #newId: () => string;

  constructor({ consumers, topics, newMemberId }: ClassicMembersOfConsumerGroupsDeps) {
    this.#consumers = consumers;
    this.#topics = topics;
    this.#newId = newMemberId;
  }

  join(
    group: ConsumerGroup,
    request: JoinGroup,
    now: CoordinatorTime,
  ): ConsumerGroupOutcome<JoinGroupAnswer> {
    const subscription = subscriptionOf(group, request);
    const { instanceId, sessionTimeoutMs } = request;
    const memberId = request.memberId === '' ? this.#newId() : request.memberId;
    const answer: JoinGroupAnswer = {
      mustJoinAgain: false,
      memberId,
      generation: -1,
      protocolType: CONSUMER_PROTOCOL,
      protocol: request.protocols[0]?.name,
      leaderId: '',
      skipAssignment: false,
      members: [],
    };
    if (request.memberId === '' && instanceId === undefined && request.acceptsMemberId) {
      return { response: { ...answer, mustJoinAgain: true }, records: [], notices: [] };
    }
    const known = request.memberId === '' ? undefined : knownMember(group, memberId, instanceId);
    const owned = partitionsByTopicIdFromNames(subscription.ownedPartitions, this.#topics);
    const outcome = this.#consumers.heartbeat(
      {
        group: group.id,
        memberId,
        memberEpoch: known?.assignment.epoch ?? 0,
        instanceId,
        rack: subscription.rackId || undefined,
        rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? sessionTimeoutMs,
        subscription: { topics: subscription.topics, topicPattern: '' },
        assignor: undefined,
        owned: known === undefined ? [] : toSortedTopicPartitions(owned, this.#topics),
        caller: request.caller,
      },
      now,
      {
        classic: {
          sessionTimeoutMs,
          protocols: request.protocols.map(({ name, metadata }) => ({
            name,
            metadata: metadata.slice(),
          })),
        },
      },
    );
    return { ...outcome, response: { ...answer, generation: outcome.response.memberEpoch } };
  }

  sync(group: ConsumerGroup, request: SyncGroup, now: CoordinatorTime): SyncGroupAnswer {
    const member = memberIn(group, request);
    const { assignment, facts } = member;
    const protocol = facts.classic?.protocols[0]?.name;
    const isOther =
      (request.protocolType ?? CONSUMER_PROTOCOL) !== CONSUMER_PROTOCOL ||
      (request.protocol ?? protocol) !== protocol;
    if (isOther) {
      throw new ApiError(
        'INCONSISTENT_GROUP_PROTOCOL',
        `member ${member.id} joined with protocol type "${CONSUMER_PROTOCOL}" and protocol ${protocol}`,
      );
    }
    this.#extendSession(group, member, now);
    if (group.targetEpoch > assignment.epoch && assignment.state !== 'unrevoked') {
      throw this.#demandRejoin(group, member, now);
    }
    return {
      protocolType: request.protocolType,
      protocol: request.protocol,
      assignment: encodeClassicAssignment(member, this.#topics),
    };
  }

  heartbeat(group: ConsumerGroup, claim: ClassicMemberIdentity, now: CoordinatorTime): void {
    const member = memberIn(group, claim);
    const { id, assignment } = member;
    this.#extendSession(group, member, now);
    const canGoOn = canAssignmentProgress(assignment, {
      epoch: group.targetEpoch,
      target: group.target(id),
      reported: undefined,
      isTaken: (topicId, partition) => {
        const owner = group.ownerOf(topicId, partition);
        return owner !== undefined && owner !== id;
      },
    });
    const isBehind = assignment.epoch < group.targetEpoch || assignment.state === 'unrevoked';
    if (isBehind || canGoOn) throw this.#demandRejoin(group, member, now);
  }

  #extendSession(
    group: ConsumerGroup,
    { id, facts }: GroupMember,
    { monotonicMs }: CoordinatorTime,
  ): void {
    this.#consumers.sessions.extend(group.id, id, monotonicMs, facts.classic?.sessionTimeoutMs);
  }

  /** Returns the error that tells a member to rejoin, and starts its rebalance timeout. */
  #demandRejoin(
    group: ConsumerGroup,
    { id, facts }: GroupMember,
    { monotonicMs }: CoordinatorTime,
  ): ApiError {
    const { sessions } = this.#consumers;
    if (!sessions.isRevoking(group.id, id)) {
      sessions.startRevocation(group.id, id, monotonicMs, facts.rebalanceTimeoutMs);
    }
    return new ApiError(
      'REBALANCE_IN_PROGRESS',
      `the partitions of member ${id} in group "${group.id}" change; join again`,
    );
  }

  leave(
    group: ConsumerGroup,
    { members }: LeaveGroup,
    now: CoordinatorTime,
  ): ConsumerGroupOutcome<readonly LeaveGroupMemberResult[]> {
    const leaving = new Set<string>();
    const left = members.map((member) => {
      const found = leavingMember(group, member);
      if (typeof found !== 'string') leaving.add(found.id);
      return {
        memberId: member.memberId,
        instanceId: member.instanceId,
        code: typeof found === 'string' ? found : ('NONE' as const),
      };
    });
    const outcome = this.#consumers.removeMembers(group, [...leaving], now);
    return { ...outcome, response: left };
  }
}

function leavingMember(
  group: ConsumerGroup,
  { memberId, instanceId }: LeavingMember,
): GroupMember | ErrorCode {
  const member =
    instanceId === undefined ? group.members.get(memberId) : group.withInstance(instanceId);
  if (member === undefined) return 'UNKNOWN_MEMBER_ID';
  // An empty member id is fine: admin tools remove a static member by its instance id alone.
  return memberId !== '' && member.id !== memberId ? 'FENCED_INSTANCE_ID' : member;
}

/** Finds a member. Throws FENCED_INSTANCE_ID if its instance id now belongs to another member id. */
function knownMember(
  group: ConsumerGroup,
  memberId: string,
  instanceId: string | undefined,
): GroupMember | undefined {
  const member =
    instanceId === undefined ? group.members.get(memberId) : group.withInstance(instanceId);
  if (member === undefined || member.id === memberId) return member;
  throw new ApiError(
    'FENCED_INSTANCE_ID',
    `member ${member.id} has taken over instance id "${instanceId}"; stop reading`,
  );
}

function memberIn(group: ConsumerGroup, claim: ClassicMemberIdentity): GroupMember {
  const { memberId, instanceId, memberEpoch } = claim;
  const member = knownMember(group, memberId, instanceId);
  if (member?.facts.classic === undefined) throw unknownClassicMemberError(group.id, memberId);
  if (member.assignment.epoch !== memberEpoch) {
    throw new ApiError(
      'ILLEGAL_GENERATION',
      `member ${memberId} is in generation ${member.assignment.epoch}, not ${memberEpoch}; join again`,
    );
  }
  return member;
}

/** Decodes a joining member's subscription. Throws if its protocols do not fit those of the group. */
function subscriptionOf(group: ConsumerGroup, request: JoinGroup): ConsumerProtocolSubscription {
  const refusal = (why: string): ApiError =>
    new ApiError(
      'INCONSISTENT_GROUP_PROTOCOL',
      `the member does not fit into the consumer group "${group.id}": ${why}`,
    );
  const { protocolType, protocols, memberId } = request;
  if (protocolType !== CONSUMER_PROTOCOL) {
    throw refusal(`its protocol type is "${protocolType}", not "${CONSUMER_PROTOCOL}"`);
  }
  const others = [...group.members.values()].filter(
    ({ id, facts }) => id !== memberId && facts.classic !== undefined,
  );
  const [first] = protocols;
  const isKnown = (name: string): boolean =>
    others.every(({ facts }) => facts.classic?.protocols.some((other) => other.name === name));
  if (first === undefined || !protocols.some(({ name }) => isKnown(name))) {
    throw refusal('it shares no protocol with the other classic members');
  }
  try {
    return decodeSubscription(first.metadata);
  } catch (error) {
    if (error instanceof MalformedMessage) throw refusal('its subscription is malformed');
    throw error;
  }
}
