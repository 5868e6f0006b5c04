/**
 * Back-pressure for large HTTP produce requests. Pausing one connection would not slow an HTTP
 * client, which just opens another. So all large requests wait in one queue before their bodies are
 * read from the sockets. That queue stops while the broker is throttling high-volume producers.
 */
import { ApiError } from '@relevo/base/errors';
import { FairQueue } from '@relevo/base/fair-queue';
import type { Timers } from '@relevo/base/ports';
import { eventLoopClientUserName } from '@relevo/base/event-loop-usage-tracker';
import type { EventLoopClient } from '@relevo/base/event-loop-usage-tracker';
import type { BackpressureWriteGroup } from '@relevo/services/core/producer-backpressure';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';

/** How many large bodies are read at once. A slow upload stops counting after `READING_MAX_MS`. */
const READING_MAX = 4;
const READING_MAX_MS = 10;
/** No further large produce request is read while unanswered ones add up to this many bytes. */
const UNANSWERED_BYTES_MAX = 8 * 1024 * 1024;
/** After this time, a write no longer counts as in flight, so that a leaderless partition cannot block others. */
const COUNTED_MAX_MS = 2_000;
const WAIT_MAX_MS = 30_000;

export class LargeProduceRequestLimiter {
  readonly #timers: Timers;
  readonly #pool: BackpressureWriteGroup;
  readonly #waiting = new FairQueue<() => void>();
  #reading = 0;
  #unansweredBytes = 0;

  constructor({
    timers,
    produces,
  }: {
    timers: Timers;
    produces: Pick<ProduceRequestHandler, 'pool'>;
  }) {
    this.#timers = timers;
    this.#pool = produces.pool(() => this.#admit());
  }

  /** Waits until a large request body may be read. Resolves to a function to call once it has been read. */
  awaitTurn(client: EventLoopClient): Promise<() => void> {
    return new Promise((resolve, reject) => {
      let isRefused = false;
      const timeout = this.#timers.after(WAIT_MAX_MS, () => {
        isRefused = true;
        reject(tooManyLargeRequestsError());
      });
      this.#waiting.push(
        [eventLoopClientUserName(client), client.clientId, client.host ?? ''],
        () => {
          timeout.cancel();
          if (!isRefused) resolve(this.#startReading());
        },
      );
      this.#admit();
    });
  }

  /** Adds a large body to the bytes in flight. Call the returned function when its request is answered. */
  count(bytes: number): () => void {
    this.#add(bytes);
    return this.#once(COUNTED_MAX_MS, () => this.#add(-bytes));
  }

  #add(bytes: number): void {
    this.#unansweredBytes += bytes;
    this.#pool.add(bytes);
    this.#admit();
  }

  get #hasRoom(): boolean {
    return this.#unansweredBytes < UNANSWERED_BYTES_MAX && !this.#pool.isHeld;
  }

  #admit(): void {
    while (this.#waiting.size > 0 && this.#reading < READING_MAX && this.#hasRoom) {
      this.#waiting.shift()?.();
      this.#waiting.charge(1);
    }
  }

  #startReading(): () => void {
    this.#reading++;
    return this.#once(READING_MAX_MS, () => {
      this.#reading--;
      this.#admit();
    });
  }

  /** Runs `end` once: when the returned function is called, or after `limitMs`, whichever comes first. */
  #once(limitMs: number, end: () => void): () => void {
    let hasEnded = false;
    const endOnce = (): void => {
      if (hasEnded) return;
      hasEnded = true;
      timer.cancel();
      end();
    };
    const timer = this.#timers.after(limitMs, endOnce);
    return endOnce;
  }
}

export const tooManyLargeRequestsError = (): ApiError =>
  new ApiError(
    'THROTTLED',
    'this broker has too many large requests: nothing was done, try again later',
  );
