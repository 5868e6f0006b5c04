/**
 * The logs of a data directory whose records are only in the journal (`young-logs.ts`), and when
 * each is materialized: gets files of its own.
 */
import { runNow } from '../files/steps.ts';
import type { Steps } from '../files/steps.ts';
import type { YoungLogs } from '../journal/young-logs.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { YoungHome } from '../segment/log-types.ts';
import type { DirectoryParts } from './directory-parts.ts';

/** How many logs get their files per step, and at most after a pause. */
const PER_STEP = 5;
const AT_ONCE = 100;
/** Steps that a new log waits, and one whose files could not be created. */
const FIRST_WAIT = 2;
const RETRY_WAIT = 100;
/** After this many steps, every log that is still needed should be open. */
const UNOPENED_WAIT = 300;

export class JournalBackedLogs {
  readonly #parts: DirectoryParts;
  /** Oldest first, with the first step that may create their files. */
  readonly #waiting: Map<string, number> = new Map();
  #steps = 0;
  #allowance: number = AT_ONCE;

  constructor(parts: DirectoryParts) {
    this.#parts = parts;
  }

  /** The journal, as this log sees it. */
  homeOf(key: Parameters<YoungLogs['begin']>[0]): YoungHome {
    const { journal } = this.#parts;
    return {
      takes: (bytes) => journal.takes(bytes),
      hasRoomFor: (file, bytes) => journal.hasRoomFor(file, bytes),
      begin: (path) => {
        this.#waiting.set(key.name, this.#steps + FIRST_WAIT);
        return journal.begin(key, path);
      },
      settled: (file) => journal.settled(file),
      gone: (file) => journal.gone(file),
    };
  }

  /** For a log that was in the journal at the start. If entries may be lost, that is recorded durably first. */
  *materializeFound(name: string): Steps<void> {
    const { journal, failedLogs } = this.#parts;
    const mayLack = journal.found.get(name)?.mayLack === true;
    if (mayLack && failedLogs.isChanged) yield failedLogs.writeStep();
    yield* journal.makeDirectory(name);
  }

  materializeUnopened(max: number): void {
    const { journal, opening, names } = this.#parts;
    let made = 0;
    for (const log of journal.found.values()) {
      if (log.isDamaged || opening.has(log.name) || names.isProvisional(log)) continue;
      if (made++ === max) return;
      runNow(this.materializeFound(log.name));
    }
  }

  clear(): void {
    this.#waiting.clear();
  }

  /** Starts to create the files of some logs. */
  step(): void {
    this.#steps++;
    this.#allowance = Math.min(AT_ONCE, this.#allowance + PER_STEP);
    for (const [name, from] of this.#waiting) {
      if (from > this.#steps || this.#allowance < 1) return;
      this.#waiting.delete(name);
      const log = this.#parts.logs.get(name);
      if (log?.isInJournal !== true || log.state !== 'online') continue;
      this.#allowance--;
      void this.#materialize(name, log);
    }
    if (this.#steps > UNOPENED_WAIT) this.materializeUnopened(1);
  }

  async #materialize(name: string, log: PartitionLog): Promise<void> {
    await log.materialize();
    const mustTryAgain =
      log.isInJournal && log.state === 'online' && this.#parts.logs.get(name) === log;
    if (mustTryAgain) this.#waiting.set(name, this.#steps + RETRY_WAIT);
  }
}
