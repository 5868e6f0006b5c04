/**
 * A trie of MQTT topic filters. It finds the values whose filters match a topic name, in a time
 * that does not grow with the number of other filters.
 */
export class TopicFilterTrie<Value extends { readonly filter: string }> {
  #values: Set<Value> | undefined;
  #children: Map<string, TopicFilterTrie<Value>> | undefined;

  add(value: Value, levels: string[] = value.filter.split('/')): void {
    const level = levels.shift();
    if (level === undefined) return void (this.#values ??= new Set()).add(value);
    const child = this.#children?.get(level) ?? new TopicFilterTrie<Value>();
    (this.#children ??= new Map()).set(level, child);
    child.add(value, levels);
  }

  delete(value: Value, levels: string[] = value.filter.split('/')): void {
    const level = levels.shift();
    if (level === undefined) return void this.#values?.delete(value);
    const child = this.#children?.get(level);
    if (child === undefined) return;
    child.delete(value, levels);
    if (!child.#values?.size && !child.#children?.size) this.#children?.delete(level);
  }

  withFilter(filter: string, levels: string[] = filter.split('/')): Value[] {
    const level = levels.shift();
    if (level === undefined) return [...(this.#values ?? [])];
    return this.#children?.get(level)?.withFilter(filter, levels) ?? [];
  }

  match(name: string, visit: (value: Value) => void): void {
    this.#match(name.split('/'), 0, visit);
  }

  #match(levels: readonly string[], at: number, visit: (value: Value) => void): void {
    const level = levels[at];
    if (level === undefined) this.#values?.forEach(visit);
    const children = this.#children;
    if (children === undefined) return;
    const exact = level === undefined ? undefined : children.get(level);
    if (exact !== undefined) exact.#match(levels, at + 1, visit);
    if (at === 0 && level?.startsWith('$') === true) return;
    const one = children.get('+');
    if (one !== undefined && level !== undefined) one.#match(levels, at + 1, visit);
    const rest = children.get('#');
    if (rest !== undefined) rest.#values?.forEach(visit);
  }
}
