/**
 * Manages the files of the write-ahead journal. Each broker start begins a new file. Files are
 * deleted oldest first: an entry can mark earlier entries as obsolete, and if it were deleted
 * before them, a restart would replay them.
 */
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, DiskFile, Logger } from '@relevo/base/ports';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { JournalFile } from './journal-file.ts';
import type { StoredJournalFile } from './journal-reader.ts';
import { JournalScrub } from './journal-scrub.ts';
import { OfflineLogJournalCompactor } from './retained-files.ts';
import type { OfflineLogJournalExtent } from './retained-files.ts';

/**
 * The journal refuses appends while its closed files, which await deletion, add up to this many
 * times the size limit of one file.
 */
const FULL_FILES_MAX = 4;
/**
 * The journal refuses appends while this many old files await deletion. A size limit alone is not
 * enough, because each disk error starts a new file, which can leave many small files.
 */
const FILES_MAX = 32;

export interface JournalFilesDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  readonly root: string;
  readonly fileBytes: number;
  /** The number of the oldest file that a log needs. */
  readonly neededFrom: () => number;
}

export class JournalFiles {
  readonly #deps: JournalFilesDeps;
  /**
   * The files that get no more entries, oldest first. A file stays here until its deletion is
   * durable.
   */
  readonly #sealed: StoredJournalFile[];
  readonly #trimming: FsyncGroupCommit = new FsyncGroupCommit(() => this.#trim());
  /** A pending request to shrink the journal files numbered below `below` to the entries of `offline` logs. */
  #toCompact:
    | { readonly offline: readonly OfflineLogJournalExtent[]; readonly below: number }
    | undefined;
  readonly #scrub: JournalScrub;
  #retained: OfflineLogJournalCompactor | undefined;
  /**
   * The total size of the journal files that are no longer written to. Files that are kept only for
   * offline logs do not count.
   */
  #sealedBytes = 0;
  #sealedCount = 0;
  #active: JournalFile | undefined;
  #activeNumber: number;
  #acceptsAppends = false;
  #retiredBelow = 0;

  constructor(found: readonly StoredJournalFile[], deps: JournalFilesDeps) {
    this.#deps = deps;
    this.#scrub = new JournalScrub(deps.disk, deps.crc32c);
    this.#sealed = [...found];
    this.#count();
    this.#activeNumber = (found.at(-1)?.number ?? 0) + 1;
  }

  /** The number of the oldest journal file. All earlier files are durably deleted. */
  get oldestNumber(): number {
    return this.#sealed[0]?.number ?? this.#activeNumber;
  }
  /**
   * Journal files with a number below this one should be deleted soon, because old files have piled
   * up or their deletion was requested. It is 0 if there is no hurry.
   */
  get overdueBelow(): number {
    const isOverdue =
      this.#sealedBytes >= this.#deps.fileBytes || this.#sealedCount >= FILES_MAX / 2;
    return isOverdue || this.oldestNumber < this.#retiredBelow ? this.#activeNumber : 0;
  }
  get hasRoom(): boolean {
    const bytesMax = FULL_FILES_MAX * this.#deps.fileBytes;
    return this.#sealedBytes < bytesMax && this.#sealedCount < FILES_MAX;
  }
  /**
   * Whether all logs may copy appends to the shared journal now, and not only new logs that have no
   * files of their own yet.
   */
  get acceptsAppends(): boolean {
    return this.#acceptsAppends && this.hasRoom;
  }

  /**
   * Lets all logs copy their appends to the journal, not only new logs that have no files of their
   * own yet. Older versions of Relevo cannot read the journal files written after this call.
   */
  allowAppends(): void {
    this.#seal();
    this.#acceptsAppends = true;
  }

  /** Schedules all current journal files for prompt deletion. Returns the number that the next file will get. */
  retire(): number {
    this.#seal();
    return (this.#retiredBelow = this.#activeNumber);
  }

  /**
   * Checks the sizes of all journal files, and the CRCs in the next chunk of the journal. If it
   * finds damage, it schedules all journal files for deletion. That makes the logs write their
   * records from memory to their own files. Do not call it while `trim` is running.
   */
  async check(): Promise<void> {
    const files = [...this.#sealed, this.#active];
    const faulty =
      files.find((file) => file && this.#isTruncatedOrUnreadable(file)) ??
      (await this.#scrub.next(files.filter((file) => file instanceof JournalFile)));
    if (faulty === undefined || faulty.number < this.oldestNumber) return;
    this.#deps.logger.error(
      'a file of the journal is missing, cut or damaged; its logs now write their own files',
      { path: faulty.path },
    );
    this.retire();
  }

  #isTruncatedOrUnreadable(stored: StoredJournalFile): boolean {
    let file: DiskFile | undefined;
    try {
      file = this.#deps.disk.open(stored.path, 'readOnly');
      return file.size() < (stored instanceof JournalFile ? stored.writtenBytes : stored.sizeBytes);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return !error.lacksDescriptors;
    } finally {
      file?.close();
    }
  }

  /** The file for the next entry. Throws a DiskError. */
  active(): JournalFile {
    const { disk, root, crc32c, fileBytes } = this.#deps;
    const active = this.#active;
    // With a size limit of 0, no records go to the journal. A file is still needed for the entries
    // that cancel records journaled before the restart, so that file never counts as full.
    const isFull = fileBytes > 0 && (active?.sizeBytes ?? 0) >= fileBytes;
    if (active !== undefined && active.failure === undefined && !isFull) return active;
    this.#seal();
    const path = `${root}/${this.#acceptsAppends ? 'journal' : 'young-logs'}.${this.#activeNumber}`;
    this.#active = new JournalFile(disk, path, this.#activeNumber, crc32c);
    return this.#active;
  }

  /** Deletes the files that no log needs. Errors are logged. */
  trim(): Promise<void> {
    return this.#trimming.request();
  }

  /**
   * Deletes unneeded journal files like `trim`, and shrinks those that only the `offline` logs
   * still need. `neededFrom` is the number of the oldest file that any other log needs.
   */
  trimAround(offline: readonly OfflineLogJournalExtent[], neededFrom: number): Promise<void> {
    if (neededFrom > this.#activeNumber) this.#seal();
    this.#toCompact = { offline, below: Math.min(neededFrom, this.#activeNumber) };
    return this.trim();
  }

  async close(): Promise<void> {
    await this.trim();
    this.#seal();
    for (const file of this.#sealed) if (file instanceof JournalFile) await file.close();
  }

  #seal(): void {
    if (this.#active === undefined) return;
    this.#active.seal();
    const { path, failure } = this.#active;
    if (failure !== undefined && failure.code !== 'FULL')
      this.#deps.logger.warn('a file of the journal has failed', { path, why: failure.message });
    this.#sealed.push(this.#active);
    this.#count();
    this.#active = undefined;
    this.#activeNumber++;
  }

  async #trim(): Promise<void> {
    const { disk, root, logger, neededFrom } = this.#deps;
    const needed = neededFrom();
    const toCompact = this.#toCompact;
    this.#toCompact = undefined;
    if (needed > this.#activeNumber) this.#seal();
    try {
      for (const file of this.#sealed.filter(({ number }) => number < needed)) {
        if (file instanceof JournalFile) await file.close();
        disk.remove(file.path);
        await disk.syncDirectory(root);
        this.#sealed.shift();
        this.#count();
      }
      if (toCompact !== undefined) await this.#compact(toCompact.offline, toCompact.below);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not delete an old file of the journal', { why: error.message });
    }
  }

  async #compact(offline: readonly OfflineLogJournalExtent[], below: number): Promise<void> {
    const { disk, crc32c } = this.#deps;
    if (this.#retained?.isFor(offline) !== true)
      this.#retained = new OfflineLogJournalCompactor(offline, disk, crc32c);
    const retained = this.#retained;
    for (const file of this.#sealed.filter(({ number }) => number < below)) {
      const { number, path } = file;
      if (number <= retained.compactedTo) continue;
      if (file instanceof JournalFile) await file.close();
      const sizeBytes = await retained.compact(file, file instanceof JournalFile);
      const left = sizeBytes === 0 ? [] : [{ number, path, sizeBytes }];
      this.#sealed.splice(this.#sealed.indexOf(file), 1, ...left);
      this.#count();
    }
  }

  #count(): void {
    const files = this.#sealed.filter(({ number }) => number > (this.#retained?.compactedTo ?? 0));
    this.#sealedBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.#sealedCount = files.length;
  }
}
