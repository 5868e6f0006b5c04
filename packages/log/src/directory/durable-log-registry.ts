/**
 * Remembers which logs of a data directory have durable records, in the file `durable-logs`. It has
 * the checkpoint format with a line `topic partition topic-id` for each log. Later changes are
 * appended to `durable-logs.changes`: a line `crc32c topic partition topic-id` when a log is added,
 * `crc32c topic partition` when it is removed. Without this second file, creating thousands of logs
 * at once would write the whole list thousands of times. When there are many changes, the list is
 * rewritten and the changes file emptied. Applying a change twice does no harm.
 *
 * A log is added before the first of its records counts as durable, and removed when it is deleted.
 * So if a listed log has no directory or an empty one, it was *lost*, even if it was very new. A
 * log that is not listed never had acknowledged records and may be created again as an empty one.
 * The topic id distinguishes a log from one of a deleted topic with the same name.
 *
 * If the file is missing, an older version used the data directory last. Then the recovery points
 * are used instead: the logs they list had durable records, but only the log itself knows its topic
 * id.
 */
import { partitionName, uuid } from '@relevo/base/ids';
import type { Offset, Uuid } from '@relevo/base/ids';
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskFile } from '@relevo/base/ports';
import { crc32c } from '@relevo/record/crc32c';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  parentDirectoryOf,
  readFileIfReadable,
  replaceFileDurably,
} from '../files/checkpoint-file.ts';
import { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import type { TopicPartition } from '../files/partition-directory-namer.ts';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  RECOVERY_POINTS_FILE,
  parsePartitionName,
} from '../files/file-names.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { OffsetCheckpoint, readOffsetCheckpointFile } from './offset-checkpoint.ts';
import {
  deletedLogDirectoryName,
  hashedDirectoryName,
  partitionOfDirectory,
  partitionDirectoryName,
} from '../files/partition-directory.ts';
import { readTopicIdOfDirectory } from '../files/partition-metadata.ts';
import { isUnreadableDiskError } from '../files/log-error.ts';

/** The file that lists the logs with durable records. It exists once any log has had records. */
export const DURABLE_LOGS_FILE = 'durable-logs';

/** Stands for an unknown topic id in `durable-logs`. It matches any id. */
const UNKNOWN_ID = '-';

/** A log that had durable records and is missing. */
export interface LostLog {
  /** The partition name, such as `orders-3`. */
  readonly name: string;
  /** The name that the lost log's directory must have if an operator restores it from a backup. */
  readonly directory: string;
  readonly topic: string;
  readonly partition: number;
  /** The log's topic id; undefined if unknown. */
  readonly topicId: Uuid | undefined;
  /**
   * Everything below this offset was synced, according to the last checkpoint that listed the log.
   */
  readonly recoveryPoint: Offset | undefined;
}

interface Note {
  readonly topicId: Uuid | undefined;
  /**
   * The sequence number of the change that added this log to `durable-logs`. It tells whether the
   * entry has been synced yet.
   */
  readonly change: number;
}

/**
 * `durable-logs` is rewritten when `durable-logs.changes` has more lines than this, and also more
 * lines than there are listed logs.
 */
const CHANGES_MIN = 1_000;
const CHANGES_SUFFIX = '.changes';

export class DurableLogRegistry {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #notes: Map<string, Note> = new Map();
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => this.#write());
  #changes = 0;
  #durableChanges = 0;
  #isWritten: boolean;
  /** The lines that have yet to be appended to the file `durable-logs.changes`. */
  #unwritten: string[] = [];
  #changesFile: DiskFile | undefined;
  #changesBytes = 0;
  #changesLines = 0;
  /**
   * The list must be rewritten before anything is appended to the changes file. True at first: the
   * changes file may be missing, or end with a line that a power cut left incomplete.
   */
  #mustReplace = true;

  /** `root`: the data directory. */
  constructor(disk: Disk, root: string) {
    this.#disk = disk;
    this.#path = `${root}/${DURABLE_LOGS_FILE}`;
    const found = readNotes(disk, root);
    this.#isWritten = found.isWritten;
    // If `durable-logs` is missing or damaged, the list of logs was derived from the recovery point
    // checkpoint. Count it as an unsaved change, so that the next write stores it.
    if (!found.isWritten && found.notes.size > 0) this.#changes = 1;
    for (const [name, topicId] of found.notes) {
      this.#notes.set(name, { topicId, change: this.#changes });
    }
  }

  /** Whether the log with this topic id has had durable records. */
  has(name: string, topicId: Uuid): boolean {
    const note = this.#notes.get(name);
    return note !== undefined && (note.topicId === undefined || note.topicId === topicId);
  }

  /** Whether the file `durable-logs` exists. If so, a log that it does not list has no durable records. */
  get fileExists(): boolean {
    return this.#isWritten;
  }

  names(): Iterable<string> {
    return this.#notes.keys();
  }

  /** The topic id with which a log of this name is listed, if it is. */
  topicIdOf(name: string): Uuid | undefined {
    return this.#notes.get(name)?.topicId;
  }

  /** Whether a log of this name, with any topic id, has had durable records. */
  hasName(name: string): boolean {
    return this.#notes.has(name);
  }

  /**
   * Adds the log. Durable when this resolves. Cheap if it is already listed. Rejects with a
   * DiskError.
   */
  add(name: string, topicId: Uuid): Promise<void> {
    const known = this.#notes.get(name);
    if (known?.topicId === topicId) {
      return known.change <= this.#durableChanges ? Promise.resolve() : this.#commit.request();
    }
    const line = lineOf(name, topicId);
    this.#notes.set(name, { topicId, change: ++this.#changes });
    if (line !== '') this.#unwritten.push(line);
    return this.#commit.request();
  }

  /** Removes the log from the list. Takes effect immediately; durable when this resolves. */
  remove(name: string): Promise<void> {
    if (!this.#notes.delete(name)) return Promise.resolve();
    this.#changes++;
    const parsed = parsePartitionName(name);
    if (parsed !== undefined) this.#unwritten.push(`${parsed.topic} ${parsed.partition}`);
    return this.#commit.request();
  }

  /** Resolves when no write is running. */
  idle(): Promise<void> {
    return this.#commit.idle();
  }

  /**
   * Waits for running writes and closes the changes file. Call it after the last `add` and
   * `remove`.
   */
  async close(): Promise<void> {
    await this.#commit.idle();
    this.#changesFile?.close();
    this.#changesFile = undefined;
  }

  async #write(): Promise<void> {
    const changes = this.#changes;
    if (changes === this.#durableChanges) return;
    const isLong = this.#changesLines > Math.max(CHANGES_MIN, this.#notes.size);
    if (this.#mustReplace || isLong) await this.#replace();
    else await this.#append();
    this.#durableChanges = changes;
    this.#isWritten = true;
  }

  async #replace(): Promise<void> {
    this.#mustReplace = true;
    const lines = [...this.#notes]
      .map(([name, { topicId }]) => lineOf(name, topicId))
      .filter((line) => line !== '');
    this.#unwritten = [];
    await replaceFileDurably(this.#disk, this.#path, encodeCheckpoint(lines));
    const file = this.#changesFile ?? this.#disk.open(this.#path + CHANGES_SUFFIX, 'create');
    this.#changesFile = file;
    file.truncate(0);
    await Promise.all([file.datasync(), this.#disk.syncDirectory(parentDirectoryOf(this.#path))]);
    this.#changesBytes = 0;
    this.#changesLines = 0;
    this.#mustReplace = false;
  }

  async #append(): Promise<void> {
    const lines = this.#unwritten;
    this.#unwritten = [];
    // If this append fails, `durable-logs.changes` may end with an incomplete line. The next write
    // must then rewrite `durable-logs` in full instead of appending.
    this.#mustReplace = true;
    const file = defined(this.#changesFile, 'the changes file was created with the list');
    const bytes = utf8Encode(lines.map((line) => `${crcOf(line)} ${line}\n`).join(''));
    file.write(bytes, this.#changesBytes);
    await file.datasync();
    this.#changesBytes += bytes.length;
    this.#changesLines += lines.length;
    this.#mustReplace = false;
  }
}

/** The log's line in `durable-logs`. Empty if the name is not a partition name. */
function lineOf(name: string, topicId: Uuid | undefined): string {
  const parsed = parsePartitionName(name);
  if (parsed === undefined) return '';
  return `${parsed.topic} ${parsed.partition} ${topicId ?? UNKNOWN_ID}`;
}

/** What is known about the logs from the data directory's top-level files, without reading partition directories. */
export interface DataDirectorySummary {
  readonly disk: Disk;
  readonly root: string;
  readonly listing: readonly DirectoryEntry[];
  readonly names: PartitionDirectoryNamer;
  readonly durableLogs: DurableLogRegistry;
  readonly recoveryPoints: Pick<OffsetCheckpoint, 'get' | 'names'>;
}

export function readDataDirectorySummary(disk: Disk, root: string): DataDirectorySummary {
  const listing = disk.list(root);
  return {
    disk,
    root,
    listing,
    names: new PartitionDirectoryNamer(disk, root, listing),
    durableLogs: new DurableLogRegistry(disk, root),
    recoveryPoints: new OffsetCheckpoint(disk, `${root}/${RECOVERY_POINTS_FILE}`, SILENT_LOGGER),
  };
}

/** Returns the logs whose directories in `root` are missing or empty. Read-only. */
export const lostLogs = (disk: Disk, root: string): LostLog[] =>
  lostLogsExceptFound(readDataDirectorySummary(disk, root), () => false);

/** Like `lostLogs`, but skips the logs that the caller has found already. */
export function lostLogsExceptFound(
  { disk, root, listing, names, durableLogs, recoveryPoints }: DataDirectorySummary,
  isFound: (name: string, topicId: Uuid | undefined) => boolean,
): LostLog[] {
  const directories = new Set(listing.filter(({ directory }) => directory).map(({ name }) => name));
  const deleted = [...directories].filter((name) => name.endsWith(DELETED_SUFFIX));
  const lost: LostLog[] = [];
  for (const name of durableLogs.names()) {
    const topicId = durableLogs.topicIdOf(name);
    const parsed = isFound(name, topicId) ? undefined : parsePartitionName(name);
    if (parsed === undefined) continue;
    if (deleted.some((each) => isDeletedOf(each, parsed))) continue;
    const directory = names.of(parsed);
    if (directories.has(directory) && !isEmpty(disk, `${root}/${directory}`)) continue;
    lost.push({ name, directory, ...parsed, topicId, recoveryPoint: recoveryPoints.get(name) });
  }
  return lost.sort((a, b) => (a.name < b.name ? -1 : 1));
}

const isDeletedOf = (deleted: string, { topic, partition }: TopicPartition): boolean =>
  [partitionDirectoryName(topic, partition), hashedDirectoryName(topic, partition)].some(
    (directory) =>
      deleted.startsWith(
        deletedLogDirectoryName(directory, undefined).slice(0, -DELETED_SUFFIX.length),
      ),
  );

/** Whether the directory has neither segments nor a metadata file. False if it cannot be listed. */
function isEmpty(disk: Disk, directory: string): boolean {
  try {
    const entries = disk.list(directory);
    return !entries.some(
      ({ name }) => name === PARTITION_METADATA_FILE || name.endsWith(LOG_SUFFIX),
    );
  } catch (error) {
    if (isUnreadableDiskError(error)) return false;
    throw error;
  }
}

/** An entry of the file `durable-logs`, which lists the logs that have had synced records. */
export interface DurableLogEntry {
  /** The log's topic id; undefined if unknown. */
  readonly topicId?: Uuid | undefined;
}

export function readDurableLogEntry(disk: Disk, directory: string): DurableLogEntry | undefined {
  const slash = directory.lastIndexOf('/');
  const root = directory.slice(0, slash);
  const { notes } = readNotes(disk, root);
  const found = partitionOfDirectory(disk, root, directory.slice(slash + 1), notes.keys());
  if (found === undefined || !notes.has(found.name)) return undefined;
  return { topicId: notes.get(found.name) };
}

interface Notes {
  readonly notes: Map<string, Uuid | undefined>;
  /** True if the file existed and was intact. */
  readonly isWritten: boolean;
}

function readNotes(disk: Disk, root: string): Notes {
  const path = `${root}/${DURABLE_LOGS_FILE}`;
  const written = decodeNotes(readFileIfReadable(disk, path));
  const changes = readFileIfReadable(disk, path + CHANGES_SUFFIX) ?? NOTHING;
  if (written !== undefined) return { notes: applyChanges(written, changes), isWritten: true };
  const notes = new Map<string, Uuid | undefined>();
  const names = new PartitionDirectoryNamer(disk, root);
  for (const [name, offset] of readRecoveryPoints(disk, root)) {
    const parsed = offset > 0 ? parsePartitionName(name) : undefined;
    if (parsed === undefined) continue;
    notes.set(name, readTopicIdOfDirectory(disk, `${root}/${names.of(parsed)}`));
  }
  return { notes: applyChanges(notes, changes), isWritten: false };
}

/**
 * Applies the changes up to the first incomplete or damaged line: what follows was never synced.
 */
function applyChanges(
  notes: Map<string, Uuid | undefined>,
  bytes: Uint8Array,
): Map<string, Uuid | undefined> {
  for (const line of utf8Decode(bytes).split('\n')) {
    const [, stated, rest] = /^([0-9a-f]{8}) (.*)$/.exec(line) ?? [];
    if (rest === undefined || stated !== crcOf(rest)) break;
    const [topic = '', partition, id] = rest.split(' ');
    const name = partitionName(topic, Number(partition));
    if (id === undefined) notes.delete(name);
    else notes.set(name, uuid(id));
  }
  return notes;
}

const crcOf = (text: string): string => crc32c(utf8Encode(text)).toString(16).padStart(8, '0');

const NOTHING = new Uint8Array(0);

const readRecoveryPoints = (disk: Disk, root: string): Map<string, Offset> =>
  readOffsetCheckpointFile(disk, `${root}/${RECOVERY_POINTS_FILE}`).offsets ??
  new Map<string, Offset>();

/**
 * Decodes `durable-logs` into topic ids by partition name. Undefined if the file is missing or
 * damaged.
 */
function decodeNotes(bytes: Uint8Array | undefined): Map<string, Uuid | undefined> | undefined {
  const lines = bytes === undefined ? undefined : decodeCheckpoint(bytes);
  if (lines === undefined) return undefined;
  const notes = new Map<string, Uuid | undefined>();
  for (const line of lines) {
    const match = /^(\S+) (\d+) (-|[A-Za-z0-9_-]{22})$/.exec(line);
    const [, topic, partition, id] = match ?? [];
    if (topic === undefined || id === undefined) return undefined;
    notes.set(partitionName(topic, Number(partition)), id === UNKNOWN_ID ? undefined : uuid(id));
  }
  return notes;
}
