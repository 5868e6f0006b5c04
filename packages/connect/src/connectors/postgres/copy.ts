/** Reads a table's rows with COPY, which formats values exactly as logical replication does. */
import type { Buffer } from 'node:buffer';
import type { SourceRecord } from '../../connector.ts';
import type { Table } from './catalog.ts';
import type { ChangeFormatter } from './envelope.ts';
import type { PgoutputTuple } from './pgoutput.ts';
import { quoteLiteral, quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';

/** Rows per batch. It is small, because nothing is committed until the user's transform has run on a whole batch. */
export const TABLE_COPY_BATCH_ROWS = 250;
const COUNTED_ROWS_MAX = 10_000;
const ESCAPES: Record<string, string> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

interface CopyOptions {
  readonly lsn?: bigint;
  readonly limit?: number;
  /** If set, rows are read in key order, starting after this key (`[]`: from the start). Requires a transaction. */
  readonly after?: readonly string[] | undefined;
}

export async function* copyTable(
  session: PostgresSession,
  table: Table,
  format: ChangeFormatter,
  { lsn = 0n, limit, after: start }: CopyOptions,
): AsyncIterable<{ records: SourceRecord[]; lastKey: string[] }> {
  const { columns, keyOrder } = table;
  const places = keyOrder.map((name) => columns.findIndex((column) => column.name === name));
  const order = start === undefined ? '' : await prepareOrder(session, table, start);
  const origin = { atMs: Date.now(), xid: null };
  for await (const rows of selectTableRowsAsTuples(
    session,
    table,
    `${order} LIMIT ${limit ?? 'ALL'}`,
  ))
    while (rows.length > 0) {
      const batch = rows.splice(0, TABLE_COPY_BATCH_ROWS);
      const records: SourceRecord[] = [];
      for (const after of batch) format({ lsn, op: 'r', before: null, after }, origin, records);
      yield { records, lastKey: places.map((at) => batch.at(-1)?.[at] ?? '') };
    }
}

export function selectTableRowsAsTuples(
  session: PostgresSession,
  { columns, from }: Table,
  clauses: string,
): AsyncIterable<PgoutputTuple[]> {
  const names = columns.map(({ name }) => quoteIdentifier(name)).join();
  return session.stream(`COPY (SELECT ${names} FROM ${from} ${clauses}) TO STDOUT`, tupleOf);
}

/** Returns the WHERE and ORDER BY clauses that read the table in key order, starting after the key `after`. */
async function prepareOrder(
  session: PostgresSession,
  { oid, columns, keyOrder }: Table,
  after: readonly string[],
): Promise<string> {
  const key = keyOrder.map(quoteIdentifier).join();
  // Force an index scan, because sorting a large table would return no row within the timeout.
  await session.query('SET LOCAL enable_sort = off');
  if (after.length === 0) return `ORDER BY ${key}`;
  // Add the schemas of the key's operators to `search_path`. Otherwise, for an extension type such
  // as citext, `>` would compare as plain text and disagree with ORDER BY.
  await session.query(`SELECT set_config('search_path', concat_ws(',', nullif(current_setting('search_path'), ''),
      string_agg(DISTINCT opcnamespace::regnamespace::text, ',')), true)
    FROM pg_index JOIN pg_opclass o ON o.oid = ANY (indclass)
    WHERE indrelid = ${oid} AND indisunique AND opcnamespace <> 'pg_catalog'::regnamespace`);
  const values = after.map((text, at) => {
    const type = columns.find(({ name }) => name === keyOrder[at])?.baseType;
    return `${quoteLiteral(text)}::${type}`;
  });
  return `WHERE (${key}) > (${values.join()}) ORDER BY ${key}`;
}

/** Locks a table for its copy. Throws if it was rewritten after the snapshot, in which it would look empty. */
export async function lockTableForCopy(
  snapshot: PostgresSession,
  { oid, from, sql }: Table,
): Promise<void> {
  await snapshot.query(`LOCK ${from} IN ACCESS SHARE MODE`);
  const rewritten =
    await snapshot.query(`SELECT FROM pg_class WHERE relfilenode <> pg_relation_filenode(oid)
    AND oid IN (SELECT ${oid}::oid UNION SELECT relid FROM pg_partition_tree(${oid}::oid))`);
  if (rewritten.length > 0) throw new Error(`${sql} was rewritten just before its copy`);
}

/** Estimates the tables' total row count. Small tables are counted, as the query planner can be far off for them. */
export async function estimateRows(
  session: PostgresSession,
  tables: readonly Table[],
): Promise<number> {
  type Explained = { 'QUERY PLAN': [{ Plan: { 'Plan Rows': number } }] };
  let rows = 0;
  for (const { from } of tables) {
    const { count } = await session.one<{ count: number }>(
      `SELECT count(*)::int FROM (SELECT FROM ${from} LIMIT ${COUNTED_ROWS_MAX}) sample`,
    );
    const { 'QUERY PLAN': plans } = await session.one<Explained>(
      `EXPLAIN (FORMAT JSON) SELECT FROM ${from}`,
    );
    rows += count < COUNTED_ROWS_MAX ? count : Math.max(count, plans[0].Plan['Plan Rows']);
  }
  return rows;
}

const tupleOf = (line: Buffer): PgoutputTuple =>
  line
    .toString('utf8', 0, line.length - 1)
    .split('\t')
    .map(unescaped);

function unescaped(field: string): string | null {
  if (!field.includes('\\')) return field;
  return field === '\\N'
    ? null
    : field.replace(/\\(.)/g, (_, letter: string) => ESCAPES[letter] ?? letter);
}
