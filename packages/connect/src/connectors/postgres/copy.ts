/** Reads the rows of a table with COPY, whose text for each value is that of logical replication. */
import type { Buffer } from 'node:buffer';
import type { SourceRecord } from '../../connector.ts';
import type { Table } from './catalog.ts';
import type { Format } from './envelope.ts';
import type { Tuple } from './pgoutput.ts';
import { quoted } from './session.ts';
import type { Session } from './session.ts';

const COUNTED_ROWS_MAX = 10_000;
const ESCAPES: Record<string, string> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

export async function* copyTable(
  session: Session,
  { columns, from }: Table,
  format: Format,
  { lsn = 0n, limit }: { readonly lsn?: bigint; readonly limit?: number },
): AsyncIterable<SourceRecord[]> {
  const names = columns.map(({ name }) => quoted(name)).join();
  const origin = { atMs: Date.now(), xid: null };
  for await (const rows of session.stream(
    `COPY (SELECT ${names} FROM ${from} LIMIT ${limit ?? 'ALL'}) TO STDOUT`,
    tupleOf,
  )) {
    const records: SourceRecord[] = [];
    for (const after of rows) format({ lsn, op: 'r', before: null, after }, origin, records);
    yield records;
  }
}

/** A table that ALTER TABLE rewrites after a snapshot looks empty in it. */
export async function holdTable(snapshot: Session, { oid, from, sql }: Table): Promise<void> {
  await snapshot.query(`LOCK ${from} IN ACCESS SHARE MODE`);
  const rewritten =
    await snapshot.query(`SELECT FROM pg_class WHERE relfilenode <> pg_relation_filenode(oid)
    AND oid IN (SELECT ${oid}::oid UNION SELECT relid FROM pg_partition_tree(${oid}::oid))`);
  if (rewritten.length > 0) throw new Error(`${sql} was rewritten just before its copy`);
}

/** Counts small tables, for which the planner guesses ten pages until they are analyzed. For the others, it asks the planner. */
export async function estimateRows(session: Session, tables: readonly Table[]): Promise<number> {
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

const tupleOf = (line: Buffer): Tuple =>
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
