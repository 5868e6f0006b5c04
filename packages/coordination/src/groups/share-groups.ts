/**
 * The members of share groups (KIP-932). The leaders of the partitions decide who gets which record. So every member is
 * assigned all partitions of its topics, and a member that joins, freezes or dies changes nothing for the others.
 *
 *   event                                          │ result
 *   ───────────────────────────────────────────────┼───────────────────────────────────────────────
 *   heartbeat with epoch 0                         │ the member joins with the group's next epoch
 *   heartbeat; its topics or partitions changed    │ the member gets the group's next epoch
 *   heartbeat with its previous epoch              │ the lost answer is repeated
 *   heartbeat with epoch -1; its session ends      │ the member is removed
 *   empty for the retention of offsets, and all    │ the group is deleted
 *   topics that it has read are deleted            │
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import { ApiError } from '@relevo/base/errors';
import { mirroredEntriesOfType, importedTopicBySourceId } from '../carried/entries.ts';
import type { MirroredStateImport } from '../carried/entries.ts';
import { expiryReferenceTimeMs } from '../shard.ts';
import type {
  CoordinatorRecord,
  CoordinatorTime,
  ReplayedRecordPosition,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import type { GroupSummary, TopicPartitions } from './group-calls.ts';
import { checkGroupHasNoMembers } from './group-deletions.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import { GroupHeapSizes, shareGroupHeapSize } from './group-sizes.ts';
import {
  checkGroupId,
  checkHeartbeatMemberFields,
  checkSubscribedTopics,
  unknownGroupError,
  unknownMemberError,
} from './heartbeat-checks.ts';
import { MemberSessions } from './member-sessions.ts';
import { toSortedTopicPartitions, partitionsByTopicIdFromList } from './partitions.ts';
import type {
  BlockShareGroupJoinsRequest,
  ShareGroupDescription,
  ShareHeartbeat,
  ShareHeartbeatAnswer,
} from './share-calls.ts';
import {
  newShareGroup,
  replayShareRecord,
  shareEpochRecord,
  shareGroupTombstones,
  shareMemberRecords,
  shareTopicsRecord,
} from './share-group.ts';
import type { ShareAssignment, ShareGroup, ShareMemberMetadata } from './share-group.ts';
import type { CatalogTopic, TopicCatalog } from './topic-catalog.ts';

const JOIN_EPOCH = 0;
const LEAVE_EPOCH = -1;
/** The timeout of the lock that keeps members from joining a share group while an admin changes its offsets. */
const LOCK_MS = 30_000;
/** The most share groups in one partition of `__consumer_offsets`, and also the most locked groups. */
const GROUPS_MAX = 10_000;
/** The most members or groups that one tick deletes. Each needs up to 12 KiB of records. */
const DELETIONS_MAX = 100;

export type ShareHeartbeatTiming = Pick<
  ShareHeartbeatAnswer,
  'sessionTimeoutMs' | 'heartbeatIntervalMs'
>;

export interface ShareGroupsDeps {
  readonly topics: TopicCatalog;
  readonly shareTimes: (group: string) => ShareHeartbeatTiming;
  /** Whether the group id is in use by another type of group, or has committed offsets. */
  readonly isTaken: (group: string) => boolean;
}

interface Decided<Response> {
  readonly response: Response;
  readonly records: readonly CoordinatorRecord[];
}

export class ShareGroups {
  readonly #settings: GroupCoordinatorSettings;
  readonly #deps: ShareGroupsDeps;
  readonly #groups = new Map<string, ShareGroup>();
  readonly sizes: GroupHeapSizes<ShareGroup> = new GroupHeapSizes(this.#groups, shareGroupHeapSize);
  /** Tracks the members' session timeouts. The zeros are unused: each heartbeat supplies its group's timeout. */
  readonly #sessions = new MemberSessions({ sessionTimeoutMs: 0, disconnectGraceMs: 0 });
  /** The number of locks on each group. An operator takes one to keep members out while changing offsets. */
  readonly #locks = new Map<string, number>();
  readonly #lockEnds = new DeadlineQueue<string>();
  #expiryCheckMs = Infinity;

  constructor(settings: GroupCoordinatorSettings, deps: ShareGroupsDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  /** Throws an ApiError with `code` if the group id belongs to a share group. */
  refuseIfShareGroup(id: string, code: ApiError['code']): void {
    if (!this.#groups.has(id)) return;
    const hint = 'use another group id for consumers, and "relevo queue" to manage this group';
    throw new ApiError(
      code,
      `group "${id}" is a share group (a queue), not a consumer group: ${hint}`,
    );
  }

  has(id: string): boolean {
    return this.#groups.has(id);
  }

  hasMember(id: string, memberId: string): boolean {
    return this.#groups.get(id)?.members.has(memberId) === true;
  }

  /** Creates a share group for each queue mirrored from another cluster, so that it is listed even without members. */
  *importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    const read = new Map<string, Set<string>>();
    for (const { group, topicId } of mirroredEntriesOfType(adoption.entries, 'queue')) {
      const topic = importedTopicBySourceId(adoption, topicId);
      if (topic) read.set(group, (read.get(group) ?? new Set<string>()).add(topic.topicId));
    }
    for (const [id, topicIds] of read) {
      const group = this.#groups.get(id) ?? newShareGroup(id);
      const added = this.#addTopics(group, [...topicIds]);
      if (this.#deps.isTaken(id))
        adoption.note(
          'these queues cannot start until you delete the consumer groups of the same names here',
          id,
        );
      else if (added.length > 0) yield [shareEpochRecord(id, group.epoch + 1), ...added];
    }
  }

  heartbeat(request: ShareHeartbeat, now: CoordinatorTime): Decided<ShareHeartbeatAnswer> {
    const { group: id, memberId, memberEpoch } = request;
    checkHeartbeatMemberFields(request, LEAVE_EPOCH);
    checkSubscribedTopics(request.topics ?? [], 'use several members');
    const group = this.#find(id) ?? newShareGroup(id);
    const times = this.#timesOf(id);
    if (memberEpoch === LEAVE_EPOCH) {
      const response = { memberId, memberEpoch, ...times, assignment: undefined };
      return { response, records: this.#remove(group, [memberId]) };
    }
    const known = group.assignments.get(memberId);
    if (memberEpoch === JOIN_EPOCH) this.#checkJoin(group, request);
    else checkEpoch(known, request);
    this.#sessions.extend(id, memberId, now.monotonicMs, times.sessionTimeoutMs);
    this.#sessions.report(id, memberId, request.report, now.wallMs);

    const before = group.members.get(memberId);
    const facts = factsOf(request, before);
    const topics = facts.subscribedTopicNames.flatMap((name) => this.#deps.topics.find(name) ?? []);
    if (known !== undefined && sameFacts(facts, before) && hasAll(known, topics)) {
      // Resend the assignment if the client may have missed a response. It shows that by sending an
      // old epoch, or by repeating its subscription.
      const knowsIt = memberEpoch === known.memberEpoch && request.topics === undefined;
      const assignment = knowsIt ? undefined : topics.map(allPartitions);
      const response = { memberId, memberEpoch: known.memberEpoch, ...times, assignment };
      return { response, records: [] };
    }
    const epoch = group.epoch + 1;
    const assignment = topics.map(allPartitions);
    const epochs = { memberEpoch: epoch, previousMemberEpoch: memberEpoch };
    return {
      response: { memberId, memberEpoch: epoch, ...times, assignment },
      records: [
        shareEpochRecord(id, epoch),
        ...this.#addTopics(
          group,
          topics.map(({ topicId }) => topicId),
        ),
        ...shareMemberRecords(id, memberId, {
          ...facts,
          ...epochs,
          assignedPartitions: assignment,
        }),
      ],
    };
  }

  #checkJoin({ id, members }: ShareGroup, { memberId, topics }: ShareHeartbeat): void {
    if (topics === undefined) {
      throw new ApiError(
        'INVALID_REQUEST',
        'the first heartbeat must say which topics the member reads',
      );
    }
    if (this.#locks.has(id)) {
      const message = `an operator is changing the offsets of group "${id}": try again shortly`;
      throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', message);
    }
    if (!members.has(memberId) && members.size >= this.#settings.shareMaxSize) {
      const message = `group "${id}" already has ${members.size} members: stop one, or raise group.share.max.size`;
      throw new ApiError('GROUP_MAX_SIZE_REACHED', message);
    }
    this.#checkRoom(id);
  }

  #checkRoom(id: string): void {
    if (this.#groups.has(id) || this.#groups.size < GROUPS_MAX) return;
    const message = `the coordinator of "${id}" already has ${GROUPS_MAX} share groups: delete those that you no longer use`;
    throw new ApiError('GROUP_MAX_SIZE_REACHED', message);
  }

  /** Returns the log record that adds to the list of topics that a share group has read, and drops purged topics. */
  #addTopics(group: ShareGroup, topicIds: readonly string[]): CoordinatorRecord[] {
    if (topicIds.every((topicId) => group.topicIds.has(topicId))) return [];
    const added = new Set(topicIds);
    const topics = [...new Set([...group.topicIds, ...added])].flatMap((topicId) => {
      const topic = this.#deps.topics.byId(topicId);
      if (topic !== undefined) return [allPartitions(topic)];
      // Keep an unknown topic id if it may just be too new for this broker's metadata, or if the
      // topic is deleted but can still be restored.
      return added.has(topicId) || this.#deps.topics.isHidden(topicId)
        ? [{ topicId, topic: '', partitions: [] }]
        : [];
    });
    return [shareTopicsRecord(group.id, topics)];
  }

  #remove({ id, epoch, members }: ShareGroup, memberIds: readonly string[]): CoordinatorRecord[] {
    for (const memberId of memberIds) this.#sessions.removed(id, memberId);
    const records = memberIds
      .filter((memberId) => members.has(memberId))
      .flatMap((memberId) => shareMemberRecords(id, memberId));
    return records.length === 0 ? [] : [...records, shareEpochRecord(id, epoch + 1)];
  }

  #find(id: string): ShareGroup | undefined {
    checkGroupId(id);
    const group = this.#groups.get(id);
    if (group !== undefined || !this.#deps.isTaken(id)) return group;
    const hint =
      'use another group id for the queue, or delete this group with "relevo group delete"';
    const message = `group "${id}" is a consumer group, not a share group: ${hint}`;
    throw new ApiError('GROUP_ID_NOT_FOUND', message);
  }

  #timesOf(id: string): ShareHeartbeatTiming {
    const { sessionTimeoutMs, heartbeatIntervalMs } = this.#deps.shareTimes(id);
    const longestMs = Math.floor(sessionTimeoutMs / 3);
    return { sessionTimeoutMs, heartbeatIntervalMs: Math.min(heartbeatIntervalMs, longestMs) };
  }

  // ---------------------------------------------------------------------------------------------- tools

  list(): GroupSummary[] {
    return [...this.#groups.values()].map((group) => ({
      group: group.id,
      type: 'share',
      state: stateOf(group),
      memberCount: group.members.size,
      protocolType: 'share',
    }));
  }

  describe(id: string, now: CoordinatorTime): ShareGroupDescription {
    const group = this.#find(id);
    if (group === undefined) throw unknownGroupError(id);
    const members = [...group.members].map(([memberId, facts]) => {
      const { memberEpoch = 0, assignedPartitions = [] } = group.assignments.get(memberId) ?? {};
      return {
        memberId,
        memberEpoch,
        caller: { clientId: facts.clientId, host: facts.clientHost },
        rack: facts.rackId ?? undefined,
        topics: facts.subscribedTopicNames,
        assignment: toSortedTopicPartitions(
          partitionsByTopicIdFromList(assignedPartitions),
          this.#deps.topics,
        ),
        silentMs: Math.round(this.#sessions.silentMs(id, memberId, now.monotonicMs)),
        report: this.#sessions.reported(id, memberId)?.report,
      };
    });
    members.sort((a, b) => (a.memberId < b.memberId ? -1 : 1));
    const idleSinceMs = members.length === 0 ? group.changedMs : undefined;
    return { group: id, state: stateOf(group), epoch: group.epoch, members, idleSinceMs };
  }

  lock(
    { group: id, topicIds }: BlockShareGroupJoinsRequest,
    now: CoordinatorTime,
  ): Decided<{ readonly exists: boolean }> {
    const group = this.#find(id) ?? newShareGroup(id);
    checkGroupHasNoMembers(id, group.members.size);
    if (topicIds.length > 0) this.#checkRoom(id);
    if (this.#locks.size >= GROUPS_MAX) {
      const message = `operators are changing ${GROUPS_MAX} share groups: try again shortly`;
      throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', message);
    }
    this.#locks.set(id, (this.#locks.get(id) ?? 0) + 1);
    this.#lockEnds.set(id, now.monotonicMs + LOCK_MS);
    const added = this.#addTopics(group, topicIds);
    // Only members raise the epoch above 1, so it shows whether the group has ever had one.
    const epoch = shareEpochRecord(id, Math.max(1, group.epoch));
    const records = added.length === 0 ? [] : [epoch, ...added];
    return { response: { exists: this.#groups.has(id) }, records };
  }

  unlock(id: string, deletes: boolean): CoordinatorRecord[] {
    const others = (this.#locks.get(id) ?? 1) - 1;
    if (others > 0) {
      this.#locks.set(id, others);
    } else {
      this.#locks.delete(id);
      this.#lockEnds.delete(id);
    }
    const group = this.#groups.get(id);
    if (!deletes || group === undefined) return [];
    checkGroupHasNoMembers(id, group.members.size);
    return shareGroupTombstones(id);
  }

  // ------------------------------------------------------------------------------------------------ time

  nextDeadlineMs(): number {
    return Math.min(
      this.#sessions.nextDeadlineMs() ?? Infinity,
      this.#lockEnds.nextMs() ?? Infinity,
      this.#groups.size === 0 ? Infinity : this.#expiryCheckMs,
    );
  }

  tick(now: CoordinatorTime): CoordinatorRecord[] {
    const unlocked = this.#lockEnds.takeExpired(now.monotonicMs);
    if (unlocked !== undefined) this.#locks.delete(unlocked);
    const expired = this.#sessions.expired(now.monotonicMs, DELETIONS_MAX);
    const id = expired[0]?.groupId;
    if (id === undefined) return now.monotonicMs >= this.#expiryCheckMs ? this.#expire(now) : [];
    const group = this.#groups.get(id) ?? newShareGroup(id);
    return this.#remove(
      group,
      expired.map(({ memberId }) => memberId),
    );
  }

  /**
   * Deletes share groups that have long had no members, and whose topics have all been permanently
   * deleted. As long as one of its topics exists, a group may still have unfinished jobs there.
   */
  #expire(now: CoordinatorTime): CoordinatorRecord[] {
    const { offsetsRetentionMs, offsetsRetentionCheckIntervalMs } = this.#settings;
    const expired = [...this.#groups.values()].filter(
      ({ members, changedMs, topicIds }) =>
        members.size === 0 &&
        expiryReferenceTimeMs(now) - changedMs >= offsetsRetentionMs &&
        this.#settings.isExpiryPaused?.(expiryReferenceTimeMs(now)) !== true &&
        [...topicIds].every(
          (topicId) =>
            this.#deps.topics.byId(topicId) === undefined && !this.#deps.topics.isHidden(topicId),
        ),
    );
    if (expired.length <= DELETIONS_MAX) {
      this.#expiryCheckMs = now.monotonicMs + offsetsRetentionCheckIntervalMs;
    }
    return expired.slice(0, DELETIONS_MAX).flatMap(({ id }) => shareGroupTombstones(id));
  }

  // ----------------------------------------------------------------------------------------------- state

  replay(type: number, record: CoordinatorRecord, at: ReplayedRecordPosition): void {
    replayShareRecord(this.#groups, type, record, at.timestampMs, (id) => this.sizes.changed(id));
  }

  loaded({ monotonicMs }: CoordinatorTime): void {
    this.#expiryCheckMs = monotonicMs + this.#settings.offsetsRetentionCheckIntervalMs;
    for (const { id, members } of this.#groups.values()) {
      const { sessionTimeoutMs } = this.#timesOf(id);
      for (const memberId of members.keys())
        this.#sessions.extend(id, memberId, monotonicMs, sessionTimeoutMs);
    }
  }
}

function checkEpoch(known: ShareAssignment | undefined, request: ShareHeartbeat): void {
  const { group, memberId, memberEpoch } = request;
  if (known === undefined) throw unknownMemberError(group, memberId);
  if (memberEpoch === known.memberEpoch || memberEpoch === known.previousMemberEpoch) return;
  const message = `member ${memberId} is in epoch ${known.memberEpoch}, not ${memberEpoch}; join again with epoch 0`;
  throw new ApiError('FENCED_MEMBER_EPOCH', message);
}

const factsOf = (
  { rack, caller, topics }: ShareHeartbeat,
  before: ShareMemberMetadata | undefined,
): ShareMemberMetadata => ({
  rackId: rack ?? before?.rackId ?? null,
  clientId: caller.clientId,
  clientHost: caller.host,
  subscribedTopicNames:
    topics === undefined ? (before?.subscribedTopicNames ?? []) : [...new Set(topics)].toSorted(),
});

const sameFacts = (a: ShareMemberMetadata, b: ShareMemberMetadata | undefined): boolean =>
  a.rackId === b?.rackId &&
  a.clientId === b.clientId &&
  a.clientHost === b.clientHost &&
  a.subscribedTopicNames.join() === b.subscribedTopicNames.join();

/** Whether the member is assigned exactly all partitions of `topics`. Both lists are sorted by name. */
const hasAll = (
  { assignedPartitions }: ShareAssignment,
  topics: readonly CatalogTopic[],
): boolean =>
  assignedPartitions.length === topics.length &&
  assignedPartitions.every(
    ({ topicId, partitions }, at) =>
      topics[at]?.topicId === topicId && topics[at].partitionCount === partitions.length,
  );

const allPartitions = ({ topicId, name, partitionCount }: CatalogTopic): TopicPartitions => ({
  topicId,
  topic: name,
  partitions: Array.from({ length: partitionCount }, (_, partition) => partition),
});

const stateOf = ({ members }: ShareGroup): ShareGroupDescription['state'] =>
  members.size === 0 ? 'Empty' : 'Stable';
