/** What the source stores: a position for the log, and one under the name of each table. */
import { defined } from '@relevo/base/assert';
import type { Shape } from './shape.ts';

export const LOG = 'log';
export const NO_LSN = '0/0';

export interface Position {
  /** For the WAL: where reading resumes (0/0 before the slot exists). For a table: the LSN of its initial copy. */
  readonly lsn: string;
  /** For the WAL: how many changes of the transaction at `lsn` were read. For a table: how many rows were copied. */
  readonly count?: number;
  /** A transaction id. The DDL of all older transactions has been seen in the catalog and dealt with. */
  readonly horizon?: number;
  /** The id of the table's entry in the publication. */
  readonly entry?: number | undefined;
  readonly isCopied?: boolean;
  /** An interrupted copy goes on after this key. */
  readonly lastKey?: readonly string[] | undefined;
  /** The table's next copy replaces all its earlier records, so it begins with a truncation. */
  readonly isStale?: boolean;
  /** An update that commits before this LSN may be for a row that the topic's consumers never received. */
  readonly unknownRowsUntil?: string;
  /** Whether keys are normalized for partitioning, so that 1.0 and 1.00 stay together. Only a new copy sets it. */
  readonly isPartitionedByValue?: boolean;
  readonly shape?: Shape | undefined;
  readonly sample?: RowSample | undefined;
}

/** The hashes of a few rows as the topic has them. They show whether an ALTER TABLE has changed values. */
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
