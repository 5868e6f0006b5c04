/**
 * Sends open batches when the linger time of the oldest is over. They go together, because each
 * arrival costs the brokers a round of messages and syncs, however small it is.
 *
 * An adaptive linger ends early, at the end of a turn of the event loop in which nothing is in flight.
 * So idle brokers cause no delay, and busy ones get fewer and larger rounds. Callers that are woken
 * by the last answer still get into the next round.
 */
import { Fifo } from '@relevo/base/fifo';
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';
import type { PartitionWriter } from './partition-writer.ts';
import type { ProducerBatch } from './producer-batch.ts';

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

  begin(writer: PartitionWriter, batch: ProducerBatch): void {
    this.#queue.push({ writer, batch, dueMs: batch.createdMs + this.#lingerMs });
    if (this.#lingerMs === 0 || this.#inFlight?.size === 0) this.#endSoon();
    else this.#timer ??= this.#wakeAfter(this.#lingerMs);
  }

  /** The batch takes no more records, and is on its way. */
  sealed(batch: ProducerBatch): void {
    const inFlight = this.#inFlight;
    if (inFlight === undefined) return;
    inFlight.add(batch);
    batch.onSettled(() => {
      if (inFlight.delete(batch) && inFlight.size === 0 && this.#queue.size > 0) this.#endSoon();
    });
  }

  /** Stops the timer until the next batch. */
  rest(): void {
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
      if (!next.writer.makeDue(next.batch) || isSending) continue;
      isSending = true;
      // Forget older in-flight batches, or one stalled partition would always force the full
      // linger.
      this.#inFlight?.clear();
      this.#inFlight?.add(next.batch);
    }
  }
}
