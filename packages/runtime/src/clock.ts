/** Clock, timers and randomness from Node.js. */
import { randomBytes, randomFillSync } from 'node:crypto';
import type { Clock, Random, TimerHandle, Timers } from '@relevo/base/ports';

/** Maximum delay of `setTimeout`, about 24 days. Longer delays are shortened to it. */
const DELAY_MS_MAX = 2 ** 31 - 1;
/**
 * SDK timers of at least this length are assumed to be timeouts. They fire only after the sockets
 * have been read, so that a response that has already arrived does not time out.
 */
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
    // Round fractional delays up, so that the timer does not fire before the requested time.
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
 * Like `setTimeout`, but reads the sockets before calling `run`. After the event loop was blocked,
 * Node.js runs timers first, so a request would time out although its response has arrived.
 */
export function setTimeoutAfterSocketReads(delayMs: number, run: () => void): TimerHandle {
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
    return delayMs < TIMEOUT_MS_MIN
      ? super.after(delayMs, run)
      : setTimeoutAfterSocketReads(delayMs, run);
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
