/**
 * Pauses once in a long burst of ListOffsets requests from librdkafka, so that it can send the rest.
 *
 * A consumer without committed offsets sends one request per partition. For each response, its
 * thread for that broker scans all of the broker's partitions, and these scans take priority over
 * requests that are not sent yet. With 3,000 partitions on a broker that answers at once, the last
 * requests wait half a minute for the scans, and their partitions are not read until then.
 */
import type { TimerHandle, Timers } from '@relevo/base/ports';
import type { ClientWorkarounds } from './workarounds.ts';

/**
 * A request belongs to a burst only if it queues behind this many others. A client that waits for
 * each partition's offsets, such as a lag monitor, is never paused.
 */
const QUEUED_MIN = 8;
/** The pause begins at this request of a burst. For fewer partitions, the client's scans are short. */
const PAUSE_AT = 500;
/** librdkafka delays each request by 100 ms. The rest of the pause is a margin for a busy client. */
const PAUSE_MS = 500;
/** A burst has ended if no request has joined it for this long. */
const BURST_GAP_MS = 5_000;

export interface ListOffsetsBurstPauserDeps {
  readonly timers: Timers;
  readonly workarounds: ClientWorkarounds;
}

/** The current burst of one connection. */
export class ListOffsetsBurstPauser {
  readonly #deps: ListOffsetsBurstPauserDeps;
  readonly #onResume: () => void;
  #requests = 0;
  #lastMs = -Infinity;
  #pause: TimerHandle | undefined;

  constructor(deps: ListOffsetsBurstPauserDeps, onResume: () => void) {
    this.#deps = deps;
    this.#onResume = onResume;
  }

  get isPaused(): boolean {
    return this.#pause !== undefined;
  }

  /** Counts a ListOffsets request that has arrived behind `queued` unanswered requests. */
  arrived(queued: number, nowMs: number): void {
    if (queued < QUEUED_MIN) return;
    if (nowMs - this.#lastMs > BURST_GAP_MS) this.#requests = 0;
    this.#lastMs = nowMs;
    if (++this.#requests !== PAUSE_AT) return;
    this.#deps.workarounds.count('offset_burst');
    this.#pause = this.#deps.timers.after(PAUSE_MS, () => {
      this.#pause = undefined;
      this.#onResume();
    });
  }

  close(): void {
    this.#pause?.cancel();
  }
}
