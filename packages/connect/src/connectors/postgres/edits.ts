/** Writes many rows with few statements. Values are parameters, and names come from the catalog, never from a record. */
import { RefusedError } from '../../errors.ts';
import { ConflictError } from '../../table-sink.ts';
import type { PostgresColumn, Table } from './catalog.ts';
import { quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';
import { toPostgresText } from './types.ts';

export interface RowEdit {
  readonly isDeletion: boolean;
  /** Whether the edit comes from a change event of a source database. */
  readonly isCaptured?: boolean;
  /**
   * The source row behind this edit (a hash of its key), and the change's LSN. Set only if the
   * source and target tables have different key columns. With `mustOwn`, a deletion is rejected
   * unless the same source row was the last to write the target row.
   */
  readonly owner?: { readonly key: string; readonly lsn: bigint; readonly mustOwn: boolean };
  /** The value of each of the table's columns. With undefined, a column keeps its value or gets its default. */
  readonly texts: readonly (string | null | undefined)[];
}

/** An SQL statement and its input rows. The SQL reads those rows from a CTE named `given`. */
export interface SqlStatementWithRows {
  readonly sql: string;
  readonly columns: readonly PostgresColumn[];
  readonly edits: readonly RowEdit[];
  /** Set if the statement is a check: if it returns any row, a ConflictError with this message is thrown. */
  readonly conflict?: string;
}

export const columnTextsOf = (
  { columns }: Table,
  fields: Record<string, unknown>,
): RowEdit['texts'] =>
  columns.map((column) =>
    Object.hasOwn(fields, column.name) ? toPostgresText(fields[column.name], column) : undefined,
  );

export async function insertAllRows(
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
): Promise<void> {
  let start = 0;
  for (const [at, { isDeletion }] of edits.entries()) {
    if (edits[at + 1]?.isDeletion === isDeletion) continue;
    const sqlOf = isDeletion ? deleteSql : insertSql;
    await run(session, table, statementsOf(table, edits.slice(start, at + 1), sqlOf));
    start = at + 1;
  }
}

/** Returns a number for each edit, the same for equal keys. PostgreSQL compares them, as their texts may differ. */
export async function keyGroupIdsOfRowEdits(
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
): Promise<number[]> {
  const key = keyColumns(table);
  // The UNION with an empty SELECT from the table makes the keys compare by the table's collations.
  const { ids } = await session.one<{ ids: number[] | null }>(
    `${inputRowsSql(key)} SELECT json_agg(id ORDER BY n) AS ids
     FROM (SELECT n, rank() OVER (ORDER BY ${key.map((_, at) => `k${at}`).join()}) AS id FROM (
       SELECT n, ${list(key, (_, given) => given)} FROM given
       UNION ALL SELECT 0, ${list(key, (name) => name)} FROM ${table.from} WHERE false
     ) keys(n, ${key.map((_, at) => `k${at}`).join()})) ranked`,
    ...columnArraysOf(table, key, edits),
  );
  return ids ?? [];
}

/** Builds a statement for the table rows that have the edits' keys. `sqlOf` receives the WHERE condition. */
export function sqlStatementForRowKeys(
  table: Table,
  edits: readonly RowEdit[],
  sqlOf: (match: string) => string,
): SqlStatementWithRows {
  const columns = keyColumns(table);
  return { sql: sqlOf(matchSql(columns)), columns, edits };
}

export const queryByKeys = <Row extends object>(
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
  sqlOf: (match: string) => string,
): Promise<Row[]> => query(session, table, sqlStatementForRowKeys(table, edits, sqlOf));

export interface UpsertOptions {
  /** Whether to turn a delete and reinsert of one key into an update, so that foreign keys to the row stay valid. */
  readonly replaceInPlace?: boolean;
  readonly beforeDeleting: (deletions: readonly RowEdit[]) => SqlStatementWithRows[];
}

export async function upsertAllRows(
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
  options: UpsertOptions,
): Promise<void> {
  const ids = await keyGroupIdsOfRowEdits(session, table, edits);
  await run(session, table, upsertStatements(table, edits, ids, options));
}

/**
 * Builds the SQL that applies the edits. Edits with the same number in `ids` are for the same row.
 * They are merged, because one statement cannot change a row twice.
 */
export function upsertStatements(
  table: Table,
  edits: readonly RowEdit[],
  ids: readonly number[],
  { replaceInPlace = false, beforeDeleting }: UpsertOptions,
): SqlStatementWithRows[] {
  const deletions = new Map<unknown, RowEdit>();
  const rows = new Map<unknown, RowEdit>();
  for (const [n, edit] of edits.entries()) {
    const earlier = rows.get(ids[n])?.texts;
    if (edit.isDeletion) {
      rows.delete(ids[n]);
      deletions.set(ids[n], edit);
    } else
      rows.set(
        ids[n],
        earlier
          ? {
              ...edit,
              texts: edit.texts.map((text, at) => (text === undefined ? earlier[at] : text)),
            }
          : edit,
      );
  }
  const replacements: RowEdit[] = [];
  const canReplace = table.columns.every(
    ({ name, isFixed }) => !isFixed || table.key.includes(name),
  );
  for (const [id, edit] of replaceInPlace && canReplace ? rows : []) {
    if (table.hasDeferrableKey && edit.texts.includes(undefined)) continue;
    // If the key was deleted and then inserted again, cancel the DELETE and overwrite the row. An
    // upsert can do that if the new row has all columns. Otherwise the omitted ones must be reset.
    if (!deletions.delete(id) || !edit.texts.includes(undefined)) continue;
    rows.delete(id);
    replacements.push(edit);
  }
  return [
    ...beforeDeleting([...deletions.values()]),
    ...statementsOf(table, deletions.values(), deleteSql),
    ...statementsOf(table, rows.values(), upsertSql),
    ...statementsOf(table, replacements, replaceSql),
  ];
}

/** Throws if a value does not fit its type. */
export const checkColumnCasts = (
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
): Promise<void> =>
  run(
    session,
    table,
    statementsOf(
      table,
      edits,
      (_, columns) => `SELECT ${list(columns, (__, given) => given)} FROM given`,
    ),
  );

export const keyColumns = ({ columns, key }: Table): PostgresColumn[] =>
  columns.filter(({ name }) => key.includes(name));

async function run(
  session: PostgresSession,
  table: Table,
  statements: readonly SqlStatementWithRows[],
): Promise<void> {
  for (const statement of statements) {
    const rows = await query(session, table, statement);
    if (statement.conflict !== undefined && rows.length > 0)
      throw new ConflictError(statement.conflict);
  }
}

const query = <Row extends object>(
  session: PostgresSession,
  table: Table,
  { sql, columns, edits }: SqlStatementWithRows,
): Promise<Row[]> =>
  session.query(`${inputRowsSql(columns)} ${sql}`, ...columnArraysOf(table, columns, edits));

/** Groups the edits by the columns that they set, and builds one statement for each group. */
function statementsOf(
  table: Table,
  edits: Iterable<RowEdit>,
  sqlOf: typeof insertSql,
): SqlStatementWithRows[] {
  const groups = new Map<string, RowEdit[]>();
  for (const edit of edits) {
    const shape = edit.texts.map((text) => (text === undefined ? '-' : '+')).join('');
    if (!groups.has(shape)) groups.set(shape, []);
    groups.get(shape)?.push(edit);
  }
  return [...groups].map(([shape, group]) => {
    const columns = table.columns.filter((_, at) => shape[at] === '+');
    if (columns.length === 0)
      throw new RefusedError(`it has no field for a column of ${table.sql}`);
    return { sql: sqlOf(table, columns), columns, edits: group };
  });
}

export const columnArraysOf = (
  table: Table,
  columns: readonly PostgresColumn[],
  edits: readonly RowEdit[],
): RowEdit['texts'][] =>
  columns
    .map((column) => table.columns.indexOf(column))
    .map((at) => edits.map(({ texts }) => texts[at]));

const list = (
  columns: readonly PostgresColumn[],
  item: (name: string, given: string) => string,
): string =>
  columns
    .map(({ name, attnum, baseType }) =>
      item(quoteIdentifier(name), `given.c${attnum}::${baseType}`),
    )
    .join();

export const inputRowsSql = (
  columns: readonly PostgresColumn[],
  arraySql: (at: number) => string = (at) => `$${at + 1}::text[]`,
): string =>
  `WITH given(${columns.map(({ attnum }) => `c${attnum}`).join()}, n) AS
   (SELECT * FROM unnest(${columns.map((_, at) => arraySql(at)).join()}) WITH ORDINALITY)`;

/** An insert rounds these types to the column's precision, so a search for the row must do the same. */
const ROUNDED_TYPE = /^(numeric|interval|time(stamp)? with(out)? time zone)$/;

const asStored = (column: PostgresColumn): PostgresColumn =>
  ROUNDED_TYPE.test(column.typeName) ? { ...column, baseType: column.type } : column;

export const matchSql = (key: readonly PostgresColumn[]): string =>
  `(${list(key, (name) => `t.${name}`)}) = (${list(key.map(asStored), (_, given) => given)})`;

const deleteSql = (table: Table): string =>
  `DELETE FROM ${table.from} t USING given WHERE ${matchSql(keyColumns(table))}`;

const insertSql = (table: Table, columns: readonly PostgresColumn[]): string =>
  `INSERT INTO ${table.sql} AS t (${list(columns, (name) => name)}) OVERRIDING SYSTEM VALUE SELECT ${list(columns, (_, given) => given)} FROM given`;

/** The types in which equal values always have the same text, unlike numeric (1.0 = 1.00) or citext (a = A). */
const EXACT_TYPES = new Set(['smallint', 'integer', 'bigint', 'uuid']);

const changeable = ({ key }: Table, columns: readonly PostgresColumn[]): PostgresColumn[] =>
  columns.filter(
    ({ name, typeName, isFixed }) => !isFixed && !(key.includes(name) && EXACT_TYPES.has(typeName)),
  );

function onConflictSql(table: Table, changed: readonly PostgresColumn[]): string {
  const action =
    changed.length === 0
      ? 'NOTHING'
      : `UPDATE SET ${list(changed, (name) => `${name} = excluded.${name}`)}`;
  return `ON CONFLICT (${list(keyColumns(table), (name) => name)}) DO ${action}`;
}

/** An upsert that replaces the whole row, so that omitted columns get their defaults. */
const replaceSql = (table: Table, columns: readonly PostgresColumn[]): string =>
  `${insertSql(table, columns)} ${onConflictSql(table, changeable(table, table.columns))}`;

function upsertSql(table: Table, columns: readonly PostgresColumn[]): string {
  const key = keyColumns(table);
  const changed = changeable(table, columns);
  // ON CONFLICT cannot use a deferrable key.
  const onConflict = table.hasDeferrableKey ? '' : onConflictSql(table, changed);
  if (onConflict !== '' && columns.length === table.columns.length)
    return `${insertSql(table, columns)} ${onConflict}`;
  // Update the existing rows first, and insert only the rest. INSERT … ON CONFLICT would fail for
  // an omitted NOT NULL column even if the row exists.
  const found =
    changed.length === 0
      ? `SELECT given.n FROM given, ${table.from} t WHERE ${matchSql(key)}`
      : `UPDATE ${table.from} t SET ${list(changed, (name, given) => `${name} = ${given}`)} FROM given WHERE ${matchSql(key)} RETURNING given.n`;
  return `, found AS (${found}) ${insertSql(table, columns)} WHERE n NOT IN (SELECT n FROM found) ${onConflict}`;
}
