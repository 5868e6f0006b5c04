/**
 * A queue that shares processing time equally among the owners of its items, such as users
 * (start-time fair queueing). Owners can be nested: with paths like [user, client id], each user's
 * share is divided among that user's client ids.
 *
 * Each owner has a virtual time, which grows by the cost of each of its items. The owner with the
 * lowest virtual time is served next. An owner that was idle starts at the virtual time of the
 * owner served last, so being idle earns no credit.
 */
import { DeadlineQueue } from './deadline-queue.ts';
import { Fifo } from './fifo.ts';

/** Limits how long a client must wait after one slow request, which may have been slow only due to a GC pause. */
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
  /**
   * One sub-queue per owner, such as a user. An empty sub-queue is removed only when its next turn
   * comes. Otherwise an owner could reset its used time by queuing one item at a time.
   */
  readonly #owners = new Map<string, Owner<Item>>();
  readonly #order = new DeadlineQueue<Owner<Item>>((one, other) => one.arrival < other.arrival);
  #arrivals = 0;
  #virtualMs = 0;
  #served: Owner<Item> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Queues an item under a path such as [user, client id]. All paths must have the same length. */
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

  /** Charges the processing time of the last dequeued item to its owner, such as the user who sent it. */
  charge(costMs: number): void {
    const owner = this.#served;
    if (owner === undefined) return;
    const chargedMs = Math.min(costMs, PENALTY_MAX_MS / this.#owners.size);
    owner.virtualMs += chargedMs;
    this.#order.set(owner, owner.virtualMs);
    // The owner (such as a user) with the least used time is served first, and new owners start
    // with `#virtualMs` as their used time. Raise that value, or a steady flow of new owners would
    // always be served before the existing ones.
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
