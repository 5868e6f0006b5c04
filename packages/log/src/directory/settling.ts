/** Decides when the young logs in the journal get their own files (`young-logs.ts`). */
import type { PartitionLog } from '../partition/partition-log.ts';

/** How many logs get their files per step, and at most after a pause. */
const PER_STEP = 5;
const AT_ONCE = 100;
/** Steps that a new log waits, and one whose files could not be created. */
const FIRST_WAIT = 2;
const RETRY_WAIT = 100;

export class Settling {
  readonly #logOf: (name: string) => PartitionLog | undefined;
  /** Oldest first, with the first step that may create their files. */
  readonly #waiting: Map<string, number> = new Map();
  #steps = 0;
  #allowance: number = AT_ONCE;

  /** `logOf` returns an open log. */
  constructor(logOf: (name: string) => PartitionLog | undefined) {
    this.#logOf = logOf;
  }

  get steps(): number {
    return this.#steps;
  }

  add(name: string): void {
    this.#waiting.set(name, this.#steps + FIRST_WAIT);
  }

  clear(): void {
    this.#waiting.clear();
  }

  /** Starts to create the files of some logs. Returns whether no log is left waiting. */
  step(): boolean {
    this.#steps++;
    this.#allowance = Math.min(AT_ONCE, this.#allowance + PER_STEP);
    for (const [name, from] of this.#waiting) {
      if (from > this.#steps || this.#allowance < 1) return false;
      this.#waiting.delete(name);
      const log = this.#logOf(name);
      if (log?.isInJournal !== true || log.state !== 'online') continue;
      this.#allowance--;
      void this.#settle(name, log);
    }
    return true;
  }

  async #settle(name: string, log: PartitionLog): Promise<void> {
    await log.settle();
    const mustTryAgain = log.isInJournal && log.state === 'online' && this.#logOf(name) === log;
    if (mustTryAgain) this.#waiting.set(name, this.#steps + RETRY_WAIT);
  }
}
