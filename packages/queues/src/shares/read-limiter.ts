/** Limits the concurrent log reads of all share partitions, because each read may need memory for a huge batch. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';

const READS_MAX = 3;
/**
 * After a log read that took this long, yield to the event loop before the next one. Reads of
 * recent records are synchronous, and could otherwise delay the broker's heartbeats.
 */
const LONG_READ_MS = 2;

export class ShareReadLimiter {
  readonly #deps: Pick<InjectableIoPorts, 'clock' | 'timers'>;
  readonly #free = new Semaphore(READS_MAX);

  constructor(deps: Pick<InjectableIoPorts, 'clock' | 'timers'>) {
    this.#deps = deps;
  }

  async run(read: () => Promise<void>): Promise<void> {
    const { clock, timers } = this.#deps;
    await this.#free.acquire();
    const startMs = clock.monotonicMs();
    try {
      await read();
    } finally {
      if (clock.monotonicMs() - startMs < LONG_READ_MS) this.#free.release();
      else timers.soon(() => this.#free.release());
    }
  }

  /** Gives up this read's semaphore permit while it waits for `loaded`. Call it only inside `run`. */
  async yieldUntil(loaded: Promise<void>): Promise<void> {
    this.#free.release();
    await loaded;
    await this.#free.acquire();
  }
}
