/**
 * The write-ahead journal that all logs of a data directory share. Logs copy their small appends to
 * it, so that a single fsync makes all of them durable. See README.md for details.
 */
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Logger } from '@relevo/base/ports';
import { LogError } from '../files/log-error.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import type { JournalLogKey } from './entries.ts';
import { PerLogJournalEntryTracker } from './per-log-journal-entry-tracker.ts';
import type { JournalEntryTrackerRegistry } from './per-log-journal-entry-tracker.ts';
import type { JournalFile } from './journal-file.ts';
import { JournalFiles } from './journal-files.ts';
import type { LogFoundInJournal, JournalReader, JournalReaderDeps } from './journal-reader.ts';
import {
  writeJournalEntriesToSegments,
  recordsOfJournalEntries,
  replayJournaledLog,
} from './replay.ts';
import { AppendBufferMemoryManager } from './append-buffer-memory-manager.ts';
import { JournalBackedInMemoryFile, JournalBackedMemory } from './journal-backed-in-memory-file.ts';

/**
 * The maximum size of a journal file. It is also the default limit for the total size of
 * journal-backed logs, which are new logs that have no files of their own yet.
 */
export const JOURNAL_BYTES: number = 32 * 2 ** 20;
/** The memory limit for the buffered appends (`WriteBufferedFile`) of all logs together. */
const TAILS_BYTES_MAX = 24 * 2 ** 20;

export interface JournalDeps extends JournalReaderDeps {
  readonly root: string;
  readonly logger: Logger;
}

export class SharedWriteAheadJournal {
  readonly files: JournalFiles;
  readonly journalBackedMemory: JournalBackedMemory;
  readonly writeBuffers: AppendBufferMemoryManager;
  readonly #deps: JournalDeps;
  readonly #accounts: JournalEntryTrackerRegistry = { byName: new Map(), watched: new Set() };
  readonly #found: Map<string, LogFoundInJournal> = new Map();

  /**
   * `bytesMax` limits the size of one journal file, and the total size of the new logs that exist
   * only in the journal. With 0, no log uses the journal.
   */
  constructor(stored: JournalReader, deps: JournalDeps, bytesMax: number = JOURNAL_BYTES) {
    this.#deps = deps;
    this.files = new JournalFiles(stored.files, {
      ...deps,
      fileBytes: Math.min(bytesMax, JOURNAL_BYTES),
      neededFrom: () => this.#neededFrom(),
    });
    this.journalBackedMemory = new JournalBackedMemory(bytesMax, this.files);
    this.writeBuffers = new AppendBufferMemoryManager(Math.min(bytesMax, TAILS_BYTES_MAX));
    for (const log of stored.logs.values()) {
      const { name, topic, partition, topicId } = log;
      this.accountOf({ name, topic, partition, topicId }).adopt(log);
      if (log.neededFrom < Infinity) this.#found.set(name, log);
    }
  }

  /** The logs that had entries in the journal at startup, and have not replayed them yet. */
  get found(): ReadonlyMap<string, LogFoundInJournal> {
    return this.#found;
  }

  /**
   * The topic id of a log that was found only in the journal at start-up, and is not replayed yet.
   * Undefined for any other log.
   */
  journalBackedId(name: string): Uuid | undefined {
    const log = this.#found.get(name);
    return log?.isJournalBacked === true ? log.topicId : undefined;
  }

  accountOf(key: JournalLogKey): PerLogJournalEntryTracker {
    const known = this.#accounts.byName.get(key.name);
    if (known?.log.topicId === key.topicId) return known;
    return new PerLogJournalEntryTracker(key, this.files, this.#accounts);
  }

  /**
   * Returns the `PerLogJournalEntryTracker` of each log that has journal entries which a restart would replay.
   */
  live(): PerLogJournalEntryTracker[] {
    const { byName } = this.#accounts;
    for (const [name, { isLive }] of byName) if (!isLive) byName.delete(name);
    return [...byName.values()];
  }

  get watched(): ReadonlySet<PerLogJournalEntryTracker> {
    return this.#accounts.watched;
  }

  /** Returns the number of the oldest journal file that any log still needs. */
  #neededFrom(): number {
    const { byName } = this.#accounts;
    let oldest = Infinity;
    for (const [name, { isLive, neededFrom }] of byName) {
      if (isLive) oldest = Math.min(oldest, neededFrom);
      else byName.delete(name);
      if (oldest <= this.files.oldestNumber) break;
    }
    return oldest;
  }

  /**
   * At start-up, copies the logs that have no files of their own from the old journal files to a
   * new one, and syncs it. They can then be opened without creating their directories. If this
   * throws a DiskError, the old journal files remain valid.
   */
  rewriteJournalBacked(): void {
    const copies = new Map<LogFoundInJournal, Uint8Array>();
    const files = new Set<JournalFile>();
    let bytes = 0;
    for (const log of this.#found.values()) {
      if (!log.isJournalBacked || log.isDamaged) continue;
      const records = recordsOfJournalEntries(log.entries);
      if (records.length === 0) continue;
      bytes += records.length;
      if (!this.journalBackedMemory.hasRoomFor(bytes)) break;
      files.add(this.accountOf(log).rewrite(records));
      copies.set(log, records);
    }
    for (const file of files) file.syncNowTo(file.sizeBytes);
    for (const [log, records] of copies) {
      this.accountOf(log).rewritten();
      log.entries = [{ kind: 'journalBacked', position: 0, records }];
      log.isRewritten = true;
    }
  }

  /**
   * Returns an in-memory segment file for a log that has no files of its own, and was copied to the
   * new journal file at start-up. Returns undefined for other logs. The caller must call `opened`
   * once the log is open, or close the file if opening fails.
   */
  rewrittenFile(
    account: PerLogJournalEntryTracker,
    path: string,
  ): JournalBackedInMemoryFile | undefined {
    const log = this.#found.get(account.log.name);
    if (log?.isRewritten !== true || log.topicId !== account.log.topicId) return undefined;
    return new JournalBackedInMemoryFile(
      path,
      account,
      this.journalBackedMemory,
      log.entries[0]?.records,
    );
  }

  opened(name: string): void {
    this.#found.delete(name);
  }

  /**
   * Writes the journaled records of a log that is not open to its own files. Throws a DiskError, or
   * a LogError if the log is damaged.
   */
  *replay(name: string): DiskIoSteps<void> {
    const account = this.#accounts.byName.get(name);
    if (account?.unwrittenAppends !== undefined) {
      yield* writeJournalEntriesToSegments(
        { ...account.log, entries: [account.unwrittenAppends] },
        this.#deps,
      );
      account.unwrittenAppends = undefined;
    }
    const log = this.#found.get(name);
    if (log === undefined) return;
    if (log.isDamaged) {
      throw new LogError(
        'corrupt',
        `the log of ${name} is damaged: some of its synced records were only in the journal in ${this.#deps.root}, and ` +
          'are missing there. If there is another in-sync replica, the log is copied ' +
          'again from there',
      );
    }
    // Make sure that the log is no longer opened as one without files. Even a failed replay may
    // create its directory. Records that then went only to the journal would be lost at a restart,
    // which ignores such entries once the directory exists.
    log.isRewritten = false;
    account?.watch();
    yield* replayJournaledLog(log, this.#deps);
    if (this.#found.delete(name)) this.#accounts.byName.get(name)?.releaseLater();
  }

  /**
   * Before a failed log is set aside for inspection, writes the records that are only in memory or
   * in the journal to its segment files. A disk error is only logged, so that the replica can still
   * be rebuilt from the leader.
   */
  *salvage(name: string): DiskIoSteps<void> {
    const account = this.#accounts.byName.get(name);
    if (account === undefined) return;
    const { log, unwrittenAppends: leftOver } = account;
    const entries = leftOver === undefined ? (this.#found.get(name)?.entries ?? []) : [leftOver];
    try {
      yield* writeJournalEntriesToSegments({ ...log, entries }, this.#deps);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const facts = { log: name, why: error.message };
      this.#deps.logger.warn('a log that is set aside may lack its latest records', facts);
    }
  }

  /**
   * Cancels the journal entries of a log that was deleted or set aside, so that replaying the
   * journal cannot recreate the log. Takes effect immediately, and is durable when this resolves.
   * Without `topicId`, it applies to a log of this name with any topic id.
   */
  async drop(name: string, topicId?: Uuid): Promise<void> {
    const account = this.#accounts.byName.get(name);
    if (account === undefined || (topicId ?? account.log.topicId) !== account.log.topicId) return;
    this.#found.delete(name);
    account.unwrittenAppends = undefined;
    await account.release();
  }

  /** Closes the journal, leaving only the files and entries that the next start needs. */
  async close(): Promise<void> {
    await this.files.trim();
    for (const account of this.live()) if (account.neededFrom === Infinity) account.releaseLater();
    await this.files.close();
  }
}
