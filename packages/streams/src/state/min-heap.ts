export class MinHeap {
  readonly #items: string[] = [];

  get size(): number {
    return this.#items.length;
  }

  peek(): string | undefined {
    return this.#items[0];
  }

  push(item: string): void {
    const items = this.#items;
    let at = items.length;
    while (at > 0) {
      const parent = items[(at - 1) >> 1] ?? item;
      if (parent <= item) break;
      items[at] = parent;
      at = (at - 1) >> 1;
    }
    items[at] = item;
  }

  pop(): void {
    const items = this.#items;
    const item = items.pop();
    if (item === undefined || items.length === 0) return;
    let at = 0;
    for (let child = 1; child < items.length; child = 2 * at + 1) {
      if (child + 1 < items.length && (items[child + 1] ?? item) < (items[child] ?? item)) child++;
      const least = items[child] ?? item;
      if (item <= least) break;
      items[at] = least;
      at = child;
    }
    items[at] = item;
  }

  /** Keeps only the `count` smallest items, and returns the largest of those. Sorting keeps the heap valid. */
  truncate(count: number): string | undefined {
    this.#items.sort().splice(count);
    return this.#items.at(-1);
  }
}
