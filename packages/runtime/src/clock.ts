/** Clock, timers and randomness from Node.js. */
import { randomBytes, randomFillSync } from 'node:crypto';
import type { Clock, Random, TimerHandle, Timers } from '@relevo/base/ports';

/** Maximum delay of `setTimeout`, about 24 days. Longer delays are shortened to it. */
const DELAY_MS_MAX = 2 ** 31 - 1;
/** An SDK timer of at least this length counts as a timeout: pending input is read before it fires. */
const TIMEOUT_MS_MIN = 100;

export class SystemClock implements Clock {
  monotonicMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }
}

export class NodeTimers implements Timers {
  #soon: (() => void)[] = [];
  #scheduled = false;

  after(delayMs: number, run: () => void): TimerHandle {
    // Round up: if a timer fires early, its owner has to set another one.
    const timeout = setTimeout(run, Math.min(Math.ceil(delayMs), DELAY_MS_MAX));
    return { cancel: () => clearTimeout(timeout) };
  }

  soon(run: () => void): void {
    this.#soon.push(run);
    this.#schedule();
  }

  /** Schedules a single `setImmediate` that runs all queued callbacks. */
  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => this.#runSoon());
  }

  #runSoon(): void {
    const batch = this.#soon;
    this.#soon = [];
    this.#scheduled = false;
    let next = 0;
    try {
      for (const run of batch) {
        next++;
        run();
      }
    } finally {
      // If a callback throws, the others still run in the next turn.
      if (next < batch.length) {
        this.#soon = [...batch.slice(next), ...this.#soon];
        this.#schedule();
      }
    }
  }
}

/**
 * Like `setTimeout`, but input is read before `run` is called. After a block of the event loop, Node.js fires the
 * timers first, so a timeout would overtake an answer that has arrived long before.
 */
export function timeoutAfterInput(delayMs: number, run: () => void): TimerHandle {
  let immediate: NodeJS.Immediate | undefined;
  const timeout = setTimeout(
    () => (immediate = setImmediate(run)),
    Math.min(Math.ceil(delayMs), DELAY_MS_MAX),
  );
  return {
    cancel: () => {
      clearTimeout(timeout);
      clearImmediate(immediate);
    },
  };
}

/** The timers of the SDK, which shares its event loop with handlers that may block it. */
export class ClientTimers extends NodeTimers {
  override after(delayMs: number, run: () => void): TimerHandle {
    return delayMs < TIMEOUT_MS_MIN ? super.after(delayMs, run) : timeoutAfterInput(delayMs, run);
  }
}

/** Random numbers from the operating system, read 4 KiB at a time. */
export class CryptoRandom implements Random {
  readonly #pool: Buffer = Buffer.alloc(POOL_BYTES);
  #next: number = POOL_BYTES;

  float(): number {
    if (this.#next + FLOAT_BYTES > POOL_BYTES) {
      randomFillSync(this.#pool);
      this.#next = 0;
    }
    const high = this.#pool.readUInt32LE(this.#next) >>> 5;
    const low = this.#pool.readUInt32LE(this.#next + 4) >>> 6;
    this.#next += FLOAT_BYTES;
    return (high * 2 ** 26 + low) / 2 ** 53;
  }

  bytes(length: number): Uint8Array {
    return randomBytes(length);
  }
}

const POOL_BYTES = 4096;
/** A random float takes this many bytes from the pool, and uses 53 of their 64 bits. */
const FLOAT_BYTES = 8;
