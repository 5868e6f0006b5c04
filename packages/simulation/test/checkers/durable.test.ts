/** What the checkers take for durable, compared with what a real start recovers after a power cut. */
import { expect, test } from 'vitest';
import { concatBytes, utf8Encode } from '@relevo/base/bytes';
import { encodeCheckpoint } from '@relevo/log/files/checkpoint-file';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { LogError } from '@relevo/log/files/log-error';
import {
  JournalEntryWriter,
  JOURNAL_RELEASE_ENTRY,
  encodeJournalLogKey,
} from '@relevo/log/journal/entries';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { isBatchDurable } from '#compiled/checkers/durable';
import {
  LOG,
  METADATA,
  batch,
  openDirectory,
  replicaWith,
  segment,
  store,
  torn,
} from './stored-files.ts';

const [A, B, C] = [0, 1, 2].map((baseOffset) => batch({ baseOffset, leaderEpoch: 0 }));
const SIZE = A.length;
const OTHER_B = batch({ baseOffset: 1, leaderEpoch: 0 });
const copyOfB = { kind: 'append', segment: 0, position: SIZE, records: B };
const journalBacked = { kind: 'journalBacked', position: 0, records: concatBytes([A, B]) };

function journal(...entries) {
  const writer = new JournalEntryWriter(crc32c);
  for (const { key, ...entry } of entries)
    writer.add(encodeJournalLogKey({ ...LOG, ...key }), entry);
  return writer.take();
}

const log = (...batches) => ({ ...METADATA, [segment(0)]: concatBytes(batches) });
const journaled = (...entries) => ({ ...log(A), 'journal.1': journal(...entries) });
const startsAt = (offset) => ({
  'log-start-offset-checkpoint': encodeCheckpoint([`orders 0 ${offset}`]),
});
const holds = (replica, bytes = B) =>
  isBatchDurable(replica, LOG, bytes.subarray(0, BATCH_OVERHEAD));

async function recoversB({ disk }) {
  disk.crashKeeping(() => false, 'loseAll');
  try {
    const opened = openDirectory(disk).openLog({ ...LOG, config: DEFAULT_LOG_CONFIG, nowMs: 0 });
    return opened.logEndOffset > 1 && Buffer.from(await opened.read(1, SIZE, 2, true)).equals(B);
  } catch (error) {
    if (error instanceof LogError) return false;
    throw error;
  }
}

test.each([
  ['in its segment', log(A, B)],
  ['in a second segment', { ...log(A), [segment(1)]: B }],
  ['in the journal', journaled(copyOfB)],
  ['in a journal-backed log', { 'journal.1': journal(journalBacked) }],
  ['torn, but whole in the journal', { ...journaled(copyOfB), ...log(A, torn(B)) }],
  [
    'torn in its offset, which the CRC does not cover, but whole in the journal',
    { ...journaled(copyOfB), ...log(A, Uint8Array.from(B).fill(0, 0, 8)) },
  ],
  [
    'after a hole that the journal fills',
    { ...journaled({ ...copyOfB, position: 0, records: A }), ...log(torn(A), B) },
  ],
  ['after a deleted segment that came back', { ...log(), [segment(1)]: B, ...startsAt(1) }],
])('a batch is durable %s', async (_, files) => {
  const replica = replicaWith(files);
  expect([holds(replica), await recoversB(replica)]).toEqual([true, true]);
});

test.each([
  ['in a released entry', journaled(copyOfB, JOURNAL_RELEASE_ENTRY)],
  [
    'released in a later file',
    { ...journaled(copyOfB), 'journal.2': journal(JOURNAL_RELEASE_ENTRY) },
  ],
  ['in a replaced entry', journaled(copyOfB, { ...copyOfB, records: OTHER_B })],
  ['in a torn entry', { ...log(A), 'journal.1': journal(copyOfB).subarray(0, -5) }],
  ['in an entry of another partition', journaled({ ...copyOfB, key: { partition: 1 } })],
  ['in an entry of an earlier topic', journaled({ ...copyOfB, key: { topicId: 'E'.repeat(22) } })],
  ['in an entry after a hole', { ...journaled(copyOfB), ...log() }],
  ['in an entry whose place is taken', { ...journaled(copyOfB), ...log(A, OTHER_B) }],
  ['in an entry of a missing segment', journaled({ ...copyOfB, segment: 1, position: 0 })],
  ['in a journal-backed log that has a directory', journaled(journalBacked)],
  ['in a torn segment', log(A, torn(B))],
  ['with a torn offset', log(A, Uint8Array.from(B).fill(0, 0, 8))],
  ['after a torn batch', log(torn(A), B)],
  ['after a short segment', { ...log(), [segment(1)]: B }],
  ['beyond the start of the next segment', { ...log(A, B), [segment(1)]: new Uint8Array(0) }],
  ['in a directory without a topic id', { [segment(0)]: concatBytes([A, B]) }],
  ['in a gap of a log that was never compacted', log(A, C)],
  ['in a lost segment', { ...METADATA, [segment(2)]: C, ...startsAt(0) }],
])('a batch is not durable %s', async (_, files) => {
  const replica = replicaWith(files);
  expect([holds(replica), await recoversB(replica)]).toEqual([false, false]);
});

test('retention and compaction may remove a batch', () => {
  expect(holds(replicaWith({ ...METADATA, [segment(2)]: C, ...startsAt(2) }))).toBe(true);
  const gaps = { 'orders-0/compaction-checkpoint': utf8Encode('gaps below 3') };
  expect(holds(replicaWith({ ...log(A, C), ...gaps }))).toBe(true);
});

test('the answer follows the disk', () => {
  const replica = replicaWith(journaled(copyOfB));
  const file = replica.disk.port().open('/data/journal.1', 'existing');
  for (const records of [B, OTHER_B, B]) {
    file.write(journal({ ...copyOfB, records }), file.size());
    file.datasyncNow();
    expect(holds(replica)).toBe(records === B);
  }
  file.write(journal(JOURNAL_RELEASE_ENTRY), file.size());
  expect(holds(replica)).toBe(true);
  file.datasyncNow();
  expect(holds(replica)).toBe(false);
  store(replica, log(A, B));
  expect(holds(replica)).toBe(true);
  replica.disk.flipBit(`/data/${segment(0)}`, SIZE - 5, 0);
  expect(holds(replica)).toBe(false);
});

test('a log that a rewind is emptying may lack only what had been deleted', () => {
  const replica = replicaWith({
    ...log(),
    'orders-0/rewind-checkpoint': encodeCheckpoint(['obeyed -1', 'emptying']),
  });
  const isExcused = (bytes) => isBatchDurable(replica, { ...LOG, deletedEnd: 1 }, bytes);
  expect([A, B].map(isExcused)).toEqual([true, false]);
});
