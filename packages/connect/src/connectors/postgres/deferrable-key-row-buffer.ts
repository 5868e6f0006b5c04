/**
 * Buffers new rows of a table with a DEFERRABLE key until their transaction commits. Before the
 * commit, an old and a new row may have the same key, and a sink that deletes the old row would
 * delete the new one too. Such a table has REPLICA IDENTITY FULL, so we can tell the rows apart.
 */
import type { RowChange, PgoutputTuple } from './pgoutput.ts';

const HELD_BYTES_MAX = 128 * 1024 * 1024;
/** The estimated memory overhead of a buffered row, on top of its column values. */
const ROW_BYTES = 400;

export class DeferrableKeyRowBuffer {
  /** Whether the buffer overflowed before the commit, so that two emitted rows may have the same key. */
  isAmbiguous = false;
  readonly #keyPlaces: readonly number[];
  readonly #held = new Map<string, RowChange[]>();
  #bytes = 0;

  constructor(keyPlaces: readonly number[]) {
    this.#keyPlaces = keyPlaces;
  }

  /** Takes a change, and returns what can be emitted now. A row with a new key is buffered until `release`. */
  emitOrHold(change: RowChange): RowChange[] {
    const { op, before, after } = change;
    if (op === 't') return [...this.release(), change];
    const isKnown = before !== null && !this.#remove(before);
    if (isKnown && (after === null || this.#keyOf(before) === this.#keyOf(after))) return [change];
    const passed: RowChange[] = isKnown ? [{ ...change, op: 'd', after: null }] : [];
    if (after === null) return passed;
    const key = this.#keyOf(after);
    if (!this.#held.has(key)) this.#held.set(key, []);
    this.#held.get(key)?.push({ ...change, op: 'c', before: null });
    if ((this.#bytes += bytesOf(after)) < HELD_BYTES_MAX) return passed;
    const released = this.release();
    this.isAmbiguous = true;
    return passed.concat(released);
  }

  /** Returns and forgets all held rows. Call it when no two rows share a key, as at the commit. */
  release(): RowChange[] {
    const rows = [...this.#held.values()].flat();
    this.#held.clear();
    [this.#bytes, this.isAmbiguous] = [0, false];
    return rows;
  }

  #remove(row: PgoutputTuple): boolean {
    const rows = this.#held.get(this.#keyOf(row)) ?? [];
    const at = rows.findIndex(({ after }) => row.every((text, n) => text === after?.[n]));
    if (at < 0) return false;
    rows.splice(at, 1);
    this.#bytes -= bytesOf(row);
    return true;
  }

  #keyOf(row: PgoutputTuple): string {
    return this.#keyPlaces.map((at) => row[at]).join('\0');
  }
}

const bytesOf = (row: PgoutputTuple): number =>
  row.reduce((bytes, text) => bytes + (text?.length ?? 0), ROW_BYTES);
