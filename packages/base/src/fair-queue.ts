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

/** The longest that a client is made to wait for having had one slow item. The cause may just be a GC pause. */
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
  /** The sub-queues, such as one per user. An empty one stays until its next turn, to remember the time it used. */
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
    // A new owner of items (such as a user) starts at `#virtualMs`, and the lowest virtual time is
    // served first. Advance `#virtualMs`, or a steady flow of new owners would starve the others.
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
