/**
 * Detects DDL that changes rows without replication events, by comparing two snapshots of a table's
 * catalog entries (its "shapes"). A rewrite or TRUNCATE gives the table a new data file, and each
 * catalog row's xmin shows which transaction wrote it.
 */
import { resolveTypeSql } from './catalog.ts';
import type { Table } from './catalog.ts';
import type { PostgresSession } from './session.ts';

/** How many rows to check when a table has a new data file, to tell VACUUM FULL from ALTER TABLE or TRUNCATE. */
const SAMPLE_ROWS = 10_000;

export interface TableCatalogSnapshot {
  /** The snapshot's xmin: all transactions with a lower id had ended when the catalog was read. */
  readonly horizon: number;
  /** The key columns' names, types, order and collations as one string, to detect a change of the table's key. */
  readonly key: string | null;
  /** Like `key`, but without the columns' types. It is missing in data stored by older releases. */
  readonly untypedKey?: string | null;
  /** The number of columns, including dropped and generated ones. */
  readonly columnCount: number;
  /** The table's columns, including dropped ones, because the sinks' tables may still have those. */
  readonly columns: readonly {
    readonly name: string;
    readonly attnum: number;
    readonly xmin: string;
    /** The SQL type with its length. A domain is resolved to its base type. */
    readonly type?: string;
    readonly hasDefault: boolean;
  }[];
  /** The labels of the enum types that the table uses, by their oids. */
  readonly labels: Readonly<Record<string, string>>;
  readonly leaves: readonly Leaf[];
}

/** A table that physically stores rows: a leaf partition, or an unpartitioned table. */
interface Leaf {
  readonly oid: number;
  readonly name: string;
  /** The relfilenode, which equals `oid` until the first rewrite or truncation. */
  readonly file: number;
  /** The ids of the transactions that attached this partition and its parents. */
  readonly attachedBy: readonly string[];
  readonly createdBy: string;
  /** The ids of the transactions that last changed the `pg_class` rows of this relation and its indexes. */
  readonly alteredBy: readonly string[];
}

export interface TableAlteration {
  readonly cause: string;
  /**
   * How the DDL affects a copy of the table that is built from the topic. `wrong`: the copy's keys
   * or values are invalid. `extra`: it has rows that are gone. `missing`: it lacks rows or columns.
   * The last two can be false alarms, caused by a TRUNCATE that we have yet to read from the WAL.
   */
  readonly effect: 'wrong' | 'extra' | 'missing' | 'none';
  /** A column whose type was widened, as from integer to bigint. Its values must still be checked for changes. */
  readonly widened?: TableCatalogSnapshot['columns'][number];
}

/** The type changes, as "OLD to NEW", in which each value keeps its text and its JSON. */
const WIDENINGS = [
  /^smallint(\[\])? to (integer|bigint)\1$/,
  /^integer(\[\])? to bigint\1$/,
  /^(?:uuid|character varying(?:\(\d+\))?)(\[\])? to (?:text|character varying(?:\(\d+\))?)\1$/,
  /^numeric\(\d+,(\d+)\) to numeric\(\d+,\1\)$/,
];

/**
 * SQL that reads the tables' columns, keys and partitions from the catalog. It has no parameters,
 * because it also runs on a replication connection, which does not support them.
 */
const shapesSql = (oids: readonly number[]): string => `
  WITH RECURSIVE tree(root, member, attached) AS (
    SELECT oid, oid, '{}'::text[] FROM pg_class WHERE oid = ANY ('{${oids.join()}}')
    UNION ALL SELECT root, inhrelid, attached || i.xmin::text FROM tree JOIN pg_inherits i ON inhparent = member
      WHERE (SELECT relispartition FROM pg_class WHERE oid = inhrelid))
  SELECT c.oid, pg_snapshot_xmin(pg_current_snapshot())::text::float8 AS horizon, relnatts AS "columnCount",
    keyed.*,
    (SELECT coalesce(json_agg(found ORDER BY attnum), '[]') FROM (
      SELECT (SELECT format_type("typeOid", atttypmod) || CASE WHEN "isArray" THEN '[]' ELSE '' END FROM ${resolveTypeSql('atttypid')}) AS type,
        attname AS name, attnum, xmin, atthasdef OR attidentity <> '' OR attname IN (
        SELECT attname FROM tree JOIN pg_attribute ON attrelid = member WHERE root = c.oid AND atthasmissing) AS "hasDefault"
      FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '') found) AS columns,
    (SELECT coalesce(jsonb_object_agg(e.oid, enumlabel), '{}') FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
      JOIN pg_enum e ON enumtypid IN (t.oid, typelem, typbasetype) WHERE attrelid = c.oid) AS labels,
    (SELECT coalesce(json_agg(found ORDER BY oid), '[]') FROM (
      SELECT l.oid::int8, relnamespace::regnamespace || '.' || quote_ident(relname) AS name, relfilenode::int8 AS file,
        attached AS "attachedBy", (SELECT xmin FROM pg_type WHERE oid = reltype) AS "createdBy",
        ARRAY(SELECT DISTINCT xmin::text FROM pg_class
          WHERE oid = ANY (l.oid || ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = l.oid)) ORDER BY 1) AS "alteredBy"
      FROM tree JOIN pg_class l ON l.oid = member WHERE root = c.oid AND relkind = 'r') found) AS leaves
  FROM pg_class c, LATERAL (
    SELECT string_agg(concat_ws(' ', place, type, equality), ',' ORDER BY attnum) AS key,
      string_agg(concat_ws(' ', place, equality), ',' ORDER BY attnum) AS "untypedKey"
    FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1]), LATERAL (
      SELECT concat_ws(' ', attname, array_position(indkey, attnum), indimmediate) AS place,
        CASE WHEN atttypid <> 'varchar'::regtype THEN atttypid ELSE 'text'::regtype::oid END AS type,
        concat_ws(' ', (SELECT oid FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic),
          atttypid = 'numeric'::regtype AND atttypmod < 0) AS equality) parts
    WHERE indrelid = c.oid AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END) keyed
  WHERE c.oid = ANY ('{${oids.join()}}')`;

export async function readTableCatalogSnapshots(
  session: PostgresSession,
  tables: readonly Table[],
): Promise<Map<number, TableCatalogSnapshot>> {
  const rows = await session.query<TableCatalogSnapshot & { oid: number }>(
    shapesSql(tables.map(({ oid }) => oid)),
  );
  return new Map(rows.map(({ oid, ...shape }) => [oid, shape]));
}

/** Works out how DDL between two catalog snapshots has affected a table's rows. In doubt, it assumes the worst. */
export async function tableAlterationOf(
  session: PostgresSession,
  table: Table,
  { earlier, now }: { readonly earlier: TableCatalogSnapshot; readonly now: TableCatalogSnapshot },
): Promise<TableAlteration | undefined> {
  const { widened, altered } = changedColumns(earlier, now);
  const isInKey = ({ name }: { name: string }): boolean => table.key.includes(name);
  const isKeyWidened =
    now.untypedKey === earlier.untypedKey && widened.some(isInKey) && !altered.some(isInKey);
  if (now.key !== earlier.key && !isKeyWidened)
    return { effect: 'wrong', cause: 'its key has changed' };
  if (Object.entries(earlier.labels).some(([id, label]) => (now.labels[id] ?? label) !== label))
    return { effect: 'wrong', cause: 'a value of an enum was renamed' };
  const [leavesThen, leavesNow] = [byOid(earlier), byOid(now)];
  const gone = earlier.leaves.find(
    ({ oid, attachedBy }) => leavesNow.get(oid)?.attachedBy.join() !== attachedBy.join(),
  );
  if (gone) return { effect: 'wrong', cause: `the partition ${gone.name} was detached or dropped` };

  // Query the parent table, because the user may have no permission on the partition itself.
  const hasRow = async ({ oid }: Leaf, condition: string, limit?: number): Promise<boolean> => {
    // Lock the parent table first. On its own, the next query would lock the partition and then the
    // parent, and could deadlock with a TRUNCATE, which locks them in the opposite order.
    await session.query(`BEGIN; LOCK ${table.from} IN ACCESS SHARE MODE`);
    const { bounds } = await session.one<{ bounds: string | null }>(
      'SELECT pg_get_partition_constraintdef($1) AS bounds',
      oid,
    );
    await session.query('COMMIT');
    const rows = `SELECT xmin FROM ${table.from} WHERE ${bounds ?? true} LIMIT ${limit ?? 'ALL'}`;
    return (await session.query(`SELECT FROM (${rows}) r WHERE ${condition} LIMIT 1`)).length > 0;
  };
  const refiled = now.leaves.filter(({ oid, file }) => file !== (leavesThen.get(oid)?.file ?? oid));
  const changed = altered[0] ?? widened.find((column) => !isInKey(column)) ?? widened[0];
  let widening: TableAlteration | undefined;
  const horizonAge = `age('${earlier.horizon % 2 ** 32}'::xid)`;
  let emptied: Leaf | undefined;
  for (const leaf of refiled) {
    const isPartition = leaf.oid !== table.oid;
    if (!isPartition && changed === undefined) continue;
    // The table has a new data file. If a row still has an old transaction id (xmin), the cause was
    // a harmless VACUUM FULL or CLUSTER. ALTER TABLE or TRUNCATE would leave only new ids.
    if (await hasRow(leaf, `${horizonAge} BETWEEN 0 AND age(xmin) - 1`, SAMPLE_ROWS)) continue;
    const isFilled = changed !== undefined && (await hasRow(leaf, 'true'));
    if (isFilled && (altered.length > 0 || now.key === null))
      return tableRewriteAlteration(changed);
    if (isFilled && isPartition)
      return {
        effect: 'wrong',
        cause: `${tableRewriteAlteration(changed).cause}, which hides whether a partition was truncated`,
      };
    // A column got a wider type, and a USING clause may have changed its values too. Unless it is a
    // key column, report the effect `missing`, which makes the source copy the table again.
    if (changed && altered.length === 0 && now.key !== null)
      widening = {
        ...tableRewriteAlteration(changed),
        effect: isInKey(changed) ? 'none' : 'missing',
        widened: changed,
      };
    if (isPartition) emptied ??= leaf;
  }
  if (emptied)
    return {
      ...widening,
      effect: 'extra',
      cause: `the partition ${emptied.name} was truncated or rewritten`,
    };

  const filled = now.columns.find(({ name, attnum, hasDefault }) => {
    const then = earlier.columns.find((each) => each.name === name);
    if (then !== undefined) return then.attnum !== attnum;
    return attnum <= earlier.columnCount || hasDefault || refiled.length > 0;
  });
  if (filled)
    return {
      ...widening,
      effect: 'missing',
      cause: `the column "${filled.name}" was renamed, or added with values`,
    };
  for (const leaf of now.leaves.filter(({ oid }) => !leavesThen.has(oid))) {
    // Look for rows that a new table partition had before it was attached, as we got no events for
    // them. If one transaction created and attached it, only that transaction's rows can be such.
    const isInPlace = leaf.attachedBy.every((xid) => xid === leaf.createdBy);
    if (await hasRow(leaf, isInPlace ? `xmin = '${leaf.createdBy}'` : 'true'))
      return {
        ...widening,
        effect: 'missing',
        cause: `the partition ${leaf.name} was attached with rows`,
      };
  }
  return widening;
}

export const tableRewriteAlteration = ({ name }: { readonly name: string }): TableAlteration => ({
  effect: 'wrong',
  cause: `the column "${name}" was altered and the table was rewritten`,
});

/** The columns that got a wider type, and those that were altered in any other way. */
function changedColumns(
  earlier: TableCatalogSnapshot,
  now: TableCatalogSnapshot,
): Record<'widened' | 'altered', TableCatalogSnapshot['columns']> {
  const widened: TableCatalogSnapshot['columns'][number][] = [];
  const altered: typeof widened = [];
  for (const column of now.columns) {
    const then = earlier.columns.find(({ attnum }) => attnum === column.attnum);
    if (then === undefined || then.xmin === column.xmin) continue;
    const change = `${then.type} to ${column.type}`;
    const isWider = then.type !== column.type && WIDENINGS.some((each) => each.test(change));
    (isWider ? widened : altered).push(column);
  }
  return { widened, altered };
}

/** Returns `earlier`, updated with the new data files that the TRUNCATE in transaction `xid` gave the table. */
export function catalogSnapshotAfterTruncate(
  earlier: TableCatalogSnapshot,
  now: TableCatalogSnapshot,
  xid: number,
): TableCatalogSnapshot {
  const leaves = byOid(earlier);
  for (const leaf of now.leaves)
    if (leaf.alteredBy.includes(String(xid))) leaves.set(leaf.oid, leaf);
  return { ...earlier, leaves: [...leaves.values()] };
}

const byOid = ({ leaves }: TableCatalogSnapshot): Map<number, Leaf> =>
  new Map(leaves.map((leaf) => [leaf.oid, leaf]));
