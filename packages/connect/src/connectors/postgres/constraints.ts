/** Writes rows that may conflict with unique indexes or foreign keys. Call these functions inside a transaction. */
import { RefusedError } from '../../errors.ts';
import { ConflictError } from '../../table-sink.ts';
import type { TableApplyOptions } from '../../table-sink.ts';
import type { Table } from './catalog.ts';
import {
  sqlStatementForRowKeys,
  keyGroupIdsOfRowEdits,
  queryByKeys,
  upsertAllRows,
  upsertStatements,
} from './edits.ts';
import type { RowEdit, UpsertOptions } from './edits.ts';
import { asRefusalIfBadRecord, trySqlGroupsAtomically } from './refusals.ts';
import { quoteIdentifier, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

/** The most rows to try one by one within a single SQL statement, so that it stays well below the timeout. */
export const ROW_TRIES_PER_STATEMENT_MAX = 1_000;
/** How many times refused rows are tried, because writing one row can resolve an earlier row's conflict. */
const PASSES_MAX = 3;

/** The upserts and deletes for one row, in order. */
type Group = readonly RowEdit[];

interface ForeignKey {
  readonly name: string;
  readonly child: string;
  readonly isOwn: boolean;
  /** Deleting a row deletes or changes the rows that refer to it. */
  readonly cascades: boolean;
  /** The referring columns as an SQL list, with the alias `child`. `referenced` uses the alias `t`. */
  readonly columns: string;
  readonly referenced: string;
}

/**
 * Writes groups of edits, where each group has the upserts and deletes of one row. Returns an error
 * for each group that PostgreSQL rejects, by index. If there are any, the caller must roll back.
 */
export async function applyRowEditGroups(
  session: PostgresSession,
  table: Table,
  given: readonly Group[],
  { vacate, endMs = Infinity }: TableApplyOptions,
): Promise<Map<number, unknown>> {
  await session.query('SET CONSTRAINTS ALL IMMEDIATE');
  let groups = given;
  const options = {
    replaceInPlace: true,
    beforeDeleting: await cascadingForeignKeyChecks(session, table, given.flat()),
  };
  const writeAll = (): Promise<unknown> =>
    attempt(session, () => upsertAllRows(session, table, groups.flat(), options));
  // First write all rows together, because rows that refer to each other may fail one by one.
  let error = await writeAll();
  if (error !== undefined && vacate) {
    if ((await foreignKeysTo(session, table)).length > 0)
      await setPlaceholders(session, table, given);
    else await attempt(session, async () => void (groups = await takeOut(session, table, given)));
    error = await writeAll();
  }
  if (error === undefined) return new Map();
  const refused = new Map<number, unknown>(given.map((_, at) => [at, error]));
  for (let pass = 0; pass < PASSES_MAX && groups.length > 1 && refused.size > 0; pass++) {
    const left = [...refused.keys()];
    if (pass % 2 === 1) left.reverse();
    for (let from = 0; from < left.length; from += ROW_TRIES_PER_STATEMENT_MAX) {
      const chunk = left.slice(from, from + ROW_TRIES_PER_STATEMENT_MAX);
      const errors = await writeEach(
        session,
        table,
        chunk.map((at) => groups[at] ?? []),
        options,
      );
      for (const [n, at] of chunk.entries())
        if (errors[n] === undefined) refused.delete(at);
        else refused.set(at, errors[n]);
      if (performance.now() > endMs) return refused;
    }
    if (refused.size === left.length) break;
  }
  return refused;
}

/** Writes each row's edits separately. Returns, for each row, PostgreSQL's error or undefined for success. */
async function writeEach(
  session: PostgresSession,
  table: Table,
  groups: readonly Group[],
  options: UpsertOptions,
): Promise<unknown[]> {
  let errors: unknown[] = [];
  const error = await attempt(session, async () => {
    const ids = await keyGroupIdsOfRowEdits(session, table, groups.flat());
    const statements = groups.map((edits) =>
      upsertStatements(table, edits, ids.splice(0, edits.length), options),
    );
    errors = await trySqlGroupsAtomically(session, table, statements);
  });
  if (error === undefined) return errors;
  // A single bad value, such as a string with a NUL, can fail the whole query. Bisect to find it.
  const half = groups.length >> 1;
  if (half === 0) return [error];
  return [
    ...(await writeEach(session, table, groups.slice(0, half), options)),
    ...(await writeEach(session, table, groups.slice(half), options)),
  ];
}

/**
 * Guards a table with a cascading foreign key to itself, such as `employees.manager_id`. Builds
 * statements that reject deleting a manager who still has employees: a record in another partition
 * may be about to reassign them. If the source did delete them, they have their own delete events.
 */
export async function cascadingForeignKeyChecks(
  session: PostgresSession,
  table: Table,
  edits: readonly RowEdit[],
): Promise<UpsertOptions['beforeDeleting']> {
  const isChecked = (edit: RowEdit): boolean => edit.isDeletion && edit.isCaptured === true;
  const all = edits.some(isChecked) ? await foreignKeysTo(session, table) : [];
  const keys = all.filter((key) => key.isOwn && key.cascades);
  return (deletions) => {
    const captured = deletions.filter(isChecked);
    if (captured.length === 0) return [];
    return keys.flatMap(({ name, columns, referenced }) => {
      // Lock the parent rows, so that no other writer adds a child row after the search below.
      const lock = (match: string): string =>
        `SELECT FROM given, ${table.from} t WHERE ${match} FOR UPDATE OF t`;
      const search = (match: string): string =>
        `SELECT child.tableoid, child.ctid FROM given, ${table.from} t, ${table.from} child WHERE ${match} AND (${columns}) = (${referenced})
         EXCEPT SELECT t.tableoid, t.ctid FROM given, ${table.from} t WHERE ${match} LIMIT 1`;
      const conflict = `other rows still refer to it through the foreign key ${name}`;
      return [
        sqlStatementForRowKeys(table, captured, lock),
        { ...sqlStatementForRowKeys(table, captured, search), conflict },
      ];
    });
  };
}

/** Empties the table without CASCADE, which could delete other tables' rows that the source inserted afterwards. */
export async function deleteAllTableRows(session: PostgresSession, table: Table): Promise<void> {
  const keys = (await foreignKeysTo(session, table)).filter(({ isOwn }) => !isOwn);
  if (keys.length > 0) await session.query(`LOCK ${table.from} IN EXCLUSIVE MODE`);
  for (const { name, child, columns } of keys) {
    const children = await session.query(
      `SELECT FROM ${child} child WHERE (${columns}) IS NOT NULL LIMIT 1`,
    );
    if (children.length > 0)
      throw new ConflictError(
        `rows of ${child} refer to it; run: ALTER TABLE ${child} DROP CONSTRAINT ${name}`,
      );
  }
  const rights = await session.query(`SELECT WHERE has_table_privilege($1, 'TRUNCATE')`, table.sql);
  const mayTruncate = keys.length === 0 && rights.length > 0;
  await session.query(`${mayTruncate ? 'TRUNCATE' : 'DELETE FROM'} ${table.from}`);
}

/**
 * Deletes the rows that are about to be edited, so that they can swap values in a unique column.
 * Returns each row's edits with an insert of the old row in front, which restores its other
 * columns.
 */
async function takeOut(
  session: PostgresSession,
  table: Table,
  groups: readonly Group[],
): Promise<Group[]> {
  const texts = table.columns.map(({ name }) => `t.${quoteIdentifier(name)}::text`).join();
  const edits = groups.flat();
  const rows = await queryByKeys<{ n: number; texts: RowEdit['texts'] }>(
    session,
    table,
    edits,
    (match) =>
      `DELETE FROM ${table.from} t USING given WHERE ${match} RETURNING given.n::int, ARRAY[${texts}] AS texts`,
  );
  const old = new Map(rows.map(({ n, texts }) => [edits[n - 1], { isDeletion: false, texts }]));
  return groups.map((group) => [...group.flatMap((edit) => old.get(edit) ?? []), ...group]);
}

/**
 * Sets the rows' unique columns to temporary values, so that the edits that follow can swap values
 * between rows. Used if foreign keys refer to the table, so its rows cannot be deleted and
 * reinserted.
 */
async function setPlaceholders(
  session: PostgresSession,
  table: Table,
  groups: readonly Group[],
): Promise<void> {
  const unique = await session.query<{ attnum: number }>(
    `SELECT unnest(indkey::int2[] || ARRAY(SELECT refobjsubid::int2 FROM pg_depend WHERE (objid, refobjid) = (indexrelid, indrelid))) AS attnum
     FROM pg_index WHERE indrelid = $1 AND (indisunique OR indisexclusion)
     EXCEPT SELECT unnest(confkey) FROM pg_constraint WHERE confrelid = $1`,
    table.oid,
  );
  for (const [at, { name, attnum, type }] of table.columns.entries()) {
    if (table.key.includes(name) || !unique.some((each) => each.attnum === attnum)) continue;
    const edits = groups.flat().filter((edit) => edit.isDeletion || edit.texts[at] !== undefined);
    const column = quoteIdentifier(name);
    const [random, highest] = ['md5(random()::text)', `(SELECT max(${column}) FROM ${table.from})`];
    // Use the first placeholder that fits the column's type and constraints.
    for (const value of [
      'NULL',
      `t.${column} AND false`,
      `${highest} + given.n::int`,
      `${highest} + given.n * interval '1 second'`,
      `'a' || left(${random}, 8) || t.${column}`,
      random,
    ]) {
      const update = (match: string): string =>
        `UPDATE ${table.from} t SET ${column} = (${value})::${type} FROM given WHERE ${match}`;
      const error = await attempt(session, () => queryByKeys(session, table, edits, update), /^42/);
      if (error === undefined) break;
    }
  }
}

/** Runs `work` in a savepoint. On bad data or an `expected` SQLSTATE, rolls back to it and returns the error. */
async function attempt(
  session: PostgresSession,
  work: () => Promise<unknown>,
  expected?: RegExp,
): Promise<unknown> {
  await session.query('SAVEPOINT attempt');
  try {
    await work();
    await session.query('RELEASE attempt');
    return undefined;
  } catch (cause) {
    const error = asRefusalIfBadRecord(cause);
    if (!(error instanceof RefusedError) && !expected?.test(sqlStateOf(error))) throw error;
    await session.query('ROLLBACK TO attempt; RELEASE attempt');
    return error;
  }
}

function foreignKeysTo(session: PostgresSession, { oid }: Table): Promise<ForeignKey[]> {
  const list = (alias: string, table: string, numbers: string): string =>
    `(SELECT string_agg(format('${alias}.%I', attname), ',' ORDER BY array_position(${numbers}, attnum))
      FROM pg_attribute WHERE attrelid = ${table} AND attnum = ANY (${numbers}))`;
  return session.query(
    `SELECT quote_ident(conname) AS name, conrelid::regclass::text AS child, confdeltype NOT IN ('a', 'r') AS cascades,
       coalesce(pg_partition_root(conrelid), conrelid) = $1::oid AS "isOwn",
       ${list('child', 'conrelid', 'conkey')} AS columns, ${list('t', 'confrelid', 'confkey')} AS referenced
     FROM pg_constraint WHERE confrelid = $1 OR confrelid IN (SELECT relid FROM pg_partition_tree($1)) ORDER BY conparentid`,
    oid,
  );
}
