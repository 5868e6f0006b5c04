/**
 * Checks that a table has the rows that a sequence of upserts and deletes should produce. These are
 * loaded into a temporary table, which saves memory and lets PostgreSQL format both sides alike.
 */
import type { Verification } from '../../connector.ts';
import type { PostgresColumn, Table } from './catalog.ts';
import { keyColumns } from './edits.ts';
import type { RowEdit } from './edits.ts';
import { quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';

/** One statement compares the whole table, so it gets this multiple of the timeout. */
export const TABLE_COMPARE_TIMEOUT_FACTOR = 20;
const FETCH_ROWS = 10_000;

interface Finding {
  readonly key: string;
  /** How many rows with this key the table should have. */
  readonly expected: number;
  readonly actual: number;
  /** The indexes of the columns that differ. */
  readonly differing: readonly number[];
}

/** Reports how the table differs from the result of the edits. Returns the columns that no edit sets. */
export async function compareTableWithRowEdits(
  session: PostgresSession,
  table: Table,
  batches: AsyncIterable<readonly RowEdit[]>,
  verification: Verification,
): Promise<PostgresColumn[]> {
  await session.query(
    'BEGIN; CREATE TEMPORARY TABLE relevo_edits (n bigserial, is_deletion bool, fields jsonb)',
  );
  const [given, leftOut] = [new Set<PostgresColumn>(), new Set<PostgresColumn>()];
  for await (const edits of batches) {
    for (const { texts } of edits)
      for (const [at, column] of table.columns.entries())
        (texts[at] === undefined ? leftOut : given).add(column);
    await session.query(
      'INSERT INTO relevo_edits (is_deletion, fields) SELECT * FROM unnest($1::bool[], $2::jsonb[])',
      edits.map(({ isDeletion }) => isDeletion),
      edits.map(({ texts }) =>
        JSON.stringify(
          Object.fromEntries(table.columns.map(({ attnum }, at) => [attnum, texts[at]])),
        ),
      ),
    );
  }
  const key = keyColumns(table);
  const hasKey = key.length > 0 && !key.some((column) => leftOut.has(column));
  const predictable = table.columns.filter(
    (column) => !leftOut.has(column) || (given.has(column) && !column.hasDefault),
  );
  const names = (hasKey ? key : predictable).map(({ name }) => name).join();
  await session.query(`ANALYZE relevo_edits; SET LOCAL cursor_tuple_fraction = 1;
    DECLARE findings CURSOR FOR ${hasKey ? byKeySql(table, key) : byCountSql(table, predictable)}`);
  for (
    let findings;
    (findings = await session.query<Finding>(`FETCH ${FETCH_ROWS} findings`)).length > 0;
  ) {
    for (const { key, expected, actual, differing } of findings) {
      const what = `${table.sql} (${names})=${key}`;
      if (differing.length > 0)
        verification.differs(
          'different',
          `${what}: ${differing.map((at) => table.columns[at]?.name).join(', ')}`,
        );
      else verification.equal(Math.max(0, Math.min(expected, actual)));
      for (let n = actual; n < expected; n++) verification.differs('missing', what);
      for (let n = expected; n < actual; n++)
        verification.differs(expected > 0 ? 'duplicate' : 'extra', what);
    }
  }
  await session.query('ROLLBACK');
  return [...leftOut].filter((column) => !given.has(column));
}

const valueSql = ({ attnum, type }: PostgresColumn): string =>
  `(e.fields ->> '${attnum}')::${type}`;

const expectedSql = (columns: readonly PostgresColumn[]): string =>
  `ROW(${columns.map(valueSql).join()})::text`;

const actualSql = (columns: readonly PostgresColumn[]): string =>
  `ROW(${columns.map(({ name }) => `t.${quoteIdentifier(name)}`).join()})::text`;

/** SQL that works out each key's expected row from its upserts and deletes, and compares it with the actual row. */
function byKeySql({ columns, from }: Table, key: readonly PostgresColumn[]): string {
  const differing = columns.map(
    (column, at) => `CASE WHEN t.ctid IS NOT NULL AND e.fields ? '${column.attnum}' THEN
      CASE WHEN ${expectedSql([column])} <> ${actualSql([column])} THEN ${at} END END`,
  );
  return `WITH keyed AS (
      SELECT n, fields, first_value(${expectedSql(key)}) OVER (same ORDER BY n DESC) AS key, max(n) FILTER (WHERE is_deletion) OVER same AS deleted
      FROM relevo_edits e WINDOW same AS (PARTITION BY ${key.map((column) => `${valueSql(column)} ${column.collate}`).join()})),
    e AS (SELECT key, jsonb_object_agg(name, value ORDER BY n) AS fields FROM keyed, jsonb_each(fields) field(name, value)
      WHERE n > coalesce(deleted, 0) GROUP BY key)
    SELECT coalesce(e.key, ${actualSql(key)}) AS key, num_nonnulls(e.key) AS expected, num_nonnulls(t.ctid) AS actual,
      array_remove(ARRAY[${differing.join()}], NULL) AS differing
    FROM e FULL JOIN ${from} t ON e.key = ${actualSql(key)}`;
}

/** SQL that compares a table without a key, by counting the equal rows on both sides. */
const byCountSql = ({ from }: Table, columns: readonly PostgresColumn[]): string =>
  `SELECT left(whole, 200) AS key, sum(expected)::int AS expected, sum(actual)::int AS actual, '{}'::int[] AS differing FROM (
     SELECT ${expectedSql(columns)}, CASE WHEN is_deletion THEN -1 ELSE 1 END, 0 FROM relevo_edits e
     UNION ALL SELECT ${actualSql(columns)}, 0, 1 FROM ${from} t) sides(whole, expected, actual) GROUP BY whole`;
