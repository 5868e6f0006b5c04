/**
 * Coordinates groups of the classic protocol (JoinGroup and SyncGroup), with Kafka's rules and
 * error codes. See `classic-group.ts` for the states.
 *
 * Only the members and the assignment of the last completed rebalance are persisted. Pending
 * requests and timers are in memory, and are lost when the coordinator changes.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { CallId, CoordinatorRecord, CoordinatorTime } from '../shard.ts';
import { countPartitionsOf, commitsForGrownTopics } from './added-partitions.ts';
import type { AddedPartitionsDeps } from './added-partitions.ts';
import {
  copyJoinGroupProtocols,
  joinGroupAnswerOf,
  memberLabelOf,
  syncGroupAnswerOf,
} from './classic-answers.ts';
import type {
  ClassicMemberIdentity,
  JoinGroup,
  LeaveGroup,
  LeavingMember,
  SyncGroup,
} from './classic-calls.ts';
import type { ClassicMember } from './classic-group.ts';
import {
  ClassicGroup,
  NO_ASSIGNMENT,
  sameAssignmentStrategies,
  subscribedTopicsText,
} from './classic-group.ts';
import {
  groupHasRoomForMember,
  illegalGenerationError,
  inconsistentGroupProtocolError,
  requireClassicMember,
  rebalanceInProgressError,
  groupMetadataTooLargeError,
  unknownClassicMemberError,
} from './classic-checks.ts';
import { partitionCountsAtLastRebalance, partitionOwnersIn } from './classic-descriptions.ts';
import {
  GROUP_BYTES_MAX,
  coordinatorRecordsBytes,
  classicGroupTombstone,
  classicGroupRecord,
  decodeClassicGroupRecord,
} from './classic-records.ts';
import type { ClassicRebalanceWait } from './classic-timers.ts';
import { ClassicRebalanceTimers } from './classic-timers.ts';
import { GroupHeapSizes, classicGroupHeapSize } from './group-sizes.ts';
import type { GroupDecisionBuilder } from './group-decision-builder.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import type { RemoveMember } from './group-calls.ts';
import { checkGroupId, unknownMemberError } from './heartbeat-checks.ts';
import { MemberSessions } from './member-sessions.ts';
import { DOWNGRADE_TO_CLASSIC_REASON, KEPT_ACROSS_PROTOCOLS_REASON } from './reasons.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/**
 * How long a new member's first JoinGroup may wait before the member is removed. The session
 * timeout cannot be used, because the member sends no heartbeats yet.
 */
const NEW_MEMBER_TIMEOUT_MS = 300_000;
/** The most members that the reason of a rebalance lists by name. */
const NAMES_MAX = 3;
/** The most rebalance timers that one tick handles, which keeps its batch of records small. */
const TIMERS_PER_TICK = 100;

interface ClassicGroupsDeps extends AddedPartitionsDeps {
  readonly newMemberId: () => string;
}

export class ClassicGroups {
  readonly groups: Map<string, ClassicGroup> = new Map();
  readonly sizes: GroupHeapSizes<ClassicGroup> = new GroupHeapSizes(
    this.groups,
    classicGroupHeapSize,
  );
  readonly sessions: MemberSessions;
  readonly #settings: GroupCoordinatorSettings;
  readonly #topics: TopicCatalog;
  readonly #deps: ClassicGroupsDeps;
  readonly #newId: () => string;
  readonly #timers = new ClassicRebalanceTimers();
  /** The groups that gained a member during their initial rebalance delay, so that the delay is extended. */
  readonly #withNewMember = new Set<string>();

  constructor(settings: GroupCoordinatorSettings, deps: ClassicGroupsDeps) {
    this.#settings = settings;
    this.#topics = deps.topics;
    this.#deps = deps;
    this.#newId = deps.newMemberId;
    this.sessions = new MemberSessions({ sessionTimeoutMs: 0, disconnectGraceMs: 0 });
  }

  // --------------------------------------------------------------------------------------------
  // join

  /** Handles JoinGroup. For a former KIP-848 group, pass its last group epoch as the initial `generation`. */
  join(request: JoinGroup, call: CallId, turn: GroupDecisionBuilder, generation = 0): void {
    const known = this.groups.get(request.group);
    if (known === undefined && request.memberId !== '') {
      throw unknownClassicMemberError(request.group, request.memberId);
    }
    const group = known ?? new ClassicGroup(request.group);
    if (!group.supports(request.protocolType, request.protocols)) {
      throw inconsistentGroupProtocolError(group, request);
    }
    const { classicMaxSize } = this.#settings;
    if (!groupHasRoomForMember(group, request.memberId, classicMaxSize)) {
      const message = `group "${group.id}" already has the ${classicMaxSize} members that group.max.size allows`;
      turn.refuse(call, new ApiError('GROUP_MAX_SIZE_REACHED', message));
      this.#remove(group, request.memberId, turn);
      this.#completeIfAllJoined(group, turn);
      return;
    }
    if (known === undefined) {
      group.stateSinceMs = turn.now.wallMs;
      group.generation = generation;
      this.groups.set(group.id, group);
      turn.records.push(classicGroupRecord(group));
    }
    this.sizes.changed(group.id);
    if (request.memberId === '') this.#joinWithoutId(group, request, call, turn);
    else this.#joinWithId(group, request, call, turn);
  }

  #joinWithoutId(
    group: ClassicGroup,
    request: JoinGroup,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    const { instanceId, caller, sessionTimeoutMs, acceptsMemberId } = request;
    const memberId = `${instanceId ?? caller.clientId}-${this.#newId()}`;
    const before = instanceId === undefined ? undefined : group.withInstance(instanceId);
    if (before !== undefined) {
      this.#replace(group, before, memberId, request, call, turn);
    } else if (instanceId === undefined && acceptsMemberId) {
      group.pendingIds.add(memberId);
      this.sessions.extend(group.id, memberId, turn.now.monotonicMs, sessionTimeoutMs);
      turn.answer(call, { ...joinGroupAnswerOf(group, memberId), mustJoinAgain: true });
    } else {
      this.#add(group, memberId, request, call, turn);
    }
  }

  #joinWithId(
    group: ClassicGroup,
    request: JoinGroup,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    const { memberId, instanceId, protocols } = request;
    if (group.pendingIds.has(memberId) && instanceId === undefined) {
      this.#add(group, memberId, request, call, turn);
      return;
    }
    const member = requireClassicMember(group, memberId, instanceId);
    const isSame = sameAssignmentStrategies(member.protocols, protocols);
    const isLeader = group.leaderId === memberId;
    const name = memberLabelOf(member);
    // An unchanged JoinGroup is probably a retry, so repeat the response without a rebalance. The
    // exception is the leader of a stable group, which rejoins to trigger a rebalance.
    if (
      isSame &&
      (group.state === 'CompletingRebalance' || (group.state === 'Stable' && !isLeader))
    ) {
      turn.answer(call, joinGroupAnswerOf(group, memberId));
      return;
    }
    const topics = subscribedTopicsText(group, member);
    this.#update(group, member, request, call, turn);
    if (group.state === 'PreparingRebalance') this.#completeIfAllJoined(group, turn);
    else if (isSame) {
      this.#rebalance(group, `member ${name}, the leader, asked for a new assignment`, turn);
    } else if (topics !== '' && topics === subscribedTopicsText(group, member)) {
      this.#rebalance(group, `member ${name} has given up partitions for others`, turn);
    } else this.#rebalance(group, `member ${name} changed its subscription`, turn);
  }

  #add(
    group: ClassicGroup,
    memberId: string,
    request: JoinGroup,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    const { instanceId, caller, sessionTimeoutMs, protocolType } = request;
    group.add(
      {
        id: memberId,
        instanceId,
        caller,
        sessionTimeoutMs,
        rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? sessionTimeoutMs,
        protocols: copyJoinGroupProtocols(request),
        assignment: NO_ASSIGNMENT,
        joinCall: call,
        readyMs: turn.now.monotonicMs,
        syncCall: undefined,
        isNew: true,
        joinedMs: turn.now.wallMs,
      },
      protocolType,
    );
    if (group.isFirstRebalance) this.#withNewMember.add(group.id);
    this.sessions.extend(group.id, memberId, turn.now.monotonicMs, NEW_MEMBER_TIMEOUT_MS);
    this.#rebalance(group, `member ${instanceId ?? memberId} joined`, turn);
  }

  #update(
    group: ClassicGroup,
    member: ClassicMember,
    request: JoinGroup,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    if (member.joinCall !== undefined)
      turn.refuse(member.joinCall, rebalanceInProgressError(group));
    group.setProtocols(member, copyJoinGroupProtocols(request));
    member.sessionTimeoutMs = request.sessionTimeoutMs;
    member.rebalanceTimeoutMs = request.rebalanceTimeoutMs ?? request.sessionTimeoutMs;
    group.setJoinCall(member, call);
    member.readyMs = turn.now.monotonicMs;
  }

  /** Replaces a static member with a new process that joins under the same instance id. The old one may still run. */
  #replace(
    group: ClassicGroup,
    before: ClassicMember,
    memberId: string,
    request: JoinGroup,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    const leaderId = group.leaderId;
    const fenced = new ApiError(
      'FENCED_INSTANCE_ID',
      `member ${memberId} has taken over instance id "${before.instanceId}"; stop reading`,
    );
    this.#failJoinAndSync(group, before, fenced, turn);
    this.sessions.removed(group.id, before.id);
    const member = { ...before, id: memberId, isNew: false, joinedMs: turn.now.wallMs };
    group.replace(before.id, member);
    this.sessions.extend(group.id, memberId, turn.now.monotonicMs, request.sessionTimeoutMs);
    this.#update(group, member, request, call, turn);
    const isSettled = group.state === 'Stable' && group.selectProtocol() === group.protocol;
    if (isSettled && this.#store(group, turn) <= GROUP_BYTES_MAX) {
      group.setJoinCall(member, undefined);
      const answer = joinGroupAnswerOf(group, memberId);
      // A restarted static member must not compute a new assignment, even if it is the group
      // leader. Old clients lack the `skipAssignment` flag, so name the member's previous id as the
      // leader: the client then believes that another member leads.
      turn.answer(
        call,
        request.canSkipAssignment
          ? { ...answer, skipAssignment: group.leaderId === memberId }
          : { ...answer, leaderId: leaderId ?? '', members: [] },
      );
      return;
    }
    this.#rebalance(group, `member ${memberLabelOf(member)} restarted`, turn);
  }

  // ---------------------------------------------------------------------------------------
  // rebalance

  /** Starts a rebalance. If the group is already in the join phase, completes that phase if all have rejoined. */
  #rebalance(group: ClassicGroup, reason: string, turn: GroupDecisionBuilder): void {
    group.history.started(reason, turn.now.wallMs);
    if (group.state === 'PreparingRebalance') {
      this.#completeIfAllJoined(group, turn);
      return;
    }
    if (group.state === 'CompletingRebalance') {
      for (const member of group.members.values()) {
        member.assignment = NO_ASSIGNMENT;
        this.#answerSync(group, member, rebalanceInProgressError(group), turn);
      }
    }
    group.toSync.clear();
    group.moveTo('PreparingRebalance', turn.now.wallMs);
    if (group.isFirstRebalance) {
      const delayMs = this.#settings.classicInitialRebalanceDelayMs;
      const remainingMs = Math.max(group.rebalanceTimeoutMs - delayMs, 0);
      this.#startRebalanceTimer(group, 'newMembers', turn.now, delayMs, remainingMs);
    } else if (group.haveAllJoined) {
      this.#completeJoin(group, turn);
    } else {
      this.#startRebalanceTimer(group, 'joins', turn.now, group.rebalanceTimeoutMs);
    }
  }

  #completeIfAllJoined(group: ClassicGroup, turn: GroupDecisionBuilder): void {
    const isWaiting = group.state === 'PreparingRebalance' && !group.isFirstRebalance;
    if (isWaiting && group.haveAllJoined) this.#completeJoin(group, turn);
  }

  /** Ends the join phase. Members that have not rejoined are removed, unless they are static. */
  #completeJoin(group: ClassicGroup, turn: GroupDecisionBuilder): void {
    for (const { id, instanceId, joinCall } of [...group.members.values()]) {
      if (joinCall === undefined && instanceId === undefined) this.#remove(group, id, turn);
    }
    if (group.members.size > 0 && !group.electJoinedLeader()) {
      // Only static members are left, and none has rejoined. Wait until they do, or time out.
      this.#startRebalanceTimer(group, 'joins', turn.now, group.rebalanceTimeoutMs);
      return;
    }
    const ready = [...group.members.values()].filter(({ joinCall }) => joinCall !== undefined);
    group.history.recordJoinWait(new Map(ready.map(({ id, readyMs }) => [id, readyMs])));
    group.startGeneration(turn.now.wallMs);
    if (group.state === 'Empty') {
      group.history.completed(group.generation, new Map(), turn.now.wallMs);
      this.#timers.stop(group.id);
      turn.records.push(classicGroupRecord(group));
      return;
    }
    for (const member of group.members.values()) {
      const { id, joinCall, sessionTimeoutMs } = member;
      if (joinCall !== undefined) turn.answer(joinCall, joinGroupAnswerOf(group, id));
      group.setJoinCall(member, undefined);
      member.isNew = false;
      group.toSync.add(id);
      this.sessions.extend(group.id, id, turn.now.monotonicMs, sessionTimeoutMs);
    }
    this.#startRebalanceTimer(group, 'syncs', turn.now, group.rebalanceTimeoutMs);
  }

  // --------------------------------------------------------------------------------------------
  // sync

  sync(request: SyncGroup, call: CallId, turn: GroupDecisionBuilder): void {
    const group = this.#groupOf(request);
    const member = requireClassicMember(group, request.memberId, request.instanceId);
    if (request.memberEpoch !== group.generation) throw illegalGenerationError(group, request);
    const { protocolType, protocol } = request;
    const isOther = (asked: string | undefined, used: string | undefined): boolean =>
      asked !== undefined && used !== undefined && asked !== used;
    if (isOther(protocolType, group.protocolType) || isOther(protocol, group.protocol)) {
      throw inconsistentGroupProtocolError(group, {
        protocolType: protocolType ?? '',
        protocols: [],
      });
    }
    if (group.state === 'PreparingRebalance') throw rebalanceInProgressError(group);

    group.toSync.delete(member.id);
    if (group.toSync.size === 0) this.#timers.stop(group.id);
    if (group.state === 'Stable') {
      turn.answer(call, syncGroupAnswerOf(group, member));
      return;
    }
    if (member.syncCall !== undefined)
      turn.refuse(member.syncCall, rebalanceInProgressError(group));
    member.syncCall = call;
    if (member.id === group.leaderId) this.#assign(group, request, turn);
  }

  #assign(group: ClassicGroup, { assignments }: SyncGroup, turn: GroupDecisionBuilder): void {
    const byMember = new Map(assignments.map(({ memberId, assignment }) => [memberId, assignment]));
    for (const member of group.members.values()) {
      member.assignment = byMember.get(member.id)?.slice() ?? NO_ASSIGNMENT;
    }
    group.moveTo('Stable', turn.now.wallMs);
    const bytes = this.#store(group, turn);
    const error = bytes > GROUP_BYTES_MAX ? groupMetadataTooLargeError(group.id, bytes) : undefined;
    for (const member of group.members.values()) this.#answerSync(group, member, error, turn);
    if (error === undefined) {
      turn.records.push(
        ...commitsForGrownTopics(group.id, group.partitionCounts, turn.now, this.#deps),
      );
      group.partitionCounts = countPartitionsOf(group.subscribedTopics ?? [], this.#topics);
      group.history.completed(
        group.generation,
        partitionOwnersIn(group, this.#topics),
        turn.now.wallMs,
      );
    } else this.#rebalance(group, 'the assignment was too large to be stored', turn);
  }

  /** Writes the record of the group, unless it is too large. Returns its size. */
  #store(group: ClassicGroup, { records }: GroupDecisionBuilder): number {
    const record = classicGroupRecord(group);
    const bytes = coordinatorRecordsBytes([record]);
    if (bytes <= GROUP_BYTES_MAX) records.push(record);
    return bytes;
  }

  // ---------------------------------------------------------------------------------------
  // heartbeat

  heartbeat(request: ClassicMemberIdentity, call: CallId, turn: GroupDecisionBuilder): void {
    const group = this.#groupOf(request);
    const member = requireClassicMember(group, request.memberId, request.instanceId);
    if (request.memberEpoch !== group.generation) throw illegalGenerationError(group, request);
    this.sessions.extend(group.id, member.id, turn.now.monotonicMs, member.sessionTimeoutMs);
    if (group.state === 'PreparingRebalance') throw rebalanceInProgressError(group);
    turn.answer(call, undefined);
  }

  /** Treats a member's offset commit as a heartbeat, which renews its session. */
  onOffsetCommit({ group: groupId, memberId }: ClassicMemberIdentity, now: CoordinatorTime): void {
    const member = this.groups.get(groupId)?.members.get(memberId);
    if (member === undefined) return;
    this.sessions.extend(groupId, memberId, now.monotonicMs, member.sessionTimeoutMs);
  }

  // -------------------------------------------------------------------------------------------
  // leave

  leave({ group: groupId, members }: LeaveGroup, call: CallId, turn: GroupDecisionBuilder): void {
    checkGroupId(groupId);
    const group = this.groups.get(groupId);
    const before = group?.members.size ?? 0;
    const left = members.map((member) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      code: group === undefined ? 'UNKNOWN_MEMBER_ID' : this.#leaveOne(group, member, turn),
    }));
    turn.answer(call, left);
    if (group === undefined) return;
    const gone = left.flatMap(({ code, ...who }) => (code === 'NONE' ? [memberLabelOf(who)] : []));
    const reason = `member ${gone.slice(0, NAMES_MAX).join(', ')} left`;
    this.#afterRemoval(group, before, reason, turn);
  }

  #leaveOne(group: ClassicGroup, leaving: LeavingMember, turn: GroupDecisionBuilder): ErrorCode {
    const { memberId, instanceId } = leaving;
    if (memberId === '') {
      const member = instanceId === undefined ? undefined : group.withInstance(instanceId);
      if (member === undefined) return 'UNKNOWN_MEMBER_ID';
      this.#remove(group, member.id, turn);
      return 'NONE';
    }
    if (!group.pendingIds.has(memberId)) {
      try {
        requireClassicMember(group, memberId, instanceId);
      } catch (error) {
        if (error instanceof ApiError) return error.code;
        throw error;
      }
    }
    this.#remove(group, memberId, turn);
    return 'NONE';
  }

  removeMember(
    group: ClassicGroup,
    request: RemoveMember,
    call: CallId,
    turn: GroupDecisionBuilder,
  ): void {
    const { memberId, instanceId } = request;
    const member =
      instanceId === undefined ? group.members.get(memberId ?? '') : group.withInstance(instanceId);
    if (member === undefined) {
      throw unknownMemberError(group.id, instanceId ?? memberId ?? '(none given)');
    }
    this.#remove(group, member.id, turn);
    turn.answer(call, undefined);
    const reason = `member ${memberLabelOf(member)} was removed by an administrator`;
    this.#rebalance(group, reason, turn);
  }

  /** Rebalances if the member count has dropped below `before`. Otherwise checks if all members have now joined. */
  #afterRemoval(
    group: ClassicGroup,
    before: number,
    reason: string,
    turn: GroupDecisionBuilder,
  ): void {
    if (group.members.size < before) this.#rebalance(group, reason, turn);
    else this.#completeIfAllJoined(group, turn);
  }

  /** Removes a member and fails its pending calls, so that it rejoins if it is alive. */
  #remove(group: ClassicGroup, memberId: string, turn: GroupDecisionBuilder): void {
    this.sizes.changed(group.id);
    const member = group.members.get(memberId);
    if (member !== undefined) {
      this.#failJoinAndSync(group, member, unknownClassicMemberError(group.id, memberId), turn);
    }
    group.remove(memberId);
    this.sessions.removed(group.id, memberId);
  }

  #failJoinAndSync(
    group: ClassicGroup,
    member: ClassicMember,
    error: ApiError,
    turn: GroupDecisionBuilder,
  ): void {
    if (member.joinCall !== undefined) turn.refuse(member.joinCall, error);
    group.setJoinCall(member, undefined);
    if (member.syncCall !== undefined) turn.refuse(member.syncCall, error);
    member.syncCall = undefined;
  }

  /** Answers the member's pending SyncGroup request, if any, and restarts its session timeout. */
  #answerSync(
    group: ClassicGroup,
    member: ClassicMember,
    error: ApiError | undefined,
    turn: GroupDecisionBuilder,
  ): void {
    const { syncCall } = member;
    if (syncCall === undefined) return;
    member.syncCall = undefined;
    if (error === undefined) turn.answer(syncCall, syncGroupAnswerOf(group, member));
    else turn.refuse(syncCall, error);
    this.sessions.extend(group.id, member.id, turn.now.monotonicMs, member.sessionTimeoutMs);
  }

  /** Returns the caller's group. Throws UNKNOWN_MEMBER_ID if the group does not exist. */
  #groupOf({ group: groupId, memberId }: ClassicMemberIdentity): ClassicGroup {
    checkGroupId(groupId);
    const group = this.groups.get(groupId);
    if (group === undefined) throw unknownClassicMemberError(groupId, memberId);
    return group;
  }

  // --------------------------------------------------------------------------------------------
  // time

  nextDeadlineMs(): number | undefined {
    const next = Math.min(
      this.sessions.nextDeadlineMs() ?? Infinity,
      this.#timers.nextMs() ?? Infinity,
    );
    return next === Infinity ? undefined : next;
  }

  tick(turn: GroupDecisionBuilder): void {
    for (const { groupId, memberId, afterMs } of this.sessions.expired(turn.now.monotonicMs)) {
      const group = this.groups.get(groupId);
      if (group !== undefined) this.#expire(group, memberId, afterMs, turn);
    }
    for (let left = TIMERS_PER_TICK; left > 0; left--) {
      const due = this.#timers.take(turn.now.monotonicMs);
      if (due === undefined) return;
      const group = this.groups.get(due.groupId);
      if (group !== undefined) this.#onTimeout(group, due.wait, turn);
    }
  }

  #expire(
    group: ClassicGroup,
    memberId: string,
    silentMs: number,
    turn: GroupDecisionBuilder,
  ): void {
    const member = group.members.get(memberId);
    const isWaiting = member?.joinCall !== undefined || member?.syncCall !== undefined;
    // Do not expire a member that waits for a JoinGroup or SyncGroup response: it cannot send
    // heartbeats meanwhile.
    if (member !== undefined && isWaiting && !member.isNew) return;
    const before = group.members.size;
    this.#remove(group, memberId, turn);
    const name = member === undefined ? memberId : memberLabelOf(member);
    this.#afterRemoval(group, before, `member ${name} sent no heartbeat for ${silentMs} ms`, turn);
  }

  #onTimeout(group: ClassicGroup, wait: ClassicRebalanceWait, turn: GroupDecisionBuilder): void {
    const { delayMs, remainingMs } = wait;
    switch (wait.for) {
      case 'newMembers':
        if (this.#withNewMember.delete(group.id) && remainingMs > 0) {
          const next = Math.min(this.#settings.classicInitialRebalanceDelayMs, remainingMs);
          this.#startRebalanceTimer(
            group,
            wait.for,
            turn.now,
            next,
            Math.max(remainingMs - delayMs, 0),
          );
        } else this.#completeJoin(group, turn);
        return;
      case 'joins':
        this.#completeJoin(group, turn);
        return;
      case 'syncs':
        for (const memberId of [...group.toSync]) this.#remove(group, memberId, turn);
        this.#rebalance(group, `members did not ask for their assignment for ${delayMs} ms`, turn);
    }
  }

  #startRebalanceTimer(
    group: ClassicGroup,
    what: ClassicRebalanceWait['for'],
    now: CoordinatorTime,
    delayMs: number,
    remainingMs = 0,
  ): void {
    this.#timers.start(group.id, { for: what, delayMs, remainingMs }, now.monotonicMs);
  }

  // -------------------------------------------------------------------------------------------
  // moves

  /** Deletes a classic group that is being upgraded to KIP-848. Pending requests fail, so their members rejoin. */
  removeForUpgrade(group: ClassicGroup, turn: GroupDecisionBuilder): void {
    for (const member of group.members.values()) {
      this.#failJoinAndSync(group, member, rebalanceInProgressError(group), turn);
    }
    turn.records.push(classicGroupTombstone(group.id));
  }

  /** Takes over a group that was downgraded from the consumer protocol, and rebalances it. */
  addDowngraded(group: ClassicGroup, turn: GroupDecisionBuilder): void {
    this.sizes.changed(group.id);
    this.groups.set(group.id, group);
    group.history.startWith(
      partitionOwnersIn(group, this.#topics),
      turn.now.wallMs,
      KEPT_ACROSS_PROTOCOLS_REASON,
    );
    for (const { id, sessionTimeoutMs } of group.members.values()) {
      this.sessions.extend(group.id, id, turn.now.monotonicMs, sessionTimeoutMs);
    }
    turn.records.push(classicGroupRecord(group));
    this.#rebalance(group, DOWNGRADE_TO_CLASSIC_REASON, turn);
  }

  // -------------------------------------------------------------------------------------------
  // state

  /** Applies a group's log record. Unless `isLoading`, it does not overwrite a group in memory, which is newer. */
  replay(record: CoordinatorRecord, isLoading: boolean): void {
    const { id, group } = decodeClassicGroupRecord(record);
    this.sizes.changed(id);
    if (group === undefined) this.#forget(id);
    else if (isLoading || !this.groups.has(id)) this.groups.set(id, group);
  }

  #forget(groupId: string): void {
    const group = this.groups.get(groupId);
    if (group === undefined) return;
    for (const memberId of [...group.members.keys(), ...group.pendingIds]) {
      this.sessions.removed(groupId, memberId);
    }
    this.#timers.stop(group.id);
    this.#withNewMember.delete(groupId);
    this.groups.delete(groupId);
  }

  loaded(turn: GroupDecisionBuilder): void {
    for (const group of this.groups.values()) {
      group.partitionCounts = partitionCountsAtLastRebalance(group, this.#topics);
      group.history.startWith(partitionOwnersIn(group, this.#topics), group.stateSinceMs, '');
      for (const { id, sessionTimeoutMs } of group.members.values()) {
        this.sessions.extend(group.id, id, turn.now.monotonicMs, sessionTimeoutMs);
      }
      // `group.max.size` was lowered. A rebalance drops the members that rejoin after the group is
      // full.
      if (group.members.size > this.#settings.classicMaxSize) {
        this.#rebalance(group, 'group.max.size allows fewer members now', turn);
      } else if (group.members.size > 0 && group.leaderId === undefined) {
        this.#rebalance(group, DOWNGRADE_TO_CLASSIC_REASON, turn);
      }
    }
  }
}
