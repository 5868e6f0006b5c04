/**
 * Commits, fetches, deletes and expires the offsets of groups. Offsets are keyed by a topic's
 * storage name, which, unlike the name that clients see, never changes.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { ZERO_UUID, partitionName } from '@relevo/base/ids';
import { STORED_STRING_BYTES_MAX } from '@relevo/base/limits';
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import { TOPIC_NAME_LENGTH_MAX } from '@relevo/base/topic-name';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import type { OffsetCommitKey } from '@relevo/kafka-protocol/gen/offset-commit-key';
import type { OffsetCommitValue } from '@relevo/kafka-protocol/gen/offset-commit-value';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { MirroredStateImport } from '../carried/entries.ts';
import { encodeCoordinatorRecord } from '../record-of.ts';
import { expiryReferenceTimeMs } from '../shard.ts';
import type {
  CoordinatorRecord,
  CoordinatorTime,
  ReplayedRecordPosition,
  ShardTransactionMarker,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { adjustOffsetsAfterMirrorTruncation, restoreOffsets } from './imported-offsets.ts';
import type { TopicCommittedOffsets } from './committed-offsets.ts';
import { CommittedOffsets } from './committed-offsets.ts';
import type {
  CommitOffsets,
  CommittedOffset,
  DeleteOffsets,
  FetchOffsets,
  FetchedOffset,
  OffsetCommitRefusal,
  OffsetToCommit,
} from './group-calls.ts';
import type { GroupCoordinatorSettings } from './group-settings.ts';
import { checkGroupId, checkOffsetsGroupId, unknownGroupError } from './heartbeat-checks.ts';
import { MirroredGroupOffsetManager } from './mirrored-group-offset-manager.ts';
import {
  LIFETIME_CODES,
  OFFSET_NEVER_EXPIRES_MS,
  decodeCommittedOffset,
  leaderEpochOrSentinelToStore,
} from './offset-codec.ts';
import { OFFSETS_ONLY_GROUP_RULES } from './offset-rules.ts';
import type { OffsetCommitCheck, OffsetRequestMembershipChecks } from './offset-rules.ts';
import { lastingOffsetRecord, olderOwnOffsets } from './older-offsets.ts';
import { PendingTransactionalOffsets } from './pending-offsets.ts';
import { clientTopicNameOfOffsetRecord, topicNameInOffsetRecords } from './topic-catalog.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** The largest size of the records of one offset commit, which must fit into one batch. */
const COMMIT_BYTES_MAX = 1_000_000;
/** Updating a committed offset is exempt from the memory limit if its metadata is at most this long. */
const SHORT_METADATA = 64;
const RECORD_OVERHEAD = 32;
/** The only OffsetCommitValue version with an expiry time. As in Kafka, commits with a retention time use it. */
const EXPIRING_VERSION = 1;
/** About how many committed offsets are checked for expiry in one timer tick. */
const EXPIRY_SLICE = 2000;
/** About how many bytes of older offsets one timer tick rewrites as lasting. */
const REWRITE_BYTES_MAX = 200_000;
/** The shortest interval between two scans that remove the committed offsets of deleted topics. */
const SWEEP_PAUSE_MS = 10_000;
const UNSTABLE = { offset: -1, leaderEpoch: -1, metadata: '', isUnstable: true } as const;
const INT32_MAX = 2 ** 31 - 1;

interface GroupOffsetsDeps {
  readonly topics: TopicCatalog;
  readonly groupIds: () => Iterable<string>;
  /** Returns a group's rules for commits and expiry. They are valid until the group next changes. */
  readonly rulesOf: (groupId: string) => OffsetRequestMembershipChecks;
}

interface Recorded<Response> {
  readonly response: Response;
  readonly records: readonly CoordinatorRecord[];
}

export class GroupOffsets {
  readonly committed: CommittedOffsets = new CommittedOffsets();
  readonly mirrored: MirroredGroupOffsetManager;
  readonly #pending = new PendingTransactionalOffsets();
  readonly #settings: GroupCoordinatorSettings;
  readonly #topics: TopicCatalog;
  readonly #deps: GroupOffsetsDeps;
  #sweep: Generator<readonly CoordinatorRecord[], void> | undefined;
  #lastSweepMs = -Infinity;
  /** When the next periodic scan for expired offsets is due. */
  #nextCheckMs = 0;
  #nextSweepMs = 0;
  #committedBytes = 0;

  constructor(settings: GroupCoordinatorSettings, deps: GroupOffsetsDeps) {
    this.#settings = settings;
    this.#topics = deps.topics;
    this.#deps = deps;
    this.mirrored = new MirroredGroupOffsetManager({
      ...deps,
      committed: this.committed,
      pending: this.#pending,
      refusalOf: (offset) => this.#refusalOf(offset, () => undefined),
    });
  }

  /** The estimated heap size of all committed and pending offsets. */
  get bytes(): number {
    return this.#committedBytes + this.#pending.bytes;
  }

  /** Whether an offset commit needs more memory, because it has a new partition or much longer metadata. */
  wouldGrow({ group, offsets }: CommitOffsets): boolean {
    const topics = this.committed.topics(group);
    return offsets.some(({ topic, partition, metadata }) => {
      const stored = topics.get(topicNameInOffsetRecords(this.#topics, topic));
      if (stored?.has(partition) !== true) return true;
      return (
        metadata.length > SHORT_METADATA &&
        metadata.length > 2 * (stored.get(partition)?.metadata.length ?? 0)
      );
    });
  }

  commit(request: CommitOffsets, now: CoordinatorTime): Recorded<readonly OffsetCommitRefusal[]> {
    checkOffsetsGroupId(request.group);
    const check = this.#deps.rulesOf(request.group).checkCommit(request);
    const refusals: OffsetCommitRefusal[] = [];
    const records: CoordinatorRecord[] = [];
    const { retentionMs } = request;
    const expireTimestamp =
      retentionMs === undefined ? -1 : Math.min(now.wallMs + retentionMs, OFFSET_NEVER_EXPIRES_MS);
    // Only version 1 of the offset record has an expiry time, but it lacks the topic id that
    // detects a re-created topic. So avoid that version for offsets that never expire.
    const isPermanent = expireTimestamp === OFFSET_NEVER_EXPIRES_MS;
    const version = retentionMs === undefined || isPermanent ? undefined : EXPIRING_VERSION;
    const bindings = new Map<string, readonly CoordinatorRecord[]>();
    const user = request.user === ANONYMOUS_USER_NAME ? '' : (request.user ?? '');
    let bytes = 0;
    for (const offset of request.offsets) {
      const { topic, partition } = offset;
      const found = this.#topics.find(topic);
      const hold = found && this.#topics.stateChangeRefusal?.(found.topicId, 'commit offsets');
      // Fail the whole request on a retriable error, because clients do not retry single
      // partitions.
      if (hold && ERROR_CODE_TABLE[hold.code].retriable)
        throw new ApiError(hold.code, hold.message);
      const refusal = hold ?? this.#refusalOf(offset, check);
      if (refusal !== undefined) {
        refusals.push({ topic, partition, ...refusal });
        continue;
      }
      const key = { group: request.group, topic: found?.storageName ?? topic, partition };
      const value = {
        offset: offset.offset,
        leaderEpoch: leaderEpochOrSentinelToStore(offset.leaderEpoch, isPermanent, 'client'),
        metadata: offset.metadata,
        commitTimestamp: now.wallMs,
        expireTimestamp,
        topicId: found?.topicId ?? ZERO_UUID,
        lifetime: LIFETIME_CODES[request.lifetime ?? this.#inheritedLifetime(request, key)],
        user,
      };
      if (version === EXPIRING_VERSION && !bindings.has(topic))
        bindings.set(topic, this.#topicIdRecords(key, value));
      const record = {
        key: encodeCoordinatorRecordKey(offsetCommitRecord, key),
        value: encodeCoordinatorRecordValue(offsetCommitRecord, value, version),
      };
      bytes += RECORD_OVERHEAD + record.key.length + record.value.length;
      records.push(record);
    }
    if (bytes > COMMIT_BYTES_MAX) {
      throw new ApiError(
        'INVALID_COMMIT_OFFSET_SIZE',
        `the ${records.length} offsets take ${bytes} bytes; up to ${COMMIT_BYTES_MAX} can be committed at once`,
      );
    }
    return { response: refusals, records: [...bindings.values(), records].flat() };
  }

  /** A Kafka tool that resets the offsets of a stopped group must not make them expire. */
  #inheritedLifetime(
    { memberId }: CommitOffsets,
    { group, topic, partition }: OffsetCommitKey,
  ): 'lasting' | 'none' {
    if (memberId !== '') return 'none';
    const stored = this.committed.topics(group).get(topic)?.get(partition);
    return stored?.expiresMs === OFFSET_NEVER_EXPIRES_MS ? 'lasting' : 'none';
  }

  /**
   * Returns extra records that store the topic id for an offset commit with an expiry time. Such a
   * commit uses an old record version without a topic id, so its offset could otherwise be applied
   * to a re-created topic of the same name.
   */
  #topicIdRecords(key: OffsetCommitKey, value: OffsetCommitValue): readonly CoordinatorRecord[] {
    const offsets = this.committed.topics(key.group).get(key.topic);
    if (offsets?.topicId === value.topicId) return [];
    const ofDeleted = offsets?.isOf(value.topicId) === false ? [...offsets.partitions()] : [];
    const tombstones = ofDeleted
      .filter((partition) => !this.#pending.has({ ...key, partition }))
      .map((partition) => tombstone(key.group, key.topic, partition));
    return [...tombstones, encodeCoordinatorRecord(offsetCommitRecord, key, value)];
  }

  #refusalOf(
    { topic, topicId = '', partition, offset, leaderEpoch, metadata, canBeMark }: OffsetToCommit,
    check: OffsetCommitCheck,
  ): { readonly code: ErrorCode; readonly message: string } | undefined {
    const found = this.#topics.find(topic);
    if (found === undefined || !isPartition(partition, found.partitionCount)) {
      const name = partitionName(topic.slice(0, TOPIC_NAME_LENGTH_MAX), partition);
      return { code: 'UNKNOWN_TOPIC_OR_PARTITION', message: `partition ${name} does not exist` };
    }
    if (topicId !== '' && topicId !== found.topicId) {
      const message = `topic "${topic}" was deleted and created again; the offset belongs to the deleted topic`;
      return { code: 'UNKNOWN_TOPIC_OR_PARTITION', message };
    }
    if (!Number.isSafeInteger(offset) || (offset < 0 && canBeMark !== true)) {
      return { code: 'INVALID_REQUEST', message: `${offset} is not a valid offset` };
    }
    if (!Number.isInteger(leaderEpoch) || leaderEpoch < -1 || leaderEpoch > INT32_MAX) {
      return { code: 'INVALID_REQUEST', message: `${leaderEpoch} is not a valid leader epoch` };
    }
    const limit = this.#settings.offsetMetadataMaxBytes;
    if (metadata.length > limit) {
      const message = `the metadata has ${metadata.length} characters; offset.metadata.max.bytes allows ${limit}`;
      return { code: 'OFFSET_METADATA_TOO_LARGE', message };
    }
    // UTF-8 needs at most 3 bytes per UTF-16 unit, so short strings need not be encoded to check.
    if (
      3 * metadata.length > STORED_STRING_BYTES_MAX &&
      utf8Encode(metadata).length > STORED_STRING_BYTES_MAX
    ) {
      const message = `the metadata is too long: up to ${STORED_STRING_BYTES_MAX} bytes can be stored`;
      return { code: 'OFFSET_METADATA_TOO_LARGE', message };
    }
    const stale = check(found.topicId, partition);
    return stale === undefined ? undefined : { code: 'STALE_MEMBER_EPOCH', message: stale };
  }

  importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    if (adoption.phase === 'restoring') return restoreOffsets(adoption);
    return adjustOffsetsAfterMirrorTruncation(adoption, this.committed, this.#pending);
  }

  fetch(request: FetchOffsets): readonly FetchedOffset[] {
    checkOffsetsGroupId(request.group);
    this.#deps.rulesOf(request.group).checkFetch(request);
    const topics = this.committed.topics(request.group);
    const wanted =
      request.topics ??
      [...topics.keys()]
        .flatMap((stored) => clientTopicNameOfOffsetRecord(this.#topics, stored) ?? [])
        .map((topic) => ({ topic, partitions: [] as number[] }));
    const found: FetchedOffset[] = [];
    for (const { topic, partitions } of wanted) {
      const offsets = topics.get(topicNameInOffsetRecords(this.#topics, topic));
      if (offsets === undefined || this.#isOfOldTopic(topic, offsets)) continue;
      for (const partition of partitions.length === 0 ? offsets.partitions() : partitions) {
        const stored = offsets.get(partition);
        if (stored === undefined) continue;
        const { offset, metadata, expiresMs, committedMs } = stored;
        const isMarked = request.marksPermanent === true && expiresMs === OFFSET_NEVER_EXPIRES_MS;
        const leaderEpoch = leaderEpochOrSentinelToStore(stored.leaderEpoch, isMarked, 'client');
        const time = request.withTimes === true && { committedMs };
        found.push({ topic, partition, offset, leaderEpoch, metadata, ...time });
      }
    }
    return request.requireStable === true ? this.#withUnstable(found, request) : found;
  }

  #withUnstable(
    found: readonly CommittedOffset[],
    { group, topics }: FetchOffsets,
  ): readonly FetchedOffset[] {
    const pending = this.#pending.keysOf(group).flatMap((key) => {
      const topic = clientTopicNameOfOffsetRecord(this.#topics, key.topic);
      return topic === undefined ? [] : [{ ...key, topic }];
    });
    if (pending.length === 0) return found;
    const asked = topics?.flatMap(({ topic, partitions }) =>
      partitions.length === 0
        ? pending.filter((key) => key.topic === topic)
        : partitions.map((partition) => ({ group, topic, partition })),
    );
    const isPending = ({ topic, partition }: Omit<OffsetCommitKey, 'group'>): boolean =>
      this.#pending.has({ group, topic: topicNameInOffsetRecords(this.#topics, topic), partition });
    const unstable = asked?.filter(isPending) ?? pending;
    return [
      ...found.filter((offset) => !isPending(offset)),
      ...unstable.map(({ topic, partition }) => ({ topic, partition, ...UNSTABLE })),
    ];
  }

  has(group: string, topic: string, partition: number): boolean {
    const offsets = this.committed.topics(group).get(topicNameInOffsetRecords(this.#topics, topic));
    if (offsets === undefined || this.#isOfOldTopic(topic, offsets)) return false;
    return offsets.has(partition);
  }

  /** Whether an open transaction has committed an offset of the group. */
  hasPending(group: string): boolean {
    return this.#pending.keysOf(group).length > 0;
  }

  /** Whether these committed offsets belong to an earlier, deleted topic of the same name. */
  #isOfOldTopic(topic: string, offsets: TopicCommittedOffsets): boolean {
    const current = this.#topics.find(topic)?.topicId;
    return current !== undefined && !offsets.isOf(current);
  }

  delete({ group, topics }: DeleteOffsets): Recorded<readonly OffsetCommitRefusal[]> {
    checkGroupId(group);
    const rules = this.#deps.rulesOf(group);
    if (rules === OFFSETS_ONLY_GROUP_RULES && !this.committed.has(group))
      throw unknownGroupError(group);
    rules.checkDelete();
    const refusals: OffsetCommitRefusal[] = [];
    const records: CoordinatorRecord[] = [];
    for (const { topic, partitions } of topics) {
      const stored = topicNameInOffsetRecords(this.#topics, topic);
      const offsets = this.committed.topics(group).get(stored);
      const listed = partitions.length > 0 ? partitions : [...(offsets?.partitions() ?? [])];
      for (const partition of listed) {
        if (rules.subscribesTo(topic)) {
          const message = `members of group "${group}" read topic "${topic}"; stop them first`;
          refusals.push({ topic, partition, code: 'GROUP_SUBSCRIBED_TO_TOPIC', message });
        } else if (
          offsets?.has(partition) === true ||
          this.#pending.has({ group, topic: stored, partition })
        ) {
          records.push(tombstone(group, stored, partition));
        }
      }
    }
    return { response: refusals, records };
  }

  *deletions(group: string): Generator<CoordinatorRecord> {
    for (const key of this.#pending.keysOf(group)) yield tombstone(group, key.topic, key.partition);
    for (const [topic, offsets] of this.committed.topics(group)) {
      for (const partition of offsets.partitions()) yield tombstone(group, topic, partition);
    }
  }

  // --------------------------------------------------------------------------------------------- expiry

  nextDeadlineMs(): number {
    return this.#sweep === undefined ? this.#nextSweepMs : 0;
  }

  loaded(now: CoordinatorTime): void {
    // Some loaded offsets have no topic id, because they use an old record version without that
    // field. Assume that they belong to the topic that has that name now.
    for (const group of this.committed.groupIds()) {
      for (const [topic, offsets] of this.committed.topics(group)) {
        if (offsets.topicId === ZERO_UUID)
          offsets.topicId = this.#topics.findByStorageName(topic)?.topicId ?? ZERO_UUID;
      }
    }
    this.#nextCheckMs = now.monotonicMs + this.#settings.offsetsRetentionCheckIntervalMs;
    this.#nextSweepMs = this.#nextCheckMs;
  }

  /** Schedules an early sweep if a topic was deleted, to remove its offsets. */
  topicsChanged(names: ReadonlySet<string>): void {
    for (const name of names) {
      if (this.#topics.find(name) !== undefined) continue;
      this.#nextSweepMs = Math.min(this.#nextSweepMs, this.#lastSweepMs + SWEEP_PAUSE_MS);
      return;
    }
  }

  /** Checks the next chunk of committed offsets for expiry, and returns the records to write. */
  tick(now: CoordinatorTime): readonly CoordinatorRecord[] {
    if (this.#sweep === undefined) {
      if (now.monotonicMs < this.#nextSweepMs) return [];
      this.#lastSweepMs = now.monotonicMs;
      const isRegular = now.monotonicMs >= this.#nextCheckMs;
      if (isRegular)
        this.#nextCheckMs = now.monotonicMs + this.#settings.offsetsRetentionCheckIntervalMs;
      this.#nextSweepMs = this.#nextCheckMs;
      this.#sweep = this.#expiryTombstones(now, isRegular);
    }
    const next = this.#sweep.next();
    if (next.done !== true) return next.value;
    this.#sweep = undefined;
    return [];
  }

  /**
   * Yields tombstones for expired offsets, and for groups left without members and offsets. As in
   * Kafka, a group that had no offsets to begin with is deleted only by the periodic check
   * (`isRegular`), not by the extra check after a topic deletion.
   */
  *#expiryTombstones(
    now: CoordinatorTime,
    isRegular: boolean,
  ): Generator<readonly CoordinatorRecord[], void> {
    let records: CoordinatorRecord[] = [];
    let checked = 0;
    for (const group of this.#deps.groupIds()) {
      let isEmpty = true;
      let hadOffsets = false;
      let rules = this.#deps.rulesOf(group);
      for (const [topic, offsets] of this.committed.topics(group)) {
        if (checked >= EXPIRY_SLICE) {
          yield records;
          records = [];
          checked = 0;
          // Members may have joined during the `yield`, which changes which offsets may expire.
          rules = this.#deps.rulesOf(group);
        }
        const older = this.#olderOwnOffsets(topic, offsets, rules);
        // Skip partitions with an offset commit in an open transaction: a tombstone would cancel
        // it.
        const expired = this.#expiredOf(topic, offsets, rules, expiryReferenceTimeMs(now)).filter(
          (partition) => !older.has(partition) && !this.#pending.has({ group, topic, partition }),
        );
        for (const partition of expired) records.push(tombstone(group, topic, partition));
        for (const partition of older) {
          const key = { group, topic, partition };
          const record = this.#pending.has(key) ? undefined : lastingOffsetRecord(key, offsets);
          if (record === undefined) continue;
          records.push(record);
          checked +=
            (EXPIRY_SLICE * (record.key.length + (record.value?.length ?? 0))) / REWRITE_BYTES_MAX;
          // The next check rewrites the rest.
          if (checked >= 2 * EXPIRY_SLICE) break;
        }
        hadOffsets = true;
        if (expired.length < offsets.count) isEmpty = false;
        const renewal = this.mirrored.renewal(group, topic, offsets, rules, now.wallMs);
        records.push(...renewal.records);
        checked += offsets.count + (EXPIRY_SLICE * renewal.bytes) / COMMIT_BYTES_MAX;
      }
      if (isEmpty && (hadOffsets || isRegular)) {
        const deletion = rules.deletion();
        records.push(...deletion);
        checked += deletion.length;
      }
      checked++;
    }
    yield records;
  }

  #olderOwnOffsets(
    storageName: string,
    offsets: TopicCommittedOffsets,
    rules: OffsetRequestMembershipChecks,
  ): ReadonlySet<number> {
    const topicId = this.#topics.findByStorageName(storageName)?.topicId;
    // The offsets of a deleted topic go, and those of a mirrored one are rewritten by `renewal`.
    const isSkipped =
      topicId === undefined ||
      !offsets.isOf(topicId) ||
      this.#topics.isMirrored?.(topicId) === true;
    return new Set(isSkipped ? [] : olderOwnOffsets(offsets, () => rules.hasOwnClients()));
  }

  #expiredOf(
    storageName: string,
    offsets: TopicCommittedOffsets,
    rules: OffsetRequestMembershipChecks,
    nowMs: number,
  ): number[] {
    const owner = this.#topics.findByStorageName(storageName);
    if (owner && this.#topics.isHidden(owner.topicId)) return [];
    const topic = clientTopicNameOfOffsetRecord(this.#topics, storageName);
    const isGone = topic === undefined || this.#isOfOldTopic(topic, offsets);
    if (isGone) return [...offsets.partitions()];
    if (rules.subscribesTo(topic) || this.#topics.isMirrored?.(owner?.topicId ?? '') === true)
      return [];
    return [...offsets.partitions()].filter((partition) =>
      this.#isExpired(offsets, partition, rules, nowMs),
    );
  }

  #isExpired(
    offsets: TopicCommittedOffsets,
    partition: number,
    rules: OffsetRequestMembershipChecks,
    nowMs: number,
  ): boolean {
    const stored = offsets.get(partition);
    if (stored === undefined || offsets.originOf(partition) !== 'client') return false;
    if (stored.expiresMs >= 0) return nowMs >= stored.expiresMs;
    const usedMs = Math.max(stored.committedMs, rules.stoppedMs(offsets.topicId, partition));
    if (this.#settings.isExpiryPaused?.(nowMs) === true) return false;
    return nowMs - usedMs >= this.#settings.offsetsRetentionMs;
  }

  // ---------------------------------------------------------------------------------------------- state

  replay(record: CoordinatorRecord, { producerId }: ReplayedRecordPosition): void {
    const key = decodeCoordinatorRecordKey(offsetCommitRecord, record.key);
    const value = record.value && decodeCoordinatorRecordValue(offsetCommitRecord, record.value);
    if (producerId >= 0 && value !== null) {
      this.#pending.add({ producerId, key, value });
      return;
    }
    this.#pending.drop(key);
    this.#apply(key, value);
  }

  replayMarker({ producerId, result }: ShardTransactionMarker): void {
    for (const { key, value } of this.#pending.end(producerId, result)) this.#apply(key, value);
  }

  #apply(key: OffsetCommitKey, value: OffsetCommitValue | null): void {
    this.#committedBytes -= this.#bytesAt(key);
    if (value === null) this.committed.delete(key.group, key.topic, key.partition);
    else this.#store(key, value);
    this.#committedBytes += this.#bytesAt(key);
  }

  #bytesAt({ group, topic }: OffsetCommitKey): number {
    const offsets = this.committed.topics(group).get(topic);
    return offsets === undefined ? 0 : offsets.bytes + group.length;
  }

  #store({ group, topic, partition }: OffsetCommitKey, value: OffsetCommitValue): void {
    const offsets = this.committed.topic(group, topic);
    // The first commit with a topic id determines which topic these offsets belong to.
    if (offsets.topicId === ZERO_UUID) offsets.topicId = value.topicId;
    if (value.topicId !== offsets.topicId && value.topicId !== ZERO_UUID) {
      // The topic was re-created. Drop the offsets that open transactions have for the old topic.
      for (const key of this.#pending.keysOf(group)) {
        this.#pending.drop(key, (pending) => pending.value.topicId === offsets.topicId);
      }
      offsets.resetForNewTopic(value.topicId);
    }
    offsets.set(partition, decodeCommittedOffset(value));
    // Offsets that a broker writes by itself say nothing about the group's lifetime or user.
    if (value.lifetime !== LIFETIME_CODES.none)
      offsets.isTemporary = value.lifetime === LIFETIME_CODES.temporary;
    if (value.user !== '') offsets.user = value.user;
  }
}

const isPartition = (partition: number, count: number): boolean =>
  Number.isInteger(partition) && partition >= 0 && partition < count;

const tombstone = (group: string, topic: string, partition: number): CoordinatorRecord =>
  encodeCoordinatorRecord(offsetCommitRecord, { group, topic, partition }, undefined);
