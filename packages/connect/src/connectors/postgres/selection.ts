import type { Table } from './catalog.ts';
import type { ChangeFormatter, PostgresTableSchema } from './envelope.ts';

/** The tables that a PostgreSQL source captures, and its settings for them. */
export interface PostgresCapturedTables {
  readonly tables: readonly Table[];
  /** The tables configured as `ONLY name`. Tables that inherit from them need not be captured. */
  readonly childless: readonly Table[];
  readonly outbox: Table | undefined;
  readonly outboxPrefix: string | undefined;
  readonly copy: boolean;
  readonly encodesKeys: boolean;
  readonly onAlter: 'stop' | 'copy' | 'ignore';
  /** Returns a function that turns the table's changes into records. `layout` overrides its current columns. */
  readonly formatOf: (table: Table, layout?: PostgresTableSchema) => ChangeFormatter;
}
