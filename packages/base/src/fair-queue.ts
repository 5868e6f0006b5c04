/**
 * A queue that shares time equally among the owners of its items (start-time fair queueing). Owners form a
 * tree: an item's path names one on each level, and each owner divides its share among those below it.
 *
 * Each owner has a virtual time, to which the cost of its items is added. The one with the lowest is served. An owner
 * that had nothing queued starts at the time of the last one served, so it comes next, but cannot save up.
 */
import { DeadlineQueue } from './deadline-queue.ts';
import { Fifo } from './fifo.ts';

/** Caps how long one slow item delays its owner's next items. It may have been slow only due to a GC pause. */
const PENALTY_MAX_MS = 500;

interface Owner<Item> {
  readonly name: string;
  readonly arrival: number;
  readonly queue: FairQueue<Item>;
  virtualMs: number;
  isNew: boolean;
}

export class FairQueue<Item> {
  readonly #items = new Fifo<Item>();
  /** The owners by name. An idle one is kept until its next turn, so a short pause does not reset its used time. */
  readonly #owners = new Map<string, Owner<Item>>();
  readonly #order = new DeadlineQueue<Owner<Item>>((one, other) => one.arrival < other.arrival);
  #arrivals = 0;
  #virtualMs = 0;
  #served: Owner<Item> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** All paths must have the same length. Items with the same path keep their order. */
  push([name, ...rest]: readonly string[], item: Item): void {
    this.#size++;
    if (name === undefined) this.#items.push(item);
    else (this.#owners.get(name) ?? this.#addOwner(name)).queue.push(rest, item);
  }

  shift(): Item | undefined {
    if (this.#size === 0) return undefined;
    this.#size--;
    for (let owner; (owner = this.#order.first()) !== undefined;) {
      if (owner.queue.size > 0) {
        this.#served = owner;
        this.#virtualMs = Math.max(this.#virtualMs, owner.virtualMs);
        return owner.queue.shift();
      }
      this.#order.delete(owner);
      this.#owners.delete(owner.name);
    }
    return this.#items.shift();
  }

  /** Adds the processing time of the item that `shift` last returned to the time that its owner has used. */
  charge(costMs: number): void {
    const owner = this.#served;
    if (owner === undefined) return;
    const chargedMs = Math.min(costMs, PENALTY_MAX_MS / this.#owners.size);
    owner.virtualMs += chargedMs;
    this.#order.set(owner, owner.virtualMs);
    // New owners start at the queue's virtual time, so they are served first. Advance that time, or
    // a steady flow of new owners would starve the existing ones.
    if (owner.isNew) this.#virtualMs += chargedMs / (this.#size + 1);
    owner.isNew = false;
    owner.queue.charge(costMs);
  }

  #addOwner(name: string): Owner<Item> {
    const virtualMs = this.#virtualMs;
    const queue = new FairQueue<Item>();
    const owner = { name, arrival: this.#arrivals++, queue, virtualMs, isNew: true };
    this.#owners.set(name, owner);
    this.#order.set(owner, virtualMs);
    return owner;
  }
}
