import type { Table } from './catalog.ts';
import type { Format, Layout } from './envelope.ts';

/** The tables that a PostgreSQL source captures, and its settings for them. */
export interface Selection {
  readonly tables: readonly Table[];
  /** The tables that were named with ONLY, which leaves their children out. */
  readonly childless: readonly Table[];
  readonly outbox: Table | undefined;
  readonly outboxPrefix: string | undefined;
  readonly copy: boolean;
  readonly encodesKeys: boolean;
  readonly onAlter: 'stop' | 'copy' | 'ignore';
  /** Returns the formatter of a table's records. `layout` has the columns at the time of a change. */
  readonly formatOf: (table: Table, layout?: Layout) => Format;
}
