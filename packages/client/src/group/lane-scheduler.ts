/**
 * Schedules work in "lanes": queues such as the records of one key or partition. The items of an
 * ordered lane run one after the other, while different lanes run concurrently.
 */
import { Fifo } from '@relevo/base/fifo';

interface Lane<Item> {
  readonly name: string;
  /** Whether the items must be processed one after the other. If false, they can run concurrently. */
  readonly isOrdered: boolean;
  readonly items: Fifo<Item>;
}

export interface HandlerLaneWork<Item> {
  readonly lane: Lane<Item>;
  readonly items: readonly Item[];
}

export class HandlerLaneScheduler<Item> {
  /** The queues ("lanes") that have waiting or running items, by name. There is one per record key or partition. */
  readonly #lanes = new Map<string, Lane<Item>>();
  /** The lanes (per-key or per-partition queues) whose next items can be started now. */
  readonly #ready = new Fifo<Lane<Item>>();
  /** The ready lanes that go before all others. */
  readonly #urgent = new Fifo<Lane<Item>>();

  /** The queue of items that the next call of `next` takes from; undefined if none is ready. */
  get upcoming(): Pick<Fifo<Item>, 'size' | 'last'> | undefined {
    return (this.#urgent.peek() ?? this.#ready.peek())?.items;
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

  /** Takes up to `max` items from the next ready queue. An ordered queue then yields no more until `done` is called. */
  next(max: number): HandlerLaneWork<Item> | undefined {
    const lane = this.#urgent.shift() ?? this.#ready.shift();
    const first = lane?.items.shift();
    if (lane === undefined || first === undefined) return undefined;
    // `[first]` saves memory: a push to an empty array would make V8 allocate 17 slots.
    const items: Item[] = [first];
    for (let item = lane.items.peek(); item !== undefined && items.length < max;) {
      items.push(item);
      lane.items.shift();
      item = lane.items.peek();
    }
    if (!lane.isOrdered) this.#free(lane);
    return { lane, items };
  }

  /** Lets an ordered lane yield its next items: after the other ready lanes, or before them if `isUrgent`. */
  done({ lane }: HandlerLaneWork<Item>, isUrgent = false): void {
    if (lane.isOrdered) this.#free(lane, isUrgent ? this.#urgent : this.#ready);
  }

  #free(lane: Lane<Item>, ready = this.#ready): void {
    if (lane.items.size > 0) ready.push(lane);
    else this.#lanes.delete(lane.name);
  }
}
