/**
 * Routes requests to a classic or a KIP-848 ("consumer") group, and converts running groups:
 *
 *   classic → consumer   A KIP-848 member joins. The other members keep their partitions, and go on
 *                        using the classic protocol (`classic-members-of-consumer-groups.ts`).
 *   consumer → classic   The last KIP-848 member has left, and classic members remain.
 *
 * An empty group takes the type of its next member. A conversion does not affect committed offsets.
 */
import type { CallId, CoordinatorTime } from '../shard.ts';
import type { ClassicMemberIdentity, JoinGroup, LeaveGroup, SyncGroup } from './classic-calls.ts';
import { checkJoinGroupRequest, groupMetadataTooLargeError } from './classic-checks.ts';
import type { ClassicGroups } from './classic-groups.ts';
import { ClassicMembersOfConsumerGroups } from './classic-members-of-consumer-groups.ts';
import { GROUP_BYTES_MAX, coordinatorRecordsBytes, classicGroupRecord } from './classic-records.ts';
import type { GroupDecisionBuilder } from './group-decision-builder.ts';
import { downgradeToClassic, upgradeFromClassic } from './classic-upgrade.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { consumerGroupTombstones } from './consumer-group-records.ts';
import type { ConsumerGroupStateMachine } from './consumer-group-state-machine.ts';
import { areAllMembersClassic } from './consumer-group-state-machine.ts';
import { ConsumerGroupDraft } from './consumer-group-draft.ts';
import type { ConsumerHeartbeat, RemoveMember } from './group-calls.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import type { TopicCatalog } from './topic-catalog.ts';

interface GroupMovesDeps {
  readonly classic: ClassicGroups;
  readonly consumers: ConsumerGroupStateMachine;
  readonly topics: TopicCatalog;
  readonly newMemberId: () => string;
}

export class GroupProtocolMigrations {
  readonly #settings: GroupCoordinatorSettings;
  readonly #classic: ClassicGroups;
  readonly #consumers: ConsumerGroupStateMachine;
  readonly #topics: TopicCatalog;
  readonly #members: ClassicMembersOfConsumerGroups;

  constructor(settings: GroupCoordinatorSettings, deps: GroupMovesDeps) {
    this.#settings = settings;
    this.#classic = deps.classic;
    this.#consumers = deps.consumers;
    this.#topics = deps.topics;
    this.#members = new ClassicMembersOfConsumerGroups(deps);
  }

  consumerHeartbeat(request: ConsumerHeartbeat, call: CallId, turn: GroupDecisionBuilder): void {
    const { now } = turn;
    const classic = request.memberEpoch === 0 ? this.#classic.groups.get(request.group) : undefined;
    if (classic === undefined) {
      turn.addOutcome(call, this.#consumers.heartbeat(request, now));
      const { group, memberId, report } = request;
      if (report) this.#consumers.sessions.report(group, memberId, report, now.wallMs);
      return;
    }
    const upgrade = upgradeFromClassic(classic, this.#topics);
    const outcome = this.#consumers.heartbeat(request, now, { upgrade });
    const bytes = coordinatorRecordsBytes(outcome.records);
    if (bytes > GROUP_BYTES_MAX) throw groupMetadataTooLargeError(classic.id, bytes);
    this.#classic.removeForUpgrade(classic, turn);
    for (const { id, facts } of upgrade.members) {
      const timeoutMs = facts.classic?.sessionTimeoutMs;
      this.#consumers.sessions.extend(classic.id, id, now.monotonicMs, timeoutMs);
    }
    turn.addOutcome(call, outcome);
  }

  join(request: JoinGroup, call: CallId, turn: GroupDecisionBuilder): void {
    checkJoinGroupRequest(request, this.#settings);
    const consumer = this.#consumers.groups.get(request.group);
    if (consumer === undefined) {
      this.#classic.join(request, call, turn);
    } else if (consumer.members.size > 0) {
      turn.addOutcome(call, this.#members.join(consumer, request, turn.now));
    } else {
      this.#classic.join(request, call, turn, consumer.epoch);
      turn.records.unshift(...consumerGroupTombstones(consumer));
    }
  }

  sync(request: SyncGroup, call: CallId, turn: GroupDecisionBuilder): void {
    const consumer = this.#consumers.groups.get(request.group);
    if (consumer === undefined) this.#classic.sync(request, call, turn);
    else turn.answer(call, this.#members.sync(consumer, request, turn.now));
  }

  heartbeat(claim: ClassicMemberIdentity, call: CallId, turn: GroupDecisionBuilder): void {
    const consumer = this.#consumers.groups.get(claim.group);
    if (consumer === undefined) {
      this.#classic.heartbeat(claim, call, turn);
      return;
    }
    this.#members.heartbeat(consumer, claim, turn.now);
    turn.answer(call, undefined);
  }

  leave(request: LeaveGroup, call: CallId, turn: GroupDecisionBuilder): void {
    const consumer = this.#consumers.groups.get(request.group);
    if (consumer === undefined) this.#classic.leave(request, call, turn);
    else turn.addOutcome(call, this.#members.leave(consumer, request, turn.now));
  }

  removeMember(request: RemoveMember, call: CallId, turn: GroupDecisionBuilder): void {
    const classic = this.#classic.groups.get(request.group);
    if (classic === undefined)
      turn.addOutcome(call, this.#consumers.removeMember(request, turn.now));
    else this.#classic.removeMember(classic, request, call, turn);
  }

  /** Returns 0 while a group waits for its downgrade to classic, so that the next tick runs at once. */
  nextDeadlineMs(): number | undefined {
    return this.#consumers.onlyClassic.size > 0 ? 0 : undefined;
  }

  tick(turn: GroupDecisionBuilder): void {
    for (const groupId of this.#consumers.onlyClassic) {
      this.#consumers.onlyClassic.delete(groupId);
      const group = this.#consumers.groups.get(groupId);
      const isSmall = (group?.members.size ?? 0) <= this.#settings.classicMaxSize;
      if (group !== undefined && isSmall && areAllMembersClassic(group.members.values())) {
        this.#downgrade(group, turn);
      }
    }
  }

  #downgrade(group: ConsumerGroup, turn: GroupDecisionBuilder): void {
    const classic = downgradeToClassic(group, this.#topics, turn.now.wallMs);
    const deletion = deletionWithMembers(group, turn.now);
    // If the downgrade does not fit into one batch, the group stays a consumer group.
    if (coordinatorRecordsBytes([...deletion, classicGroupRecord(classic)]) > GROUP_BYTES_MAX)
      return;
    turn.records.push(...deletion);
    for (const memberId of group.members.keys()) {
      this.#consumers.sessions.removed(group.id, memberId);
    }
    this.#classic.addDowngraded(classic, turn);
  }
}

function deletionWithMembers(
  group: ConsumerGroup,
  now: CoordinatorTime,
): ReturnType<typeof consumerGroupTombstones> {
  const change = new ConsumerGroupDraft(group, now);
  for (const memberId of group.members.keys()) change.remove(memberId);
  return [...change.records(), ...consumerGroupTombstones(group)];
}
