/**
 * Holds the coordinator state, such as group offsets, that a mirror has read from its source
 * cluster. It outputs only the state of the topics that are being mirrored. The rest stays in
 * memory, so that another topic can be mirrored later without reading the source again.
 */
import { packMqttStateRow } from '../mqtt/table.ts';
import type { MqttStateRow } from '../mqtt/table.ts';

export class MirroredStateRows {
  readonly #rows = new Map<string, Map<string, Uint8Array>>();
  readonly #selected = new Set<string>();
  readonly #changed = new Map<string, Uint8Array | null>();

  set(owner: string, name: string, row: MqttStateRow | null): void {
    const rows = this.#rows.get(owner) ?? new Map<string, Uint8Array>();
    const value = row && packMqttStateRow(row);
    if (value === null) rows.delete(name);
    else rows.set(name, value);
    if (rows.size === 0) this.#rows.delete(owner);
    else this.#rows.set(owner, rows);
    if (this.#selected.has(owner)) this.#changed.set(`${owner} ${name}`, value);
  }

  replace(owner: string, rows: ReadonlyMap<string, MqttStateRow>): void {
    for (const name of this.#rows.get(owner)?.keys() ?? []) this.set(owner, name, null);
    for (const [name, row] of rows) this.set(owner, name, row);
  }

  /**
   * Yields the rows that have changed since the last call, with null for a removed row. `owners`
   * selects the sets of rows to include, such as those of one topic. If a key repeats, the last
   * wins.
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
