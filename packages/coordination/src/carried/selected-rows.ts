/**
 * Holds the coordinator state that a mirror has read from its source cluster, as rows grouped by
 * what they belong to (their owner), such as a topic. Only the rows of mirrored owners are output.
 * The others are kept, so that mirroring another topic later needs no second read of the source.
 */
import { packRow } from '../mqtt/table.ts';
import type { Row } from '../mqtt/table.ts';

export class SelectedRows {
  readonly #rows = new Map<string, Map<string, Uint8Array>>();
  readonly #selected = new Set<string>();
  readonly #changed = new Map<string, Uint8Array | null>();

  set(owner: string, name: string, row: Row | null): void {
    const rows = this.#rows.get(owner) ?? new Map<string, Uint8Array>();
    const value = row && packRow(row);
    if (value === null) rows.delete(name);
    else rows.set(name, value);
    if (rows.size === 0) this.#rows.delete(owner);
    else this.#rows.set(owner, rows);
    if (this.#selected.has(owner)) this.#changed.set(`${owner} ${name}`, value);
  }

  replace(owner: string, rows: ReadonlyMap<string, Row>): void {
    for (const name of this.#rows.get(owner)?.keys() ?? []) this.set(owner, name, null);
    for (const [name, row] of rows) this.set(owner, name, row);
  }

  /**
   * Yields the changes since the last call in the rows that belong to `owners`, such as the
   * mirrored topics. A null value removes a row. If a key is yielded twice, the later value
   * applies.
   */
  *changes(owners: ReadonlySet<string>): Generator<[string, Uint8Array | null]> {
    yield* this.#changed;
    this.#changed.clear();
    for (const owner of [...this.#selected, ...owners]) {
      if (this.#selected.has(owner) === owners.has(owner)) continue;
      if (!this.#selected.delete(owner)) this.#selected.add(owner);
      for (const [name, value] of this.#rows.get(owner) ?? [])
        yield [`${owner} ${name}`, owners.has(owner) ? value : null];
    }
  }
}
