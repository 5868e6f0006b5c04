/**
 * Names of files and directories, as in Kafka: `orders-3/00000000000000000042.log`. The number of a
 * segment is its base offset. The number of a producer snapshot or recovery start is the offset
 * after the last batch that it covers.
 */
import { TOPIC_NAME_PATTERN } from '@relevo/base/topic-name';
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';

export const LOG_SUFFIX = '.log';
export const OFFSET_INDEX_SUFFIX = '.index';
export const TIME_INDEX_SUFFIX = '.timeindex';
/** The aborted transactions whose markers are in the segment; see `aborted-index.ts`. */
export const TRANSACTION_INDEX_SUFFIX = '.txnindex';
export const PRODUCER_SNAPSHOT_FILE_SUFFIX = '.snapshot';
/**
 * The suffix of the empty file `N.synced`, which proves that all records before the segment with
 * base offset N were synced; see `required-range.ts`.
 */
export const SYNCED_MARKER_FILE_SUFFIX = '.synced';
/**
 * The suffix of a file that tells crash recovery where in a log it can start reading; see
 * `recovery-start.ts`.
 */
export const RECOVERY_START_FILE_SUFFIX = '.recovery';
/**
 * The suffix of files and directories that are marked for deletion. Leftovers are removed at
 * start-up.
 */
export const DELETED_SUFFIX = '.deleted';
/** The suffix of a directory that is kept so that an operator can inspect it. */
export const SET_ASIDE_SUFFIX = '.set-aside';
/**
 * The suffix of files and directories that are still being written. After a crash the content may
 * be incomplete.
 */
export const TEMPORARY_SUFFIX = '.tmp';
/**
 * In the data directory: the controller's files. Partition directories end with a hyphen and a
 * number, so no topic can have this directory.
 */
export const QUORUM_DIRECTORY = 'quorum';
/** The file that says which cluster and broker a data directory belongs to. */
export const META_PROPERTIES_FILE = 'meta.properties';
/** This file exists in the data directory if all logs were closed properly. */
export const CLEAN_SHUTDOWN_FILE = '.kafka_cleanshutdown';
/**
 * The data directory's file with the recovery point of each log: everything below it was synced.
 */
export const RECOVERY_POINTS_FILE = 'recovery-point-offset-checkpoint';
/** In the data directory: high watermarks, limited to what was synced. */
export const HIGH_WATERMARKS_FILE = 'replication-offset-checkpoint';
/** In the data directory: the log start offsets. */
export const LOG_STARTS_FILE = 'log-start-offset-checkpoint';
export const EPOCH_FILE = 'leader-epoch-checkpoint';
export const PARTITION_METADATA_FILE = 'partition.metadata';
/** The file that records a log's truncation, so that crash recovery does not mistake it for data loss. */
export const TRUNCATION_CHECKPOINT_FILE = 'truncation-checkpoint';
export const LOG_REWIND_CHECKPOINT_FILE = 'rewind-checkpoint';
/** A log's file that says below which offset compaction may have left gaps; see `gaps.ts`. */
export const COMPACTION_GAPS_CHECKPOINT_FILE = 'compaction-checkpoint';
/** A log's file that says when records with old timestamps arrived; see `arrivals.ts`. */
export const ARRIVALS_FILE = 'arrival-checkpoint';

const OFFSET_DIGITS = 20;
const OFFSET_NAME =
  /^(\d{20})(\.log|\.index|\.timeindex|\.txnindex|\.snapshot|\.synced|\.recovery)$/;
const PARTITION_NAME = new RegExp(`^(${TOPIC_NAME_PATTERN})-(0|[1-9]\\d{0,9})$`);

/** The name of a file that is numbered by an offset, such as `00000000000000000042.log`. */
export const offsetFileName = (offset: number, suffix: string): string =>
  String(offset).padStart(OFFSET_DIGITS, '0') + suffix;

/** Parses a name such as `00000000000000000042.log`. Undefined for any other kind of name. */
export function parseOffsetFileName(
  name: string,
): { readonly offset: Offset; readonly suffix: string } | undefined {
  const match = OFFSET_NAME.exec(name);
  if (match === null) return undefined;
  const offset = Number(match[1]);
  if (!Number.isSafeInteger(offset)) return undefined;
  return { offset: offset as Offset, suffix: match[2] ?? '' };
}

/** The offsets in the names of the files with this suffix, ascending. */
export function fileOffsetsOf(disk: Disk, directory: string, suffix: string): Offset[] {
  const offsets: Offset[] = [];
  for (const { name } of disk.list(directory)) {
    const parsed = parseOffsetFileName(name);
    if (parsed?.suffix === suffix) offsets.push(parsed.offset);
  }
  return offsets.sort((a, b) => a - b);
}

/** Whether a log creates files with this name in its directory. */
export const isLogDirectoryFileName = (name: string): boolean =>
  parseOffsetFileName(name) !== undefined ||
  [
    PARTITION_METADATA_FILE,
    EPOCH_FILE,
    TRUNCATION_CHECKPOINT_FILE,
    COMPACTION_GAPS_CHECKPOINT_FILE,
    ARRIVALS_FILE,
  ].includes(name) ||
  name.endsWith(TEMPORARY_SUFFIX) ||
  name.endsWith(DELETED_SUFFIX);

/**
 * Splits a name such as `orders-3` into topic and partition. Undefined if it is not a partition
 * name.
 */
export function parsePartitionName(
  name: string,
): { readonly topic: string; readonly partition: number } | undefined {
  const match = PARTITION_NAME.exec(name);
  if (match === null) return undefined;
  return { topic: match[1] ?? '', partition: Number(match[2]) };
}
