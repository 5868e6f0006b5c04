/**
 * Tracks which changes of a log are not durable yet, and syncs them: changed segments and files,
 * the directory if names changed, and its parent for a new log. They are synced in parallel; an
 * offset counts as synced when all are done.
 *
 * Small appends are also copied to the broker's shared write-ahead journal. If they are the only
 * pending changes, only the journal is synced, usually in a `JournalSyncRound` together with other logs.
 */
import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import type { Semaphore } from '@relevo/base/semaphore';
import { parentDirectoryOf, syncFileNow } from '../files/checkpoint-file.ts';
import { PARTITION_METADATA_FILE } from '../files/file-names.ts';
import {
  isDiskError,
  diskFullError,
  isOutOfFileDescriptors,
  noDescriptorsError,
} from '../files/log-error.ts';
import type { Segment } from './segment.ts';
import type { PerLogJournalEntryTracker } from '../journal/per-log-journal-entry-tracker.ts';
import type { JournalSyncRound } from '../journal/journal-round.ts';
import { retryOnDescriptorShortage } from '../files/descriptor-reserve.ts';

export interface LogFsyncTrackerDeps {
  readonly journal?: PerLogJournalEntryTracker | undefined;
  /**
   * Writes the appends that are buffered in memory to the active segment; see `LogSharedState.writeBuffered`.
   */
  readonly writeBuffered?: (() => void) | undefined;
  /**
   * Records on disk that this log has records, so that its loss would be noticed. It is called
   * after the log's first sync, before those records count as durable.
   */
  readonly beforeFirst?: (() => Promise<void>) | undefined;
  /** Syncs the log directory's parent. Concurrent calls from different logs share one fsync. */
  readonly syncParent?: (() => Promise<void>) | undefined;
  /**
   * Called when the log's directory has been synced into its parent, and so survives a power cut.
   */
  readonly named?: (() => void) | undefined;
  /** Limits how many new logs are synced at once. */
  readonly newLogSlots?: Semaphore | undefined;
}

/** The empty list of unsynced changes. All logs share it to save memory, because most have no such changes. */
const NONE: readonly never[] = [];

const including = <Item>(items: readonly Item[], item: Item): readonly Item[] =>
  items.includes(item) ? items : [...items, item];

export class LogFsyncTracker {
  readonly #disk: Disk;
  readonly #directory: string;
  #segments: readonly Segment[] = NONE;
  #files: readonly string[] = NONE;
  /**
   * Segments that were renamed for deletion. Their files are deleted when the rename is durable.
   */
  #removed: Segment[] = [];
  #namesChanged = false;
  #parentChanged = false;
  /** True while the new log's directory entry and `partition.metadata` may not be durable yet. */
  #isNew = false;
  #firstSegmentIsDurable = true;
  #end: Offset;
  /** Everything below this offset will be durable when the sync in progress has finished. */
  #runEnd: Offset;
  /** Everything below this offset will be durable when the log's `JournalSyncRound` has finished. */
  #roundEnd: Offset;
  /** Segments that were truncated since the last `run` began. */
  #truncated: readonly Segment[] = NONE;
  /** The truncated segments that are being synced right now. */
  #truncatedInRun: readonly Segment[] = NONE;
  /**
   * The segment whose latest appends are synced through the shared journal, and not in its own
   * file. While its own file is being synced, the segment is held in `#flushing` instead.
   */
  #journaled: Segment | undefined;
  #flushing: Segment | undefined;
  /** Whether the next sync must mark the log's journal entries as obsolete. */
  #mustRelease = false;

  readonly #deps: LogFsyncTrackerDeps;
  #isFirst = true;

  constructor(disk: Disk, directory: string, end: Offset, deps: LogFsyncTrackerDeps = {}) {
    this.#disk = disk;
    this.#directory = directory;
    this.#deps = deps;
    this.#end = end;
    this.#runEnd = end;
    this.#roundEnd = end;
  }

  /** Everything below this offset is durable. */
  get end(): Offset {
    return this.#end;
  }

  /** Whether the log's directory was just created and has not been synced yet. */
  get isNew(): boolean {
    return this.#isNew;
  }

  /** Whether the next `run` must sync the log's own files, and not only the journal. */
  get needsFileSync(): boolean {
    return (
      this.#segments.length > 0 || this.#files.length > 0 || this.#namesChanged || this.#mustRelease
    );
  }

  /** Whether the log's own files durably hold all its changes, so that they may be closed. */
  get isSettled(): boolean {
    const needsJournal = this.#journaled !== undefined || this.#flushing !== undefined;
    return !this.needsFileSync && !this.#isNew && !needsJournal && this.#runEnd <= this.#end;
  }

  /**
   * Whether the segment has a truncation that is not durable yet. Nothing may be appended to it
   * then: a power cut could undo the truncation and mix old sectors with newly appended ones.
   */
  isTruncationPending(segment: Segment): boolean {
    return this.#truncated.includes(segment) || this.#truncatedInRun.includes(segment);
  }

  /** Whether the next append can be made durable by syncing only the shared journal, and none of the log's files. */
  get mayJournal(): boolean {
    return !this.#isNew && !this.needsFileSync && this.#deps.journal?.acceptsAppends === true;
  }

  /**
   * Records that `bytes` were appended to the segment. With `usesJournal` they are copied to the
   * journal; otherwise, or if that fails, the next `run` syncs the segment.
   */
  appended(segment: Segment, bytes: Uint8Array, usesJournal: boolean): void {
    const journal = usesJournal ? this.#deps.journal : undefined;
    if (journal?.copy(segment.baseOffset, segment.sizeBytes - bytes.length, bytes) === true)
      this.#journaled = segment;
    else this.#segments = including(this.#segments, segment);
  }

  /**
   * Makes the next sync include the segment file whose latest appends are durable only in the
   * shared journal. After that, the log no longer needs its current journal entries.
   */
  flushJournaled(): void {
    if (this.#journaled !== undefined) this.#segments = including(this.#segments, this.#journaled);
  }

  /**
   * Makes the next sync mark the log's journal entries as obsolete. Wait for that sync before
   * rewriting a segment, or crash recovery could replay the old entries into the new file.
   */
  releaseJournaled(): void {
    this.#mustRelease ||= this.#deps.journal?.lastAppend !== undefined;
  }

  /**
   * Syncs the segments whose appends are durable only in the shared journal, then marks the log's
   * journal entries as obsolete. Blocks until done. Throws a DiskError, or a LogError (`diskFull`).
   */
  releaseJournaledNow(): void {
    const { journal } = this.#deps;
    if (journal?.lastAppend === undefined) return;
    this.#deps.writeBuffered?.();
    for (const segment of [this.#flushing, this.#journaled]) {
      if (segment?.isRemoved === false) segment.file().datasyncNow();
    }
    this.flushJournaled();
    this.#journaled = undefined;
    try {
      journal.releaseNow();
    } catch (error) {
      throw this.#entryWriteError(error, 'the journal');
    }
  }

  /** Records that a file in the log's directory was replaced, so that the next `run` syncs it. */
  replaced(path: string): void {
    this.#files = including(this.#files, path);
    this.#namesChanged = true;
  }

  namesChanged(): void {
    this.#namesChanged = true;
  }

  /** Records that the log's directory and its metadata file were created and must be synced. */
  created(): void {
    this.replaced(`${this.#directory}/${PARTITION_METADATA_FILE}`);
    this.#parentChanged = true;
    this.#isNew = true;
    this.#firstSegmentIsDurable = false;
  }

  /**
   * Records that the log's directory was renamed into place. Its content is durable, but its new
   * name must still be synced.
   */
  named(): void {
    this.#namesChanged = true;
    this.#parentChanged = true;
    this.#isNew = true;
  }

  /**
   * Makes the name of the first segment durable, blocking. Call it before a second segment is
   * created. If only the second one survived a power cut, the log would seem to start there.
   */
  makeFirstSegmentDurable(): void {
    if (this.#firstSegmentIsDurable) return;
    this.#disk.syncDirectoryNow(this.#directory);
    this.#firstSegmentIsDurable = true;
  }

  removed(segment: Segment): void {
    this.#segments = this.#segments.filter((each) => each !== segment);
    this.#removed.push(segment);
    this.#namesChanged = true;
  }

  truncated(segment: Segment, end: Offset): void {
    this.#segments = including(this.#segments, segment);
    this.#truncated = including(this.#truncated, segment);
    this.lower(end);
  }

  /** Offsets from `end` on no longer count as durable. */
  lower(end: Offset): void {
    if (end < this.#end) this.#end = end;
    if (end < this.#runEnd) this.#runEnd = end;
    if (end < this.#roundEnd) this.#roundEnd = end;
  }

  /** Records that the log was emptied and now starts at `start`. Durable on return. */
  restart(start: Offset): void {
    if (this.#isNew) {
      syncFileNow(this.#disk, `${this.#directory}/${PARTITION_METADATA_FILE}`);
      this.#disk.syncDirectoryNow(parentDirectoryOf(this.#directory));
    }
    this.#disk.syncDirectoryNow(this.#directory);
    if (this.#isNew) this.#deps.named?.();
    this.#isNew = false;
    this.#firstSegmentIsDurable = true;
    this.#end = start;
    this.#runEnd = start;
    this.#roundEnd = start;
    this.#truncated = NONE;
  }

  /** Whether a sync of the journal makes all appends durable, provided that no `run` is in progress. */
  get needsOnlyJournal(): boolean {
    return this.#journaled !== undefined && !this.needsFileSync && !this.#isFirst;
  }

  /** Has `round` sync the log's journal entries. A `run` may begin before the round ends. */
  join(round: JournalSyncRound, logEnd: Offset): void {
    this.#roundEnd = logEnd;
    round.add(this, defined(this.#deps.journal, 'the journal').unsynced);
  }

  roundSynced(): void {
    if (this.#roundEnd > this.#end) this.#end = this.#roundEnd;
  }

  /**
   * Syncs all changes of the log so far. `logEnd` is the current log end offset. If it rejects with
   * the LogError `diskFull` or `noDescriptorsError`, it can be retried. After any other error, the state on disk is
   * unknown.
   */
  async run(logEnd: Offset): Promise<void> {
    this.#runEnd = logEnd;
    let syncsFiles = this.needsFileSync;
    if (!syncsFiles && this.#journaled !== undefined) {
      try {
        await this.#deps.journal?.sync();
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        // Syncing the journal has failed, so sync the segment file instead, which gets the same
        // records.
        this.flushJournaled();
        syncsFiles = true;
      }
    }
    if (syncsFiles) await this.#syncFiles();
    if (this.#isFirst && this.#runEnd > this.#end) {
      await this.#registerInDurableLogs();
      this.#isFirst = false;
    }
    if (this.#runEnd > this.#end) this.#end = this.#runEnd;
  }

  async #registerInDurableLogs(): Promise<void> {
    try {
      await this.#deps.beforeFirst?.();
    } catch (error) {
      throw this.#entryWriteError(error, 'the file durable-logs');
    }
  }

  #entryWriteError(error: unknown, where: string): unknown {
    if (isOutOfFileDescriptors(error)) return noDescriptorsError(error);
    const what = `an entry for ${this.#directory} in ${where}`;
    return isDiskError(error, 'FULL') ? diskFullError(what, error) : error;
  }

  async #syncFiles(): Promise<void> {
    const { newLogSlots, journal } = this.#deps;
    this.#deps.writeBuffered?.();
    const mustRelease = this.#mustRelease;
    this.#truncatedInRun = this.#truncated.reduce(including, this.#truncatedInRun);
    this.#truncated = NONE;
    await (this.#isNew && newLogSlots !== undefined
      ? newLogSlots.runEagerly(() => this.#syncPendingChanges(), 'urgent')
      : this.#syncPendingChanges());
    if (mustRelease) {
      await journal?.release().catch((error: unknown) => {
        throw this.#entryWriteError(error, 'the journal');
      });
      this.#mustRelease = false;
    }
    this.#truncatedInRun = NONE;
  }

  async #syncPendingChanges(): Promise<void> {
    const journal = this.#journaled && this.#deps.journal;
    journal?.flushBegins();
    this.flushJournaled();
    this.#flushing = this.#journaled;
    this.#journaled = undefined;
    const segments = this.#segments;
    const removed = this.#removed;
    const work: Promise<void>[] = [];
    for (const segment of segments)
      work.push(retryOnDescriptorShortage(this.#disk, () => syncSegment(segment)));
    for (const path of this.#files)
      work.push(retryOnDescriptorShortage(this.#disk, () => this.#syncFile(path)));
    if (this.#namesChanged) work.push(this.#disk.syncDirectory(this.#directory));
    if (this.#parentChanged) {
      work.push(
        this.#deps.syncParent?.() ?? this.#disk.syncDirectory(parentDirectoryOf(this.#directory)),
      );
    }
    this.#segments = NONE;
    this.#files = NONE;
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
      if (!this.#segments.includes(segment) && segment !== this.#journaled) segment.unpin();
    }
    for (const segment of removed) segment.purge();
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
      // The file was removed in the meantime, so there is nothing to sync.
      if (!isDiskError(error, 'NOT_FOUND')) throw error;
    }
  }
}

/**
 * Syncs the segment's file. The function is async so that an error while opening the file is a
 * rejection too.
 */
async function syncSegment(segment: Segment): Promise<void> {
  if (!segment.isRemoved) await segment.file().datasync();
}
