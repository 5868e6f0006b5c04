/** The progress that the PostgreSQL source commits: one position for the WAL, and one for each table. */
import { defined } from '@relevo/base/assert';
import type { TableCatalogSnapshot } from './shape.ts';

export const WAL_POSITION_KEY = 'log';
export const NO_LSN = '0/0';

export interface PostgresPosition {
  /** For the WAL: where reading resumes (0/0 before the slot exists). For a table: the LSN of its initial copy. */
  readonly lsn: string;
  /** For the WAL: how many changes of the transaction at `lsn` were read. For a table: how many rows were copied. */
  readonly count?: number;
  /** For the WAL: the slot that the pipeline has created, and its database's id. Older releases did not store it. */
  readonly slot?: { readonly name: string; readonly database: string };
  /** The source has handled the DDL of all transactions whose ids are below this one. */
  readonly horizon?: number;
  /** The id of the table's entry in the publication. */
  readonly entry?: number | undefined;
  readonly isCopied?: boolean;
  /** The key of the last row that was copied. An interrupted table copy resumes after it. */
  readonly lastKey?: readonly string[] | undefined;
  /** Whether the table's records in the topic are outdated, so its next copy must begin with a truncate event. */
  readonly isStale?: boolean;
  /** Up to this LSN, consumers may lack the row that an update refers to, so updates must include all columns. */
  readonly unknownRowsUntil?: string;
  /** Whether keys are normalized before partitioning, so that equal keys like 1.0 and 1.00 share a partition. */
  readonly isPartitionedByValue?: boolean;
  readonly shape?: TableCatalogSnapshot | undefined;
  readonly sample?: SampledRowHashes | undefined;
}

/** The hashes of a few rows as the topic has them. They show whether an ALTER TABLE has changed values. */
export interface SampledRowHashes {
  readonly key: readonly string[];
  readonly columns: readonly string[];
  /** Maps each sampled row's key, as a JSON array, to a hash of the row's values. */
  readonly hashes: Readonly<Record<string, string>>;
}

/** Holds the source's positions, and tracks which ones have changed and must be committed with the next batch. */
export class PostgresPositionTracker {
  readonly all: Map<string, PostgresPosition>;
  #changed: Record<string, PostgresPosition | null> = {};

  constructor(stored: ReadonlyMap<string, PostgresPosition>) {
    this.all = new Map(stored);
  }

  get(name: string): PostgresPosition {
    return defined(this.all.get(name), 'a position');
  }

  set(name: string, position: PostgresPosition | null): void {
    if (position === null) this.all.delete(name);
    else this.all.set(name, position);
    this.#changed[name] = position;
  }

  update(name: string, fields: Partial<PostgresPosition>): void {
    this.set(name, { ...this.get(name), ...fields });
  }

  takeChanged(): Record<string, PostgresPosition | null> {
    const changed = this.#changed;
    this.#changed = {};
    return changed;
  }
}
