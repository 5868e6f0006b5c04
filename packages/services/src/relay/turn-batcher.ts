/** Collects what arrives in one event-loop turn, so that it can share a call. */
import type { Timers } from '@relevo/base/ports';

export class EventLoopTurnBatcher<Item> {
  readonly #timers: Timers;
  readonly #flush: (items: readonly Item[]) => Promise<void>;
  #items: Item[] = [];

  /** `flush` gets the items in the order of their arrival. It must not reject. */
  constructor(timers: Timers, flush: (items: readonly Item[]) => Promise<void>) {
    this.#timers = timers;
    this.#flush = flush;
  }

  add(item: Item): void {
    if (this.#items.push(item) > 1) return;
    this.#timers.soon(() => {
      const items = this.#items;
      this.#items = [];
      void this.#flush(items);
    });
  }
}
