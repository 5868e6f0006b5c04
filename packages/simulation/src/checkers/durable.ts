/** Reads what would survive a power cut, without copying it. */
import { Buffer } from 'node:buffer';
import { parsePartitionName } from '@relevo/log/files/file-names';
import { digestDirectory } from '@relevo/log/files/partition-directory';
import { leaderEpochAt, nextOffsetAt } from '@relevo/record/batch-header';
import type { FileNode } from '../world/disk-image.ts';
import { partsOf } from '../world/disk-paths.ts';
import { directoryOf, durableEnd, storedBatches } from './replica-checker.ts';
import type { ReplicaOnDisk } from './replica-checker.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';

/** The durable files of a directory whose names match, newest first. */
export function durableFiles(
  disk: SimulatedDisk,
  path: string,
  names: RegExp,
): [string, FileNode][] {
  const directory = disk.image.durable(partsOf(path));
  const found: [string, FileNode][] = [];
  if (directory?.kind !== 'directory') return found;
  for (const [name, node] of directory.durable) {
    if (node.kind === 'file' && names.test(name)) found.push([name, node]);
  }
  return found.reverse();
}

/** Whether the replica has fsynced the batch with this header. */
export function holdsBatch(
  { disk, dataDir }: ReplicaOnDisk,
  name: string,
  header: Uint8Array,
): boolean {
  const hasHeader = ([, file]: [string, FileNode]): boolean => {
    const { buffer, byteOffset, length } = file.durable.view();
    return Buffer.from(buffer, byteOffset, length).lastIndexOf(header) >= 0;
  };
  const segments = durableFiles(disk, directoryOf(dataDir, name), /\.log$/);
  if (
    segments.some(hasHeader) ||
    durableFiles(disk, dataDir, /^(journal|young-logs)/).some(hasHeader)
  )
    return true;
  // A name that differs from another only in case has its other directory.
  const log = parsePartitionName(name);
  const other = log && `${dataDir}/${digestDirectory(log.topic, log.partition)}`;
  if (other !== undefined && durableFiles(disk, other, /\.log$/).some(hasHeader)) return true;
  // Retention may have deleted the batch, or compaction may have rewritten it.
  const last = nextOffsetAt(header) - 1;
  const stored = storedBatches(disk, dataDir, name).find(
    ({ baseOffset, lastOffset }) => baseOffset <= last && last <= lastOffset,
  );
  if (stored !== undefined && leaderEpochAt(stored.bytes) !== leaderEpochAt(header)) return false;
  return durableEnd(disk, dataDir, name) > last;
}
