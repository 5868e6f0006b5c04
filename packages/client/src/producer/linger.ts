/**
 * Sends open batches when the linger time of the oldest is over. They go together, because each
 * arrival costs the brokers a round of messages and syncs, however small it is.
 *
 * An adaptive linger waits longer while the batches of the last round are not answered. So brokers
 * that are busy get fewer and larger rounds, and idle ones cause no delay.
 */
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import { Fifo } from '../fifo.ts';
import type { PartitionWriter } from './partition-writer.ts';
import type { ProducerBatch } from './producer-batch.ts';

/** An adaptive linger waits at most so many times as long. */
const ADAPTIVE_FACTOR = 3;

interface LingeringBatch {
  readonly writer: PartitionWriter;
  readonly batch: ProducerBatch;
  readonly dueMs: number;
}

export class Linger {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #lingerMs: number;
  readonly #queue = new Fifo<LingeringBatch>();
  #timer: TimerHandle | undefined;
  #dueSoon = false;
  readonly #extraMs: number;
  /** The last batch that was sent because its time was over. */
  #lastSent: ProducerBatch | undefined;

  constructor(
    ports: { readonly clock: Clock; readonly timers: Timers },
    lingerMs: number,
    isAdaptive: boolean,
  ) {
    this.#clock = ports.clock;
    this.#timers = ports.timers;
    this.#lingerMs = lingerMs;
    this.#extraMs = isAdaptive ? (ADAPTIVE_FACTOR - 1) * lingerMs : 0;
  }

  begin(writer: PartitionWriter, batch: ProducerBatch): void {
    this.#queue.push({ writer, batch, dueMs: batch.createdMs + this.#lingerMs });
    if (this.#lingerMs > 0) {
      this.#timer ??= this.#wakeAfter(this.#lingerMs);
    } else if (!this.#dueSoon) {
      // Records sent in the same event-loop turn still share a batch.
      this.#dueSoon = true;
      this.#timers.soon(() => {
        this.#dueSoon = false;
        this.#endUntil(Infinity);
      });
    }
  }

  close(): void {
    this.#timer?.cancel();
    this.#queue.clear();
  }

  #wakeAfter(ms: number): TimerHandle {
    return this.#timers.after(ms, () => {
      this.#timer = undefined;
      const extraMs = this.#lastSent?.isSettled === false ? this.#extraMs : 0;
      this.#endUntil(this.#clock.monotonicMs() - extraMs);
      const next = this.#queue.peek();
      if (next === undefined || this.#timer !== undefined) return;
      const leftMs = next.dueMs - this.#clock.monotonicMs();
      this.#timer = this.#wakeAfter(
        leftMs <= 0 && extraMs > 0 ? this.#lingerMs : Math.max(0, leftMs),
      );
    });
  }

  #endUntil(nowMs: number): void {
    for (let isSending = false; ;) {
      const next = this.#queue.peek();
      if (next === undefined || (next.dueMs > nowMs && !isSending)) return;
      this.#queue.shift();
      if (!next.writer.makeDue(next.batch)) continue;
      isSending = true;
      this.#lastSent = next.batch;
    }
  }
}
