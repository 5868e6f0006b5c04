/**
 * Names of partition directories. They are unique and, including the suffixes for deletion, at most
 * 255 bytes long, the limit of file systems:
 *
 *     orders-3                       as in Kafka, for topics with up to 180 characters
 *     BEGINNING~SHA256-3             for longer ones, and where the former is not portable
 *                                    (`partition-directory-namer.ts`): the first 100 characters and a digest of
 *                                    the whole name, which is in partition.metadata
 *     orders-3~TOPICID.deleted       renamed for deletion
 *     orders-3~TOPICID~MS.set-aside  kept for an operator to inspect, with the time it was set aside
 *
 * Topic names cannot contain a tilde, so no topic can collide with the other kinds of names
 * (invariant N1).
 */
import { TOPIC_NAME_PATTERN } from '@relevo/base/topic-name';
import { partitionName, uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { utf8Encode } from '@relevo/base/bytes';
import type { Disk } from '@relevo/base/ports';
import { sha256Hex } from '@relevo/base/sha256';
import { DELETED_SUFFIX, SET_ASIDE_SUFFIX, parsePartitionName } from './file-names.ts';
import { readPartitionMetadataFile } from './partition-metadata.ts';
import type { PartitionMetadataFileContent } from './partition-metadata.ts';
import { isUnreadableDiskError } from './log-error.ts';

/**
 * The longest topic name that appears in full in a directory name. It leaves room for the partition
 * number and for suffixes such as `~TOPICID~MS.set-aside`, within the 255 bytes of a file name.
 */
export const UNHASHED_TOPIC_LENGTH_MAX = 180;
const BEGINNING_CHARS = 100;
const LONG_NAME = new RegExp(`^(${TOPIC_NAME_PATTERN}~([0-9a-f]{64}))-(0|[1-9]\\d{0,9})$`);
const SEPARATOR = '~';
const DEVICE = /^(con|prn|aux|nul|com\d|lpt\d)\./i;

/**
 * Whether the topic's name is short enough to appear in full in its partitions' directory names.
 */
export const fitsDirectoryName = (topic: string): boolean =>
  topic.length <= UNHASHED_TOPIC_LENGTH_MAX;

/** Returns a directory name such as `orders-3`. A very long topic name is shortened, and its hash is added. */
export function partitionDirectoryName(topic: string, partition: number): string {
  if (fitsDirectoryName(topic)) return partitionName(topic, partition);
  return `${topic.slice(0, BEGINNING_CHARS)}${SEPARATOR}${digestOf(topic)}-${partition}`;
}

/**
 * Builds a directory name that contains a hash of the topic name. It is used if `TOPIC-N` is too
 * long, differs from another directory only in case, or is a device name on Windows.
 */
export function hashedDirectoryName(topic: string, partition: number): string {
  const beginning = `${isWindowsDeviceName(topic) ? '_' : ''}${topic.slice(0, BEGINNING_CHARS)}`;
  return `${beginning}${SEPARATOR}${digestOf(topic)}-${partition}`;
}

/** Whether the directory name contains a hash of the topic name, as in `orders~SHA256-3`. */
export const isHashedDirectoryName = (directory: string): boolean => LONG_NAME.test(directory);

const digestOf = (topic: string): string => sha256Hex(utf8Encode(topic));

/** Whether Windows takes the name for a device: `nul.1-0` is the device `nul` with an extension. */
export const isWindowsDeviceName = (name: string): boolean => DEVICE.test(name);

/** Returns the topic name if it must be stored in `partition.metadata`, because the directory name is hashed. */
export const topicNameIfDirectoryIsHashed = (
  directory: string,
  topic: string,
): string | undefined => (directory.includes(SEPARATOR) ? topic : undefined);

/** The name of the directory while it is deleted. */
export const deletedLogDirectoryName = (directory: string, topicId: Uuid | undefined): string =>
  `${directory}${SEPARATOR}${topicId ?? ''}${DELETED_SUFFIX}`;

/** Whether the name is that of a partition directory with a suffix, such as `orders-3.tmp`. */
export const isSuffixedPartitionDirectory = (name: string): boolean => /-\d+[.~]/.test(name);

/** Returns the new name for the directory of a log that is taken out of use, but kept for an operator to inspect. */
export const setAsideDirectoryName = (directory: string, topicId: Uuid, nowMs: number): string =>
  `${directory}${SEPARATOR}${topicId}${SEPARATOR}${Math.trunc(nowMs)}${SET_ASIDE_SUFFIX}`;

/**
 * Returns the topic id of a `.set-aside` directory, which holds a log that is kept for an operator
 * to inspect. Returns undefined if the id is unknown.
 */
export function setAsideTopicId(disk: Disk, root: string, directory: string): Uuid | undefined {
  const named = /~([A-Za-z0-9_-]{22})~\d+\.set-aside$/.exec(directory)?.[1];
  return named === undefined
    ? readPartitionMetadataFile(disk, `${root}/${directory}`).topicId
    : uuid(named);
}

/** Whether `name` has the form of a partition directory: `orders-3`, or `orders~SHA256-3`. */
export const isPartitionDirectory = (name: string): boolean =>
  LONG_NAME.test(name) || parsePartitionName(name) !== undefined;

/** A partition directory found on disk. */
export interface PartitionDirectory {
  /** The partition name, such as `orders-3`, with the full topic name. */
  readonly name: string;
  /** The name of the directory, not its path. */
  readonly directory: string;
  readonly topic: string;
  readonly partition: number;
  /** The topic id from `partition.metadata`. Undefined if that file is missing or damaged. */
  readonly topicId: Uuid | undefined;
}

/** A partition directory on disk for which the broker has no open log. */
export interface LeftoverDirectory {
  /** The name of the directory, not its path. */
  readonly directory: string;
  /** The log's topic id; undefined if unknown. */
  readonly topicId: Uuid | undefined;
  /** The partition name, such as `orders-3`. Undefined if the directory was set aside for inspection. */
  readonly name: string | undefined;
  /**
   * A crash interrupted the directory's creation: nothing in it was ever synced, not even the
   * metadata.
   */
  readonly isIncomplete: boolean;
}

/**
 * Returns the partition that a directory belongs to, or undefined if it is no partition directory.
 * If the directory name has a hash of the topic name, the full name comes from
 * `partition.metadata`. If that file is lost, the hash is compared with the topics of the `known`
 * partition names. If none matches, the hashed name stands in for the topic name.
 */
export function partitionOfDirectory(
  disk: Disk,
  root: string,
  directory: string,
  known: Iterable<string> = [],
): PartitionDirectory | undefined {
  const parsed = parsePartitionName(directory);
  const long = LONG_NAME.exec(directory);
  if (parsed === undefined && long === null) return undefined;
  const { topicId, topic: stated } = readPartitionMetadataOrMissing(disk, `${root}/${directory}`);
  if (parsed !== undefined) return { name: directory, directory, ...parsed, topicId };
  if (long === null) return undefined;
  const partition = Number(long[3]);
  const topic = [stated, ...(stated === undefined ? topicsOf(known) : [])].find(
    (each) => each !== undefined && digestOf(each) === long[2],
  );
  const name = topic === undefined ? directory : partitionName(topic, partition);
  return { name, directory, topic: topic ?? long[1] ?? '', partition, topicId };
}

/**
 * Reads a directory's `partition.metadata`. Read errors count as missing metadata here. They are
 * reported when the log is opened.
 */
export function readPartitionMetadataOrMissing(
  disk: Disk,
  directory: string,
): PartitionMetadataFileContent {
  try {
    return readPartitionMetadataFile(disk, directory);
  } catch (error) {
    if (isUnreadableDiskError(error)) return { topicId: undefined, topic: undefined };
    throw error;
  }
}

function* topicsOf(names: Iterable<string>): Generator<string> {
  for (const name of names) {
    const parsed = parsePartitionName(name);
    if (parsed !== undefined) yield parsed.topic;
  }
}
