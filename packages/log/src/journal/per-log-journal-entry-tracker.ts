/**
 * Tracks one log's entries in the shared write-ahead journal. An entry is *needed* until its
 * records are durable in the log's own files. It is *live* as long as a restart would replay it:
 * until it is released (cancelled by a later entry) or its journal file is deleted.
 */
import { concatBytes } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import { isDiskError } from '../files/log-error.ts';
import { JOURNAL_RELEASE_ENTRY, encodeJournalLogKey } from './entries.ts';
import type { EncodedJournalLogKey, JournalEntry, JournalLogKey } from './entries.ts';
import type { JournalFile } from './journal-file.ts';
import type { JournalFiles } from './journal-files.ts';
import type { JournaledAppendEnd, LogFoundInJournal } from './journal-reader.ts';
import type { JournalEntriesEnd } from './journal-round.ts';

/** The journal's bookkeeping for all logs. A `PerLogJournalEntryTracker` tracks the journal entries of one log. */
export interface JournalEntryTrackerRegistry {
  /** The journal state of each log that has entries to replay after a restart, by partition name. */
  readonly byName: Map<string, PerLogJournalEntryTracker>;
  /** The logs that are checked for idleness every second. An idle log gets its own files synced. */
  readonly watched: Set<PerLogJournalEntryTracker>;
}

export class PerLogJournalEntryTracker {
  readonly log: JournalLogKey;
  /** Roughly how many seconds ago the log last wrote to the journal. */
  idleSteps = 0;
  /**
   * The buffered appends that could not be written when the log was closed. They are replayed when
   * it is opened again.
   */
  unwrittenAppends: JournalEntry | undefined;
  readonly #files: JournalFiles;
  readonly #accounts: JournalEntryTrackerRegistry;
  #key: EncodedJournalLogKey | undefined;
  /** The number of the oldest journal file with records that this log has not synced to its own files yet. */
  #neededFrom = Infinity;
  #neededAfterFlush = Infinity;
  #lastFile = 0;
  #entries = 0;
  #lastAppend: JournaledAppendEnd | undefined;
  /**
   * The journal files that the next `sync` must cover, each with the byte position at which this
   * log's entries end.
   */
  #unsynced: JournalEntriesEnd[] = [];

  constructor(log: JournalLogKey, files: JournalFiles, accounts: JournalEntryTrackerRegistry) {
    this.log = log;
    this.#files = files;
    this.#accounts = accounts;
  }

  /**
   * The number of the oldest journal file with records that are not durable in the log's own files
   * yet; Infinity if there is none.
   */
  get neededFrom(): number {
    return this.#neededFrom;
  }
  get lastFile(): number {
    return this.#lastFile;
  }
  /** Where this log's entries end in each journal file. A `JournalSyncRound` may have synced them already. */
  get unsynced(): readonly JournalEntriesEnd[] {
    return this.#unsynced;
  }
  get acceptsAppends(): boolean {
    return this.#files.acceptsAppends;
  }
  get isLive(): boolean {
    return this.#lastFile >= this.#files.oldestNumber;
  }
  /** The segment and byte position at which the log's last append in the journal ends, if there is one. */
  get lastAppend(): JournaledAppendEnd | undefined {
    return this.isLive ? this.#lastAppend : undefined;
  }

  /** Initialises this log's journal state from the entries found at start-up. */
  adopt({ neededFrom, lastFile, lastAppend }: LogFoundInJournal): void {
    this.#neededFrom = neededFrom;
    this.#lastFile = lastFile;
    this.#lastAppend = lastAppend;
    this.#register();
    this.watch();
  }

  /** Adds this log to those that are checked for idleness every second. An idle log's own files get synced. */
  watch(): void {
    this.#accounts.watched.add(this);
  }

  /** Stops checking every second whether this log is idle, until it writes to the journal again. */
  unwatch(): void {
    this.#accounts.watched.delete(this);
    this.#key = undefined;
  }

  /**
   * Copies all records of a log that has no files of its own to the current journal file. The
   * caller must sync the returned file, and then call `rewritten()`. Throws a DiskError.
   */
  rewrite(records: Uint8Array): JournalFile {
    return this.#add({ kind: 'journalBacked', position: 0, records }, false);
  }

  rewritten(): void {
    this.flushBegins();
    this.#neededFrom = this.#lastFile;
    this.unwatch();
  }

  /**
   * Appends records to a new log that exists only in the journal; `before` is its content so far.
   * If the journal has rolled to a new file, writes `before` again too, because a power cut could
   * still destroy the end of the previous file. Throws a DiskError.
   */
  write(before: Uint8Array, records: Uint8Array): void {
    if (this.#files.active().number === this.#lastFile)
      this.#add({ kind: 'journalBacked', position: before.length, records });
    else this.#add({ kind: 'journalBacked', position: 0, records: concatBytes([before, records]) });
  }

  /**
   * Copies an append to the journal. Returns false if that fails: then the segment itself must be
   * synced.
   */
  copy(segment: Offset, position: number, records: Uint8Array): boolean {
    try {
      this.#add({ kind: 'append', segment, position, records });
      return true;
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
  }

  /**
   * Syncs the journal entries that this log has added since the last `sync`. Rejects with a
   * DiskError.
   */
  sync(): Promise<unknown> {
    return Promise.all(this.#unsynced.splice(0).map(({ file, end }) => file.syncTo(end)));
  }

  syncNow(): void {
    for (const { file, end } of this.#unsynced.splice(0)) file.syncNowTo(end);
  }

  /**
   * Call it when a sync of the log's own files begins. That sync covers all journal entries so far.
   */
  flushBegins(): void {
    this.#neededAfterFlush = Infinity;
    this.#unsynced = [];
  }

  flushed(): void {
    this.#neededFrom = this.#neededAfterFlush;
  }

  /**
   * Cancels all journal entries of the log so far, so that they are never replayed. Durable when
   * this resolves; rejects with a DiskError. With `retries`, an I/O error is retried once, in the
   * next journal file.
   */
  async release(retries = true): Promise<void> {
    const entries = this.#entries;
    const attempt = async (): Promise<void> => {
      const file = this.#appendRelease();
      await file?.syncTo(file.sizeBytes);
    };
    await attempt().catch((error: unknown) => {
      if (!retries || entries !== this.#entries || !isDiskError(error, 'IO')) throw error;
      return attempt();
    });
    if (entries === this.#entries) this.#lastFile = 0;
  }

  /** Durably cancels the log's journal entries, like `release`, but blocks until that is done. */
  releaseNow(): void {
    const file = this.#appendRelease();
    file?.syncNowTo(file.sizeBytes);
    this.#lastFile = 0;
  }

  /**
   * Marks the log's journal entries as obsolete, in the background. Disk errors are ignored, so use
   * it only if replaying those entries after a restart would do no harm.
   */
  releaseLater(): void {
    this.release(false).catch((error: unknown) => {
      if (!(error instanceof DiskError)) throw error;
    });
  }

  #appendRelease(): JournalFile | undefined {
    this.flushBegins();
    this.flushed();
    if (!this.isLive) return undefined;
    const file = this.#files.active();
    file.append((this.#key ??= encodeJournalLogKey(this.log)), JOURNAL_RELEASE_ENTRY);
    return file;
  }

  #register(): void {
    const { byName } = this.#accounts;
    const before = byName.get(this.log.name);
    if (before !== this) before?.unwatch();
    byName.set(this.log.name, this);
  }

  #add(entry: JournalEntry, writesNow: boolean = entry.kind === 'journalBacked'): JournalFile {
    const file = this.#files.active();
    if (this.#lastFile !== file.number) this.#register();
    this.watch();
    // Record that this journal file has an entry of the log before writing it, because even a
    // failed write may leave the entry in the file.
    this.#lastFile = file.number;
    this.#entries++;
    const { segment, position, records } = entry;
    this.#lastAppend =
      segment === undefined ? undefined : { segment, end: position + records.length };
    file.append((this.#key ??= encodeJournalLogKey(this.log)), entry);
    if (writesNow) file.write();
    this.idleSteps = 0;
    this.#neededFrom = Math.min(this.#neededFrom, file.number);
    this.#neededAfterFlush = Math.min(this.#neededAfterFlush, file.number);
    const last = this.#unsynced.at(-1);
    if (last?.file === file) last.end = file.sizeBytes;
    else this.#unsynced.push({ file, end: file.sizeBytes });
    return file;
  }
}
