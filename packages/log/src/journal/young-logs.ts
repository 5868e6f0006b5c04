/**
 * The journal of young logs. Creating files for a log takes a directory, two files and four syncs.
 * That is too slow when thousands of logs are created at once and their first records must become
 * durable. So the first records of all new logs go to one file of the data directory,
 * `young-logs.N`, and one sync covers all of them:
 *
 *     young ──(16 KiB, or its turn comes)──> its own directory is created, synced and renamed ──> settled
 *
 * The name of the directory is durable before anything is appended to the log's own file. So if the
 * directory exists, the journal entries are ignored. If not, the journal is the log, and after a
 * restart the directory is created from it before the log is opened. A journal file is deleted when
 * all its logs are settled or deleted, the oldest file first, so that no old entries outlive newer
 * ones of the same log.
 *
 * If durable records are missing here, that is damage, as anywhere else (`known-extent.ts`,
 * `durable-logs.ts`). A damaged entry makes its log corrupt, or all logs if it is unknown which one
 * it belonged to.
 */
import { messageOf } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, Logger } from '@relevo/base/ports';
import { crc32c as crcOf } from '@relevo/record/crc32c';
import { readFile, writeFile } from '../files/checkpoint-file.ts';
import { DirectoryNames } from '../files/directory-names.ts';
import {
  LOG_SUFFIX,
  METADATA_FILE,
  TEMPORARY_SUFFIX,
  offsetFileName,
} from '../files/file-names.ts';
import { JournalFile } from './journal-file.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import { statedTopic } from '../files/partition-directory.ts';
import { encodeMetadata } from '../files/partition-metadata.ts';
import { syncDirectoryStep, syncFileStep } from '../files/steps.ts';
import type { Steps } from '../files/steps.ts';
import { YoungContent, encodeKey, scanEntries } from './young-entries.ts';
import type { YoungKey } from './young-entries.ts';
import { YoungFile } from './young-file.ts';
import type { YoungJournal } from './young-file.ts';

const FILE_NAME = /^young-logs\.([1-9]\d{0,14})$/;
/** Default of `bytesMax`. */
export const YOUNG_BYTES_MAX: number = 32 * 2 ** 20;
/** If the first append is larger, the log gets its own files immediately. */
const FIRST_BYTES_MAX = 64 * 2 ** 10;
/** Above this size a log gets its own files soon. */
export const YOUNG_LOG_BYTES: number = 16 * 2 ** 10;
/** Maximum size of a log until its own files exist. */
const LOG_BYTES_MAX = 2 ** 20;
const JOURNAL_FILE_BYTES = 8 * 2 ** 20;
const NOTHING = new Uint8Array(0);

/** A log in the journal that has no directory. */
export interface FoundYoung extends YoungKey {
  readonly content: YoungContent;
  /** Entries are missing, and not because of a power cut. */
  isDamaged: boolean;
  /** Entries may be missing, because of a power cut or because the disk lost synced data. */
  mayLack: boolean;
  /** Journal files from earlier starts with entries of the log. */
  readonly files: Set<OldFile>;
}

interface OldFile {
  readonly number: number;
  readonly path: string;
  readonly logs: Set<FoundYoung>;
}

export interface YoungLogsDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  readonly names: DirectoryNames;
}

/** The logs that are only in the journal, by name. Read-only, for tools. */
export function readYoungLogs(disk: Disk, root: string): Map<string, FoundYoung> {
  return read(root, { disk, crc32c: crcOf, names: new DirectoryNames(disk, root) }).found;
}

/**
 * The content of each log according to the given journal files, whether it has a directory or not.
 * `files` must be in the order of their numbers.
 */
export function youngContents(files: Iterable<Uint8Array>): ReadonlyMap<string, FoundYoung> {
  const reading = new Reading(crcOf, undefined);
  let number = 0;
  for (const bytes of files) reading.read({ number: ++number, path: '', logs: new Set() }, bytes);
  return reading.found;
}

/** The number of a journal file. Undefined for any other name. */
export function journalNumber(name: string): number | undefined {
  const number = FILE_NAME.exec(name)?.[1];
  return number === undefined ? undefined : Number(number);
}

export class YoungLogs implements YoungJournal {
  readonly #deps: YoungLogsDeps;
  readonly #root: string;
  readonly #bytesMax: number;
  readonly #found: Map<string, FoundYoung>;
  readonly #old: OldFile[];
  /** In order; the last one is written to. `logs`: the young logs with entries in the file. */
  readonly #files: { readonly file: JournalFile; readonly logs: Set<YoungFile> }[] = [];
  readonly #live: Map<YoungFile, { bytes: number }> = new Map();
  #nextNumber: number;
  #bytes = 0;
  #removing = false;

  /** `bytesMax`: maximum size of all young logs together. 0 disables the journal. */
  constructor(root: string, deps: YoungLogsDeps, bytesMax: number = YOUNG_BYTES_MAX) {
    this.#deps = deps;
    this.#root = root;
    this.#bytesMax = bytesMax;
    const { found, files } = read(root, deps, deps.logger);
    this.#found = found;
    this.#old = files;
    this.#nextNumber = (files.at(-1)?.number ?? 0) + 1;
    this.#removeOld();
  }

  // ------------------------------------------------------------------ logs from before the restart

  /** Young logs from before the restart that have no directory yet. */
  get found(): ReadonlyMap<string, FoundYoung> {
    return this.#found;
  }

  has(name: string, topicId: Uuid): boolean {
    return this.#found.get(name)?.topicId === topicId;
  }

  /** Creates the directory of such a log, durably. Throws a LogError if the log is damaged. */
  *makeDirectory(name: string): Steps<void> {
    const found = this.#found.get(name);
    if (found === undefined) return;
    if (found.isDamaged) {
      throw new LogError(
        'corrupt',
        `the log of ${name} is damaged: its records are in the shared journal of new partitions (young-logs.N) in ${this.#root}, but ` +
          'some synced ones are missing there. If there is another in-sync replica, the log is copied ' +
          'again from there',
      );
    }
    yield* this.#makeDirectory(found);
    this.#settleFound(found);
  }

  *#makeDirectory({ topic, partition, topicId, content }: FoundYoung): Steps<void> {
    const { disk, names } = this.#deps;
    const name = names.claim({ topic, partition });
    const directory = `${this.#root}/${name}`;
    if (disk.exists(directory)) return;
    const aside = directory + TEMPORARY_SUFFIX;
    const stated = statedTopic(name, topic);
    const segment = `${aside}/${offsetFileName(0, LOG_SUFFIX)}`;
    disk.removeTree(aside);
    disk.makeDirectory(aside);
    writeFile(disk, `${aside}/${METADATA_FILE}`, encodeMetadata(topicId, stated));
    writeFile(disk, segment, content.bytes());
    yield syncFileStep(disk, `${aside}/${METADATA_FILE}`);
    yield syncFileStep(disk, segment);
    yield syncDirectoryStep(disk, aside);
    disk.rename(aside, directory);
    yield syncDirectoryStep(disk, this.#root);
  }

  /**
   * Removes a log that is not needed any more or was copied again. Takes effect immediately;
   * durable when this resolves.
   */
  async drop(name: string): Promise<void> {
    const found = this.#found.get(name);
    if (found === undefined) return;
    this.#settleFound(found);
    await this.#gone(encodeKey(found));
  }

  #settleFound(found: FoundYoung): void {
    this.#found.delete(found.name);
    for (const file of found.files) file.logs.delete(found);
    this.#forgetLater(encodeKey(found));
  }

  // ------------------------------------------------------------------------------------ young logs

  /** Whether a new log whose first append has this many bytes should go to the journal. */
  takes(bytes: number): boolean {
    return bytes <= FIRST_BYTES_MAX && this.#bytes + bytes <= this.#bytesMax;
  }

  /** Whether a young log may grow by this many bytes. */
  hasRoomFor(file: YoungFile, bytes: number): boolean {
    return file.size() + bytes <= LOG_BYTES_MAX && this.#bytes + bytes <= 2 * this.#bytesMax;
  }

  /** Creates the first segment of a new log in the journal. `path` is its later path. */
  begin(key: YoungKey, path: string): YoungFile {
    const file = new YoungFile(path, key, this);
    this.#live.set(file, { bytes: 0 });
    return file;
  }

  append(file: YoungFile, position: number, records: Uint8Array): JournalFile {
    const { crc32c } = this.#deps;
    const current = this.#current();
    current.file.append({ kind: 'records', key: file.key, position, records }, crc32c);
    current.logs.add(file);
    const live = this.#live.get(file);
    if (live !== undefined) {
      this.#bytes += position + records.length - live.bytes;
      live.bytes = position + records.length;
    }
    return current.file;
  }

  /** The log has its own files, durably. */
  settled(file: YoungFile): void {
    this.#drop(file);
    this.#forgetLater(file.key);
  }

  /** A young log was deleted. Durable when this resolves. */
  async gone(file: YoungFile): Promise<void> {
    this.#drop(file);
    await this.#gone(file.key);
  }

  /**
   * A log with its own files is deleted. Other logs may still need the journal files with its first
   * records, and they must not bring it back. Durable when this resolves.
   */
  async forget(key: Omit<YoungKey, 'name'>): Promise<void> {
    await this.#gone(encodeKey(key));
  }

  #drop(file: YoungFile): void {
    this.#bytes -= this.#live.get(file)?.bytes ?? 0;
    this.#live.delete(file);
    for (const { logs } of this.#files) logs.delete(file);
  }

  /**
   * Else the old entries would hide it if the log's directory was lost. If this fails, nothing is
   * wrong yet.
   */
  #forgetLater(key: Uint8Array): void {
    const isNeeded = ({ logs }: { readonly logs: ReadonlySet<unknown> }): boolean => logs.size > 0;
    if (this.#files.some(isNeeded) || this.#old.some(isNeeded)) {
      this.#gone(key).catch((error: unknown) => {
        if (!(error instanceof DiskError)) throw error;
      });
    }
    this.#removeOld();
  }

  async #gone(key: Uint8Array): Promise<void> {
    // No journal file has entries that could come back.
    if (this.#files.length === 0 && this.#old.length === 0) return;
    const { file } = this.#current();
    file.append({ kind: 'gone', key, position: 0, records: NOTHING }, this.#deps.crc32c);
    await file.sync();
    this.#removeOld();
  }

  #current(): { readonly file: JournalFile; readonly logs: Set<YoungFile> } {
    const last = this.#files.at(-1);
    if (last !== undefined && !last.file.isUsedUp && last.file.sizeBytes < JOURNAL_FILE_BYTES) {
      return last;
    }
    const path = `${this.#root}/young-logs.${this.#nextNumber}`;
    const made = { file: new JournalFile(this.#deps.disk, path), logs: new Set<YoungFile>() };
    this.#nextNumber++;
    this.#files.push(made);
    return made;
  }

  // ------------------------------------------------------------------------ deleting journal files

  #removeOld(): void {
    if (this.#removing) return;
    this.#removing = true;
    this.#removeOldest()
      .catch((error: unknown) => {
        if (!(error instanceof DiskError)) throw error;
        const facts = { directory: this.#root, why: messageOf(error) };
        this.#deps.logger.warn(
          'could not delete an old file of the shared journal of new partitions (young-logs.N)',
          facts,
        );
      })
      .finally(() => {
        this.#removing = false;
      });
  }

  async #removeOldest(): Promise<void> {
    // Wait for other logs that settle in the same turn of the event loop.
    await Promise.resolve();
    const { disk } = this.#deps;
    for (;;) {
      const old = this.#old[0];
      const first = this.#files[0];
      if (old !== undefined) {
        if (old.logs.size > 0) return;
        this.#old.shift();
        disk.remove(old.path);
      } else if (first !== undefined && first.logs.size === 0 && first.file.sizeBytes > 0) {
        this.#files.shift();
        await first.file.close();
        disk.remove(first.file.path);
      } else {
        return;
      }
      await disk.syncDirectory(this.#root);
    }
  }

  /** Closes the files but keeps them on disk. */
  async close(): Promise<void> {
    await Promise.all(this.#files.map(({ file }) => file.close()));
  }
}

// ----------------------------------------------------------------------------- reading the journal

interface Read {
  readonly found: Map<string, FoundYoung>;
  readonly files: OldFile[];
}

function read(root: string, deps: Omit<YoungLogsDeps, 'logger'>, logger?: Logger): Read {
  const { disk, crc32c, names } = deps;
  const files: OldFile[] = disk
    .list(root)
    .flatMap(({ name, directory }) => {
      const number = directory ? undefined : journalNumber(name);
      return number === undefined ? [] : [number];
    })
    .sort((a, b) => a - b)
    .map((number) => ({ number, path: `${root}/young-logs.${number}`, logs: new Set() }));
  const reading = new Reading(crc32c, logger);
  for (const file of files) reading.read(file, bytesOf(disk, file.path, logger));
  const { found } = reading;
  for (const [name, each] of found) {
    if (!disk.exists(`${root}/${names.of(each)}`)) continue;
    found.delete(name);
    for (const file of each.files) file.logs.delete(each);
  }
  return { found, files };
}

/** Undefined if the file cannot be read. */
function bytesOf(disk: Disk, path: string, logger: Logger | undefined): Uint8Array | undefined {
  try {
    return readFile(disk, path) ?? NOTHING;
  } catch (error) {
    if (!(error instanceof DiskError) || isDiskError(error, 'NOT_FOUND')) throw error;
    logger?.error('could not read the shared journal of new partitions (young-logs.N)', {
      path,
      why: error.message,
    });
    return undefined;
  }
}

class Reading {
  readonly found: Map<string, FoundYoung> = new Map();
  readonly #crc32c: Crc32c;
  readonly #logger: Logger | undefined;
  /** A power cut has removed unsynced entries. */
  #isTorn = false;
  /** Any log found from now on may lack entries. */
  #isDamaged = false;

  constructor(crc32c: Crc32c, logger: Logger | undefined) {
    this.#crc32c = crc32c;
    this.#logger = logger;
  }

  read(file: OldFile, bytes: Uint8Array | undefined): void {
    if (bytes === undefined) {
      this.#damaged(undefined, file.path);
      return;
    }
    scanEntries(bytes, this.#crc32c, {
      entry: (key, { kind, position, records }) => {
        if (kind === 'gone') this.#gone(key);
        else this.#addRecords(this.#of(key, file), position, records);
      },
      bad: ({ isTorn, key }) => {
        if (isTorn) this.#torn(key, file.path);
        else this.#damaged(key, file.path);
      },
    });
  }

  #of(key: YoungKey, file: OldFile): FoundYoung {
    let log = this.found.get(key.name);
    if (log?.topicId !== key.topicId) {
      if (log !== undefined) this.#gone(log);
      const content = new YoungContent();
      log = { ...key, content, isDamaged: this.#isDamaged, mayLack: false, files: new Set() };
      this.found.set(key.name, log);
    }
    log.files.add(file);
    file.logs.add(log);
    return log;
  }

  #addRecords(log: FoundYoung, position: number, records: Uint8Array): void {
    // If a power cut caused the gap, the entries after it were not synced either.
    if (log.content.add(position, records)) return;
    log.mayLack = true;
    if (!this.#isTorn) log.isDamaged = true;
  }

  #gone({ name, topicId }: YoungKey): void {
    const log = this.found.get(name);
    if (log === undefined || log.topicId !== topicId) return;
    this.found.delete(name);
    for (const file of log.files) file.logs.delete(log);
  }

  #torn(key: number | undefined, path: string): void {
    for (const log of this.found.values()) {
      if (key === undefined || crcOf(encodeKey(log)) === key) log.mayLack = true;
    }
    this.#logger?.warn(
      'ignored incomplete entries in the shared journal of new partitions (young-logs.N) after a power cut',
      {
        path,
      },
    );
    this.#isTorn = true;
  }

  #damaged(key: number | undefined, path: string): void {
    this.#logger?.error('the shared journal of new partitions (young-logs.N) is damaged', { path });
    for (const log of this.found.values()) {
      if (key === undefined || crcOf(encodeKey(log)) === key) log.isDamaged = true;
    }
    // If the log is known and this was its first entry, `durable-logs` shows that the log is
    // missing.
    if (key === undefined) this.#isDamaged = true;
  }
}
