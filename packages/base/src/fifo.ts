/** A first-in, first-out queue. Unlike an array's, its `shift` takes amortized constant time. */
export class Fifo<Item> {
  #items: (Item | undefined)[] = [];
  #head = 0;

  get size(): number {
    return this.#items.length - this.#head;
  }

  push(item: Item): void {
    this.#items.push(item);
  }

  peek(): Item | undefined {
    return this.#items[this.#head];
  }

  last(): Item | undefined {
    return this.size === 0 ? undefined : this.#items.at(-1);
  }

  findLast(matches: (item: Item) => boolean): Item | undefined {
    return this.#items.findLast((item) => item !== undefined && matches(item));
  }

  toArray(): Item[] {
    return this.#items.filter((item) => item !== undefined);
  }

  shift(): Item | undefined {
    const item = this.#items[this.#head];
    if (item === undefined) return undefined;
    // Clear the slot, so that the item, which may be large, can be garbage-collected.
    this.#items[this.#head++] = undefined;
    if (this.#head >= 64 && this.#head * 2 >= this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }

  /** Removes and returns all items. */
  clear(): Item[] {
    const items = this.toArray();
    this.#items = [];
    this.#head = 0;
    return items;
  }
}
