/**
 * The write-ahead journal of a data directory: one sync of it makes the small appends of all logs
 * durable. README.md explains its rules. This class knows which logs have entries.
 */
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Logger } from '@relevo/base/ports';
import { LogError } from '../files/log-error.ts';
import type { Steps } from '../files/steps.ts';
import type { LogKey } from './entries.ts';
import { JournalAccount } from './journal-account.ts';
import { JournalFiles } from './journal-files.ts';
import type { FoundLog, JournalReader, ReaderDeps } from './journal-reader.ts';
import { completeSegments, replay } from './replay.ts';
import { Tails } from './tails.ts';
import { JournalBackedMemory } from './journal-backed-file.ts';

/**
 * The maximum size of a journal file. It is also the default limit for the total size of
 * journal-backed logs, which are new logs that have no files of their own yet.
 */
export const JOURNAL_BYTES: number = 32 * 2 ** 20;
/** The memory limit for the buffered appends (`TailedFile`) of all logs together. */
const TAILS_BYTES_MAX = 24 * 2 ** 20;

export interface JournalDeps extends ReaderDeps {
  readonly root: string;
  readonly logger: Logger;
}

export class Journal {
  readonly files: JournalFiles;
  readonly journalBackedMemory: JournalBackedMemory;
  readonly tails: Tails;
  readonly #deps: JournalDeps;
  readonly #accounts: Map<string, JournalAccount> = new Map();
  readonly #found: Map<string, FoundLog> = new Map();

  /**
   * `bytesMax` limits the size of one journal file, and the total size of the new logs that exist
   * only in the journal. With 0, no log uses the journal.
   */
  constructor(stored: JournalReader, deps: JournalDeps, bytesMax: number = JOURNAL_BYTES) {
    this.#deps = deps;
    this.files = new JournalFiles(stored.files, {
      ...deps,
      fileBytes: Math.min(bytesMax, JOURNAL_BYTES),
      neededFrom: () => this.live().reduce((min, each) => Math.min(min, each.neededFrom), Infinity),
    });
    this.journalBackedMemory = new JournalBackedMemory(bytesMax, this.files);
    this.tails = new Tails(Math.min(bytesMax, TAILS_BYTES_MAX));
    for (const log of stored.logs.values()) {
      const { name, topic, partition, topicId } = log;
      this.accountOf({ name, topic, partition, topicId }).adopt(log);
      if (log.neededFrom < Infinity) this.#found.set(name, log);
    }
  }

  /** The logs that had entries in the journal at startup, and have not replayed them yet. */
  get found(): ReadonlyMap<string, FoundLog> {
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

  accountOf(key: LogKey): JournalAccount {
    const known = this.#accounts.get(key.name);
    if (known?.log.topicId === key.topicId) return known;
    return new JournalAccount(key, this.files, this.#accounts);
  }

  /**
   * Returns the `JournalAccount` of each log that has journal entries which a restart would replay.
   */
  live(): JournalAccount[] {
    for (const [name, { isLive }] of this.#accounts) if (!isLive) this.#accounts.delete(name);
    return [...this.#accounts.values()];
  }

  /**
   * Writes the journaled records of a log that is not open to its own files. Throws a DiskError, or
   * a LogError if the log is damaged.
   */
  *replay(name: string): Steps<void> {
    const account = this.#accounts.get(name);
    if (account?.leftOver !== undefined) {
      yield* completeSegments({ ...account.log, entries: [account.leftOver] }, this.#deps);
      account.leftOver = undefined;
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
    yield* replay(log, this.#deps);
    if (this.#found.delete(name)) this.#accounts.get(name)?.releaseLater();
  }

  /**
   * Writes a failed or damaged log's buffered or journaled appends to its segments, before its
   * directory is set aside. A disk error is only logged, so that it does not keep the partition
   * from being replicated again.
   */
  *salvage(name: string): Steps<void> {
    const account = this.#accounts.get(name);
    if (account === undefined) return;
    const { log, leftOver } = account;
    const entries = leftOver === undefined ? (this.#found.get(name)?.entries ?? []) : [leftOver];
    try {
      yield* completeSegments({ ...log, entries }, this.#deps);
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
    const account = this.#accounts.get(name);
    if (account === undefined || (topicId ?? account.log.topicId) !== account.log.topicId) return;
    this.#found.delete(name);
    account.leftOver = undefined;
    await account.release();
  }

  /** Closes the journal, leaving only the files and entries that the next start needs. */
  async close(): Promise<void> {
    await this.files.trim();
    for (const account of this.live()) if (account.neededFrom === Infinity) account.releaseLater();
    await this.files.close();
  }
}
