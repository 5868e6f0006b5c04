/**
 * Imports the state of queues (share groups) from a mirror's source cluster. The state cannot be
 * used until the mirrored topic is promoted (made writable), so that no worker repeats jobs that
 * the source has finished. If the topic is truncated, purely local queues forget the removed jobs.
 */
import { ZERO_UUID, partitionName, uuidFromBytes } from '@relevo/base/ids';
import { encodeCoordinatorRecordKey } from '@relevo/kafka-protocol/coordinator-record';
import {
  shareDelayPageRecord,
  shareJobNoteRecord,
  shareWriterRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import { shareSnapshotValue } from '@relevo/kafka-protocol/gen/share-snapshot-value';
import {
  ALREADY_FAILED_OVER_QUEUES_LABEL,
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
import type { CoordinatorRecord, AtomicCoordinatorRecordChunks } from '../shard.ts';
import { decodeDelayedJobsPage, encodeJobDelays, encodeDelayedJobsPage } from './delay-page.ts';
import type { JobResultAndProgressStore } from './job-result-and-progress-store.ts';
import type { StoredJobWindow } from './share-calls.ts';
import {
  delayedJobsPageRecord,
  nextShareSnapshotRecord,
  shareStateStartOffset,
  storedJobWindowOf,
  shareStateTombstones,
} from './share-states.ts';
import type { ShareState, ShareStates } from './share-states.ts';

export const MIRROR_IMPORT_WRITER_ID: string = uuidFromBytes(new Uint8Array(16).fill(0xca));

interface Deps {
  readonly states: ShareStates;
  readonly notes: JobResultAndProgressStore;
  readonly newUuid: () => string;
}

export function* importQueues(
  adoption: MirroredStateImport,
  deps: Deps,
): AtomicCoordinatorRecordChunks {
  const { phase, entries } = adoption;
  const { states } = deps;
  const others = new Set(states.all());
  noteMoved(adoption, others);
  const stores = new Map<string, string>();
  for (const entry of mirroredEntriesOfType(entries, 'queue')) {
    const topic = importedTopicBySourceId(adoption, entry.topicId);
    if (topic === undefined || entry.partition >= topic.partitionCount) continue;
    const known = states.find({ ...entry, topicId: topic.topicId });
    if (known !== undefined && hasMovedEarly(adoption, entry, known)) continue;
    if (known !== undefined) others.delete(known);
    const start = Math.min(entry.window.startOffset, topic.endOf(entry.partition));
    if (phase === 'mirroring' && known !== undefined && shareStateStartOffset(known) === start)
      continue;
    // `storeId` is the key under which a queue's delayed jobs and results are stored. Derive it
    // from the source cluster's store id and the local topic id, so that a retry gets the same id,
    // but a second mirror of the same topic does not.
    const storeId = entry.store
      ? entry.store.storeId.slice(0, 10) + topic.topicId.slice(10)
      : deps.newUuid();
    if (entry.store) stores.set(entry.store.storeId, storeId);
    yield queueRecords(adoption, { entry, topic, known, storeId });
  }
  yield* storeRecords(entries, stores, deps);
  yield* cutOthers(adoption, others, deps);
}

function noteMoved(
  { phase, copies, note }: MirroredStateImport,
  states: Iterable<ShareState>,
): void {
  if (phase === 'mirroring') return;
  const promoted = new Set(
    [...copies.values()].flatMap((one) => (one.isPromoted ? one.topicId : [])),
  );
  for (const { key } of states)
    if (promoted.has(key.topicId)) note(ALREADY_FAILED_OVER_QUEUES_LABEL, key.groupId);
}

/** Adjusts the local queues of mirrored topics for which the source cluster has sent no state. */
function* cutOthers(
  adoption: MirroredStateImport,
  others: Iterable<ShareState>,
  { states, notes, newUuid }: Deps,
): AtomicCoordinatorRecordChunks {
  const { phase, topics, selectsGroup, note } = adoption;
  const ends = new Map<string, number>();
  for (const { key } of others) {
    const [state, topic] = [states.find({ ...key, group: key.groupId }), topics.get(key.topicId)];
    if (state === undefined || topic === undefined) continue;
    const [{ writer }, end] = [state, topic.endOf(key.partition)];
    const cutAt = (offset: number, change: Partial<typeof writer>): CoordinatorRecord[] =>
      rewritten(
        adoption,
        { ...state, writer: { ...writer, ...change } },
        storedJobWindowOf(state),
        offset,
      );
    const follows =
      phase === 'rejoining'
        ? selectsGroup(key.groupId)
        : writer.writerId === MIRROR_IMPORT_WRITER_ID;
    if (follows && stateImportTruncatesLogs(adoption)) {
      // Reset the queue to just a start offset, which discards its delayed jobs and pending dead
      // letters.
      const start = phase === 'rejoining' ? end : topic.startOf(key.partition);
      if (phase === 'rewinding')
        note('these queues have no state at the moment, and run all jobs again', key.groupId);
      yield cutAt(Math.min(shareStateStartOffset(state), start), {
        storeId: newUuid(),
        writerId: MIRROR_IMPORT_WRITER_ID,
        lastDelayPage: -1,
        deadLetters: [],
      });
    } else if (follows) yield shareStateTombstones(state);
    else if (stateImportTruncatesLogs(adoption)) {
      ends.set(writer.storeId, end);
      yield cutAt(end, { writerId: ZERO_UUID });
      for (const page of [...states.pagesOf(state).numbers()]) {
        const stored = states.pageOf(state, page);
        const jobs = decodeDelayedJobsPage(page, stored.jobs, stored.delays).filter(
          ({ offset }) => offset < end,
        );
        const cut = {
          page,
          jobs: encodeDelayedJobsPage(page, jobs),
          delays: encodeJobDelays(jobs),
        };
        yield [delayedJobsPageRecord(writer.storeId, cut)];
      }
    }
  }
  for (const key of ends.size > 0 ? notes.keys() : [])
    if (key.offset >= (ends.get(key.storeId) ?? Infinity))
      yield [encodeCoordinatorRecord(shareJobNoteRecord, key)];
}

/**
 * Whether to keep a queue's local state, because workers already use it in this cluster, rather
 * than import the source cluster's. At a failover, it is kept only if it is ahead of the source.
 */
function hasMovedEarly(
  { phase, note }: MirroredStateImport,
  { window, group }: MirroredStateEntry<'queue'>,
  known: ShareState,
): boolean {
  if (known.writer.writerId === MIRROR_IMPORT_WRITER_ID) return false;
  note(
    'these queues have state at both sites, so jobs can run twice; a promotion keeps the state here only where it is further',
    group,
  );
  return phase === 'mirroring' || shareStateStartOffset(known) >= window.endOffset;
}

interface Arrival {
  readonly entry: MirroredStateEntry<'queue'>;
  readonly topic: MirroredTopicInStateImport;
  readonly known: ShareState | undefined;
  readonly storeId: string;
}

function queueRecords(
  adoption: MirroredStateImport,
  { entry, topic, known, storeId }: Arrival,
): CoordinatorRecord[] {
  const { phase, copies, note, wallMs } = adoption;
  const { group, partition, window, store, deadLetters: batch } = entry;
  const end = topic.endOf(partition);
  const mayRepeat =
    phase === 'rewinding' || !store || window.ranges.some(({ state }) => state === 'acquired');
  if (phase !== 'mirroring' && mayRepeat && window.startOffset < end)
    note(
      `queue "${group}" may repeat jobs from these offsets on`,
      `${partitionName(topic.name, partition)} at ${window.startOffset}`,
    );
  // Send the pending batch of dead letters to this cluster's mirror of the dead-letter topic. The
  // batch keeps its producer id and sequence, so it is deduplicated if the source has written it.
  const target = batch && copies.get(batch.topicId);
  if (batch && !target)
    note(
      'the dead-letter topics of these queues are not mirrored, so their last dead letters may be at both sites',
      group,
    );
  const writer = {
    topicPartitions: topic.partitionCount,
    lastDelayPage: -1,
    ...store,
    storeId,
    writerId: MIRROR_IMPORT_WRITER_ID,
    sequence: 0,
    deadLetters: batch && target ? [{ ...batch, topicId: target.topicId }] : [],
  };
  const key = { groupId: group, topicId: topic.topicId, partition };
  const snapshot =
    known?.snapshot ?? shareSnapshotValue({ leaderEpoch: -1, createTimestamp: wallMs });
  return rewritten(adoption, { key, snapshot, writer }, window, end);
}

/** Returns records that truncate a share partition's state at the offset `end`, and fence its current leader. */
function rewritten(
  { wallMs }: MirroredStateImport,
  { key, snapshot, writer }: ShareState,
  window: StoredJobWindow,
  end: number,
): CoordinatorRecord[] {
  const cut = {
    startOffset: Math.min(window.startOffset, end),
    endOffset: Math.min(window.endOffset, end),
    ranges: window.ranges
      .filter(({ firstOffset }) => firstOffset < end)
      .map((range) => ({ ...range, lastOffset: Math.min(range.lastOffset, end - 1) })),
  };
  return [
    nextShareSnapshotRecord(key, { ...snapshot, stateEpoch: snapshot.stateEpoch + 1 }, cut, wallMs),
    encodeCoordinatorRecord(shareWriterRecord, key, writer),
  ];
}

/** Writes the source cluster's delayed jobs and job results, and deletes those left from an earlier failover. */
function* storeRecords(
  entries: readonly MirroredStateEntry[],
  stores: ReadonlyMap<string, string>,
  { states, notes }: Deps,
): AtomicCoordinatorRecordChunks {
  if (stores.size === 0) return;
  const written = new Set<string>();
  for (const entry of entries) {
    if (entry.type !== 'page' && entry.type !== 'note') continue;
    const storeId = stores.get(entry.storeId);
    if (storeId === undefined) continue;
    const key =
      entry.type === 'page'
        ? encodeCoordinatorRecordKey(shareDelayPageRecord, { ...entry, storeId })
        : encodeCoordinatorRecordKey(shareJobNoteRecord, { ...entry, storeId });
    written.add(key.join());
    yield [{ key, value: entry.bytes }];
  }
  const own = new Set(stores.values());
  const ifStale = (tombstone: CoordinatorRecord): CoordinatorRecord[] =>
    written.has(tombstone.key.join()) ? [] : [tombstone];
  // Delete the delayed jobs that are left over from an earlier import. Look them up by `storeId`,
  // because their share partitions may not exist here yet.
  for (const storeId of own)
    for (const page of [...states.pagesOf({ writer: { storeId } }).numbers()])
      yield ifStale(encodeCoordinatorRecord(shareDelayPageRecord, { storeId, page }));
  for (const key of notes.keys())
    if (own.has(key.storeId)) yield ifStale(encodeCoordinatorRecord(shareJobNoteRecord, key));
}
