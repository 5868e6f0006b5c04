/**
 * Work that must be done in order within a lane, for example all records with the same key. Different lanes are worked on
 * at the same time.
 */
import { Fifo } from '@relevo/base/fifo';

interface Lane<Item> {
  readonly name: string;
  readonly items: Fifo<Item>;
}

export interface Work<Item> {
  /** Pass it to `done`. */
  readonly lane: Lane<Item>;
  readonly items: readonly Item[];
}

export class Lanes<Item> {
  /** Lanes with waiting items or current work. */
  readonly #lanes = new Map<string, Lane<Item>>();
  /** Lanes with waiting items and without current work. */
  readonly #ready = new Fifo<Lane<Item>>();

  /** Whether `next` has something. */
  get hasWork(): boolean {
    return this.#ready.size > 0;
  }

  add(name: string, item: Item): void {
    const known = this.#lanes.get(name);
    if (known !== undefined) {
      known.items.push(item);
      return;
    }
    const lane: Lane<Item> = { name, items: new Fifo() };
    lane.items.push(item);
    this.#lanes.set(name, lane);
    this.#ready.push(lane);
  }

  /** The next items of a lane, at most `max`. Nothing else of the lane is returned until `done`. */
  next(max: number): Work<Item> | undefined {
    const lane = this.#ready.shift();
    if (lane === undefined) return undefined;
    const items: Item[] = [];
    for (let item = lane.items.peek(); item !== undefined && items.length < max;) {
      items.push(item);
      lane.items.shift();
      item = lane.items.peek();
    }
    return { lane, items };
  }

  done({ lane }: Work<Item>): void {
    if (lane.items.size > 0) this.#ready.push(lane);
    else this.#lanes.delete(lane.name);
  }
}
