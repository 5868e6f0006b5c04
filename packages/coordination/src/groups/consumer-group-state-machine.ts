/**
 * Consumer groups (KIP-848): who reads which partitions.
 *
 *   event                                 │ effect
 *   ──────────────────────────────────────┼───────────────────────────────────────────────────────
 *   heartbeat in epoch 0                  │ the member joins: new group epoch, new target
 *   heartbeat with another subscription   │ new group epoch, new target
 *   heartbeat                             │ the member moves a step towards its target
 *   heartbeat in epoch -1                 │ the member leaves: new group epoch, new target
 *   heartbeat in epoch -2                 │ a static member leaves: its partitions wait for it for
 *                                         │ the session timeout
 *   session, grace or rebalance time over │ the member is removed, as if it had left
 *   topics appear, grow or go             │ new group epoch, new target
 *   rights on topics of a pattern change  │ new group epoch, new target
 *
 * Members that can do something after such an event are told to send a heartbeat at once, so a
 * rebalance takes round trips and not heartbeat intervals.
 */
import { ApiError } from '@relevo/base/errors';
import { aclCallerIdentityKey } from '@relevo/base/rights';
import type { CoordinatorRecord, CoordinatorTime } from '../shard.ts';
import type { AddedPartitionsDeps } from './added-partitions.ts';
import type {
  ClassicMemberMetadata,
  GroupMember,
  MemberMetadata,
  ClassicGroupUpgrade,
} from './consumer-group.ts';
import { STATIC_LEAVE_EPOCH, ConsumerGroup, newConsumerGroupMember } from './consumer-group.ts';
import { CONSUMER_GROUP_RECORD_APPLIERS } from './consumer-group-records.ts';
import type {
  ConsumerHeartbeat,
  ConsumerHeartbeatAnswer,
  HeartbeatNowNotice,
  ClaimedMembership,
  MemberInEpoch,
  RemoveMember,
} from './group-calls.ts';
import { ConsumerGroupDraft } from './consumer-group-draft.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import { GroupHeapSizes, consumerGroupHeapSize } from './group-sizes.ts';
import {
  checkHeartbeatMemberEpoch,
  checkConsumerHeartbeat,
  unknownGroupError,
  unknownMemberError,
} from './heartbeat-checks.ts';
import { MemberSessions } from './member-sessions.ts';
import type { PartitionsByTopicId } from './partitions.ts';
import {
  NO_PARTITIONS,
  toSortedTopicPartitions,
  partitionsByTopicIdFromList,
  samePartitions,
} from './partitions.ts';
import { memberMetadataAfterHeartbeat } from './member-metadata.ts';
import {
  formatRebalanceReasons,
  memberLabelOf,
  assignmentChangeReason,
  memberRemovalReason,
} from './reasons.ts';
import { hashSubscribedTopics, unauthorizedPatternTopicsByMember, rebalance } from './rebalance.ts';
import { RebalanceTracker } from './rebalance-tracker.ts';
import { reconcileMemberAssignment } from './reconciliation.ts';
import type { CatalogTopic, TopicCatalog } from './topic-catalog.ts';
import {
  TopicPatternSearch,
  REGEX_STEPS_PER_SLICE,
  CompiledTopicPatternCache,
} from './compiled-topic-pattern-cache.ts';
import { TopicVisibility } from './topic-visibility.ts';
import type { TopicDescribeAuthorizer } from './topic-visibility.ts';

export interface ConsumerGroupOutcome<Response> {
  readonly response: Response;
  readonly records: readonly CoordinatorRecord[];
  readonly notices: readonly HeartbeatNowNotice[];
}

/** The most groups that one tick checks for changed topics. */
const GROUPS_PER_SLICE = 50;
/** A timer tick stops once it has produced this many bytes of records. Remaining groups wait for the next. */
const TICK_BYTES_MAX = 200_000;

const RIGHTS_CHANGED = 'the rights on topics that match a pattern have changed';

/** Extra inputs of a heartbeat, for groups that migrate between the classic and the consumer protocol. */
export interface HeartbeatMigrationInputs {
  /** Set if the request comes from a member that uses the classic protocol. */
  readonly classic?: ClassicMemberMetadata;
  /** Set if this heartbeat upgrades a classic group to KIP-848. It has the members to take over. */
  readonly upgrade?: ClassicGroupUpgrade | undefined;
}

export class ConsumerGroupStateMachine {
  readonly groups: Map<string, ConsumerGroup> = new Map();
  readonly sizes: GroupHeapSizes<ConsumerGroup> = new GroupHeapSizes(
    this.groups,
    consumerGroupHeapSize,
  );
  readonly sessions: MemberSessions;
  /** Groups in which nobody uses the consumer protocol any more. */
  readonly onlyClassic: Set<string> = new Set();
  readonly #settings: GroupCoordinatorSettings;
  readonly #topics: TopicCatalog;
  readonly #deps: AddedPartitionsDeps;
  readonly #watches = new Map<string, RebalanceTracker>();
  readonly #patterns = new CompiledTopicPatternCache();
  readonly #visibility: TopicVisibility;
  readonly #searches = new Set<TopicPatternSearch>();
  /** The ids of the groups that may need a new target assignment, each with the reason. */
  readonly #toCheck = new Map<string, string>();

  constructor(
    settings: GroupCoordinatorSettings,
    deps: AddedPartitionsDeps,
    mayDescribe: TopicDescribeAuthorizer,
  ) {
    this.#settings = settings;
    this.#topics = deps.topics;
    this.#deps = deps;
    this.#visibility = new TopicVisibility(mayDescribe);
    this.sessions = new MemberSessions({
      sessionTimeoutMs: settings.consumerSessionTimeoutMs,
      disconnectGraceMs: settings.consumerDisconnectGraceMs,
    });
  }

  // ------------------------------------------------------------------------------------------- calls

  heartbeat(
    request: ConsumerHeartbeat,
    now: CoordinatorTime,
    { classic, upgrade }: HeartbeatMigrationInputs = {},
  ): ConsumerGroupOutcome<ConsumerHeartbeatAnswer> {
    const steady = this.#steadyHeartbeat(request, now);
    if (steady !== undefined) return steady;
    checkConsumerHeartbeat(request);
    const pattern = request.subscription?.topicPattern ?? '';
    if (pattern !== '') this.#patterns.compile(pattern);
    if (request.memberEpoch < 0) return this.#leave(request, now);
    const isJoining = request.memberEpoch === 0;
    const known = this.groups.get(request.group);
    if (known === undefined && !isJoining) throw unknownGroupError(request.group);
    const change = new ConsumerGroupDraft(
      known ?? new ConsumerGroup(request.group, this.#visibility),
      now,
    );
    if (upgrade !== undefined) change.startWith(upgrade);
    const owned = request.owned && partitionsByTopicIdFromList(request.owned);
    const before = this.#memberOf(change, request, owned, classic !== undefined);

    const facts = memberMetadataAfterHeartbeat(before.facts, request, classic);
    const isNew = change.member(before.id) === undefined;
    const actor = actorIn(request, facts);
    change.put({ ...before, facts, actor, joinedMs: isNew ? now.wallMs : before.joinedMs });
    const readsOthers = this.#changeSubscription(change, before.facts, facts);
    if (isNew) this.#rebalance(change, `member ${memberLabelOf(before.id, facts)} joined`);
    else if (readsOthers) {
      this.#rebalance(change, `member ${memberLabelOf(before.id, facts)} changed its subscription`);
    } else if (
      aclCallerIdentityKey(actor) !== aclCallerIdentityKey(before.actor) &&
      this.#hasOtherTopics(change)
    ) {
      this.#rebalance(change, RIGHTS_CHANGED);
    }
    const after = this.#reconcile(change, before.id, owned);

    const isFull =
      request.rebalanceTimeoutMs !== undefined &&
      request.subscription !== undefined &&
      owned !== undefined;
    const hasChanged = !samePartitions(after.assignment.assigned, before.assignment.assigned);
    const isBehind = request.memberEpoch !== before.assignment.epoch;
    const { unconfirmed } = change.before;
    if (samePartitions(after.assignment.assigned, owned)) unconfirmed.delete(before.id);
    else if (hasChanged && after.assignment.epoch === request.memberEpoch)
      unconfirmed.add(before.id);
    const mayHaveMissed = owned === undefined && unconfirmed.has(before.id);
    const assignment =
      isJoining || isFull || hasChanged || isBehind || mayHaveMissed
        ? toSortedTopicPartitions(after.assignment.assigned, this.#topics)
        : undefined;
    return this.#outcome(change, before.id, {
      ...this.#answer(before.id, after.assignment.epoch),
      assignment,
      reason: hasChanged ? assignmentChangeReason(change, before, after) : '',
    });
  }

  /** A fast path for a heartbeat that changes nothing. Returns undefined if the full handling is needed. */
  #steadyHeartbeat(
    request: ConsumerHeartbeat,
    now: CoordinatorTime,
  ): ConsumerGroupOutcome<ConsumerHeartbeatAnswer> | undefined {
    if (!saysNothingNew(request)) return undefined;
    const group = this.groups.get(request.group);
    if (group?.unconfirmed.has(request.memberId) === true) return undefined;
    const known = group?.members.get(request.memberId);
    const { clientId, host } = request.caller;
    if (known?.facts.caller.clientId !== clientId || known.facts.caller.host !== host)
      return undefined;
    if (aclCallerIdentityKey(actorIn(request, known.facts)) !== aclCallerIdentityKey(known.actor))
      return undefined;
    const response = this.renewSession(request, now);
    return response && { response, records: [], notices: [] };
  }

  /** Extends a member's session. Returns undefined instead if the member must send a full heartbeat. */
  renewSession(request: MemberInEpoch, now: CoordinatorTime): ConsumerHeartbeatAnswer | undefined {
    const group = this.groups.get(request.group);
    const member = group?.members.get(request.memberId);
    if (group === undefined || member === undefined) return undefined;
    const { assignment, facts } = member;
    const isSettled = assignment.state === 'stable' && assignment.epoch === group.targetEpoch;
    if (!isSettled || assignment.epoch !== request.memberEpoch) return undefined;
    if (facts.classic !== undefined) return undefined;
    this.sessions.extend(group.id, member.id, now.monotonicMs);
    return this.#answer(member.id, assignment.epoch);
  }

  /** Handles a member that closed its connection. Returns whether it is still in the group. */
  disconnected(
    { group, memberId }: Pick<ClaimedMembership, 'group' | 'memberId'>,
    now: CoordinatorTime,
  ): ConsumerGroupOutcome<boolean> {
    this.sessions.disconnected(group, memberId, now.monotonicMs);
    const response = this.groups.get(group)?.members.has(memberId) === true;
    return { response, records: [], notices: [] };
  }

  removeMember(request: RemoveMember, now: CoordinatorTime): ConsumerGroupOutcome<undefined> {
    const group = this.groups.get(request.group);
    if (group === undefined) throw unknownGroupError(request.group);
    const { memberId, instanceId } = request;
    const member =
      instanceId === undefined ? group.members.get(memberId ?? '') : group.withInstance(instanceId);
    if (member === undefined) {
      throw unknownMemberError(request.group, instanceId ?? memberId ?? '(none given)');
    }
    const change = new ConsumerGroupDraft(group, now);
    const reason = `member ${memberLabelOf(member.id, member.facts)} was removed by an administrator`;
    this.#remove(change, [member.id], reason);
    const outcome = this.#outcome(change, member.id, undefined);
    // Ask the removed member to send a heartbeat now, so that it learns of its removal at once.
    return { ...outcome, notices: [{ group: group.id, memberId: member.id }, ...outcome.notices] };
  }

  /** Removes members from the group. The rebalance reason is recorded as "member <id> <why>". */
  removeMembers(
    group: ConsumerGroup,
    memberIds: readonly string[],
    now: CoordinatorTime,
    why = 'left',
  ): ConsumerGroupOutcome<undefined> {
    const change = new ConsumerGroupDraft(group, now);
    const reasons = memberIds.map((memberId) => `member ${memberId} ${why}`);
    if (memberIds.length > 0) this.#remove(change, memberIds, formatRebalanceReasons(reasons));
    return this.#outcome(change, undefined, undefined);
  }

  #leave(
    request: ConsumerHeartbeat,
    now: CoordinatorTime,
  ): ConsumerGroupOutcome<ConsumerHeartbeatAnswer> {
    const group = this.groups.get(request.group);
    if (group === undefined) throw unknownGroupError(request.group);
    const change = new ConsumerGroupDraft(group, now);
    const { instanceId, memberId, memberEpoch } = request;
    const member =
      instanceId === undefined ? group.members.get(memberId) : group.withInstance(instanceId);
    if (member === undefined) throw unknownMemberError(group.id, memberId);
    if (member.id !== memberId) throw fencedInstance(member);
    if (memberEpoch === STATIC_LEAVE_EPOCH) {
      if (member.facts.instanceId === undefined) throw notStatic(member);
      this.#markStaticLeave(change, member);
    } else this.#remove(change, [memberId], `member ${memberLabelOf(memberId, member.facts)} left`);
    return this.#outcome(change, memberId, this.#answer(memberId, memberEpoch));
  }

  // ------------------------------------------------------------------------------------------ members

  /** Returns the sender's state before this heartbeat. Throws if the sender is unknown, fenced or refused. */
  #memberOf(
    change: ConsumerGroupDraft,
    { group, memberId, memberEpoch, instanceId }: ConsumerHeartbeat,
    owned: PartitionsByTopicId | undefined,
    isClassic: boolean,
  ): GroupMember {
    const isJoining = memberEpoch === 0;
    const member =
      instanceId === undefined ? change.member(memberId) : change.withInstance(instanceId);
    if (member === undefined) {
      if (!isJoining) throw unknownMemberError(group, instanceId ?? memberId);
      if (change.before.members.size >= this.#settings.consumerMaxSize) {
        throw new ApiError(
          'GROUP_MAX_SIZE_REACHED',
          `group "${group}" already has ${change.before.members.size} members, as many as group.consumer.max.size allows`,
        );
      }
      return newConsumerGroupMember(memberId);
    }
    // A KIP-848 static member announces a restart by leaving with epoch -2, but a classic one
    // cannot. So with the classic protocol, a join replaces the holder of its instance id at once.
    const isReplaced = member.id !== memberId && (isClassic || member.facts.classic !== undefined);
    if (isJoining && (isReplaced || member.assignment.epoch === STATIC_LEAVE_EPOCH)) {
      const back: GroupMember = {
        ...member,
        id: memberId,
        assignment: { ...member.assignment, epoch: 0, previousEpoch: 0 },
        joinedMs: change.now.wallMs,
      };
      change.replace(member.id, back);
      this.sessions.removed(group, member.id);
      this.#watches.get(group)?.renamed(member.id, memberId);
      return back;
    }
    if (member.id !== memberId) {
      if (!isJoining) throw fencedInstance(member);
      throw new ApiError(
        'UNRELEASED_INSTANCE_ID',
        `instance id "${instanceId}" belongs to member ${member.id}, which is still there; try again when it has left or its session has ended`,
      );
    }
    checkHeartbeatMemberEpoch(member, memberEpoch, owned);
    return member;
  }

  #reconcile(
    change: ConsumerGroupDraft,
    memberId: string,
    reported: PartitionsByTopicId | undefined,
  ): GroupMember {
    const member = change.member(memberId) ?? newConsumerGroupMember(memberId);
    const assignment = reconcileMemberAssignment(member.assignment, {
      epoch: change.targetEpoch,
      target: change.target(memberId),
      reported,
      isTaken: (topicId, partition) => {
        const owner = change.ownerOf(topicId, partition);
        return owner !== undefined && owner !== memberId;
      },
    });
    const { id: groupId } = change.before;
    const nowMs = change.now.monotonicMs;
    this.sessions.extend(groupId, memberId, nowMs, member.facts.classic?.sessionTimeoutMs);
    if (assignment === member.assignment) return member;
    const timeoutMs =
      assignment.state === 'unrevoked' ? member.facts.rebalanceTimeoutMs : undefined;
    this.sessions.startRevocation(groupId, memberId, nowMs, timeoutMs);
    const after = { ...member, assignment };
    change.put(after);
    return after;
  }

  #remove(change: ConsumerGroupDraft, memberIds: readonly string[], reason: string): void {
    for (const memberId of memberIds) {
      const member = change.member(memberId);
      change.remove(memberId);
      this.sessions.removed(change.before.id, memberId);
      if (member !== undefined) this.#changeSubscription(change, member.facts, undefined);
    }
    this.#rebalance(change, reason);
  }

  /** Marks a static member as temporarily gone. It keeps its partitions until its session times out. */
  #markStaticLeave(change: ConsumerGroupDraft, member: GroupMember): void {
    const assigned = new Map<string, ReadonlyMap<number, number>>();
    for (const [topicId, partitions] of member.assignment.assigned) {
      assigned.set(topicId, new Map([...partitions.keys()].map((partition) => [partition, 0])));
    }
    change.put({
      ...member,
      assignment: {
        state: 'stable',
        epoch: STATIC_LEAVE_EPOCH,
        previousEpoch: STATIC_LEAVE_EPOCH,
        assigned,
        revoking: NO_PARTITIONS,
      },
    });
    const { id: groupId } = change.before;
    this.sessions.extend(groupId, member.id, change.now.monotonicMs);
    this.sessions.startRevocation(groupId, member.id, change.now.monotonicMs, undefined);
  }

  /** Updates the group's topic patterns for a member's new subscription. Returns whether the subscription changed. */
  #changeSubscription(
    change: ConsumerGroupDraft,
    before: MemberMetadata,
    after: MemberMetadata | undefined,
  ): boolean {
    if (before.subscription === after?.subscription) return false;
    const dropped = before.subscription.topicPattern;
    const wanted = after?.subscription.topicPattern ?? '';
    if (wanted !== '' && change.pattern(wanted) === undefined) {
      this.#search(change.before.id, wanted, this.#topics.names(), change);
    }
    if (dropped !== '' && !hasReaders(change.members(), dropped)) {
      change.setPattern(dropped, undefined);
    }
    return true;
  }

  // --------------------------------------------------------------------------------- targets and topics

  #rebalance(change: ConsumerGroupDraft, reason: string): void {
    const watch = this.#watches.getOrInsertComputed(change.before.id, () => new RebalanceTracker());
    rebalance(change, reason, this.#deps, watch);
  }

  /** Matches topic names against a subscription pattern. A long list is finished later, over several ticks. */
  #search(
    groupId: string,
    pattern: string,
    names: Iterable<string>,
    change?: ConsumerGroupDraft,
  ): void {
    let search = [...this.#searches].find(
      (pending) => pending.groupId === groupId && pending.pattern === pattern,
    );
    if (search === undefined) {
      const compiled = this.#patterns.find(pattern);
      if (compiled === undefined) return;
      const found = this.groups.get(groupId)?.patterns.get(pattern);
      search = new TopicPatternSearch(groupId, pattern, compiled, found);
    }
    search.add(names);
    if (change !== undefined) search.run(REGEX_STEPS_PER_SLICE, this.#topics);
    if (change === undefined || !search.isComplete) this.#searches.add(search);
    else change.setPattern(pattern, new Set(search.found));
  }

  /** Handles created, deleted or changed topics. The affected groups are rebalanced later, a few at a time. */
  topicsChanged(names: ReadonlySet<string>): void {
    for (const group of this.groups.values()) {
      for (const pattern of patternsOf(group)) this.#search(group.id, pattern, names);
      if (this.#toCheck.has(group.id)) continue;
      for (const name of group.subscribedTopics()) {
        if (!names.has(name)) continue;
        this.#toCheck.set(group.id, this.#describeTopic(name));
        break;
      }
    }
  }

  /** Handles a change of ACLs: `tick` will check the groups that have topic patterns, a few at a time. */
  rightsChanged(): void {
    this.#visibility.rightsChanged();
    for (const { id, patterns } of this.groups.values()) {
      if (patterns.size > 0 && !this.#toCheck.has(id)) this.#toCheck.set(id, RIGHTS_CHANGED);
    }
  }

  #describeTopic(name: string): string {
    const topic = this.#topics.find(name);
    if (topic === undefined) return `topic "${name}" was deleted`;
    const count = topic.partitionCount;
    return `topic "${name}" has ${count} ${count === 1 ? 'partition' : 'partitions'} now`;
  }

  /** Whether subscribed topics were created, deleted or changed since the target assignment was computed. */
  #hasOtherTopics(change: ConsumerGroupDraft): boolean {
    const topics = new Map<string, CatalogTopic>();
    for (const member of change.members()) {
      for (const name of change.topicsOf(member)) {
        const topic = this.#topics.find(name);
        if (topic !== undefined) topics.set(name, topic);
      }
    }
    return (
      hashSubscribedTopics(
        topics.values(),
        unauthorizedPatternTopicsByMember(change, topics.values()),
      ) !== change.before.topicsHash
    );
  }

  // --------------------------------------------------------------------------------------------- time

  nextDeadlineMs(): number | undefined {
    const hasWork = this.#searches.size > 0 || this.#toCheck.size > 0;
    return hasWork ? 0 : this.sessions.nextDeadlineMs();
  }

  /**
   * Runs three tasks: expiring members, matching topic patterns, and checking for changed topics.
   * Once a task produces log records, the others wait for the next tick, when those are applied.
   */
  tick(now: CoordinatorTime): ConsumerGroupOutcome<undefined> {
    const steps = [this.#expire(now), this.#continueSearch(now), this.#checkTopics(now)];
    const records: CoordinatorRecord[] = [];
    const notices: HeartbeatNowNotice[] = [];
    let bytes = 0;
    for (const outcomes of steps) {
      for (const outcome of outcomes) {
        records.push(...outcome.records);
        notices.push(...outcome.notices);
        bytes += sizeOf(outcome.records);
        if (bytes > TICK_BYTES_MAX) break;
      }
      if (records.length > 0) break;
    }
    return { response: undefined, records, notices };
  }

  *#expire(now: CoordinatorTime): Generator<ConsumerGroupOutcome<undefined>> {
    for (;;) {
      const expiries = this.sessions.expired(now.monotonicMs);
      const [first] = expiries;
      if (first === undefined) return;
      const { groupId } = first;
      const group = this.groups.get(groupId);
      if (group === undefined) {
        for (const { memberId } of expiries) this.sessions.removed(groupId, memberId);
        continue;
      }
      const change = new ConsumerGroupDraft(group, now);
      const removed: string[] = [];
      const reasons: string[] = [];
      for (const expiry of expiries) {
        const { memberId, cause } = expiry;
        const member = group.members.get(memberId);
        if (member === undefined) continue;
        const isStatic = member.facts.instanceId !== undefined;
        if (
          isStatic &&
          cause === 'disconnected' &&
          member.assignment.epoch !== STATIC_LEAVE_EPOCH
        ) {
          this.#markStaticLeave(change, member);
          continue;
        }
        removed.push(memberId);
        reasons.push(memberRemovalReason(member, expiry));
      }
      if (removed.length > 0) this.#remove(change, removed, formatRebalanceReasons(reasons));
      yield this.#outcome(change, undefined, undefined);
    }
  }

  *#continueSearch(now: CoordinatorTime): Generator<ConsumerGroupOutcome<undefined>> {
    let left = REGEX_STEPS_PER_SLICE;
    for (const search of this.#searches) {
      left = search.run(left, this.#topics);
      if (!search.isComplete) return;
      this.#searches.delete(search);
      const group = this.groups.get(search.groupId);
      if (group === undefined || !hasReaders(group.members.values(), search.pattern)) continue;
      const change = new ConsumerGroupDraft(group, now);
      change.setPattern(search.pattern, search.found);
      if (this.#hasOtherTopics(change)) {
        this.#rebalance(change, `other topics match "${search.pattern}" now`);
      }
      yield this.#outcome(change, undefined, undefined);
      return;
    }
  }

  *#checkTopics(now: CoordinatorTime): Generator<ConsumerGroupOutcome<undefined>> {
    let left = GROUPS_PER_SLICE;
    for (const [groupId, reason] of this.#toCheck) {
      if (left-- <= 0) return;
      this.#toCheck.delete(groupId);
      const group = this.groups.get(groupId);
      if (group === undefined || group.members.size === 0) continue;
      const change = new ConsumerGroupDraft(group, now);
      if (!this.#hasOtherTopics(change)) continue;
      this.#rebalance(change, reason);
      yield this.#outcome(change, undefined, undefined);
    }
  }

  // --------------------------------------------------------------------------------------------- state

  /** Applies a record. Returns false if its type does not belong to consumer groups. */
  replay(type: number, record: CoordinatorRecord): boolean {
    const replay = CONSUMER_GROUP_RECORD_APPLIERS.get(type);
    if (replay === undefined) return false;
    const group = replay(record, (id, isDeletion) => {
      const known = this.groups.get(id);
      if (known !== undefined || isDeletion) return known;
      const created = new ConsumerGroup(id, this.#visibility);
      this.groups.set(id, created);
      return created;
    });
    if (group !== undefined) this.sizes.changed(group.id);
    if (record.value === null && group?.isDeleted === true) this.groups.delete(group.id);
    return true;
  }

  /** Called after the coordinator has loaded its log. Restarts the session timeout of every member. */
  loaded(now: CoordinatorTime): void {
    for (const group of this.groups.values()) {
      for (const { id, assignment, facts } of group.members.values()) {
        this.sessions.extend(group.id, id, now.monotonicMs, facts.classic?.sessionTimeoutMs);
        if (assignment.state !== 'unrevoked') continue;
        this.sessions.startRevocation(group.id, id, now.monotonicMs, facts.rebalanceTimeoutMs);
      }
      const watch = RebalanceTracker.resume(group);
      if (!watch.isIdle) this.#watches.set(group.id, watch);
      if (group.members.size === 0) continue;
      if (areAllMembersClassic(group.members.values())) this.onlyClassic.add(group.id);
      this.#toCheck.set(group.id, 'topics changed while the group had no coordinator');
      for (const pattern of patternsOf(group)) {
        this.#search(group.id, pattern, this.#topics.names());
      }
    }
  }

  #outcome<Response>(
    change: ConsumerGroupDraft,
    caller: string | undefined,
    response: Response,
  ): ConsumerGroupOutcome<Response> {
    const { id: group } = change.before;
    const notices: HeartbeatNowNotice[] = [];
    const watch = change.movesPartitions ? this.#watches.get(group) : undefined;
    if (watch !== undefined) {
      for (const memberId of watch.progress(change)) {
        if (memberId !== caller) notices.push({ group, memberId });
      }
      if (watch.isIdle) this.#watches.delete(group);
    }
    if (areAllMembersClassic(change.members())) this.onlyClassic.add(group);
    return { response, records: change.records(), notices };
  }

  #answer(memberId: string, memberEpoch: number): ConsumerHeartbeatAnswer {
    return {
      memberId,
      memberEpoch,
      heartbeatIntervalMs: this.#settings.consumerHeartbeatIntervalMs,
      sessionTimeoutMs: this.#settings.consumerSessionTimeoutMs,
      disconnectGraceMs: this.#settings.consumerDisconnectGraceMs,
      assignment: undefined,
      reason: '',
    };
  }
}

const actorIn = ({ actor }: ConsumerHeartbeat, facts: MemberMetadata): GroupMember['actor'] =>
  facts.subscription.topicPattern === '' ? undefined : actor;

const saysNothingNew = (request: ConsumerHeartbeat): boolean =>
  request.memberEpoch > 0 &&
  request.owned === undefined &&
  request.subscription === undefined &&
  request.instanceId === undefined &&
  request.rack === undefined &&
  request.assignor === undefined &&
  request.rebalanceTimeoutMs === undefined;

const sizeOf = (records: readonly CoordinatorRecord[]): number =>
  records.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);

/** Returns the topic patterns of all members, including those that are still being evaluated. */
function patternsOf({ members }: ConsumerGroup): Set<string> {
  const patterns = new Set<string>();
  for (const { facts } of members.values()) patterns.add(facts.subscription.topicPattern);
  patterns.delete('');
  return patterns;
}

function hasReaders(members: Iterable<GroupMember>, pattern: string): boolean {
  for (const { facts } of members) if (facts.subscription.topicPattern === pattern) return true;
  return false;
}

/** Whether there is at least one member, and all members use the classic protocol. */
export function areAllMembersClassic(members: Iterable<GroupMember>): boolean {
  let isAny = false;
  for (const { facts } of members) {
    if (facts.classic === undefined) return false;
    isAny = true;
  }
  return isAny;
}

const notStatic = ({ id }: GroupMember): ApiError =>
  new ApiError(
    'INVALID_REQUEST',
    `member ${id} has no instance id, so it cannot leave with epoch -2; use -1`,
  );

const fencedInstance = ({ id, facts }: GroupMember): ApiError =>
  new ApiError(
    'FENCED_INSTANCE_ID',
    `member ${id} has taken over instance id "${facts.instanceId}"; stop reading`,
  );
