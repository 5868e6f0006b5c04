/**
 * Tracks which changes of a log are not durable yet, and syncs them: changed segments and files,
 * the directory if names changed, and its parent for a new log. They are synced in parallel; an
 * offset counts as synced when all are done.
 *
 * If nothing but small appends is pending, they have copies in the journal, and only that is synced.
 */
import type { Offset } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import type { Semaphore } from '@relevo/base/semaphore';
import { parentOf, syncFileNow } from '../files/checkpoint-file.ts';
import { METADATA_FILE } from '../files/file-names.ts';
import { isDiskError, noRoomFor } from '../files/log-error.ts';
import type { Segment } from './segment.ts';
import type { JournalAccount } from '../journal/journal-account.ts';

export interface DurabilityDeps {
  readonly journal?: JournalAccount | undefined;
  /** See `LogParts.writeTail`. */
  readonly writeTail?: (() => void) | undefined;
  /** Runs after the first sync, before any offset counts as synced. */
  readonly beforeFirst?: (() => Promise<void>) | undefined;
  /** Syncs the data directory, in one call for many logs. */
  readonly syncParent?: (() => Promise<void>) | undefined;
  /** Called when the name of the log's directory is durable. */
  readonly named?: (() => void) | undefined;
  /** Limits how many new logs are synced at once. */
  readonly newLogSlots?: Semaphore | undefined;
}

export class Durability {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segments: Set<Segment> = new Set();
  readonly #files: Set<string> = new Set();
  /** Renamed for deletion. Their files are deleted when the rename is durable. */
  #removed: Segment[] = [];
  #namesChanged = false;
  #parentChanged = false;
  /** The name of the directory and its metadata may not be durable yet. */
  #isNew = false;
  #firstSegmentIsDurable = true;
  #end: Offset;
  /** Everything below is durable when the current run ends. */
  #runEnd: Offset;
  /** Truncated since the last run began. */
  readonly #truncated: Set<Segment> = new Set();
  /** Truncated before the current run, which makes the truncation durable. */
  readonly #truncatedInRun: Set<Segment> = new Set();
  /** The segment with appends that rely on the journal, and the one for which the current run ends that. */
  #journaled: Segment | undefined;
  #flushing: Segment | undefined;
  /** The next run releases the log's entries in the journal. It gets no new ones until then. */
  #mustRelease = false;

  readonly #deps: DurabilityDeps;
  #isFirst = true;

  constructor(disk: Disk, directory: string, end: Offset, deps: DurabilityDeps = {}) {
    this.#disk = disk;
    this.#directory = directory;
    this.#deps = deps;
    this.#end = end;
    this.#runEnd = end;
  }

  /** Everything below this offset is durable. */
  get end(): Offset {
    return this.#end;
  }

  /** The log is new: its next sync waits for a slot. */
  get isJournalBacked(): boolean {
    return this.#isNew;
  }

  /** The next run must sync files of the log. */
  get hasWork(): boolean {
    return (
      this.#segments.size > 0 || this.#files.size > 0 || this.#namesChanged || this.#mustRelease
    );
  }

  /**
   * Nothing may be appended to the segment while its truncation is not durable: a power cut could
   * undo the truncation and mix old sectors with newly appended ones.
   */
  isTruncationPending(segment: Segment): boolean {
    return this.#truncated.has(segment) || this.#truncatedInRun.has(segment);
  }

  /** An entry in the journal is enough to make the next append durable. */
  get mayJournal(): boolean {
    const isSettled = !this.hasWork || isMutated('journal-before-release');
    return !this.#isNew && isSettled && this.#deps.journal?.acceptsAppends === true;
  }

  /** `bytes` are now at the end of the segment. */
  appended(segment: Segment, bytes: Uint8Array, usesJournal: boolean): void {
    const journal = usesJournal ? this.#deps.journal : undefined;
    if (journal?.copy(segment.baseOffset, segment.sizeBytes - bytes.length, bytes) === true)
      this.#journaled = segment;
    else this.#segments.add(segment);
  }

  /** After the next run, the log needs none of the entries that it has in the journal now. */
  flushJournaled(): void {
    if (this.#journaled !== undefined) this.#segments.add(this.#journaled);
  }

  /** After the next run, a start replays no earlier append. Only then may other bytes take its place. */
  releaseJournaled(): void {
    this.#mustRelease ||= this.#deps.journal?.lastAppend !== undefined;
  }

  /** The same at once, blocking. Throws a DiskError, or a LogError (`diskFull`). */
  releaseJournaledNow(): void {
    const { journal } = this.#deps;
    if (journal?.lastAppend === undefined) return;
    this.#deps.writeTail?.();
    for (const segment of [this.#flushing, this.#journaled]) {
      if (segment?.isRemoved === false) segment.file().datasyncNow();
    }
    this.flushJournaled();
    this.#journaled = undefined;
    try {
      journal.releaseNow();
    } catch (error) {
      throw this.#notNoted(error, 'the journal');
    }
  }

  /** A file in the log's directory was replaced. */
  replaced(path: string): void {
    this.#files.add(path);
    this.#namesChanged = true;
  }

  namesChanged(): void {
    this.#namesChanged = true;
  }

  /** The directory and its metadata are new. */
  created(): void {
    this.replaced(`${this.#directory}/${METADATA_FILE}`);
    this.#parentChanged = true;
    this.#isNew = true;
    this.#firstSegmentIsDurable = false;
  }

  /** The directory's content is durable, but not its name. */
  named(): void {
    this.#namesChanged = true;
    this.#parentChanged = true;
    this.#isNew = true;
  }

  /**
   * Must be called before a second segment is created. If only the second one survived a power cut,
   * the log would seem to start there.
   */
  makeFirstSegmentDurable(): void {
    if (this.#firstSegmentIsDurable) return;
    this.#disk.syncDirectoryNow(this.#directory);
    this.#firstSegmentIsDurable = true;
  }

  removed(segment: Segment): void {
    this.#segments.delete(segment);
    this.#removed.push(segment);
    this.#namesChanged = true;
  }

  truncated(segment: Segment, end: Offset): void {
    this.#segments.add(segment);
    this.#truncated.add(segment);
    this.lower(end);
  }

  /** Offsets from `end` on no longer count as durable. */
  lower(end: Offset): void {
    if (end < this.#end) this.#end = end;
    if (end < this.#runEnd) this.#runEnd = end;
  }

  /** The log was emptied and now starts at `start`. Durable on return. */
  restart(start: Offset): void {
    if (this.#isNew) {
      syncFileNow(this.#disk, `${this.#directory}/${METADATA_FILE}`);
      this.#disk.syncDirectoryNow(parentOf(this.#directory));
    }
    this.#disk.syncDirectoryNow(this.#directory);
    if (this.#isNew) this.#deps.named?.();
    this.#isNew = false;
    this.#firstSegmentIsDurable = true;
    this.#end = start;
    this.#runEnd = start;
    this.#truncated.clear();
  }

  /**
   * Makes all changes reported so far durable. `logEnd` is the current end of the log. Rejects with
   * a LogError (`diskFull`) if there was no room for the tail, or for an entry in a file of the
   * data directory; it can then be called again. After any other rejection it is unknown what is on the
   * disk.
   */
  async run(logEnd: Offset): Promise<void> {
    this.#runEnd = logEnd;
    let syncsFiles = this.hasWork;
    if (!syncsFiles && this.#journaled !== undefined && !isMutated('journal-unsynced')) {
      try {
        await this.#deps.journal?.sync();
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        // The segment has the same bytes. A later run must sync it too, if this one finds no room.
        this.flushJournaled();
        syncsFiles = !isMutated('journal-failure-ignored');
      }
    }
    if (syncsFiles) await this.#syncFiles();
    if (this.#isFirst && this.#runEnd > this.#end) {
      await this.#noteFirst();
      this.#isFirst = false;
    }
    if (this.#runEnd > this.#end) this.#end = this.#runEnd;
  }

  async #noteFirst(): Promise<void> {
    try {
      await this.#deps.beforeFirst?.();
    } catch (error) {
      throw this.#notNoted(error, 'the file durable-logs');
    }
  }

  #notNoted(error: unknown, where: string): unknown {
    const what = `an entry for ${this.#directory} in ${where}`;
    return isDiskError(error, 'FULL') ? noRoomFor(what, error) : error;
  }

  async #syncFiles(): Promise<void> {
    const { newLogSlots, journal } = this.#deps;
    if (!isMutated('tail-unwritten-at-sync')) this.#deps.writeTail?.();
    const mustRelease = this.#mustRelease;
    for (const segment of this.#truncated) this.#truncatedInRun.add(segment);
    this.#truncated.clear();
    if (isMutated('journal-released-early') && this.#journaled) await journal?.release();
    await (this.#isNew && newLogSlots !== undefined
      ? newLogSlots.runEagerly(() => this.#work(), 'urgent')
      : this.#work());
    if (mustRelease) {
      await journal?.release().catch((error: unknown) => {
        throw this.#notNoted(error, 'the journal');
      });
      this.#mustRelease = false;
    }
    this.#truncatedInRun.clear();
  }

  async #work(): Promise<void> {
    const journal = this.#journaled && this.#deps.journal;
    journal?.flushBegins();
    this.flushJournaled();
    this.#flushing = this.#journaled;
    this.#journaled = undefined;
    const segments = [...this.#segments];
    const removed = this.#removed;
    const work: Promise<void>[] = [];
    for (const segment of segments) work.push(syncSegment(segment));
    for (const path of this.#files) work.push(this.#syncFile(path));
    if (this.#namesChanged) work.push(this.#syncNames(this.#directory));
    if (this.#parentChanged) {
      work.push(this.#deps.syncParent?.() ?? this.#syncNames(parentOf(this.#directory)));
    }
    this.#segments.clear();
    this.#files.clear();
    this.#removed = [];
    this.#namesChanged = false;
    this.#parentChanged = false;
    const isNew = this.#isNew;
    await (work.length === 1 ? work[0] : Promise.all(work));
    this.#flushing = undefined;
    journal?.flushed();
    if (isNew) {
      this.#isNew = false;
      this.#firstSegmentIsDurable = true;
      this.#deps.named?.();
    }
    for (const segment of segments) {
      if (!this.#segments.has(segment) && segment !== this.#journaled) segment.unpin();
    }
    for (const segment of removed) segment.purge();
  }

  async #syncNames(directory: string): Promise<void> {
    if (!isMutated('directory-unsynced')) await this.#disk.syncDirectory(directory);
  }

  async #syncFile(path: string): Promise<void> {
    try {
      const file = this.#disk.open(path, 'existing');
      try {
        await file.datasync();
      } finally {
        file.close();
      }
    } catch (error) {
      // It was removed in the meantime, so there is nothing to sync.
      if (!isDiskError(error, 'NOT_FOUND')) throw error;
    }
  }
}

/** Async, so that an error while opening the file is a rejection too. */
async function syncSegment(segment: Segment): Promise<void> {
  await segment.file().datasync();
}
