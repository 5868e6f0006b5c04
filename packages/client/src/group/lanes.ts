/**
 * Work that must be done in order within a lane, for example all records with the same key. Different lanes are worked on
 * at the same time.
 */
import { Fifo } from '@relevo/base/fifo';

interface Lane<Item> {
  readonly name: string;
  /** Whether the items must be processed one after the other. If false, they can run concurrently. */
  readonly isOrdered: boolean;
  readonly items: Fifo<Item>;
}

export interface Work<Item> {
  readonly lane: Lane<Item>;
  readonly items: readonly Item[];
}

export class Lanes<Item> {
  /** Lanes with waiting items or current work. */
  readonly #lanes = new Map<string, Lane<Item>>();
  /** The lanes (per-key or per-partition queues) whose next items can be started now. */
  readonly #ready = new Fifo<Lane<Item>>();

  /** The queue of items that the next call of `next` takes from; undefined if none is ready. */
  get upcoming(): Pick<Fifo<Item>, 'size' | 'last'> | undefined {
    return this.#ready.peek()?.items;
  }

  add(name: string, item: Item, isOrdered = true): void {
    const known = this.#lanes.get(name);
    if (known !== undefined) {
      known.items.push(item);
      return;
    }
    const lane: Lane<Item> = { name, isOrdered, items: new Fifo() };
    lane.items.push(item);
    this.#lanes.set(name, lane);
    this.#ready.push(lane);
  }

  /** Takes up to `max` items from the next ready queue. If it is ordered, it is blocked until `done` is called. */
  next(max: number): Work<Item> | undefined {
    const lane = this.#ready.shift();
    const first = lane?.items.shift();
    if (lane === undefined || first === undefined) return undefined;
    // Start with a literal: on a push to an empty array, V8 allocates room for 17 items.
    const items: Item[] = [first];
    for (let item = lane.items.peek(); item !== undefined && items.length < max;) {
      items.push(item);
      lane.items.shift();
      item = lane.items.peek();
    }
    if (!lane.isOrdered) this.#free(lane);
    return { lane, items };
  }

  done({ lane }: Work<Item>): void {
    if (lane.isOrdered) this.#free(lane);
  }

  #free(lane: Lane<Item>): void {
    if (lane.items.size > 0) this.#ready.push(lane);
    else this.#lanes.delete(lane.name);
  }
}
