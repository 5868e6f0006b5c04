import type { Relevo } from '@relevo/client';
import { pause } from '../../lib/wait.ts';
import { clockMs } from './group-events.ts';

const KEYS = 96;

/** Numbered records by key, at a steady rate, until it is stopped. */
export class GroupLoad {
  readonly #done: Promise<void>;
  #running = true;
  #failed = 0;

  constructor(relevo: Relevo, options: { readonly topic: string; readonly ratePerSecond: number }) {
    this.#done = this.#run(relevo, options.topic, options.ratePerSecond);
  }

  /** Returns how many sends failed. */
  async stop(): Promise<number> {
    this.#running = false;
    await this.#done;
    return this.#failed;
  }

  async #run(relevo: Relevo, topic: string, ratePerSecond: number): Promise<void> {
    const producer = relevo.producer({ lingerMs: 1 });
    const numbers = Array.from({ length: KEYS }, () => 0);
    const startMs = clockMs();
    let sent = 0;
    let pending = 0;
    while (this.#running) {
      const due = Math.floor(((clockMs() - startMs) / 1000) * ratePerSecond);
      for (; sent < due && pending < 10 * ratePerSecond; sent++) {
        const key = sent % KEYS;
        const number = (numbers[key] ?? 0) + 1;
        numbers[key] = number;
        pending++;
        producer
          .send({ topic, key: `k${key}`, value: String(number) })
          .catch(() => this.#failed++)
          .finally(() => pending--);
      }
      await pause(1);
    }
    await producer.close();
  }
}
