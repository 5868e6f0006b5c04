/** Adjusts group offsets when a mirrored topic fails over to an earlier point in time, or is mirrored again. */
import { partitionName } from '@relevo/base/ids';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import {
  GROUPS_PAST_TRUNCATION_LABEL,
  UNFENCED_PRODUCERS_LABEL,
  stateImportTruncatesLogs,
  mirroredEntriesOfType,
  importedTopicBySourceId,
} from '../carried/entries.ts';
import type {
  MirroredTopicInStateImport,
  MirroredStateImport,
  MirroredStateEntry,
} from '../carried/entries.ts';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { AtomicCoordinatorRecordChunks } from '../shard.ts';
import type { CommittedOffsets } from './committed-offsets.ts';
import { groupOffsetCommitRecord } from './mirrored-group-offset-manager.ts';
import type { OffsetCommitValue } from './mirrored-group-offset-manager.ts';
import { OFFSET_NEVER_EXPIRES_MS } from './offset-codec.ts';
import type { PendingTransactionalOffset, PendingTransactionalOffsets } from './pending-offsets.ts';

interface Place {
  readonly group: string;
  readonly topic: MirroredTopicInStateImport;
  readonly partition: number;
  readonly carried?: MirroredStateEntry<'offset'>;
}

const BEYOND_COPY = 'these groups have read records at the source that the copy lacks';
const MAY_HAVE_EXPIRED =
  'the source no longer has offsets of these groups, and they may have expired, so their copies stay; to read everything again, delete the groups here too';

/**
 * Adjusts groups' committed offsets after a mirrored topic was truncated. During normal mirroring,
 * it changes nothing, and only warns of groups whose offsets have vanished from the source cluster.
 */
export function* adjustOffsetsAfterMirrorTruncation(
  adoption: MirroredStateImport,
  committed: CommittedOffsets,
  pending: PendingTransactionalOffsets,
): AtomicCoordinatorRecordChunks {
  const { phase, note, selectsGroup, wallMs } = adoption;
  if (phase === 'promoting') return;
  const places = [...placesOf(adoption, committed, pending)];
  if (adoption.sparesTransactions) {
    const cut = places.flatMap((place) => cancelledAt(adoption, place, committed, pending));
    for (const { producerId } of cut) note(UNFENCED_PRODUCERS_LABEL, String(producerId));
    if (cut.length > 0) return;
  }
  for (const place of places) {
    const { group, topic, partition, carried } = place;
    const key = { group, topic: topic.storageName, partition };
    const stored = committed.topics(group).get(key.topic);
    const found = stored?.isOf(topic.topicId) === true ? stored.get(partition) : undefined;
    const isPermanent = found?.expiresMs === OFFSET_NEVER_EXPIRES_MS;
    const known = stored && found && { ...found, isPermanent, origin: stored.originOf(partition) };
    if (!stateImportTruncatesLogs(adoption)) {
      if (known?.origin === 'mirror' && !carried && selectsGroup(group))
        note(MAY_HAVE_EXPIRED, group);
      continue;
    }
    const wanted = positionOf(adoption, place, known);
    const end = topic.endOf(partition);
    const cancels = cancelledAt(adoption, place, committed, pending).length > 0;
    if (wanted === undefined) {
      if (cancels) yield [encodeCoordinatorRecord(offsetCommitRecord, key)];
      continue;
    }
    const offset = Math.min(wanted.offset, end);
    if (wanted.offset > end)
      note(
        carried && wanted.origin === 'mirror' ? BEYOND_COPY : GROUPS_PAST_TRUNCATION_LABEL,
        group,
      );
    if (offset >= 0 && offset < end && (carried || wanted.origin === 'mirror'))
      note(
        `group "${group}" goes on at these offsets, and repeats any work that it has done beyond them at the source`,
        `${partitionName(topic.name, partition)} at ${offset}`,
      );
    if (cancels || wanted !== known || offset !== known.offset)
      yield [groupOffsetCommitRecord(key, topic.topicId, { ...wanted, offset }, wallMs)];
  }
}

/** Commits the offsets of a restore point. Their topic is still hidden, so no member has a position in it. */
export function* restoreOffsets(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
  for (const entry of mirroredEntriesOfType(adoption.entries, 'offset')) {
    const topic = importedTopicBySourceId(adoption, entry.topicId);
    if (topic === undefined) continue;
    const key = { ...entry, topic: topic.storageName };
    // A partial point may have less of the partition than the group had read.
    const offset = Math.min(entry.offset, topic.endOf(entry.partition));
    const value = { ...entry, offset, origin: 'client' } as const;
    yield [groupOffsetCommitRecord(key, topic.topicId, value, adoption.wallMs)];
  }
}

/**
 * Returns the group's pending transactional offset commits that truncating this mirrored partition
 * would discard. That is all of them if any points beyond the new log end, or if the group must
 * take over the source cluster's offset. Otherwise it is none.
 */
function cancelledAt(
  { phase, selectsGroup }: MirroredStateImport,
  { group, topic, partition, carried }: Place,
  committed: CommittedOffsets,
  pending: PendingTransactionalOffsets,
): readonly PendingTransactionalOffset[] {
  const all = pending.at({ group, topic: topic.storageName, partition }) ?? [];
  if (all.length === 0) return all;
  const isCopied = committed.topics(group).get(topic.storageName)?.originOf(partition) === 'mirror';
  const follows = phase === 'rejoining' ? selectsGroup(group) : isCopied || carried !== undefined;
  return follows || all.some(({ value }) => value.offset > topic.endOf(partition)) ? all : [];
}

function positionOf(
  { phase, selectsGroup }: MirroredStateImport,
  { group, topic, partition, carried }: Place,
  known: OffsetCommitValue | undefined,
): OffsetCommitValue | undefined {
  if (phase === 'rejoining')
    return known && selectsGroup(group) ? { ...known, origin: 'mirror' } : known;
  if (known === undefined || known.origin === 'mirror') {
    const source =
      carried ?? (known && { ...known, offset: topic.startOf(partition), metadata: '' });
    return source && { ...source, origin: 'mirror' };
  }
  // The failover rolls back to an earlier time, after which the mirror may have advanced the
  // group's offset. Use the source cluster's offset from that time, so that no record is skipped.
  const mayBeRaised = known.origin === 'clientWhileMirrored';
  return mayBeRaised && carried && carried.offset < known.offset
    ? { ...known, offset: carried.offset, metadata: carried.metadata }
    : known;
}

/** Returns each (group, mirrored partition) pair that has an offset in this cluster or in the source cluster. */
function placesOf(
  adoption: MirroredStateImport,
  committed: CommittedOffsets,
  pending: PendingTransactionalOffsets,
): Iterable<Place> {
  const topics = new Map([...adoption.topics.values()].map((one) => [one.storageName, one]));
  const places = new Map<string, Place>();
  const add = (topic: MirroredTopicInStateImport | undefined, at: Omit<Place, 'topic'>): void => {
    if (topic !== undefined && at.partition < topic.partitionCount)
      places.set(`${topic.name} ${at.partition} ${at.group}`, { ...at, topic });
  };
  for (const { key } of pending.all) add(topics.get(key.topic), key);
  for (const group of committed.groupIds())
    for (const [name, offsets] of committed.topics(group))
      for (const partition of offsets.partitions()) add(topics.get(name), { group, partition });
  for (const carried of mirroredEntriesOfType(adoption.entries, 'offset'))
    add(importedTopicBySourceId(adoption, carried.topicId), { ...carried, carried });
  return places.values();
}
