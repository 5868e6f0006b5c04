/**
 * Manages committed offsets in topics that are mirrored from another cluster. They do not expire
 * during mirroring. Once the topic is promoted (made writable), the next expiry check rewrites them
 * as ordinary commits, which restarts their retention time. Offsets that never expire at the source
 * never expire here.
 */
import { ApiError } from '@relevo/base/errors';
import type { OffsetCommitKey } from '@relevo/kafka-protocol/gen/offset-commit-key';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CallRefusal, CoordinatorRecord } from '../shard.ts';
import type { CommittedOffsets, StoredOffset, TopicCommittedOffsets } from './committed-offsets.ts';
import type {
  CopyMirroredOffsetsRequest,
  MirrorOffsetSyncRound,
  OffsetToCommit,
} from './group-calls.ts';
import { OFFSET_NEVER_EXPIRES_MS, encodeCommittedOffset } from './offset-codec.ts';
import type { OffsetRequestMembershipChecks } from './offset-rules.ts';
import type { PendingTransactionalOffsets } from './pending-offsets.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** The most bytes of offset records that one expiry check rewrites for one group and one mirrored topic. */
const RENEWAL_BYTES_MAX = 500_000;

interface MirroredGroupOffsetManagerDeps {
  readonly topics: TopicCatalog;
  readonly committed: CommittedOffsets;
  readonly pending: PendingTransactionalOffsets;
  readonly rulesOf: (group: string) => OffsetRequestMembershipChecks;
  readonly refusalOf: (offset: OffsetToCommit) => CallRefusal | undefined;
}

export class MirroredGroupOffsetManager {
  readonly #deps: MirroredGroupOffsetManagerDeps;
  /** By mirror name, the id of its current run of copying offsets. Requests from earlier runs are refused. */
  readonly #rounds = new Map<string, string>();

  constructor(deps: MirroredGroupOffsetManagerDeps) {
    this.#deps = deps;
  }

  begin({ mirror, round }: MirrorOffsetSyncRound): void {
    this.#rounds.set(mirror, round);
  }

  /**
   * Stores a group's offsets that a mirror has copied from its source cluster. `isSettled` is false
   * while the local group is rebalancing, so that its subscriptions may be about to change.
   */
  copy(
    request: CopyMirroredOffsetsRequest,
    isSettled: boolean,
    nowMs: number,
  ): { response: string[]; records?: CoordinatorRecord[] } {
    const { topics, committed, pending, rulesOf, refusalOf } = this.#deps;
    const { mirror, round, group, topicId } = request;
    const found = topics.byId(topicId);
    if (this.#rounds.get(mirror) !== round || !found || topics.isMirrored?.(topicId) !== true)
      throw new ApiError('NOT_COORDINATOR', 'a coordinator or the topic has changed meanwhile');
    const { name, storageName: topic = name } = found;
    const stored = committed.topics(group).get(topic);
    const records: CoordinatorRecord[] = [];
    let isAhead = false;
    for (const copied of request.offsets) {
      const { partition, offset, metadata } = copied;
      const key = { group, topic, partition };
      const known = stored?.isOf(topicId) === true ? stored.get(partition) : undefined;
      const isOwn = known !== undefined && stored?.originOf(partition) !== 'mirror';
      const wasPermanent = known?.expiresMs === OFFSET_NEVER_EXPIRES_MS;
      const isPermanent = copied.isPermanent === true || (isOwn && wasPermanent);
      if (offset < 0) {
        if (known && !isOwn && !pending.has(key))
          records.push(encodeCoordinatorRecord(offsetCommitRecord, key));
      } else if (pending.has(key) || (isOwn && known.offset > offset)) isAhead = true;
      else if (
        known?.offset !== offset ||
        isPermanent !== wasPermanent ||
        (!isOwn && known.metadata !== metadata)
      ) {
        const refusal = refusalOf({ ...copied, topic: name, leaderEpoch: -1 });
        if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
        const origin = isOwn ? 'clientWhileMirrored' : 'mirror';
        records.push(
          groupOffsetCommitRecord(key, topicId, { offset, metadata, origin, isPermanent }, nowMs),
        );
      }
    }
    if (rulesOf(group).subscribesTo(name)) {
      if (!isSettled && records.length > 0)
        throw new ApiError('REBALANCE_IN_PROGRESS', 'it is rebalancing here');
      return {
        response: [`group "${group}" has members here, so its offsets in "${name}" are not copied`],
      };
    }
    const warning = `group "${group}" has committed offsets in "${name}" here, which the mirror does not rewind: delete them to follow the source again`;
    return { records, response: isAhead ? [warning] : [] };
  }

  /** Returns records that mark a group's offsets as non-expiring while the topic is mirrored, or unmark them after. */
  renewal(
    group: string,
    topic: string,
    offsets: TopicCommittedOffsets,
    rules: OffsetRequestMembershipChecks,
    nowMs: number,
  ): { records: CoordinatorRecord[]; bytes: number } {
    const { topics, pending } = this.#deps;
    const renewal = { records: [] as CoordinatorRecord[], bytes: 0 };
    const found = topics.findByStorageName(topic);
    if (!found || !offsets.isOf(found.topicId) || rules.subscribesTo(found.name)) return renewal;
    const isMirrored = topics.isMirrored?.(found.topicId) === true;
    const origin = isMirrored ? 'clientWhileMirrored' : 'client';
    for (const partition of offsets.partitions()) {
      const canExpire = offsets.originOf(partition) === 'client';
      const known = canExpire === isMirrored && offsets.get(partition);
      if (!known || pending.has({ group, topic, partition })) continue;
      const record = groupOffsetCommitRecord(
        { group, topic, partition },
        found.topicId,
        { ...known, origin, isPermanent: known.expiresMs === OFFSET_NEVER_EXPIRES_MS },
        nowMs,
      );
      renewal.records.push(record);
      renewal.bytes += record.key.length + (record.value?.length ?? 0);
      if (renewal.bytes > RENEWAL_BYTES_MAX) break;
    }
    return renewal;
  }
}

export interface OffsetCommitValue extends Pick<StoredOffset, 'offset' | 'metadata' | 'origin'> {
  readonly isPermanent?: boolean;
}

export function groupOffsetCommitRecord(
  key: OffsetCommitKey,
  topicId: string,
  offset: OffsetCommitValue,
  nowMs: number,
): CoordinatorRecord {
  const expiresMs = offset.isPermanent === true ? OFFSET_NEVER_EXPIRES_MS : -1;
  const stored = { ...offset, leaderEpoch: -1, committedMs: nowMs, expiresMs };
  return encodeCoordinatorRecord(offsetCommitRecord, key, encodeCommittedOffset(stored, topicId));
}
