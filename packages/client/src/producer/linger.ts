/**
 * Sends all open batches once the oldest has reached its linger time. Sending them together lets
 * brokers combine their replication messages and fsyncs.
 *
 * By default, batches are sent earlier if none is in flight. So a lone send is not delayed, and a
 * heavy load makes larger batches. They still wait for the end of the event-loop turn, so that code
 * which awaited the previous send can add its next record.
 */
import { Fifo } from '@relevo/base/fifo';
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import type { ProducerPartitionSender } from './producer-partition-sender.ts';
import type { ProducerBatch } from './producer-batch.ts';

interface LingeringBatch {
  readonly writer: ProducerPartitionSender;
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
  /** The batches in flight. Once all are answered, lingering ends early. Undefined if the linger time is fixed. */
  readonly #inFlight: Set<ProducerBatch> | undefined;

  constructor(
    ports: { readonly clock: Clock; readonly timers: Timers },
    lingerMs: number,
    isAdaptive: boolean,
  ) {
    this.#clock = ports.clock;
    this.#timers = ports.timers;
    this.#lingerMs = lingerMs;
    this.#inFlight = isAdaptive ? new Set() : undefined;
  }

  begin(writer: ProducerPartitionSender, batch: ProducerBatch): void {
    this.#queue.push({ writer, batch, dueMs: batch.createdMs + this.#lingerMs });
    if (this.#lingerMs === 0 || this.#inFlight?.size === 0) this.#endSoon();
    else this.#timer ??= this.#wakeAfter(this.#lingerMs);
  }

  /** Tracks a batch as in flight. When the last in-flight batch completes, the lingering batches are sent. */
  sealed(batch: ProducerBatch): void {
    const inFlight = this.#inFlight;
    if (inFlight === undefined) return;
    inFlight.add(batch);
    batch.onSettled(() => {
      if (inFlight.delete(batch) && inFlight.size === 0 && this.#queue.size > 0) this.#endSoon();
    });
  }

  /** Stops the linger timer while the producer is idle. The next batch restarts it. */
  stopTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#queue.clear();
  }

  /** Ends the linger after this event-loop turn, so that records sent in the same turn still share a batch. */
  #endSoon(): void {
    if (this.#dueSoon) return;
    this.#dueSoon = true;
    this.#timers.soon(() => {
      this.#dueSoon = false;
      this.#endUntil(Infinity);
    });
  }

  #wakeAfter(ms: number): TimerHandle {
    return this.#timers.after(ms, () => {
      this.#timer = undefined;
      this.#endUntil(this.#clock.monotonicMs());
      const next = this.#queue.peek();
      if (next === undefined || this.#timer !== undefined) return;
      this.#timer = this.#wakeAfter(Math.max(0, next.dueMs - this.#clock.monotonicMs()));
    });
  }

  #endUntil(nowMs: number): void {
    for (let isSending = false; ;) {
      const next = this.#queue.peek();
      if (next === undefined || (next.dueMs > nowMs && !isSending)) return;
      this.#queue.shift();
      if (!next.writer.endLinger(next.batch) || isSending) continue;
      isSending = true;
      // The next batches are sent early once `#inFlight` is empty. Drop older batches from that
      // set, or one stalled partition would make all others wait for the full linger time.
      this.#inFlight?.clear();
      this.#inFlight?.add(next.batch);
    }
  }
}
