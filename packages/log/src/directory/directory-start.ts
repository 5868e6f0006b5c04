/**
 * Start-up of a data directory, before any log is opened: checks its owner, cleans up and lists its
 * logs.
 */
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Disk, Logger } from '@relevo/base/ports';
import { migrateLayout } from './data-layout.ts';
import { knownLogs } from './durable-logs.ts';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  QUORUM_DIRECTORY,
  TEMPORARY_SUFFIX,
} from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import { journalNumber } from '../journal/journal-reader.ts';
import type { FoundProperties } from './meta-properties.ts';
import {
  NEW_LAYOUT,
  checkOwner,
  readMetaProperties,
  writeMetaProperties,
} from './meta-properties.ts';
import { identifyPartition } from '../files/partition-directory.ts';
import type { PartitionDirectory } from '../files/partition-directory.ts';

/** The data directory, and who uses it. */
export interface DirectoryOwner {
  /** The data directory, without a trailing slash. Created if missing. */
  readonly root: string;
  readonly brokerId: BrokerId;
  /** Required for a new directory. Default: the cluster id stored in the directory. */
  readonly clusterId?: string | undefined;
  /** Generates the id of a new data directory, and the id of each start (incarnation). */
  readonly newDirectoryId: () => Uuid;
}

/**
 * Creates the directory and its parents durably: if a directory's name is lost, so is its content.
 */
export function makeDurably(root: string, disk: Disk): void {
  const made: string[] = [];
  for (let path = root; path !== '' && !disk.exists(path); path = parentOf(path)) made.push(path);
  disk.makeDirectory(root);
  for (const path of made.reverse()) {
    const parent = parentOf(path);
    disk.syncDirectoryNow(parent === '' ? (path.startsWith('/') ? '/' : '.') : parent);
  }
}

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));

export function takeOwnership(
  options: DirectoryOwner,
  disk: Disk,
  logger: Logger,
): FoundProperties {
  const { root, brokerId, clusterId, newDirectoryId } = options;
  const found = readMetaProperties(disk, root);
  if (found !== undefined) {
    checkOwner(root, found, { clusterId, nodeId: brokerId });
    migrateLayout(disk, root, found, logger);
    return found;
  }
  const isUsed =
    disk.exists(`${root}/${QUORUM_DIRECTORY}`) || listPartitions(root, disk).length > 0;
  if (isUsed) {
    const message = `${root} contains data but no meta.properties: restore that file, or use another data directory`;
    throw new LogError('foreign', message);
  }
  if (clusterId === undefined) {
    throw new LogError('foreign', `${root} is a new data directory: a cluster id is required`);
  }
  const made = { clusterId, nodeId: brokerId, directoryId: newDirectoryId(), layout: NEW_LAYOUT };
  writeMetaProperties(disk, root, made);
  return made;
}

/**
 * Removes directories and journal files whose deletion or creation was interrupted. If that fails,
 * the next start tries again.
 */
export function sweep(root: string, disk: Disk, logger: Logger): void {
  for (const { name, directory } of disk.list(root)) {
    const isOver = name.endsWith(DELETED_SUFFIX) || name.endsWith(TEMPORARY_SUFFIX);
    const isDraft = journalNumber(name.slice(0, -TEMPORARY_SUFFIX.length)) !== undefined;
    if (!isOver || !(directory || isDraft)) continue;
    try {
      if (directory) disk.removeTree(`${root}/${name}`);
      else disk.remove(`${root}/${name}`);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not remove a deleted log; the next start tries again', {
        path: error.path,
        why: error.message,
      });
    }
  }
}

/** Lists the partition directories. */
export function listPartitions(root: string, disk: Disk): PartitionDirectory[] {
  const found: PartitionDirectory[] = [];
  const known = knownLogs(disk, root);
  for (const { name, directory } of disk.list(root)) {
    const partition = directory ? identifyPartition(disk, root, name, known) : undefined;
    if (partition === undefined) continue;
    const isLog = partition.topicId !== undefined || holdsSegments(disk, `${root}/${name}`);
    if (isLog) found.push(partition);
  }
  return found;
}

/**
 * Whether the directory has a segment file. True if the directory cannot be read: the error then
 * appears when its log is opened.
 */
function holdsSegments(disk: Disk, directory: string): boolean {
  try {
    return disk.list(directory).some(({ name }) => name.endsWith(LOG_SUFFIX));
  } catch (error) {
    if (error instanceof DiskError) return true;
    throw error;
  }
}
