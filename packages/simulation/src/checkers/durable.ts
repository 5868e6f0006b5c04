/**
 * Computes which batches of a log would survive if the power failed now. It reads the synced bytes
 * of the segments, adds those in the write-ahead journal, and stops at the first torn batch or gap.
 * Running the real recovery at each commit would be too slow; `test/checkers/durable.test.ts` compares the
 * two.
 */
import { defined } from '@relevo/base/assert';
import { bytesEqual } from '@relevo/base/bytes';
import {
  COMPACTION_GAPS_CHECKPOINT_FILE,
  LOG_STARTS_FILE,
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  LOG_REWIND_CHECKPOINT_FILE,
  TRUNCATION_CHECKPOINT_FILE,
  parsePartitionName,
} from '@relevo/log/files/file-names';
import { hashedDirectoryName } from '@relevo/log/files/partition-directory';
import type { JournalEntry } from '@relevo/log/journal/entries';
import { journalEntryEndPosition } from '@relevo/log/journal/journal-reader';
import { baseOffsetAt, leaderEpochAt, offsetAfterBatchAt } from '@relevo/record/batch-header';
import { GrowableBytes } from '../world/simulated-file-tree.ts';
import type { SimulatedDirectoryInode } from '../world/simulated-file-tree.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';
import {
  simulatedDirectoryAfterPowerCut,
  readFsyncedJournal,
  durableFileText,
  durableNumberedFiles,
  offsetFileNameParser,
  validBatchesOfSimulatedSegment,
  leadingValidBatches,
} from './durable-files.ts';
import { replicaDirectoryOf } from './replica-checker.ts';
import type { ReplicaOnDisk } from './replica-checker.ts';

interface DurableLog {
  readonly start: number;
  readonly end: number;
  /** Compaction may have removed or rewritten the batches below this offset. */
  readonly compactedBelow: number;
  readonly batches: readonly Uint8Array[];
}

interface CheckedLog {
  readonly name: string;
  readonly topicId: string;
  /** The records below this offset are known to be deleted, or to be in the object store. */
  readonly deletedEnd?: number;
}

/** The cached result of replaying the first `applied` journal entries of a log onto one segment. */
interface Replay {
  /** The cache key, with values such as the file's size. If any of them changes, the journal is replayed anew. */
  readonly inputs: readonly unknown[];
  readonly batches: Uint8Array[];
  applied: number;
  last: JournalEntry | undefined;
  position: number;
}

const NO_FILE = new GrowableBytes();
/** Caches, for each list of batches, how many leading batches were found to have contiguous offsets. */
const gapless = new WeakMap<readonly Uint8Array[], number>();
const digestDirectories = new Map<string, string>();
const replays = new WeakMap<GrowableBytes | readonly JournalEntry[], Replay>();

/** Whether a restart would recover the batch with this header, unless retention or compaction has removed it. */
export function isBatchDurable(
  { disk, dataDir }: ReplicaOnDisk,
  { name, topicId, deletedEnd = 0 }: CheckedLog,
  header: Uint8Array,
): boolean {
  // An operator's truncation may be halfway through deleting this log's files. Then treat the log
  // as empty, which is acceptable only for batches that were deleted or tiered anyway.
  const directory = simulatedDirectoryAfterPowerCut(disk, replicaDirectoryOf(dataDir, name));
  if (durableFileText(directory, LOG_REWIND_CHECKPOINT_FILE)?.includes('emptying') === true)
    return baseOffsetAt(header) < deletedEnd;
  const log = durablePartition(disk, dataDir, name);
  if (log?.topicId !== topicId) return false;
  const { start, batches, compactedBelow } = log;
  const next = offsetAfterBatchAt(header);
  if (next <= start) return true;
  const found = batches[batches.findLastIndex((batch) => offsetAfterBatchAt(batch) < next) + 1];
  if (found === undefined) return false;
  // Compaction may have removed the batch. Accept a later one of the same leader epoch instead.
  if (next <= compactedBelow) return leaderEpochAt(found) === leaderEpochAt(header);
  return bytesEqual(found.subarray(0, header.length), header);
}

/** The offset at which the log would end after a restart. */
export const durableEndOffset = (disk: SimulatedDisk, dataDir: string, name: string): number =>
  durablePartition(disk, dataDir, name)?.end ?? 0;

/** Reads a log's synced batches. Ignores segments below `logStart`, which a power cut may have undeleted. */
export function readFsyncedLogBatches(
  directory: SimulatedDirectoryInode | undefined,
  logStart: number,
  entries: readonly JournalEntry[] = [],
): DurableLog {
  const segments = durableNumberedFiles(directory, offsetFileNameParser(LOG_SUFFIX)).filter(
    (_, at, all) => (all[at + 1]?.[0] ?? Infinity) > logStart,
  );
  const gaps = /gaps below (\d+)/.exec(
    durableFileText(directory, COMPACTION_GAPS_CHECKPOINT_FILE) ?? '',
  );
  return joined(segments, entries, Number(gaps?.[1] ?? 0));
}

function durablePartition(
  disk: SimulatedDisk,
  dataDir: string,
  name: string,
): (DurableLog & { readonly topicId: string }) | undefined {
  const root = simulatedDirectoryAfterPowerCut(disk, dataDir);
  if (root === undefined) return undefined;
  const { topic, partition } = defined(parsePartitionName(name), 'the name of a partition');
  const journaled = readFsyncedJournal(root).logs.get(name);
  // A topic whose name differs from another only in case has a directory named by a digest.
  const digest = digestDirectories.get(name) ?? hashedDirectoryName(topic, partition);
  digestDirectories.set(name, digest);
  const directory =
    simulatedDirectoryAfterPowerCut(disk, replicaDirectoryOf(dataDir, name)) ??
    simulatedDirectoryAfterPowerCut(disk, `${dataDir}/${digest}`);
  if (directory === undefined) {
    if (journaled?.isJournalBacked !== true) return undefined;
    const { topicId, entries } = journaled;
    return { topicId, ...joined([[0, NO_FILE]], entries, 0) };
  }
  const topicId = /topic_id: (\S{22})/.exec(
    durableFileText(directory, PARTITION_METADATA_FILE) ?? '',
  )?.[1];
  if (topicId === undefined) return undefined;
  const entries =
    journaled?.topicId === topicId && !journaled.isJournalBacked ? journaled.entries : [];
  const stated = durableFileText(root, LOG_STARTS_FILE)?.split(`\n${topic} ${partition} `)[1];
  const logStart = /^\d+(?=\n)/.exec(stated ?? '')?.[0];
  const log = readFsyncedLogBatches(directory, Number(logStart ?? 0), entries);
  // If the first segment starts above the saved log start offset, earlier segments were lost.
  const lacksSegments =
    log.start > Number(logStart ?? Infinity) && !directory.durable.has(TRUNCATION_CHECKPOINT_FILE);
  return lacksSegments ? undefined : { topicId, ...log };
}

function joined(
  segments: readonly (readonly [base: number, file: GrowableBytes])[],
  entries: readonly JournalEntry[],
  compactedBelow: number,
): DurableLog {
  const start = segments[0]?.[0] ?? 0;
  let batches: readonly Uint8Array[] = [];
  let end = start;
  for (const [at, [base, file]] of segments.entries()) {
    if (base !== end) break;
    const nextBase = segments[at + 1]?.[0] ?? Infinity;
    const valid = replayed(base, file, entries);
    let count = gapless.get(valid) ?? 0;
    const endAfter = (some: number): number => {
      const last = valid[some - 1];
      return last === undefined ? base : offsetAfterBatchAt(last);
    };
    for (const batch of valid.slice(count)) {
      const gap = baseOffsetAt(batch) - endAfter(count);
      if (gap < 0 || (gap > 0 && offsetAfterBatchAt(batch) > compactedBelow)) break;
      count++;
    }
    if (compactedBelow === 0) gapless.set(valid, count);
    while (endAfter(count) > nextBase) count--;
    const kept = count === valid.length ? valid : valid.slice(0, count);
    batches = at === 0 ? kept : batches.concat(kept);
    end = endAfter(count);
  }
  return { start, end, compactedBelow, batches };
}

/** Returns the valid batches that a segment has once the write-ahead journal is replayed onto it. */
function replayed(
  base: number,
  file: GrowableBytes,
  entries: readonly JournalEntry[],
): readonly Uint8Array[] {
  const { batches, position } = validBatchesOfSimulatedSegment(file);
  if (entries.length === 0) return batches;
  const key = file === NO_FILE ? entries : file;
  const inputs = [base, entries, file.size, file.rewrites];
  let replay = replays.get(key);
  if (
    replay?.inputs.every((input, at) => input === inputs[at]) !== true ||
    entries[replay.applied - 1] !== replay.last
  ) {
    replay = { inputs, batches: [...batches], position, applied: 0, last: undefined };
    replays.set(key, replay);
  }
  const isOwn = ({ segment }: JournalEntry): boolean => (segment ?? 0) === base;
  for (const entry of entries.slice(replay.applied)) {
    // Replay the entry unless the file has its bytes. Compare them all: the CRC omits the base
    // offset.
    if (
      isOwn(entry) &&
      !bytesEqual(file.view(entry.position, journalEntryEndPosition(entry)), entry.records)
    ) {
      if (entry.position !== replay.position || position < file.size)
        return filledIn(file, entries.filter(isOwn));
      for (const batch of leadingValidBatches(entry.records)) {
        replay.batches.push(batch);
        replay.position += batch.length;
      }
    }
    replay.applied++;
    replay.last = entry;
  }
  return replay.batches;
}

/** Replays journal entries onto a copy of a segment, for the rare case that they do not simply append to it. */
function filledIn(file: GrowableBytes, entries: readonly JournalEntry[]): Uint8Array[] {
  const copy = new GrowableBytes();
  copy.copyFrom(file);
  for (const { position, records } of entries) {
    const present = file.view(position, position + records.length);
    if (present.every((byte, at) => byte === 0 || byte === records[at]))
      copy.write(records, position);
  }
  return [...leadingValidBatches(copy.view())];
}
