/** The records of a source's positions topic: the key is a position's name, and the value its JSON. */
import type { PreparedRecord } from '@relevo/client/internal';
import type { SinkRecord } from '../connector.ts';
import { bufferOf } from '../values.ts';
import type { PinnedKeyPartitionCounts } from './key-partitions.ts';

/** The key of the record that carries the headers for a source that has no positions. */
const PLACEHOLDER = '\0';

export class SourcePositions {
  /** The headers of the newest record that is not a deletion. Compaction keeps that record. */
  headers: SinkRecord['headers'] = [];
  /** Each position as JSON, because a connector may change its objects before the next commit. */
  readonly #stored = new Map<string, string>();

  all(): Map<string, unknown> {
    return new Map([...this.#stored].map(([name, json]) => [name, JSON.parse(json)]));
  }

  apply({ key, value, headers }: Pick<SinkRecord, 'key' | 'value' | 'headers'>): void {
    const name = bufferOf(key ?? '').toString();
    if (value === null) return void this.#stored.delete(name);
    this.headers = headers;
    if (name !== PLACEHOLDER) this.#stored.set(name, bufferOf(value).toString());
  }

  /** Applies `changes`, and returns the records that store them, together with the counts of `keys`. */
  store(
    topic: string,
    changes: Map<string, unknown>,
    keys: PinnedKeyPartitionCounts,
  ): PreparedRecord[] {
    if (changes.size === 0 && !keys.hasChanged) return [];
    const entries: (readonly [name: string, json: string | null])[] = [];
    for (const [name, position] of changes) {
      const json = position === null ? null : JSON.stringify(position);
      if (json === null) this.#stored.delete(name);
      else this.#stored.set(name, json);
      entries.push([name, json]);
    }
    // The counts need a position that lives on. If none has changed, one is written again.
    if (entries.every(([, json]) => json === null)) {
      const [unchanged] = this.#stored;
      if (unchanged !== undefined) entries.push(unchanged);
      else if (keys.hasChanged) entries.push([PLACEHOLDER, 'true']);
    }
    const newest = entries.findLastIndex(([, json]) => json !== null);
    return entries.map(([key, value], at) => ({
      topic,
      partition: 0,
      choose: undefined,
      key,
      value,
      headers: at === newest ? keys.takeHeaders() : [],
      timestamp: Date.now(),
    }));
  }
}
