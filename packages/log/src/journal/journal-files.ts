/**
 * The files of the write-ahead journal. Each broker start begins a new one. They are deleted oldest
 * first, so that a cancelled entry never outlives the entry that cancels it. `RetainedFiles`
 * shrinks the files that cannot be deleted because offline logs still need them.
 */
import { isMutated } from '@relevo/base/mutations';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, Logger } from '@relevo/base/ports';
import { GroupCommit } from '../files/group-commit.ts';
import { JournalFile } from './journal-file.ts';
import type { StoredFile } from './journal-reader.ts';
import { RetainedFiles } from './retained-files.ts';
import type { OfflineLog } from './retained-files.ts';

/**
 * The journal accepts no more appends while its sealed files have the size of this many full ones.
 */
const FULL_FILES_MAX = 4;
/**
 * The journal accepts no more appends while it has this many sealed files, of any size. Each failed
 * write or sync leaves one.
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
  readonly #sealed: StoredFile[];
  readonly #trimming: GroupCommit = new GroupCommit(() => this.#trim());
  /**
   * Asks the next trim to rewrite the files numbered below `below`, keeping only what the `offline`
   * logs need.
   */
  #toCompact: { readonly offline: readonly OfflineLog[]; readonly below: number } | undefined;
  #retained: RetainedFiles | undefined;
  /** The size of the sealed files, without those that are retained for offline logs. */
  #sealedBytes = 0;
  #sealedCount = 0;
  #active: JournalFile | undefined;
  #activeNumber: number;
  #acceptsAppends = false;

  constructor(found: readonly StoredFile[], deps: JournalFilesDeps) {
    this.#deps = deps;
    this.#sealed = [...found];
    this.#count();
    this.#activeNumber = (found.at(-1)?.number ?? 0) + 1;
  }

  /** The number of the oldest journal file. All earlier files are durably deleted. */
  get oldestNumber(): number {
    return this.#sealed[0]?.number ?? this.#activeNumber;
  }
  /**
   * Journal files with a lower number should be deleted now, because too much has piled up. It is 0
   * if there is no hurry.
   */
  get overdueBelow(): number {
    const isOverdue =
      this.#sealedBytes >= this.#deps.fileBytes || this.#sealedCount >= FILES_MAX / 2;
    return isOverdue ? this.#activeNumber : 0;
  }
  get hasRoom(): boolean {
    const bytesMax = FULL_FILES_MAX * this.#deps.fileBytes;
    return this.#sealedBytes < bytesMax && this.#sealedCount < FILES_MAX;
  }
  /** Whether logs with files of their own may copy an append to the journal. */
  get acceptsAppends(): boolean {
    return this.#acceptsAppends && this.hasRoom;
  }

  /**
   * Lets logs with files of their own copy appends to the journal. Older versions of Relevo cannot
   * read the journal files that are written from now on.
   */
  allowAppends(): void {
    this.#seal();
    this.#acceptsAppends = true;
  }

  /** The file for the next entry. Throws a DiskError. */
  active(): JournalFile {
    const { disk, root, crc32c, fileBytes } = this.#deps;
    const active = this.#active;
    // With a size limit of 0 the journal is off, and a file is never full: it still gets the
    // releases that cancel entries from an earlier start.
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
   * Deletes unneeded files like `trim`, and shrinks the files that only the `offline` logs need.
   * The other logs need the files from number `neededFrom` on.
   */
  trimAround(offline: readonly OfflineLog[], neededFrom: number): Promise<void> {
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
    const needed = neededFrom() + (isMutated('journal-file-deleted-early') ? 1 : 0);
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

  async #compact(offline: readonly OfflineLog[], below: number): Promise<void> {
    const { disk, crc32c } = this.#deps;
    if (this.#retained?.isFor(offline) !== true)
      this.#retained = new RetainedFiles(offline, disk, crc32c);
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
