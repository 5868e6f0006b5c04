/**
 * Merges entries that have the same key, such as topics with the same name. `withItems` builds the
 * merged entry from their combined items, such as partitions.
 */
export function mergeByKey<Entry, Item>(
  entries: readonly Entry[],
  keyOf: (entry: Entry) => string,
  itemsOf: (entry: Entry) => readonly Item[],
  withItems: (entry: Entry, items: readonly Item[]) => Entry,
): readonly Entry[] {
  const found = new Map<string, { readonly entry: Entry; readonly items: Item[] }>();
  for (const entry of entries) {
    const known = found.get(keyOf(entry));
    if (known === undefined) found.set(keyOf(entry), { entry, items: [...itemsOf(entry)] });
    else for (const item of itemsOf(entry)) known.items.push(item);
  }
  return [...found.values()].map(({ entry, items }) => withItems(entry, items));
}
