/**
 * Replays a log's entries from the write-ahead journal into the log's own files, and syncs them.
 * Recovery runs afterwards.
 */
import { concatBytes } from '@relevo/base/bytes';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { writeFile } from '../files/checkpoint-file.ts';
import type { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import {
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  TEMPORARY_SUFFIX,
  offsetFileName,
} from '../files/file-names.ts';
import { topicNameIfDirectoryIsHashed } from '../files/partition-directory.ts';
import {
  encodePartitionMetadataFile,
  readTopicIdOfDirectory,
} from '../files/partition-metadata.ts';
import { YIELD_STEP, syncDirectoryStep, syncFileStep, fsyncOpenFileStep } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import type { JournalEntry, JournalLogKey } from './entries.ts';
import { journalEntryEndPosition } from './journal-reader.ts';
import type { LogFoundInJournal } from './journal-reader.ts';

/**
 * Replay reads and writes journal entries together if they are adjacent in their segment, up to
 * about this many bytes at a time.
 */
const RUN_BYTES = 2 ** 20;

interface Target {
  readonly disk: Disk;
  readonly root: string;
  readonly names: PartitionDirectoryNamer;
}

export const replayJournaledLog = (log: LogFoundInJournal, target: Target): DiskIoSteps<void> =>
  log.isJournalBacked ? makeDirectory(log, target) : writeJournalEntriesToSegments(log, target);

export const recordsOfJournalEntries = (entries: readonly JournalEntry[]): Uint8Array =>
  concatBytes(entries.map(({ records }) => records));

function* makeDirectory(log: LogFoundInJournal, { disk, root, names }: Target): DiskIoSteps<void> {
  const name = names.claim(log);
  const directory = `${root}/${name}`;
  if (!disk.exists(directory)) {
    const aside = directory + TEMPORARY_SUFFIX;
    const metadata = `${aside}/${PARTITION_METADATA_FILE}`;
    const segment = `${aside}/${offsetFileName(0, LOG_SUFFIX)}`;
    disk.removeTree(aside);
    try {
      disk.makeDirectory(aside);
      writeFile(
        disk,
        metadata,
        encodePartitionMetadataFile(log.topicId, topicNameIfDirectoryIsHashed(name, log.topic)),
      );
      writeFile(disk, segment, recordsOfJournalEntries(log.entries));
      yield syncFileStep(disk, metadata);
      yield syncFileStep(disk, segment);
      yield syncDirectoryStep(disk, aside);
      disk.rename(aside, directory);
    } catch (error) {
      // Remove the temporary directory now, because there may be no retry that would clean it up.
      disk.removeTree(aside);
      throw error;
    }
  }
  yield syncDirectoryStep(disk, root);
}

/**
 * Writes a log's journal entries to its segment files, and syncs them. Skips missing segments: log
 * recovery decides later whether they were deleted on purpose or lost.
 */
export function* writeJournalEntriesToSegments(
  log: JournalLogKey & Pick<LogFoundInJournal, 'entries'>,
  { disk, root, names }: Target,
): DiskIoSteps<void> {
  const directory = `${root}/${names.of(log)}`;
  if (log.entries.length === 0) return;
  if ((readTopicIdOfDirectory(disk, directory) ?? log.topicId) !== log.topicId) return;
  for (const base of new Set(log.entries.map(({ segment }) => segment ?? 0))) {
    const path = `${directory}/${offsetFileName(base, LOG_SUFFIX)}`;
    if (!disk.exists(path)) continue;
    const file = disk.open(path, 'existing');
    try {
      for (const run of runsOf(
        log.entries.filter(({ segment, records }) => segment === base && records.length > 0),
      )) {
        fillIn(file, run);
        yield YIELD_STEP;
      }
      yield fsyncOpenFileStep(file);
    } finally {
      file.close();
    }
  }
}

interface Run {
  readonly position: number;
  end: number;
  readonly entries: JournalEntry[];
}

function runsOf(entries: readonly JournalEntry[]): Run[] {
  const runs: Run[] = [];
  for (const entry of entries) {
    const run = runs.at(-1);
    if (run?.end === entry.position && run.end - run.position < RUN_BYTES) {
      run.entries.push(entry);
      run.end = journalEntryEndPosition(entry);
    } else
      runs.push({
        position: entry.position,
        end: journalEntryEndPosition(entry),
        entries: [entry],
      });
  }
  return runs;
}

/**
 * Writes journaled records to their positions in a segment file. If the file has different,
 * non-zero bytes at an entry's position, that entry is skipped, because it may be the corrupt copy.
 * Bytes that already match are written anyway: after a failed sync, they may be only in the page
 * cache.
 */
function fillIn(file: DiskFile, { position, end, entries }: Run): void {
  const stored = new Uint8Array(end - position);
  const storedEnd = position + file.readSync(stored, position);
  const fits = ({ position: from, records }: JournalEntry): boolean => {
    const length = Math.min(records.length, storedEnd - from);
    const present = stored.subarray(from - position);
    for (let at = equalWords(present, records, length); at < length; at++) {
      const byte = present[at];
      if (byte !== records[at] && byte !== 0) return false;
    }
    return true;
  };
  for (const run of runsOf(entries.filter(fits)))
    file.write(recordsOfJournalEntries(run.entries), run.position);
}

/** The length in bytes of the common prefix of two arrays, rounded down to a multiple of four. */
function equalWords(one: Uint8Array, other: Uint8Array, length: number): number {
  const a = new DataView(one.buffer, one.byteOffset);
  const b = new DataView(other.buffer, other.byteOffset);
  let at = 0;
  while (at + 4 <= length && a.getInt32(at, true) === b.getInt32(at, true)) at += 4;
  return at;
}
