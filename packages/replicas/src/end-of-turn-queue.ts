import type { Timers } from '@relevo/base/ports';

/**
 * Defers work to the end of the current event-loop turn, so that messages that arrive together are
 * answered, pushed and synced together. A task that is requested several times runs once.
 */
export class EndOfTurnQueue {
  readonly #timers: Timers;
  #tasks = new Set<() => void>();
  #scheduled = false;
  #closed = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /**
   * Runs `task` at the end of this turn. Tasks run in the order in which they were first requested.
   */
  defer(task: () => void): void {
    this.#tasks.add(task);
    if (this.#scheduled || this.#closed) return;
    this.#scheduled = true;
    this.#timers.soon(this.#run);
  }

  close(): void {
    this.#closed = true;
    this.#tasks.clear();
  }

  readonly #run = (): void => {
    const tasks = this.#tasks;
    this.#tasks = new Set();
    this.#scheduled = false;
    for (const task of tasks) if (!this.#closed) task();
  };
}
