/** A first-in, first-out queue. Unlike an array's, its `shift` takes amortized constant time. */
export class Fifo<Item> {
  #items: (Item | undefined)[] = [];
  #head = 0;
  #end = 0;

  get size(): number {
    return this.#end - this.#head;
  }

  push(item: Item): void {
    this.#items[this.#end++] = item;
  }

  peek(): Item | undefined {
    return this.size === 0 ? undefined : this.#items[this.#head];
  }

  last(): Item | undefined {
    return this.size === 0 ? undefined : this.#items[this.#end - 1];
  }

  findLast(matches: (item: Item) => boolean): Item | undefined {
    return this.#items.findLast((item) => item !== undefined && matches(item));
  }

  toArray(): Item[] {
    return this.#items.filter((item) => item !== undefined);
  }

  shift(): Item | undefined {
    const item = this.peek();
    if (item === undefined) return undefined;
    // Clear the slot, so that the item, which may be large, can be garbage-collected.
    this.#items[this.#head++] = undefined;
    const isHalfGone = this.#head >= 64 && this.#head * 2 >= this.#end;
    if (isHalfGone) this.#items = this.#items.slice(this.#head, this.#end);
    // A queue that often runs empty uses the same slots again.
    if (isHalfGone || this.size === 0) {
      this.#end = this.size;
      this.#head = 0;
    }
    return item;
  }

  /** Removes and returns all items. */
  clear(): Item[] {
    const items = this.toArray();
    this.#items = [];
    this.#head = this.#end = 0;
    return items;
  }
}
