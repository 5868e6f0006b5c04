/**
 * Holds a fetch response and its memory reservations until its records are sent to the client. It
 * has the only reference to the unsent records, so `drop()` really frees their memory.
 */
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { ProxyFetchResult } from '@relevo/node/peers/leaders';
import type { FetchMemoryBudget } from '../core/fetch-budget.ts';
import type { MemoryReservation } from '../core/memory-pool.ts';

export class PrefetchedFetchResponse {
  /** The leader's response. Undefined before it has arrived, and after it was dropped. */
  answer: ProxyFetchResult | undefined;
  /** The decoded records that are not sent yet. */
  messages: (readonly ConsumedRecord[])[] = [];
  readonly fetched: MemoryReservation;
  readonly decoded: MemoryReservation;
  /** The memory reserved for the next chunk of records, until the chunk is passed to the client's stream. */
  readonly response: MemoryReservation;

  constructor({ fetched, decoded, responses }: FetchMemoryBudget, rank: () => number) {
    this.fetched = fetched.reservation(rank);
    this.decoded = decoded.reservation(rank);
    this.response = responses.reservation(rank);
  }

  /** Call this when the client stops reading. The fetched records may then be dropped if others need the memory. */
  stalled(onDropped: () => void): void {
    if (this.answer === undefined) return;
    const reclaim = (): void => {
      this.drop();
      onDropped();
    };
    this.fetched.stalled(reclaim);
    this.decoded.stalled(reclaim);
  }

  resumed(): void {
    this.fetched.resumed();
    this.decoded.resumed();
  }

  drop(): void {
    this.answer = undefined;
    this.messages = [];
    this.fetched.release();
    this.decoded.release();
    this.response.release();
  }
}
