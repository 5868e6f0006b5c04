/**
 * Reads the journal: which entries of each log must be replayed, and which logs may have lost some.
 */
import type { Offset } from '@relevo/base/ids';
import type { Crc32c, DirectoryEntry, Disk, DiskFile, Logger } from '@relevo/base/ports';
import { BATCH_OVERHEAD, offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { readFile } from '../files/checkpoint-file.ts';
import type { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import { LOG_SUFFIX, offsetFileName, parsePartitionName } from '../files/file-names.ts';
import { readTopicIdOfDirectory } from '../files/partition-metadata.ts';
import { encodeJournalLogKey, scanJournalEntries } from './entries.ts';
import type { InvalidJournalRange, JournalEntry, JournalLogKey } from './entries.ts';
import { isUnreadableDiskError } from '../files/log-error.ts';

const FILE_NAME = /^(?:journal|young-logs)\.([1-9]\d{0,14})$/;

/** The number of a journal file. Undefined for any other name. */
export function journalNumber(name: string): number | undefined {
  const number = FILE_NAME.exec(name)?.[1];
  return number === undefined ? undefined : Number(number);
}

export interface StoredJournalFile {
  readonly number: number;
  readonly path: string;
  readonly sizeBytes: number;
}

export interface JournaledAppendEnd {
  readonly segment: Offset;
  /** The byte position in the segment at which the append ends. */
  readonly end: number;
}

export interface LogFoundInJournal extends JournalLogKey {
  /** The entries to replay, in the order of the log. */
  entries: JournalEntry[];
  /** Whether the log has no directory, so that its journal entries are its whole content. */
  isJournalBacked: boolean;
  /** Whether the whole log was copied into a single, synced entry of a new journal file at start-up. */
  isRewritten: boolean;
  /** Whether the log has lost records whose only copy was in a corrupt part of the journal. */
  isDamaged: boolean;
  /**
   * Byte positions in the log's segments, each just after a range whose journal entry may have been
   * lost to corruption. If a segment file is shorter than such a position, the log has lost
   * records.
   */
  gaps: JournaledAppendEnd[];
  /** Whether some of this log's journal entries may be missing, after a power cut or disk damage. */
  mayLack: boolean;
  /** The number of the oldest journal file that has entries to replay for this log. */
  neededFrom: number;
  lastFile: number;
  lastAppend: JournaledAppendEnd | undefined;
}

export interface JournalReaderDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly names: PartitionDirectoryNamer;
  readonly logger?: Logger;
}

/** Reads the journal of the data directory `root`, whose content is `listing`. Changes nothing. */
export function readJournal(
  root: string,
  deps: JournalReaderDeps,
  listing: readonly DirectoryEntry[] = deps.disk.list(root),
): JournalReader {
  const { disk, crc32c, names, logger } = deps;
  const reader = new JournalReader(crc32c, logger);
  const files = listing.flatMap(({ name, directory }) => {
    const number = directory ? undefined : journalNumber(name);
    return number === undefined ? [] : [{ number, path: `${root}/${name}` }];
  });
  for (const { number, path } of files.sort((a, b) => a.number - b.number)) {
    try {
      reader.read(number, path, readFile(disk, path) ?? new Uint8Array(0));
    } catch (error) {
      if (!isUnreadableDiskError(error)) throw error;
      logger?.error('could not read the journal', { path, why: error.message });
      reader.read(number, path, undefined);
    }
  }
  const present = new Set(listing.map(({ name }) => name));
  for (const log of reader.logs.values()) {
    const directory = (): string => `${root}/${names.of(log)}`;
    // A new log starts out in the journal, and gets its directory only once all its records are
    // copied there. So if the directory exists, the log's journal entries are obsolete.
    if (log.isJournalBacked && present.has(names.of(log))) release(log);
    log.isDamaged ||= log.gaps.some((gap) => endsBefore(disk, directory(), log, gap));
  }
  return reader;
}

/**
 * Whether the segment file is shorter than `end` bytes. Returns false for a missing or unreadable
 * file, which log recovery deals with later.
 */
function endsBefore(
  disk: Disk,
  directory: string,
  { topicId }: JournalLogKey,
  { segment, end }: JournaledAppendEnd,
): boolean {
  let file: DiskFile | undefined;
  try {
    file = disk.open(`${directory}/${offsetFileName(segment, LOG_SUFFIX)}`, 'readOnly');
    return file.size() < end && readTopicIdOfDirectory(disk, directory) === topicId;
  } catch (error) {
    if (isUnreadableDiskError(error)) return false;
    throw error;
  } finally {
    file?.close();
  }
}

export class JournalReader {
  readonly files: StoredJournalFile[] = [];
  /**
   * The logs that appear in the journal, by partition name. This includes logs with nothing to
   * replay, because a `release` entry has cancelled all their entries.
   */
  readonly logs: Map<string, LogFoundInJournal> = new Map();
  readonly #crc32c: Crc32c;
  readonly #logger: Logger | undefined;
  /** Whether the journal has a half-written entry, as a power cut leaves behind. */
  #isTorn = false;
  /**
   * Identifies the logs that have damaged journal entries, by the CRC of their topic id, topic and
   * partition. Contains undefined if the log of some damaged entry is unknown.
   */
  readonly #damaged: Set<number | undefined> = new Set();

  constructor(crc32c: Crc32c, logger?: Logger) {
    this.#crc32c = crc32c;
    this.#logger = logger;
  }

  /**
   * Reads one journal file. Call it in the order of the file numbers. `bytes`: undefined if the
   * file cannot be read.
   */
  read(number: number, path: string, bytes: Uint8Array | undefined): void {
    this.files.push({ number, path, sizeBytes: bytes?.length ?? 0 });
    if (bytes === undefined) return this.#onInvalidRange({ isTorn: false, key: undefined }, path);
    scanJournalEntries(bytes, this.#crc32c, {
      entry: (key, entry) => this.#entry(key, entry, number),
      bad: (place) => {
        this.#onInvalidRange(place, path);
        this.#handleCorruptEntry(place, number);
      },
    });
  }

  /**
   * Whether the journal may have lost synced records of the log. That is possible even if no entry
   * of the log was found, because its only entry may be the damaged one.
   */
  mayLack(key: JournalLogKey): boolean {
    const log = this.logs.get(key.name);
    if (log?.topicId === key.topicId && log.isJournalBacked) return log.mayLack;
    if (log?.topicId === key.topicId && log.mayLack) return true;
    return this.#mayBeAffected(key);
  }

  /** Whether entries are missing for another reason than a power cut. */
  get isDamaged(): boolean {
    return this.#damaged.size > 0;
  }

  acceptLoss(name: string): void {
    const log = this.logs.get(name);
    if (log?.isJournalBacked === false) log.isDamaged = false;
  }

  #mayBeAffected(key: JournalLogKey): boolean {
    const damaged = this.#damaged;
    return (
      damaged.size > 0 && (damaged.has(undefined) || damaged.has(encodeJournalLogKey(key).crc))
    );
  }

  #entry(key: JournalLogKey, entry: JournalEntry, file: number): void {
    const { kind, segment, position, records } = entry;
    let log = this.logs.get(key.name);
    if (kind === 'release') {
      if (log?.topicId === key.topicId) release(log);
      return;
    }
    const isJournalBacked = kind === 'journalBacked';
    const isWholeLog = isJournalBacked && position === 0;
    if (log?.topicId !== key.topicId || log.isJournalBacked !== isJournalBacked || isWholeLog) {
      // A log that is stored only in the journal must begin with an entry for byte 0. If that entry
      // is missing, and an earlier entry was too corrupt to tell which log it belonged to, assume
      // that it was the missing one.
      const isDamaged = isJournalBacked && !isWholeLog && this.#damaged.has(undefined);
      const { name, topic, partition, topicId } = key;
      log = {
        name,
        topic,
        partition,
        topicId,
        neededFrom: Math.min(file, log?.neededFrom ?? file),
        lastFile: file,
        lastAppend: undefined,
        isRewritten: false,
        entries: [],
        gaps: [],
        isJournalBacked,
        isDamaged,
        mayLack: false,
      };
      this.logs.set(key.name, log);
    }
    log.neededFrom = Math.min(log.neededFrom, file);
    log.lastFile = file;
    if (segment !== undefined) log.lastAppend = { segment, end: position + records.length };
    const last = log.entries.at(-1);
    if (
      segment !== undefined &&
      !this.#isTorn &&
      this.#mayBeAffected(key) &&
      (last?.segment !== segment || journalEntryEndPosition(last) < position)
    )
      log.gaps.push({ segment, end: position });
    if (isJournalBacked && position > journalEntryEndPosition(last)) {
      // This entry starts beyond the end of the log's previous entry, so entries are missing. After
      // a power cut (`#isTorn`) that is expected for unsynced entries. Otherwise it is damage.
      log.mayLack = true;
      log.isDamaged ||= !this.#isTorn;
    } else replaceFrom(log.entries, entry);
  }

  /**
   * Handles a corrupt journal entry whose header is still readable. If it held, say, bytes 100 to
   * 200 of a segment, this adds an empty entry at byte 200. Lost records are detected as a gap
   * before an entry, so the loss of a log's last entry would otherwise go unnoticed.
   */
  #handleCorruptEntry({ isTorn, remains }: InvalidJournalRange, file: number): void {
    if (isTorn || remains === undefined) return;
    const { log: key, entry } = remains;
    const { kind, segment = -1 } = entry;
    if (
      kind !== 'append' ||
      segment < 0 ||
      !Number.isSafeInteger(segment) ||
      parsePartitionName(key.name) === undefined
    )
      return;
    const known = this.logs.get(key.name);
    const last = known?.entries.at(-1);
    const isSameLog = (known?.topicId ?? key.topicId) === key.topicId && this.#mayBeAffected(key);
    const isLater =
      last === undefined ||
      (segment - (last.segment ?? 0) || entry.position - journalEntryEndPosition(last)) >= 0;
    if (isSameLog && isLater)
      this.#entry(
        key,
        { ...entry, position: journalEntryEndPosition(entry), records: new Uint8Array(0) },
        file,
      );
  }

  #onInvalidRange({ isTorn, key }: InvalidJournalRange, path: string): void {
    for (const log of this.logs.values()) {
      if (log.neededFrom === Infinity) continue;
      if (key !== undefined && encodeJournalLogKey(log).crc !== key) continue;
      if (isTorn) log.mayLack = true;
      else log.isDamaged = log.isJournalBacked;
    }
    if (isTorn) {
      this.#isTorn = true;
      this.#logger?.warn('ignored incomplete entries in the journal after a power cut', { path });
    } else {
      this.#damaged.add(key);
      this.#logger?.error('the journal is damaged', { path });
    }
  }
}

export const journalEntryEndPosition = (entry: JournalEntry | undefined): number =>
  entry === undefined ? 0 : entry.position + entry.records.length;

/** The offset after the last batch in the log's last journal entry, or 0 if there is none. CRCs are not checked. */
export function journaledLogEndOffset({ entries }: LogFoundInJournal): number {
  const records = entries.at(-1)?.records ?? new Uint8Array(0);
  let end = 0;
  for (let at = 0; at + BATCH_OVERHEAD <= records.length;) {
    end = offsetAfterBatchAt(records, at);
    at += Math.max(BATCH_OVERHEAD, batchSizeAt(records, at));
  }
  return end;
}

function release(log: LogFoundInJournal): void {
  log.entries = [];
  log.gaps = [];
  log.neededFrom = Infinity;
  log.isJournalBacked = log.isDamaged = log.mayLack = false;
}

/**
 * Appends `entry` to a log's journal entries. Any data that earlier entries have at or after its
 * segment and byte position is removed first.
 */
function replaceFrom(entries: JournalEntry[], entry: JournalEntry): void {
  const { segment = 0, position } = entry;
  for (let last = entries.at(-1); last !== undefined; last = entries.at(-1)) {
    const order = (last.segment ?? 0) - segment;
    if (order < 0 || (order === 0 && journalEntryEndPosition(last) <= position)) break;
    entries.pop();
    if (order === 0 && last.position < position)
      entries.push({ ...last, records: last.records.subarray(0, position - last.position) });
  }
  entries.push(entry);
}
