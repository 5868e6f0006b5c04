/** What the source stores: a position for the log, and one under the name of each table. */
import { defined } from '@relevo/base/assert';
import type { Shape } from './shape.ts';

export const LOG = 'log';
export const NO_LSN = '0/0';

export interface Position {
  /** Where the log continues (see ChangeReader; 0/0 before the slot exists), or from where a table's changes count. */
  readonly lsn: string;
  /** The changes that are read at that LSN, or the rows that an interrupted copy has written. */
  readonly count?: number;
  /** The `Shape.horizon` of the last catalog inspection that left no alteration pending. */
  readonly horizon?: number;
  /** The id of the table's entry in the publication. */
  readonly entry?: number | undefined;
  readonly isCopied?: boolean;
  /** An interrupted copy goes on after this key. */
  readonly lastKey?: readonly string[] | undefined;
  /** The table's next copy replaces all its earlier records, so it begins with a truncation. */
  readonly isStale?: boolean;
  /** An update that commits before this LSN may be of a row that readers do not have. */
  readonly unknownRowsUntil?: string;
  /** Equal keys share a partition. A table keeps the partitioning with which its copy began. */
  readonly isPartitionedByValue?: boolean;
  readonly shape?: Shape | undefined;
  readonly sample?: RowSample | undefined;
}

/** A few rows of a table, as its records give them at this position. */
export interface RowSample {
  readonly key: readonly string[];
  readonly columns: readonly string[];
  /** A hash of the texts of `columns`, by the JSON array of the key's texts. */
  readonly hashes: Readonly<Record<string, string>>;
}

/** Remembers which positions the next batch must carry. */
export class Positions {
  readonly all: Map<string, Position>;
  #changed: Record<string, Position | null> = {};

  constructor(stored: ReadonlyMap<string, Position>) {
    this.all = new Map(stored);
  }

  get(name: string): Position {
    return defined(this.all.get(name), 'a position');
  }

  set(name: string, position: Position | null): void {
    if (position === null) this.all.delete(name);
    else this.all.set(name, position);
    this.#changed[name] = position;
  }

  update(name: string, fields: Partial<Position>): void {
    this.set(name, { ...this.get(name), ...fields });
  }

  takeChanged(): Record<string, Position | null> {
    const changed = this.#changed;
    this.#changed = {};
    return changed;
  }
}
