/**
 * Start-up of a data directory, before any log is opened: checks its owner, cleans up and lists its
 * logs.
 */
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, Logger } from '@relevo/base/ports';
import { migrateDataDirectoryLayout } from './data-layout.ts';
import { readDataDirectorySummary } from './durable-log-registry.ts';
import type { DataDirectorySummary } from './durable-log-registry.ts';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  QUORUM_DIRECTORY,
  TEMPORARY_SUFFIX,
  parsePartitionName,
} from '../files/file-names.ts';
import { LogError, isUnreadableDiskError } from '../files/log-error.ts';
import { journalNumber } from '../journal/journal-reader.ts';
import type { JournalReader } from '../journal/journal-reader.ts';
import { readFailedLogs } from './failed-logs.ts';
import type { StoredMetaProperties } from './meta-properties.ts';
import {
  NEW_DATA_DIRECTORY_LAYOUT_VERSION,
  checkDataDirectoryOwner,
  readMetaProperties,
  writeMetaProperties,
} from './meta-properties.ts';
import {
  isSuffixedPartitionDirectory,
  partitionOfDirectory,
} from '../files/partition-directory.ts';
import type { PartitionDirectory } from '../files/partition-directory.ts';

/** The path of a data directory, and the broker and cluster that want to open it. */
export interface DirectoryOwner {
  /** The data directory, without a trailing slash. Created if missing. */
  readonly root: string;
  readonly brokerId: BrokerId;
  /** Required for a new directory. Default: the cluster id stored in the directory. */
  readonly clusterId?: string | undefined;
  /** Generates the id of a new data directory, and the id of each start (incarnation). */
  readonly newDirectoryId: () => Uuid;
}

/** Creates the directory and any missing parents, and syncs them so that they survive a power cut. */
export function createDirectoryDurably(root: string, disk: Disk): void {
  const made: string[] = [];
  for (let path = root; path !== '' && !disk.exists(path); path = parentOf(path)) made.push(path);
  disk.makeDirectory(root);
  for (const path of made.reverse()) {
    const parent = parentOf(path);
    disk.syncDirectoryNow(parent === '' ? (path.startsWith('/') ? '/' : '.') : parent);
  }
}

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));

export function claimDataDirectory(
  options: DirectoryOwner,
  disk: Disk,
  logger: Logger,
): StoredMetaProperties {
  const { root, brokerId, clusterId, newDirectoryId } = options;
  const found = readMetaProperties(disk, root);
  if (found !== undefined) {
    checkDataDirectoryOwner(root, found, { clusterId, nodeId: brokerId });
    migrateDataDirectoryLayout(disk, root, found, logger);
    return found;
  }
  const isUsed =
    disk.exists(`${root}/${QUORUM_DIRECTORY}`) ||
    listPartitions(readDataDirectorySummary(disk, root), () => true).length > 0;
  if (isUsed) {
    const message = `${root} contains data but no meta.properties: restore that file, or use another data directory`;
    throw new LogError('foreign', message);
  }
  if (clusterId === undefined) {
    throw new LogError('foreign', `${root} is a new data directory: a cluster id is required`);
  }
  const made = {
    clusterId,
    nodeId: brokerId,
    directoryId: newDirectoryId(),
    layout: NEW_DATA_DIRECTORY_LAYOUT_VERSION,
  };
  writeMetaProperties(disk, root, made);
  return { ...made, hasDoubtfulFailures: false };
}

/**
 * Removes directories and journal files whose deletion or creation was interrupted. If that fails,
 * the next start tries again. Returns what is left in the data directory, which may hold other programs' files.
 */
export function removeInterruptedLeftovers(
  root: string,
  disk: Disk,
  logger: Logger,
): DirectoryEntry[] {
  return disk.list(root).filter(({ name, directory }) => {
    const isOver = name.endsWith(DELETED_SUFFIX) || name.endsWith(TEMPORARY_SUFFIX);
    const isDraft = journalNumber(name.slice(0, -TEMPORARY_SUFFIX.length)) !== undefined;
    if (!isOver || !(directory ? isSuffixedPartitionDirectory(name) : isDraft)) return true;
    try {
      if (directory) disk.removeTree(`${root}/${name}`);
      else disk.remove(`${root}/${name}`);
      return false;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not remove a deleted log; the next start tries again', {
        path: error.path,
        why: error.message,
      });
      return true;
    }
  });
}

/** Finds the logs that have a directory, and those that are only in the journal. */
export function findPartitionLogsOnDisk(
  summary: DataDirectorySummary,
  journal: JournalReader,
): PartitionDirectory[] {
  // Topic ids normally come from the file `durable-logs`, which is fast but may be outdated. If the
  // journal or the file `failed-logs` is damaged, any log may have to be marked as failed. That
  // mark works only with the right topic id, so then read each id from the log's own directory.
  const mayMarkAny = journal.isDamaged || readFailedLogs(summary.disk, summary.root) === undefined;
  const found = listPartitions(summary, (name) => mayMarkAny || journal.logs.has(name));
  for (const log of journal.logs.values()) {
    const { name, topic, partition, topicId } = log;
    if (log.isJournalBacked)
      found.push({ name, directory: summary.names.of(log), topic, partition, topicId });
  }
  return found;
}

/**
 * Lists the partition directories with their topic ids. To save disk reads, an id is taken from the
 * file `durable-logs` where possible. `mustRead` forces reading it from the partition's directory.
 */
function listPartitions(
  { disk, root, listing, durableLogs, recoveryPoints }: DataDirectorySummary,
  mustRead: (name: string) => boolean,
): PartitionDirectory[] {
  const found: PartitionDirectory[] = [];
  const known = [...durableLogs.names(), ...recoveryPoints.names()];
  for (const { name, directory } of listing) {
    if (!directory) continue;
    const topicId = durableLogs.topicIdOf(name);
    const isListed = topicId !== undefined && (recoveryPoints.get(name) ?? 0) > 0;
    const parsed = isListed && !mustRead(name) ? parsePartitionName(name) : undefined;
    const partition =
      parsed === undefined
        ? partitionOfDirectory(disk, root, name, known)
        : { name, directory: name, topic: parsed.topic, partition: parsed.partition, topicId };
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
    if (isUnreadableDiskError(error)) return true;
    throw error;
  }
}
