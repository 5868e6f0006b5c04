/**
 * Limits how many tasks run at once. Others wait in order, but tasks that end something go before
 * tasks that begin something. So with thousands of new partitions, the first ones are ready while
 * the last ones still wait. The limit also keeps disk threads free for others, above all for the
 * quorum's log.
 */
export type Urgency = 'ends' | 'begins';

export class Slots {
  readonly #max: number;
  #taken = 0;
  readonly #waiting: Record<Urgency, Queue> = { ends: new Queue(), begins: new Queue() };

  /** `max`: at least 1. */
  constructor(max: number) {
    this.#max = max;
  }

  /** Starts immediately if a slot is free. */
  run<Result>(urgency: Urgency, work: () => Promise<Result>): Promise<Result> {
    if (this.#taken < this.#max) {
      this.#taken++;
      return this.#work(work);
    }
    return new Promise<Result>((resolve) => {
      this.#waiting[urgency].add(() => resolve(this.#work(work)));
    });
  }

  async #work<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } finally {
      const next = this.#waiting.ends.take() ?? this.#waiting.begins.take();
      if (next === undefined) this.#taken--;
      else next();
    }
  }
}

/** A queue that does not move all items at each step. */
class Queue {
  #waiting: (() => void)[] = [];
  #next = 0;

  add(start: () => void): void {
    this.#waiting.push(start);
  }

  take(): (() => void) | undefined {
    const start = this.#waiting[this.#next++];
    if (this.#next >= this.#waiting.length) {
      this.#waiting = [];
      this.#next = 0;
    }
    return start;
  }
}
