/** Limits the concurrent reads of all share partitions, because each may hold a batch of the largest size. */
import type { Ports } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';

const READS_MAX = 3;
/** Recent records are read on the event loop. After a read of this length, heartbeats come before the next one. */
const LONG_READ_MS = 2;

export class ReadTurns {
  readonly #deps: Pick<Ports, 'clock' | 'timers'>;
  readonly #free = new Semaphore(READS_MAX);

  constructor(deps: Pick<Ports, 'clock' | 'timers'>) {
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

  /** Call it within `run`. Other reads get the turn until `loaded` resolves. */
  async yieldUntil(loaded: Promise<void>): Promise<void> {
    this.#free.release();
    await loaded;
    await this.#free.acquire();
  }
}
