/**
 * The layout of a data directory, and the migration from an older one.
 *
 *     layout 1   the quorum's files are in `__cluster_metadata-0`, among the partition directories
 *     layout 2   they are in `quorum`, which cannot be the name of a partition directory; partition
 *                directories of topics with long names have short names (`partition-directory.ts`)
 *     layout 3   segments may lack synced records that the journal has. The owner of the directory
 *                changes to it when no older program will run there again
 *
 * A migration first writes the new version to `meta.properties`. Otherwise a program that only
 * knows layout 1 could start an empty quorum log beside the moved one. Then it renames, and syncs
 * the data directory before anything in it is opened. Every start looks for old names, whatever the
 * version: if a migration crashes, the next start completes it.
 */
import { METADATA_LOG_TOPIC_ID } from '@relevo/base/ids';
import type { Disk, Logger } from '@relevo/base/ports';
import { QUORUM_DIRECTORY, parsePartitionName } from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import { NEW_DATA_DIRECTORY_LAYOUT_VERSION, writeMetaProperties } from './meta-properties.ts';
import type { StoredMetaProperties } from './meta-properties.ts';
import { fitsDirectoryName, partitionDirectoryName } from '../files/partition-directory.ts';
import {
  readTopicIdOfDirectory,
  replacePartitionMetadataFile,
} from '../files/partition-metadata.ts';

/** The directory of the metadata log in version 1 of the data directory's layout. */
const OLD_QUORUM_DIRECTORY = '__cluster_metadata-0';
const QUORUM_FILE = /^quorum-state$|\.checkpoint$/;

/** Maximum number of renames listed in the log message. */
const NAMES_MAX = 5;

interface Move {
  readonly from: string;
  readonly to: string;
  /** The topic name, if a partition directory is renamed. */
  readonly topic?: string;
}

/**
 * Renames directories in `root` from old to new names, durably. `root` must be locked and belong to
 * this broker. Throws a LogError (`foreign`) if both the old and the new name exist.
 */
export function migrateDataDirectoryLayout(
  disk: Disk,
  root: string,
  found: StoredMetaProperties,
  logger: Logger,
): void {
  const moves = movesOf(disk, root);
  for (const move of moves) assertFree(disk, root, move);
  if (found.layout < NEW_DATA_DIRECTORY_LAYOUT_VERSION) writeMetaProperties(disk, root, found);
  if (moves.length === 0) return;
  for (const { from, to, topic } of moves) {
    const topicId = readTopicIdOfDirectory(disk, `${root}/${from}`);
    // The new directory name has only part of the topic name. Save the full name in
    // `partition.metadata` before the rename.
    if (topic !== undefined && topicId !== undefined) {
      replacePartitionMetadataFile(disk, `${root}/${from}`, { topicId, topic });
    }
    disk.rename(`${root}/${from}`, `${root}/${to}`);
  }
  disk.syncDirectoryNow(root);
  logger.info('data directory migrated to the current layout', {
    directory: root,
    renamed: moves.length,
    names: moves.slice(0, NAMES_MAX).map(({ from, to }) => `${from} to ${to}`),
  });
}

function movesOf(disk: Disk, root: string): Move[] {
  const moves: Move[] = [];
  if (isOldQuorum(disk, `${root}/${OLD_QUORUM_DIRECTORY}`)) {
    moves.push({ from: OLD_QUORUM_DIRECTORY, to: QUORUM_DIRECTORY });
  }
  for (const { name, directory } of disk.list(root)) {
    const parsed = directory ? parsePartitionName(name) : undefined;
    if (parsed === undefined || fitsDirectoryName(parsed.topic)) continue;
    const { topic, partition } = parsed;
    moves.push({ from: name, to: partitionDirectoryName(topic, partition), topic });
  }
  return moves;
}

/**
 * Whether the directory `__cluster_metadata-0` holds the Raft log of an older Relevo version. Its
 * name does not prove that, because a user's topic can be called `__cluster_metadata` too.
 */
const isOldQuorum = (disk: Disk, directory: string): boolean =>
  disk.exists(directory) &&
  (readTopicIdOfDirectory(disk, directory) === METADATA_LOG_TOPIC_ID ||
    disk.list(directory).some(({ name }) => QUORUM_FILE.test(name)));

function assertFree(disk: Disk, root: string, { from, to }: Move): void {
  if (!disk.exists(`${root}/${to}`)) return;
  throw new LogError(
    'foreign',
    `${root} contains both ${from} (old layout) and ${to} (new layout): an older version of relevo ran ` +
      `here after a newer one. Nothing was changed. To continue with ${to}, move ${from} out of ${root}`,
  );
}
