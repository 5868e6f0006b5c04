/**
 * Decides when logs sync their journaled records in their own files, so that old files of the
 * write-ahead journal can be deleted.
 */
import { DiskError } from '@relevo/base/ports';
import { runStepsBlocking } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import type { PerLogJournalEntryTracker } from '../journal/per-log-journal-entry-tracker.ts';
import type { LogFoundInJournal } from '../journal/journal-reader.ts';
import { runWithLimitedConcurrency } from './directory-checkpoints.ts';
import type { LogDirectorySharedState } from './directory-parts.ts';

/**
 * New logs are at first stored only in the broker's shared journal. On average, at most this many
 * per second are moved to files of their own, in bursts of up to `AT_ONCE`.
 */
const PER_STEP = 5;
const AT_ONCE = 100;
/**
 * New logs are stored in the broker's shared journal until they get their own files. If many logs
 * are waiting for files but no records are arriving, only this many per second get them.
 */
const PER_IDLE_STEP = 0.25;
const MANY_LOGS = 1_000;
/**
 * For how many seconds a new log stays in the shared journal before its own files may be created.
 * If creating them fails, the next attempt follows after `RETRY_WAIT` seconds.
 */
const FIRST_WAIT = 2;
const RETRY_WAIT = 100;
/**
 * After this many seconds without appends to the shared journal, a log syncs its own files, so that
 * a restart need not replay its journal entries. The caller of `step` may shorten the wait.
 */
const IDLE_WAIT = 30;
/**
 * A log's journal entries are normally replayed when the log is opened. This many seconds after
 * start-up, they are replayed even for unopened logs, so that old journal files can be deleted.
 */
const UNOPENED_WAIT = 300;
/**
 * How many logs sync their journaled records at once. Few, because the syncs that producers wait
 * for use the same disk.
 */
const FLUSHES_AT_A_TIME = 2;

export class JournalCheckpoints {
  readonly #parts: LogDirectorySharedState;
  /**
   * The new logs that have no files of their own yet, oldest first. Maps each log's name to the
   * earliest time at which its files may be created, in seconds since start-up.
   */
  readonly #journalBacked: Map<string, number> = new Map();
  /** Logs that were found in the journal at start-up, and whose replay has failed. */
  readonly #unreplayable: WeakSet<LogFoundInJournal> = new WeakSet();
  #steps = 0;
  #idleWait: number = IDLE_WAIT;
  #allowance: number = AT_ONCE;
  #isFlushing = false;
  #isClosed = false;

  constructor(parts: LogDirectorySharedState) {
    this.#parts = parts;
  }

  journalBackedLogBegan(name: string): void {
    this.#journalBacked.set(name, this.#steps + FIRST_WAIT);
  }

  /**
   * Replays a log's entries from the journal (the shared write-ahead file). If the journal may have
   * lost some entries of this log, that is first recorded durably in the file `failed-logs`.
   */
  *replay(name: string): DiskIoSteps<void> {
    const { journal, failedLogs } = this.#parts;
    const mayLack = journal.found.get(name)?.mayLack === true;
    if (mayLack && failedLogs.isChanged) yield failedLogs.writeStep();
    yield* journal.replay(name);
  }

  /**
   * Synchronously writes the journal entries of logs that are not open to their segment files.
   * Handles up to `max` logs for which `isDue` is true. Logs whose replay has failed before come
   * last.
   */
  replayUnopened(max: number, isDue: (log: LogFoundInJournal) => boolean): void {
    const { journal, opening } = this.#parts;
    let replayed = 0;
    const rank = (log: LogFoundInJournal): number => (this.#unreplayable.has(log) ? 1 : 0);
    for (const log of [...journal.found.values()].filter(isDue).sort((a, b) => rank(a) - rank(b))) {
      if (log.isDamaged || opening.has(log.name)) continue;
      if (replayed++ === max) return;
      try {
        runStepsBlocking(this.replay(log.name));
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        this.#unreplayable.add(log);
      }
    }
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Call it every second. Syncs some logs' own files, and deletes the journal files that become obsolete. */
  step(isSpaceLow: boolean, idleWait: number = IDLE_WAIT): void {
    const { journal } = this.#parts;
    if (this.#isClosed) return;
    this.#steps++;
    this.#idleWait = Math.min(idleWait, IDLE_WAIT);
    const watched = [...journal.watched];
    this.#materializeSome(watched.some(({ idleSteps }) => idleSteps === 0));
    // If many new logs are waiting for their own files, the shared journal may be their only copy
    // on this disk for hours. The usual background check reads such logs from memory, and would
    // miss damage on disk. So verify the journal files themselves.
    const mayWaitLong = this.#journalBacked.size > MANY_LOGS && journal.files.overdueBelow === 0;
    if (mayWaitLong && !this.#isFlushing) void journal.files.check();
    const { overdueBelow } = journal.files;
    const isOverdue = ({ neededFrom }: PerLogJournalEntryTracker): boolean =>
      neededFrom < overdueBelow;
    if (this.#steps > UNOPENED_WAIT) this.replayUnopened(PER_STEP, () => true);
    else if (overdueBelow > 0)
      this.replayUnopened(PER_STEP, (log) => isOverdue(journal.accountOf(log)));
    const idle = watched.filter((account) => this.#shouldFlush(account, isSpaceLow));
    if (this.#isFlushing) return;
    const overdue = overdueBelow > 0 ? journal.live().filter(isOverdue) : [];
    void this.#flush([...new Set([...overdue, ...idle])], overdueBelow > 0 || isSpaceLow);
  }

  /** Returns whether to sync a log's own files now, because the log is idle or disk space is low. */
  #shouldFlush(account: PerLogJournalEntryTracker, isSpaceLow: boolean): boolean {
    const log = this.#parts.logs.get(account.log.name);
    if (!account.isLive || log?.isInJournal === true) {
      account.unwatch();
      return false;
    }
    return (++account.idleSteps >= this.#idleWait || isSpaceLow) && log !== undefined;
  }

  async #flush(due: readonly PerLogJournalEntryTracker[], isUrgent: boolean): Promise<void> {
    const { logs } = this.#parts;
    const flush = async (account: PerLogJournalEntryTracker): Promise<void> => {
      if (this.#isClosed) return;
      await logs.get(account.log.name)?.flush();
      const isIdle = account.idleSteps >= this.#idleWait && account.neededFrom === Infinity;
      if (!isIdle || this.#isClosed) return;
      account.idleSteps = 0;
      account.releaseLater();
    };
    this.#isFlushing = true;
    await runWithLimitedConcurrency(due, flush, undefined, FLUSHES_AT_A_TIME);
    if (!this.#isClosed) await this.#trim(isUrgent);
    this.#isFlushing = false;
  }

  #trim(isUrgent: boolean): Promise<void> {
    const { journal, failedLogs } = this.#parts;
    // Do not rewrite journal files while the list of failed logs has unsaved changes. A rewrite
    // drops half-written entries, which may be the only evidence on disk that a log has lost
    // records.
    if (!isUrgent || failedLogs.isChanged) return journal.files.trim();
    const offline: PerLogJournalEntryTracker[] = [];
    let neededFrom = Infinity;
    for (const account of journal.live()) {
      if (account.neededFrom < Infinity && this.#isOffline(account.log.name)) offline.push(account);
      else neededFrom = Math.min(neededFrom, account.neededFrom);
    }
    if (offline.length === 0) return journal.files.trim();
    return journal.files.trimAround(
      offline.map(({ log, lastFile }) => ({ log, lastFile })),
      neededFrom,
    );
  }

  #isOffline(name: string): boolean {
    const { journal, logs, opening } = this.#parts;
    if (opening.has(name)) return false;
    const found = journal.found.get(name);
    if (found !== undefined) return found.isDamaged || this.#unreplayable.has(found);
    return logs.get(name)?.state !== 'online';
  }

  #materializeSome(isWritten: boolean): void {
    const rate = isWritten || this.#journalBacked.size <= MANY_LOGS ? PER_STEP : PER_IDLE_STEP;
    this.#allowance = Math.min(AT_ONCE, this.#allowance + rate);
    for (const [name, from] of this.#journalBacked) {
      if (this.#allowance < 1) return;
      if (from > this.#steps) continue;
      const log = this.#parts.logs.get(name);
      if (log?.isInJournal === true && log.state === 'online') {
        this.#allowance--;
        this.#journalBacked.set(name, this.#steps + RETRY_WAIT);
        void log.flush();
      } else this.#journalBacked.delete(name);
    }
  }
}
