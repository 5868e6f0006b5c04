/**
 * Accepts that an offline log has lost records, for a log that no other replica can restore. Two
 * cases:
 *
 *   a write or sync failed    everything that can be read is rewritten and synced, because the page
 *                             cache may hold data that the disk does not
 *   it is damaged             the next start removes the first damaged batch and all after it
 *
 * A sector that cannot be read counts as damage: the file ends there.
 */
import { defined } from '@relevo/base/assert';
import { DiskError } from '@relevo/base/ports';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { crc32c } from '@relevo/record/crc32c';
import {
  encodeCheckpoint,
  replaceFileDurablyBlocking,
  writeFile,
} from '../files/checkpoint-file.ts';
import { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import { FAILED_LOGS_FILE, readFailedLogs, writeFailedLogs } from '../directory/failed-logs.ts';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  RECOVERY_START_FILE_SUFFIX,
  TEMPORARY_SUFFIX,
  TRUNCATION_CHECKPOINT_FILE,
  offsetFileName,
  parseOffsetFileName,
  parsePartitionName,
} from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import { replacePartitionMetadataFile } from '../files/partition-metadata.ts';
import { runStepsBlocking } from '../files/steps.ts';
import { readJournal } from '../journal/journal-reader.ts';
import { replayJournaledLog } from '../journal/replay.ts';
import { overlayJournalOnDisk } from './journal-view.ts';
import type { JournalOverlaidDisk } from './journal-view.ts';
import { requiredOffsetRangeOf, verifyLog } from './verify-log.ts';

const COPY_BYTES = 2 ** 20;
const SECTOR_BYTES = 512;

export interface AcceptedLogDataLoss {
  readonly name: string;
  readonly directory: string;
  /** The total size of the log's files that were replaced with freshly synced copies. */
  readonly bytes: number;
}

/**
 * Lets the named offline logs be opened again, although they may have lost records. The caller must
 * hold the data directory's lock. Throws a LogError, and changes nothing, if a log is not offline.
 * After a DiskError, the call can be repeated.
 */
export function acceptLogDataLoss(
  disk: Disk,
  root: string,
  names: readonly string[],
): AcceptedLogDataLoss[] {
  const failed = readFailedLogs(disk, root);
  if (failed === undefined) {
    const message =
      `${root}/${FAILED_LOGS_FILE} is damaged, so any log may have failed. Start the broker once: it ` +
      'rewrites the file and lists every log in it. Then stop the broker and run this again';
    throw new LogError('corrupt', message);
  }
  const directories = new PartitionDirectoryNamer(disk, root);
  const view = overlayJournalOnDisk(disk, root);
  const isOffline = (name: string): boolean => {
    const [why, log] = [failed.get(name)?.why, parsePartitionName(name)];
    if (why === undefined || log === undefined) return false;
    // `cut` means that crash recovery has truncated the log. Such a log is usually still online, so
    // count it as offline only if its files are damaged.
    return why !== 'cut' || hasDamage(view, `${root}/${directories.of(log)}`);
  };
  const wrong = names.find((name) => !isOffline(name));
  if (wrong !== undefined) {
    const offline = [...failed.keys()].filter(isOffline).join(', ') || 'none';
    throw new LogError('foreign', `${wrong} is not offline here (offline logs: ${offline})`);
  }
  const target = { disk, root, names: directories };
  const journal = readJournal(root, { crc32c, ...target });
  return names.map((name) => {
    const { topic, partition } = defined(parsePartitionName(name), 'a partition');
    const { topicId, why } = defined(failed.get(name), 'a log that is offline');
    const directory = `${root}/${directories.claim({ topic, partition })}`;
    const found = journal.logs.get(name);
    const journaled = found?.topicId === topicId ? found : undefined;
    if (journaled?.isJournalBacked === true)
      runStepsBlocking(replayJournaledLog(journaled, target));
    if (!disk.exists(directory)) {
      // The directory is lost, so create an empty log. This is the only place that does so for a
      // log that had records.
      disk.makeDirectory(directory);
      replacePartitionMetadataFile(disk, directory, { topicId, topic });
      writeFile(disk, `${directory}/${offsetFileName(0, LOG_SUFFIX)}`, new Uint8Array(0));
    }
    const bytes = rewrite(disk, directory, why === 'other' || why === 'cut');
    // Replay the journal only after the files were copied, because the originals may have bad
    // sectors.
    if (journaled?.isJournalBacked === false)
      runStepsBlocking(replayJournaledLog(journaled, target));
    failed.set(name, { topicId, why: 'accepted' });
    writeFailedLogs(disk, root, failed);
    return { name, directory, bytes };
  });
}

function hasDamage({ disk, damaged }: JournalOverlaidDisk, directory: string): boolean {
  if (damaged.has(directory) || !disk.exists(directory)) return true;
  const known = requiredOffsetRangeOf(disk, directory);
  return verifyLog({ directory, known }, { disk, crc32c }).damages > 0;
}

/**
 * Replaces the log's files with synced copies, and returns the number of bytes copied. Unless the
 * log is damaged, skips the segments below the recovery point, which are already safely on disk.
 */
function rewrite(disk: Disk, directory: string, isDamaged: boolean): number {
  const { recoveryPoint } = requiredOffsetRangeOf(disk, directory);
  const files = disk
    .list(directory)
    .filter(({ name }) => !name.endsWith(DELETED_SUFFIX) && !name.endsWith(TEMPORARY_SUFFIX));
  const bases = files.flatMap(({ name }) => {
    const parsed = parseOffsetFileName(name);
    return parsed?.suffix === LOG_SUFFIX ? [parsed.offset] : [];
  });
  const from = isDamaged ? 0 : (bases.findLast((base) => base <= recoveryPoint) ?? 0);
  let bytes = 0;
  for (const { name } of files) {
    const parsed = parseOffsetFileName(name);
    if (parsed?.suffix === LOG_SUFFIX && parsed.offset < from) continue;
    if (parsed?.suffix === RECOVERY_START_FILE_SUFFIX) {
      // `.recovery` files are removed, so that the next start reads the whole last segment.
      disk.remove(`${directory}/${name}`);
      continue;
    }
    bytes += copy(disk, `${directory}/${name}`);
  }
  // Record a truncation to offset 0, so that the next start does not report missing records as
  // lost.
  replaceFileDurablyBlocking(
    disk,
    `${directory}/${TRUNCATION_CHECKPOINT_FILE}`,
    encodeCheckpoint(['to 0', 'anew']),
  );
  return bytes;
}

function copy(disk: Disk, path: string): number {
  const from = disk.open(path, 'readOnly');
  const to = disk.open(path + TEMPORARY_SUFFIX, 'create');
  try {
    to.truncate(0);
    const size = from.size();
    let piece = new Uint8Array(Math.min(size, COPY_BYTES));
    for (let at = 0; at < size;) {
      const length = readable(from, piece.subarray(0, Math.min(piece.length, size - at)), at);
      if (length === 0) {
        if (piece.length <= SECTOR_BYTES) break;
        // One bad sector fails a whole read. Retry sector by sector, to save the data before it.
        piece = piece.subarray(0, SECTOR_BYTES);
        continue;
      }
      to.write(piece.subarray(0, length), at);
      at += length;
    }
    to.datasyncNow();
    disk.rename(path + TEMPORARY_SUFFIX, path);
    return size;
  } finally {
    from.close();
    to.close();
  }
}

/** Like `readSync`, but returns 0 if any sector of the range cannot be read. */
function readable(file: DiskFile, into: Uint8Array, at: number): number {
  try {
    return file.readSync(into, at);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return 0;
  }
}
