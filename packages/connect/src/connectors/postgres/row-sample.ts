/**
 * Detects whether an ALTER TABLE has changed values. `ALTER id TYPE bigint` looks the same in the
 * catalog with and without `USING id * 100`. So the source stores the hashes of a few rows, keeps
 * them up to date from the WAL, and compares them with the table after an ALTER.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { describeTable } from './catalog.ts';
import type { Table } from './catalog.ts';
import { selectTableRowsAsTuples } from './copy.ts';
import type { PostgresTableSchema } from './envelope.ts';
import type { RowChange, PgoutputTuple } from './pgoutput.ts';
import type { PostgresPositionTracker, SampledRowHashes } from './positions.ts';
import { quoteLiteral, quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';

const ROWS_MAX = 16;
const HASH_LENGTH = 11;

/** Returns a function to call with each row change. It keeps the stored hashes of a few sample rows up to date. */
export function sampleRowHashUpdater(
  layout: PostgresTableSchema,
  positions: PostgresPositionTracker,
): (change: Pick<RowChange, 'op' | 'before' | 'after'>) => void {
  const { sql, key } = layout;
  if (key.length === 0) return () => undefined;
  const [keyOf, empty] = [keyReader(layout, key), emptySample(layout)];
  let full: SampledRowHashes | undefined;
  return ({ op, before, after }) => {
    if (op === 't') return positions.update(sql, { sample: undefined });
    const { sample = empty } = positions.get(sql);
    const [oldKey, newKey] = [before ? keyOf(before) : '', after ? keyOf(after) : ''];
    if (sample !== full && Object.keys(sample.hashes).length >= ROWS_MAX) full = sample;
    const isSampled = oldKey in sample.hashes || newKey in sample.hashes;
    if ((!isSampled && sample === full) || !isDeepStrictEqual(key, sample.key)) return;
    const kept = Object.entries(sample.hashes).filter(
      ([each]) => each !== oldKey && each !== newKey,
    );
    const hash = after && hashOf(layout, sample.columns, after);
    if (hash) kept.push([newKey, hash]);
    else if (!isSampled) return;
    positions.update(sql, {
      sample: kept.length > 0 ? { ...sample, hashes: Object.fromEntries(kept) } : undefined,
    });
  };
}

/** Reads a few of the table's current rows, and returns their hashes by key. */
export async function sampleRowHashes(
  session: PostgresSession,
  name: string,
): Promise<SampledRowHashes> {
  const table = await describeTable(session, name);
  const sample = emptySample(table);
  return { ...sample, hashes: await readHashes(session, table, sample, 'true') };
}

/**
 * Compares the stored hashes of sample rows with the table, and returns "key,hash" for each row
 * that has changed or is gone. With `writtenBy`, only rows written by that transaction are checked.
 * Returns undefined if there are rows to check, but no usable hashes.
 */
export async function findChangedSampleRows(
  session: PostgresSession,
  name: string,
  sample: SampledRowHashes | undefined,
  writtenBy?: string,
): Promise<string[] | undefined> {
  const table = await describeTable(session, name);
  const rows = Object.entries(sample?.hashes ?? {});
  const { columns } = emptySample(table);
  const counts = writtenBy ? `xmin = '${writtenBy}'` : 'true';
  if (!sample?.columns.every((column) => columns.includes(column)) || rows.length === 0) {
    const any = await session.query(`SELECT FROM ${table.from} WHERE ${counts} LIMIT 1`);
    return any.length === 0 ? [] : undefined;
  }
  const keys = rows.map(([key]) => `(${(JSON.parse(key) as string[]).map(quoteLiteral).join()})`);
  const where = `(${sample.key.map(quoteIdentifier).join()}) IN (${keys.join()}) AND ${counts}`;
  // `readHashes` turns off the statement timeout. Rolling back afterwards restores that setting.
  await session.query('BEGIN');
  const found = await readHashes(session, table, sample, where);
  await session.query('ROLLBACK');
  return rows
    .filter(([key, hash]) => (key in found ? found[key] !== hash : !writtenBy))
    .map(String);
}

async function readHashes(
  session: PostgresSession,
  table: Table,
  { key, columns }: SampledRowHashes,
  where: string,
): Promise<SampledRowHashes['hashes']> {
  const [keyOf, hashes] = [keyReader(table, key), new Map<string, string>()];
  for await (const rows of selectTableRowsAsTuples(
    session,
    table,
    `WHERE ${where} LIMIT ${ROWS_MAX}`,
  ))
    for (const row of rows) hashes.set(keyOf(row), hashOf(table, columns, row) ?? '');
  return Object.fromEntries(hashes);
}

const emptySample = ({ key, columns }: PostgresTableSchema): SampledRowHashes => ({
  key,
  columns: columns.map(({ name }) => name),
  hashes: {},
});

const placesOf = ({ columns }: PostgresTableSchema, names: readonly string[]): number[] =>
  names.map((name) => columns.findIndex((column) => column.name === name));

function keyReader(
  layout: PostgresTableSchema,
  key: readonly string[],
): (row: PgoutputTuple) => string {
  const places = placesOf(layout, key);
  return (row) => JSON.stringify(places.map((at) => row[at]));
}

/** Hashes these columns of a row. Returns undefined if the row lacks one, such as an unchanged large value. */
function hashOf(
  layout: PostgresTableSchema,
  columns: readonly string[],
  row: PgoutputTuple,
): string | undefined {
  const texts = placesOf(layout, columns).map((at) => row[at]);
  if (texts.includes(undefined)) return undefined;
  const hash = createHash('sha256');
  for (const text of texts) hash.update(`${text?.length}:`).update(text ?? '');
  return hash.digest('base64').slice(0, HASH_LENGTH);
}
