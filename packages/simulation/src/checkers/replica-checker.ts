/** Reads partition logs straight from simulated disks, and checks that the replicas are equal (invariant P1). */
import { assert } from '@relevo/base/assert';
import { bytesEqual } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import { LOG_SUFFIX, offsetFileName, parsePartitionName } from '@relevo/log/files/file-names';
import { partitionDirectoryName } from '@relevo/log/files/partition-directory';
import type { JournalEntry } from '@relevo/log/journal/entries';
import { JournalReader, journalNumber } from '@relevo/log/journal/journal-reader';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedInode } from '../world/simulated-file-tree.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';

const BATCH_LENGTH_AT = 8;
/** The bytes of a batch that its length field does not include: the base offset, and that field itself. */
const LOG_OVERHEAD = 12;
const LAST_OFFSET_DELTA_AT = 23;

interface StoredBatch {
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly bytes: Uint8Array;
  /** The file in the replica's directory, and the position in it. */
  readonly file: string;
  readonly position: number;
}

/** The whole batches of a partition on one disk, in order: those of its segments, then those that only the journal has. */
export function readReplicaBatchesFromDisk(
  disk: SimulatedDisk,
  dataDir: string,
  name: string,
): StoredBatch[] {
  const directory = replicaDirectoryOf(dataDir, name);
  const isJournalBacked = disk.lookup(directory) === undefined;
  const isOnlyCopy = ({ segment, position }: JournalEntry): boolean => {
    if (segment === undefined) return isJournalBacked;
    const file = disk.lookup(`${directory}/${offsetFileName(segment, LOG_SUFFIX)}`);
    return file?.kind === 'file' && position >= file.visible.size;
  };
  const stored = segmentBatches(disk, dataDir, name);
  for (const { segment, records } of journalEntries(disk.lookup(dataDir), name).filter(
    isOnlyCopy,
  )) {
    const file = offsetFileName(segment ?? 0, LOG_SUFFIX);
    // Skip journal entries of earlier segments: they are leftovers from before a truncation.
    if (file >= (stored.at(-1)?.file ?? '')) stored.push(...storedBatchesInFile(records, file));
  }
  return stored;
}

/** The whole batches in the partition's own files, in order, without a torn tail. */
export function segmentBatches(disk: SimulatedDisk, dataDir: string, name: string): StoredBatch[] {
  const directory = replicaDirectoryOf(dataDir, name);
  if (disk.lookup(directory) === undefined) return [];
  const files = disk.list(directory).filter((entry) => entry.name.endsWith('.log'));
  return files.flatMap(({ name: file }) =>
    storedBatchesInFile(disk.contents(`${directory}/${file}`), file),
  );
}

/** Returns the entries of log `name` that the broker's write-ahead journal has not discarded yet. */
function journalEntries(root: SimulatedInode | undefined, name: string): JournalEntry[] {
  if (root?.kind !== 'directory') return [];
  const files = [...root.visible].flatMap(([path, node]) => {
    const number = journalNumber(path);
    return node.kind === 'file' && number !== undefined ? { number, path, node } : [];
  });
  const reader = new JournalReader(crc32c);
  for (const { number, path, node } of files.sort((a, b) => a.number - b.number))
    reader.read(number, path, node.visible.view());
  return reader.logs.get(name)?.entries ?? [];
}

/** The directory of a replica, by the name of its partition. */
export function replicaDirectoryOf(dataDir: string, name: string): string {
  const parsed = parsePartitionName(name);
  assert(parsed !== undefined, 'a log has the name of a partition', { name });
  return `${dataDir}/${partitionDirectoryName(parsed.topic, parsed.partition)}`;
}

export function storedBatchesInFile(bytes: Uint8Array, file: string): StoredBatch[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const batches: StoredBatch[] = [];
  for (let at = 0; at + LAST_OFFSET_DELTA_AT + 4 <= bytes.length;) {
    const end = at + LOG_OVERHEAD + view.getInt32(at + BATCH_LENGTH_AT);
    if (end <= at + LOG_OVERHEAD || end > bytes.length) break;
    const baseOffset = Number(view.getBigInt64(at));
    const lastOffset = baseOffset + view.getInt32(at + LAST_OFFSET_DELTA_AT);
    batches.push({ baseOffset, lastOffset, bytes: bytes.subarray(at, end), file, position: at });
    at = end;
  }
  return batches;
}

export interface ReplicaOnDisk {
  readonly broker: number;
  readonly disk: SimulatedDisk;
  readonly dataDir: string;
  /** The batches of a tiered partition that are in the store. */
  readonly remote?: (name: string) => readonly Uint8Array[];
}

/** Returns a replica's whole log: the batches that are only in tiered storage, then those on its disk. */
export function tieredAndLocalBatches(
  { disk, dataDir, remote }: ReplicaOnDisk,
  name: string,
): StoredBatch[] {
  const local = readReplicaBatchesFromDisk(disk, dataDir, name);
  const localStart = local[0]?.baseOffset ?? Infinity;
  const tiered = (remote?.(name) ?? []).flatMap((batch) => storedBatchesInFile(batch, ''));
  return [...tiered.filter(({ baseOffset }) => baseOffset < localStart), ...local];
}

/**
 * How the replicas of a partition differ between `from` and `highWatermark`; empty if they are
 * equal. Records below `from` may be deleted on some.
 */
export function compareReplicas(
  replicas: readonly ReplicaOnDisk[],
  topic: string,
  partition: number,
  highWatermark: number,
  from = 0,
): string[] {
  const name = partitionName(topic, partition);
  const differences: string[] = [];
  const logs = replicas.map((replica) => {
    const all = tieredAndLocalBatches(replica, name);
    const isMeant = ({ baseOffset, lastOffset }: StoredBatch): boolean =>
      lastOffset < highWatermark && baseOffset >= from;
    return { broker: replica.broker, batches: all.filter(isMeant) };
  });
  for (const { broker, batches } of logs) {
    // Start at the first whole batch, because offset `from` may lie in the middle of one.
    let next = from > 0 ? (batches[0]?.baseOffset ?? highWatermark) : 0;
    for (const { baseOffset, lastOffset } of batches) {
      if (baseOffset !== next) {
        differences.push(
          `${name} on broker ${broker}: found offset ${baseOffset}, expected ${next}`,
        );
      }
      next = lastOffset + 1;
    }
    if (next < highWatermark) {
      differences.push(
        `${name} on broker ${broker} ends at ${next}, below the high watermark ${highWatermark}`,
      );
    }
  }
  const [first, ...others] = logs;
  for (const other of first === undefined ? [] : others) {
    const count = Math.min(first?.batches.length ?? 0, other.batches.length);
    for (let at = 0; at < count; at++) {
      const [a, b] = [first?.batches[at], other.batches[at]];
      if (a === undefined || b === undefined || bytesEqual(a.bytes, b.bytes)) continue;
      differences.push(
        `${name} differs between brokers ${first?.broker} and ${other.broker} at offset ${a.baseOffset}`,
      );
      break;
    }
  }
  return differences;
}
