import { Fifo } from './fifo.ts';

/** A waiting `urgent` task gets a slot before all `normal` ones. */
export type SemaphorePriority = 'urgent' | 'normal';

/** Limits how many tasks run at once. Tasks of the same priority start in the order of their calls. */
export class Semaphore {
  #free: number;
  readonly #waiting = { urgent: new Fifo<() => void>(), normal: new Fifo<() => void>() };

  constructor(count: number) {
    this.#free = count;
  }

  /** Takes a free slot and returns undefined, or returns a promise that resolves when the caller has one. Call `release` afterwards. */
  reserve(priority: SemaphorePriority = 'normal'): Promise<void> | undefined {
    if (this.#free <= 0) return new Promise((resume) => this.#waiting[priority].push(resume));
    this.#free--;
    return undefined;
  }

  /** Resolves when the caller has a slot. Call `release` afterwards. */
  async acquire(): Promise<void> {
    const turn = this.reserve();
    if (turn !== undefined) await turn;
  }

  /** Holds a slot while `work` runs. `work` never starts before this call returns. */
  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    await this.acquire();
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  /** Holds a slot while `work` runs. If a slot is free, `work` starts before this call returns. */
  async runEagerly<Result>(
    work: () => Result | PromiseLike<Result>,
    priority?: SemaphorePriority,
  ): Promise<Result> {
    const turn = this.reserve(priority);
    if (turn !== undefined) await turn;
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  /** Gives a slot back, to the next waiting caller if there is one. */
  release(): void {
    const next = this.#waiting.urgent.shift() ?? this.#waiting.normal.shift();
    if (next === undefined) this.#free++;
    else next();
  }
}
