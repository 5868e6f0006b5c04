import type { ComponentChildren } from 'preact';
import { formatCount } from '../lib/format.ts';
import { consoleUrlPathOf } from '../lib/router.ts';

export interface Column<Row> {
  readonly title: string;
  /** Returns the value by which a row is sorted and filtered. It is also displayed, unless `cell` is set. */
  readonly value?: (row: Row) => string | number | undefined;
  readonly cell?: (row: Row) => ComponentChildren;
  readonly kind?: 'number' | 'prose' | 'buttons';
}

/** Factory methods for common kinds of table columns. They are a class so that all share one `Row` type. */
export class Columns<Row> {
  text(
    title: string,
    value: (row: Row) => string | number | undefined,
    cell: (row: Row) => ComponentChildren = value,
  ): Column<Row> {
    return { title, value, cell };
  }

  prose(title: string, value: (row: Row) => string | undefined): Column<Row> {
    return { title, value, kind: 'prose' };
  }

  figure(
    title: string,
    value: (row: Row) => number | undefined,
    format = formatCount,
  ): Column<Row> {
    return { title, value, cell: (row) => format(value(row)), kind: 'number' };
  }

  link(title: 'Topic' | 'Group' | 'Queue', name: (row: Row) => string): Column<Row> {
    return this.text(title, name, (row) => (
      <a class="name" href={consoleUrlPathOf(`${title.toLowerCase()}s`, name(row))}>
        {name(row)}
      </a>
    ));
  }

  buttons(cell: (row: Row) => ComponentChildren): Column<Row> {
    return { title: 'Actions', cell, kind: 'buttons' };
  }
}
