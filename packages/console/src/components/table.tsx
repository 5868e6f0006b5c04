import type { ComponentChildren, VNode } from 'preact';
import { formatCount, UNKNOWN_VALUE_TEXT } from '../lib/format.ts';
import { setUrlParams, useUrlQueryParams } from '../lib/router.ts';
import { Columns, type Column } from './columns.tsx';
import { SearchFilter } from './fields.tsx';
import { EmptyState } from './states.tsx';

/** Only one page is rendered, so a long list is as fast as a short one. */
export const PAGE_ROWS = 50;
const COLLATOR = new Intl.Collator('en', { numeric: true });

interface TableProps<Row> {
  readonly label: string;
  readonly rows: readonly Row[];
  readonly columns: (column: Columns<Row>) => readonly Column<Row>[];
  readonly empty?: VNode;
  /** A prefix for this table's URL parameters. Omit it for a page's main table, which then shows a filter box. */
  readonly id?: string;
  readonly tools?: ComponentChildren;
}

export function Table<Row>(props: TableProps<Row>): VNode {
  const { label, rows, empty, id, tools } = props;
  const columns = props.columns(new Columns());
  const param = useUrlQueryParams();
  const [sortParam, pageParam] = id === undefined ? ['sort', 'page'] : [`${id}-sort`, `${id}-page`];
  const sort = param(sortParam);
  const found = arrange(rows, columns, { filter: id === undefined ? param('q') : '', sort });
  const pages = Math.ceil(found.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(Number(param(pageParam)) || 1, pages));
  const turn = (step: number) => (): void => setUrlParams({ [pageParam]: String(page + step) });
  const heading = ({ title, value, kind }: Column<Row>): VNode => (
    <th
      class={kind}
      aria-sort={sort === title ? 'ascending' : sort === `-${title}` ? 'descending' : undefined}
    >
      {value ? (
        <button
          type="button"
          onClick={() =>
            setUrlParams({ [sortParam]: sort === title ? `-${title}` : title, [pageParam]: '' })
          }
        >
          {title}
        </button>
      ) : (
        <span>{title}</span>
      )}
    </th>
  );
  return (
    <div class="table">
      {id === undefined && (
        <div class="toolbar">
          <SearchFilter label={`Filter ${label.toLowerCase()}`} />
          {tools}
        </div>
      )}
      {rows.length === 0 && empty}
      {rows.length > 0 && found.length === 0 && (
        <EmptyState title="Nothing matches">Change or clear the filter.</EmptyState>
      )}
      {found.length > 0 && (
        <div class="scroll" tabIndex={0} role="group" aria-label={label}>
          <table>
            <thead>
              <tr>{columns.map(heading)}</tr>
            </thead>
            <tbody>
              {found.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS).map((row) => (
                <tr>
                  {columns.map(({ title, kind, cell, value }) => (
                    <td class={kind} data-title={title}>
                      {(cell ?? value)?.(row) ?? UNKNOWN_VALUE_TEXT}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {pages > 1 && (
        <footer>
          {formatCount(found.length)} rows · page {page} of {pages}
          <div class="actions">
            <button type="button" disabled={page === 1} onClick={turn(-1)}>
              Previous
            </button>
            <button type="button" disabled={page === pages} onClick={turn(1)}>
              Next
            </button>
          </div>
        </footer>
      )}
    </div>
  );
}

/** Filters and sorts rows. `sort` is a column's title, with a leading minus for descending order. */
function arrange<Row>(
  rows: readonly Row[],
  columns: readonly Column<Row>[],
  { filter, sort }: { filter: string; sort: string },
): Row[] {
  const wanted = filter.toLowerCase();
  const found = rows.filter((row) =>
    columns.some(
      ({ value, kind }) =>
        kind !== 'number' &&
        String(value?.(row) ?? '')
          .toLowerCase()
          .includes(wanted),
    ),
  );
  const value = columns.find(({ title }) => title === sort.replace(/^-/, ''))?.value;
  if (value === undefined) return found;
  const sign = sort.startsWith('-') ? -1 : 1;
  return found.sort((first, second) => {
    const [a, b] = [value(first) ?? -1, value(second) ?? -1];
    return (
      sign *
      (typeof a === 'number' && typeof b === 'number'
        ? a - b
        : COLLATOR.compare(String(a), String(b)))
    );
  });
}
