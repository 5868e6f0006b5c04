import type { Table } from './catalog.ts';
import type { Format, Layout } from './envelope.ts';

/** What a pipeline reads, and how. */
export interface Selection {
  /** The outbox is one of them. */
  readonly tables: readonly Table[];
  /** The tables that were named with ONLY, which leaves their children out. */
  readonly childless: readonly Table[];
  readonly outbox: Table | undefined;
  readonly outboxPrefix: string | undefined;
  readonly copy: boolean;
  readonly encodesKeys: boolean;
  readonly onAlter: 'stop' | 'copy' | 'ignore';
  /** `layout` has the columns at the time of a change. */
  readonly formatOf: (table: Table, layout?: Layout) => Format;
}
