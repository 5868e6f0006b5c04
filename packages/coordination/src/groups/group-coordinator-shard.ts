/**
 * The coordinator of the groups that one partition of `__consumer_offsets` holds:
 *
 *     calls ─┬─ ConsumerGroupStateMachine   KIP-848 groups, whose partitions the coordinator assigns
 *            ├─ ClassicGroups    classic groups, whose partitions one member assigns
 *            ├─ ShareGroups      the members of share groups (queues)
 *            └─ GroupOffsets     committed offsets
 */
import { ApiError } from '@relevo/base/errors';
import type { StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { coordinatorRecordType } from '@relevo/kafka-protocol/coordinator-record';
import { groupMetadataRecord, offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { MirroredStateImport, MirroredStateImporter } from '../carried/entries.ts';
import { CoordinatorProducerEpochValidator } from '../shard-producers.ts';
import type {
  CallId,
  CallRefusal,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  ReplayedRecordPosition,
  CoordinatorRequestOf,
  CoordinatorStateShard,
  AtomicCoordinatorRecordChunks,
  ShardTransactionMarker,
} from '../shard.ts';
import { EMPTY_COORDINATOR_DECISION, expiryReferenceTimeMs } from '../shard.ts';
import type { ClassicGroupCalls } from './classic-calls.ts';
import { classicGroupSummary, describeClassicGroup } from './classic-descriptions.ts';
import { ClassicGroups } from './classic-groups.ts';
import { classicOffsetRules } from './classic-offset-rules.ts';
import { classicGroupTombstone } from './classic-records.ts';
import { consumerGroupTombstones } from './consumer-group-records.ts';
import { ConsumerGroupStateMachine } from './consumer-group-state-machine.ts';
import { usageOfOffsets } from './eviction.ts';
import type {
  GroupCoordinatorCallTypes,
  GroupDescription,
  HeartbeatNowNotice,
  GroupSummary,
  GroupUsage,
} from './group-calls.ts';
import { GroupDeletions } from './group-deletions.ts';
import {
  describeConsumerGroup,
  describeOffsetsOnlyGroup,
  offsetsOnlyGroupSummary,
  consumerGroupSummary,
} from './group-descriptions.ts';
import { GroupProtocolMigrations } from './group-migrations.ts';
import { GroupOffsets } from './group-offsets.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import { GroupDecisionBuilder } from './group-decision-builder.ts';
import { checkOffsetsGroupId, unknownGroupError } from './heartbeat-checks.ts';
import { lowestCommittedOffsets } from './lowest-offsets.ts';
import type { GroupWithSubscribedTopics } from './lowest-offsets.ts';
import type { OffsetRequestMembershipChecks } from './offset-rules.ts';
import { OFFSETS_ONLY_GROUP_RULES, consumerGroupOffsetChecks } from './offset-rules.ts';
import { isShareCall } from './share-calls.ts';
import { SHARE_RECORD_TYPES } from './share-group.ts';
import { ShareGroups } from './share-groups.ts';
import type { ShareHeartbeatTiming } from './share-groups.ts';
import type { TopicCatalog } from './topic-catalog.ts';
import type { TopicDescribeAuthorizer } from './topic-visibility.ts';

/** The size limit, as JSON, of a leave request that is kept in memory until the coordinator can handle it. */
const LEAVE_LENGTH_MAX = 4096;

export type GroupCallKind = keyof GroupCoordinatorCallTypes;
export type GroupRequest = CoordinatorRequestOf<GroupCoordinatorCallTypes>;
/** The response to a request of some kind is `GroupCoordinatorCallTypes[Kind][1]`. */
export type GroupResponse = GroupCoordinatorCallTypes[GroupCallKind][1];

/** The requests whose reply can be delayed, or that can complete other waiting requests. */
type TurnRequest = Extract<
  GroupRequest,
  {
    readonly kind:
      | keyof ClassicGroupCalls
      | 'consumerHeartbeat'
      | 'removeMember'
      | 'deleteGroup'
      | 'evictGroup';
  }
>;

export interface GroupCoordinatorShardDeps {
  readonly topics: TopicCatalog;
  /** Returns a random UUID for the id of a new member of a classic group. */
  readonly newMemberId: () => string;
  /** Returns the session timeout and the heartbeat interval that are configured for a share group. */
  readonly shareTimes: (group: string) => ShareHeartbeatTiming;
  readonly mayDescribe: TopicDescribeAuthorizer;
}

type GroupDecision = CoordinatorDecision<GroupResponse, HeartbeatNowNotice>;

interface Result extends Partial<Omit<GroupDecision, 'replies'>> {
  readonly response: GroupResponse;
}

export class GroupCoordinatorShard
  implements
    CoordinatorStateShard<GroupRequest, GroupResponse, HeartbeatNowNotice>,
    MirroredStateImporter
{
  readonly #settings: GroupCoordinatorSettings;
  readonly #topics: TopicCatalog;
  readonly #consumers: ConsumerGroupStateMachine;
  readonly #classic: ClassicGroups;
  readonly #shares: ShareGroups;
  readonly #moves: GroupProtocolMigrations;
  readonly #offsets: GroupOffsets;
  readonly #producers = new CoordinatorProducerEpochValidator();
  readonly #deletions: GroupDeletions;

  #isLoading = true;

  constructor(settings: GroupCoordinatorSettings, deps: GroupCoordinatorShardDeps) {
    const { topics } = deps;
    this.#settings = settings;
    this.#topics = topics;
    const hasOffset = (group: string, topic: string, partition: number): boolean =>
      this.#offsets.has(group, topic, partition);
    this.#consumers = new ConsumerGroupStateMachine(
      settings,
      { topics, hasOffset },
      deps.mayDescribe,
    );
    this.#classic = new ClassicGroups(settings, { ...deps, hasOffset });
    this.#shares = new ShareGroups(settings, {
      ...deps,
      isTaken: (id) =>
        this.#consumers.groups.has(id) ||
        this.#classic.groups.has(id) ||
        this.#offsets.committed.has(id),
    });
    const parts = { classic: this.#classic, consumers: this.#consumers };
    this.#moves = new GroupProtocolMigrations(settings, { ...deps, ...parts });
    this.#offsets = new GroupOffsets(settings, {
      topics,
      groupIds: () => this.#groupIds(),
      rulesOf: (group) => this.#rulesOf(group),
    });
    this.#deletions = new GroupDeletions({
      memberCount: (group) => this.#memberCount(group),
      offsets: (group) => this.#offsets.deletions(group),
      otherTombstones: (group) => this.#deletionOf(group),
    });
  }

  handle(request: GroupRequest, call: CallId, now: CoordinatorTime): GroupDecision {
    try {
      this.#checkType(request);
      return this.#decide(request, call, now);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const refusal: CallRefusal = { code: error.code, message: error.message };
      return { ...EMPTY_COORDINATOR_DECISION, replies: [{ to: call, outcome: { refusal } }] };
    }
  }

  /** Refuses a request for a consumer group or classic group if its group id belongs to a share group. */
  #checkType({ kind, request }: GroupRequest): void {
    if (request === undefined || !('group' in request) || isShareCall(kind)) return;
    const code = kind === 'joinGroup' ? 'INCONSISTENT_GROUP_PROTOCOL' : 'GROUP_ID_NOT_FOUND';
    this.#shares.refuseIfShareGroup(request.group, code);
  }

  /** Dispatches a request. Classic members wait for each other, so it can yield several replies, or none. */
  #decide(request: GroupRequest, call: CallId, now: CoordinatorTime): GroupDecision {
    const turn = new GroupDecisionBuilder(now);
    switch (request.kind) {
      case 'consumerHeartbeat':
        this.#moves.consumerHeartbeat(request.request, call, turn);
        return turn.decision();
      case 'joinGroup':
        this.#moves.join(request.request, call, turn);
        return turn.decision();
      case 'syncGroup':
        this.#moves.sync(request.request, call, turn);
        return turn.decision();
      case 'classicHeartbeat':
        this.#moves.heartbeat(request.request, call, turn);
        return turn.decision();
      case 'removeMember':
        this.#moves.removeMember(request.request, call, turn);
        return turn.decision();
      case 'leaveGroup':
        this.#moves.leave(request.request, call, turn);
        return turn.decision();
      case 'deleteGroup':
        this.#deletions.start(request.request.group, call, turn);
        return turn.decision();
      case 'evictGroup': {
        const { group } = request.request;
        if (this.#usageOf(group, now).idleSinceMs === undefined)
          throw new ApiError('NON_EMPTY_GROUP', `group "${group}" is in use again`);
        this.#deletions.start(group, call, turn);
        return turn.decision();
      }
      default: {
        const { response, ...effects } = this.#answer(request, now);
        return {
          ...EMPTY_COORDINATOR_DECISION,
          ...effects,
          replies: [{ to: call, outcome: { response } }],
        };
      }
    }
  }

  #answer({ kind, request }: Exclude<GroupRequest, TurnRequest>, now: CoordinatorTime): Result {
    switch (kind) {
      case 'memberDisconnected':
        return this.#consumers.disconnected(request, now);
      case 'renewMembers':
        return { response: request.map((member) => this.#consumers.renewSession(member, now)) };
      case 'commitOffsets': {
        const result = this.#offsets.commit(request, now);
        this.#classic.onOffsetCommit(request, now);
        return result;
      }
      case 'commitInTransaction':
        this.#producers.checkWrite(request.producer);
        return { ...this.#offsets.commit(request, now), producer: request.producer };
      case 'writeMarker': {
        const isNew = this.#producers.isNew(request, request.transactionVersion);
        return { response: undefined, ...(isNew && { marker: request }) };
      }
      case 'beginOffsetRound':
        this.#offsets.mirrored.begin(request);
        return { response: undefined };
      case 'copyOffsets': {
        const isSettled = (this.#classic.groups.get(request.group)?.state ?? 'Stable') === 'Stable';
        return this.#offsets.mirrored.copy(request, isSettled, now.wallMs);
      }
      case 'fetchOffsets':
        return { response: this.#offsets.fetch(request) };
      case 'deleteOffsets':
        return this.#offsets.delete(request);
      case 'shareHeartbeat':
        return this.#shares.heartbeat(request, now);
      case 'describeShareGroup':
        return { response: this.#shares.describe(request.group, now) };
      case 'lockShareGroup':
        return this.#shares.lock(request, now);
      case 'unlockShareGroup':
        return {
          response: undefined,
          records: this.#shares.unlock(request.group, request.deletes),
        };
      case 'listGroups':
        return { response: [...this.#list(), ...this.#shares.list()] };
      case 'groupUsage':
        return { response: [...this.#groupIds()].map((id) => this.#usageOf(id, now)) };
      case 'describeGroup':
        return { response: this.#describe(request.group, now) };
      case 'lowestOffsets': {
        const { committed } = this.#offsets;
        return {
          response: lowestCommittedOffsets(
            committed,
            this.#topics,
            request.topics,
            this.#activeGroupSubscriptions(),
          ),
        };
      }
    }
  }

  *importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    const entries = adoption.entries.filter((entry) => {
      if (entry.type !== 'offset' || !this.#shares.has(entry.group)) return true;
      adoption.note(
        'these groups get no offsets, because queues have their names here',
        entry.group,
      );
      return false;
    });
    yield* this.#offsets.importState({ ...adoption, entries });
    yield* this.#shares.importState(adoption);
  }

  abandonCall(_call: CallId): void {
    // As in Kafka, a pending JoinGroup or SyncGroup stays valid when its client disconnects.
  }

  // ---------------------------------------------------------------------------------------------- tools

  #list(): GroupSummary[] {
    return [...this.#groupIds()].map((id) => {
      const group = this.#consumers.groups.get(id);
      const classic = this.#classic.groups.get(id);
      if (classic !== undefined) return classicGroupSummary(classic);
      return group === undefined ? offsetsOnlyGroupSummary(id) : consumerGroupSummary(group);
    });
  }

  #describe(id: string, now: CoordinatorTime): GroupDescription {
    checkOffsetsGroupId(id);
    const deps = { topics: this.#topics, committed: this.#offsets.committed };
    const group = this.#consumers.groups.get(id);
    if (group !== undefined) {
      return describeConsumerGroup(group, this.#consumers.sessions, now.monotonicMs, deps);
    }
    const classic = this.#classic.groups.get(id);
    if (classic !== undefined) {
      const { partitions } = describeOffsetsOnlyGroup(id, deps);
      const { sessions } = this.#classic;
      return describeClassicGroup(classic, sessions, now.monotonicMs, this.#topics, partitions);
    }
    if (!this.#offsets.committed.has(id)) throw unknownGroupError(id);
    return describeOffsetsOnlyGroup(id, deps);
  }

  #usageOf(id: string, now: CoordinatorTime): GroupUsage {
    const nowMs = expiryReferenceTimeMs(now);
    const isInUse =
      this.#memberCount(id) > 0 ||
      this.#offsets.hasPending(id) ||
      this.#settings.isExpiryPaused?.(nowMs) === true;
    const deps = { topics: this.#topics, rules: this.#rulesOf(id) };
    const byTopic = this.#offsets.committed.topics(id);
    const usage = usageOfOffsets(id, byTopic, deps, isInUse ? undefined : nowMs);
    const bytes = this.#consumers.sizes.of(id).group + this.#classic.sizes.of(id).group;
    return { ...usage, bytes: usage.bytes + bytes };
  }

  #memberCount(id: string): number {
    const group = this.#consumers.groups.get(id) ?? this.#classic.groups.get(id);
    if (group === undefined && !this.#offsets.committed.has(id)) throw unknownGroupError(id);
    return group?.members.size ?? 0;
  }

  /** Returns the tombstones that delete a group, except those for its offsets. */
  #deletionOf(id: string): readonly CoordinatorRecord[] {
    const group = this.#consumers.groups.get(id);
    if (group !== undefined) return consumerGroupTombstones(group);
    return this.#classic.groups.has(id) ? [classicGroupTombstone(id)] : [];
  }

  *#groupIds(): Generator<string> {
    yield* this.#consumers.groups.keys();
    yield* this.#classic.groups.keys();
    for (const id of this.#offsets.committed.groupIds()) {
      if (!this.#consumers.groups.has(id) && !this.#classic.groups.has(id)) yield id;
    }
  }

  *#activeGroupSubscriptions(): Generator<GroupWithSubscribedTopics> {
    for (const group of this.#consumers.groups.values()) {
      if (group.members.size > 0) yield [group.id, group.subscribedTopics()];
    }
    for (const { id, members, subscribedTopics } of this.#classic.groups.values()) {
      if (members.size > 0 && subscribedTopics !== undefined) yield [id, subscribedTopics];
    }
  }

  #rulesOf(id: string): OffsetRequestMembershipChecks {
    const group = this.#consumers.groups.get(id);
    if (group !== undefined) return consumerGroupOffsetChecks(group);
    const classic = this.#classic.groups.get(id);
    return classic === undefined ? OFFSETS_ONLY_GROUP_RULES : classicOffsetRules(classic);
  }

  // ------------------------------------------------------------------------------------------------ time

  /**
   * Whether this broker must be sure that it is still the coordinator before it answers. A deposed
   * coordinator could return old committed offsets, and the consumer would process records again.
   */
  needsFreshState({ kind }: GroupRequest): boolean {
    return kind === 'fetchOffsets' || kind === 'describeGroup' || kind === 'copyOffsets';
  }

  /**
   * Whether a request is served while no controller is reachable. Only heartbeats and offset
   * commits are. Joins and leaves would move partitions to members that could not fetch their
   * offsets.
   */
  worksWithoutController({ kind, request }: GroupRequest): boolean {
    if (kind === 'consumerHeartbeat') return request.memberEpoch > 0;
    return kind === 'classicHeartbeat' || kind === 'renewMembers' || kind === 'commitOffsets';
  }

  /**
   * Whether to refuse the request after a failed log write. This applies to SyncGroup, which could
   * otherwise return an assignment that was never stored, and that the next coordinator would not
   * know.
   */
  needsAllWritten({ kind }: GroupRequest): boolean {
    return kind === 'syncGroup';
  }

  /**
   * Whether this is a member's request to leave its group. Clients do not retry those, so a
   * coordinator that is not ready queues them. Otherwise nobody would read the member's partitions
   * until its session timed out.
   */
  isNeverRetried({ kind, request }: GroupRequest): boolean {
    const isLeave =
      kind === 'leaveGroup'
        ? request.members.length === 1 && request.members[0]?.memberId !== ''
        : (kind === 'consumerHeartbeat' || kind === 'shareHeartbeat') && request.memberEpoch < 0;
    return isLeave && JSON.stringify(request).length <= LEAVE_LENGTH_MAX;
  }

  tick(now: CoordinatorTime): GroupDecision {
    const { records, notices } = this.#consumers.tick(now);
    // Return these records so that they are applied first. The timers below could otherwise act on
    // an outdated state of the same group.
    if (records.length > 0) return { records, notices, replies: [] };
    const turn = new GroupDecisionBuilder(now);
    this.#moves.tick(turn);
    this.#classic.tick(turn);
    if (turn.isEmpty) turn.records.push(...this.#shares.tick(now));
    if (turn.isEmpty) this.#deletions.tick(turn);
    if (!turn.isEmpty) return { ...turn.decision(), notices };
    return { records: this.#offsets.tick(now), notices, replies: [] };
  }

  nextDeadlineMs(): number | undefined {
    return Math.min(
      this.#consumers.nextDeadlineMs() ?? Infinity,
      this.#moves.nextDeadlineMs() ?? Infinity,
      this.#classic.nextDeadlineMs() ?? Infinity,
      this.#deletions.nextDeadlineMs() ?? Infinity,
      this.#shares.nextDeadlineMs(),
      this.#offsets.nextDeadlineMs(),
    );
  }

  rightsChanged(): GroupDecision {
    this.#consumers.rightsChanged();
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(names: ReadonlySet<string>, _now: CoordinatorTime): GroupDecision {
    this.#consumers.topicsChanged(names);
    this.#offsets.topicsChanged(names);
    return EMPTY_COORDINATOR_DECISION;
  }

  // ----------------------------------------------------------------------------------------------- state

  sizes(): StateHeapBytesByKind {
    const sizes = { groups: 0, group_members: 0, offsets: this.#offsets.bytes };
    for (const ofType of [this.#consumers, this.#classic, this.#shares]) {
      const { group, members } = ofType.sizes.total();
      sizes.groups += group;
      sizes.group_members += members;
    }
    return sizes;
  }

  createdState({ kind, request }: GroupRequest): StateKindsCreatedByRequest | undefined {
    if (kind === 'commitOffsets' || kind === 'commitInTransaction') {
      if (!this.#offsets.wouldGrow(request)) return undefined;
      return { kinds: ['offsets'], isGrowth: this.#exists(request.group) };
    }
    if (kind !== 'joinGroup' && kind !== 'consumerHeartbeat' && kind !== 'shareHeartbeat')
      return undefined;
    if (kind === 'joinGroup' ? request.memberId !== '' : request.memberEpoch !== 0)
      return undefined;
    // Admit a new group only if there is also memory for its offsets. Otherwise its members could
    // consume, but not commit.
    const progress = kind === 'shareHeartbeat' ? 'queues' : 'offsets';
    if (!this.#exists(request.group)) return { kinds: ['groups', 'group_members', progress] };
    const group =
      this.#consumers.groups.get(request.group) ?? this.#classic.groups.get(request.group);
    const isBack =
      kind === 'shareHeartbeat'
        ? this.#shares.hasMember(request.group, request.memberId)
        : group?.members.has(request.memberId) === true ||
          group?.withInstance(request.instanceId ?? '') !== undefined;
    return isBack ? undefined : { kinds: ['group_members'] };
  }

  #exists(id: string): boolean {
    const holders = [
      this.#consumers.groups,
      this.#classic.groups,
      this.#shares,
      this.#offsets.committed,
    ];
    return holders.some((groups) => groups.has(id));
  }

  replay(record: CoordinatorRecord, at: ReplayedRecordPosition): void {
    if (at.producerId >= 0) this.#producers.noteTransactionalWrite(at);
    const type = coordinatorRecordType(record.key);
    if (type === offsetCommitRecord.type) this.#offsets.replay(record, at);
    else if (type === groupMetadataRecord.type) this.#classic.replay(record, this.#isLoading);
    else if (SHARE_RECORD_TYPES.has(type)) this.#shares.replay(type, record, at);
    else this.#consumers.replay(type, record);
  }

  replayMarker(marker: ShardTransactionMarker): void {
    this.#producers.ended(marker);
    this.#offsets.replayMarker(marker);
  }

  loaded(now: CoordinatorTime): GroupDecision {
    this.#consumers.loaded(now);
    this.#shares.loaded(now);
    this.#offsets.loaded(now);
    this.#isLoading = false;
    const turn = new GroupDecisionBuilder(now);
    this.#classic.loaded(turn);
    return turn.decision();
  }
}
