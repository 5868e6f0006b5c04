/**
 * Makes the queues of mirrored topics what the source's are. Such a state has the writer `CARRIED`,
 * and no leader can open it before the promotion. So a worker that starts early waits, and does
 * not run jobs that the source has finished. Queues that exist only here are just cut with the log.
 */
import { ZERO_UUID, partitionName, uuidFromBytes } from '@relevo/base/ids';
import { encodeRecordKey } from '@relevo/kafka/coordinator-record';
import {
  shareDelayPageRecord,
  shareJobNoteRecord,
  shareWriterRecord,
} from '@relevo/kafka/gen/record-kinds';
import { shareSnapshotValue } from '@relevo/kafka/gen/share-snapshot-value';
import { cutsLogs, ofType, targetOf } from '../carried/entries.ts';
import type { AdoptedTopic, Adoption, Entry } from '../carried/entries.ts';
import { recordOf } from '../record-of.ts';
import type { CoordinatorRecord, Steps } from '../shard.ts';
import { decodePage, encodePage } from './delay-page.ts';
import type { JobNotes } from './job-notes.ts';
import type { StoredWindow } from './share-calls.ts';
import {
  pageRecord,
  snapshotRecord,
  startOffsetOf,
  storedWindow,
  tombstonesOf,
} from './share-states.ts';
import type { ShareState, ShareStates } from './share-states.ts';

export const CARRIED: string = uuidFromBytes(new Uint8Array(16).fill(0xca));

interface Deps {
  readonly states: ShareStates;
  readonly notes: JobNotes;
  readonly newUuid: () => string;
}

export function* adoptQueues(adoption: Adoption, deps: Deps): Steps {
  const { phase, entries, topics, selectsGroup } = adoption;
  const { states, notes } = deps;
  const others = new Set(states.all());
  const stores = new Map<string, string>();
  for (const entry of ofType(entries, 'queue')) {
    const topic = targetOf(adoption, entry.topicId);
    if (topic === undefined || entry.partition >= topic.partitionCount) continue;
    const known = states.find({ ...entry, topicId: topic.topicId });
    if (known !== undefined) others.delete(known);
    // Each attempt must choose the same store, and another copy of the topic a different one.
    const storeId = entry.store
      ? entry.store.storeId.slice(0, 10) + topic.topicId.slice(10)
      : deps.newUuid();
    if (entry.store) stores.set(entry.store.storeId, storeId);
    if (known !== undefined && stays(adoption, entry, known, topic)) continue;
    yield queueRecords(adoption, { entry, topic, known, storeId });
  }
  yield* storeRecords(entries, stores, deps);
  const ends = new Map<string, number>();
  for (const { key } of others) {
    const state = states.find({ ...key, group: key.groupId });
    const end = topics.get(key.topicId)?.endOf(key.partition);
    if (state === undefined || end === undefined) continue;
    const { writer } = state;
    if (phase === 'rejoining' && selectsGroup(key.groupId)) {
      yield rewritten(
        adoption,
        {
          ...state,
          writer: {
            ...writer,
            storeId: deps.newUuid(),
            writerId: CARRIED,
            lastDelayPage: -1,
            deadLetters: [],
          },
        },
        storedWindow(state),
        Math.min(startOffsetOf(state), end),
      );
    } else if (writer.writerId === CARRIED && phase === 'rewinding') {
      const start = topics.get(key.topicId)?.startOf(key.partition) ?? 0;
      adoption.note(
        'these queues have no state at the moment, and run all jobs again',
        key.groupId,
      );
      yield rewritten(
        adoption,
        { ...state, writer: { ...writer, storeId: deps.newUuid(), deadLetters: [] } },
        storedWindow(state),
        start,
      );
    } else if (writer.writerId === CARRIED && phase !== 'rejoining') yield tombstonesOf(state);
    else if (cutsLogs(adoption)) {
      ends.set(writer.storeId, end);
      yield rewritten(
        adoption,
        { ...state, writer: { ...writer, writerId: ZERO_UUID } },
        storedWindow(state),
        end,
      );
      const pages = states.pagesOf(state);
      for (const page of [...pages.numbers()])
        yield [
          pageRecord(writer.storeId, {
            page,
            jobs: encodePage(
              page,
              decodePage(page, pages.get(page)).filter(({ offset }) => offset < end),
            ),
          }),
        ];
    }
  }
  for (const key of ends.size > 0 ? notes.keys() : [])
    if (key.offset >= (ends.get(key.storeId) ?? Infinity))
      yield [recordOf(shareJobNoteRecord, key)];
}

/** Whether the state here is kept although the source has the queue too. */
function stays(
  { phase, note }: Adoption,
  { window, group, partition }: Entry<'queue'>,
  known: ShareState,
  topic: AdoptedTopic,
): boolean {
  const isOwn = known.writer.writerId !== CARRIED;
  if (isOwn)
    note(
      "these queues have also worked here, so jobs can run at both sites; the source's state counts after the promotion",
      group,
    );
  const start = Math.min(window.startOffset, topic.endOf(partition));
  return phase === 'mirroring' && (isOwn || startOffsetOf(known) === start);
}

interface Arrival {
  readonly entry: Entry<'queue'>;
  readonly topic: AdoptedTopic;
  readonly known: ShareState | undefined;
  readonly storeId: string;
}

function queueRecords(
  adoption: Adoption,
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
  // The batch keeps its producer and sequence, so the copy of its topic recognizes a repeat.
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
    writerId: CARRIED,
    sequence: 0,
    deadLetters: batch && target ? [{ ...batch, topicId: target.topicId }] : [],
  };
  const key = { groupId: group, topicId: topic.topicId, partition };
  const snapshot =
    known?.snapshot ?? shareSnapshotValue({ leaderEpoch: -1, createTimestamp: wallMs });
  return rewritten(adoption, { key, snapshot, writer }, window, end);
}

/** Stores the part of `window` below `end`, under a new state epoch that fences the partition's leader. */
function rewritten(
  { wallMs }: Adoption,
  { key, snapshot, writer }: ShareState,
  window: StoredWindow,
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
    snapshotRecord(key, { ...snapshot, stateEpoch: snapshot.stateEpoch + 1 }, cut, wallMs),
    recordOf(shareWriterRecord, key, writer),
  ];
}

/** Writes the delayed jobs and the notes, and removes those that a cancelled promotion has left. */
function* storeRecords(
  entries: readonly Entry[],
  stores: ReadonlyMap<string, string>,
  { states, notes }: Deps,
): Steps {
  if (stores.size === 0) return;
  const written = new Set<string>();
  for (const entry of entries) {
    if (entry.type !== 'page' && entry.type !== 'note') continue;
    const storeId = stores.get(entry.storeId);
    if (storeId === undefined) continue;
    const key =
      entry.type === 'page'
        ? encodeRecordKey(shareDelayPageRecord, { ...entry, storeId })
        : encodeRecordKey(shareJobNoteRecord, { ...entry, storeId });
    written.add(key.join());
    yield [{ key, value: entry.bytes }];
  }
  const own = new Set(stores.values());
  const ifStale = (tombstone: CoordinatorRecord): CoordinatorRecord[] =>
    written.has(tombstone.key.join()) ? [] : [tombstone];
  for (const state of states.all()) {
    const { storeId } = state.writer;
    for (const page of own.has(storeId) ? states.pagesOf(state).numbers() : [])
      yield ifStale(recordOf(shareDelayPageRecord, { storeId, page }));
  }
  for (const key of notes.keys())
    if (own.has(key.storeId)) yield ifStale(recordOf(shareJobNoteRecord, key));
}
