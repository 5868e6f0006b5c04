/** What PostgreSQL's catalog says about tables and types. */
import { FatalError } from '../../errors.ts';
import type { PostgresSession } from './session.ts';

/** The type of a value. A domain is resolved to its base type. */
export interface PostgresValueType {
  /** The name of the type or, for an array, of its element type. */
  readonly typeName: string;
  readonly isArray: boolean;
}

export interface PostgresColumn extends PostgresValueType {
  readonly name: string;
  readonly attnum: number;
  readonly type: string;
  /** The SQL type for casts. It has no length, because a cast would silently cut a value to that length. */
  readonly baseType: string;
  readonly hasDefault: boolean;
  /** GENERATED ALWAYS AS IDENTITY: no update may set it. */
  readonly isFixed: boolean;
  /** Whether we cannot compare this column's values ourselves, as with intervals, where '1 day' = '24 hours'. */
  readonly hasOpaqueEquality: boolean;
  /** A COLLATE clause if the column's collation is nondeterministic, else an empty string. */
  readonly collate: string;
}

export interface Table {
  readonly oid: number;
  readonly database: string;
  readonly schema: string;
  readonly name: string;
  /** Schema and name, quoted where SQL needs it. */
  readonly sql: string;
  /** The table's name for a FROM clause, which includes its partitions but not tables that inherit from it. */
  readonly from: string;
  /** The table's columns, except the generated ones. */
  readonly columns: readonly PostgresColumn[];
  readonly generated: readonly string[];
  /** The columns of the replica identity's index, else of the primary key. */
  readonly key: readonly string[];
  /** The key's column names in the order of the database index. `key` has them in the table's column order. */
  readonly keyOrder: readonly string[];
  readonly hasDeferrableKey: boolean;
}

/** SQL that resolves a type through its domains, and through one level of array to the element type. */
export const resolveTypeSql = (oid: string): string => `LATERAL (
  WITH RECURSIVE steps(type, base, is_array, depth) AS (
    SELECT ${oid}, ${oid}, false, 0
    UNION ALL
    SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END,
      CASE WHEN typtype = 'd' AND NOT is_array THEN typbasetype ELSE base END, is_array OR typtype <> 'd', depth + 1
    FROM steps JOIN pg_type ON pg_type.oid = type
    WHERE typtype = 'd' OR (typinput = 'array_in'::regproc AND typdelim = ',' AND NOT is_array))
  SELECT type AS "typeOid", format_type(type, NULL) AS "typeName", is_array AS "isArray", format_type(base, -1) AS "baseType"
  FROM steps ORDER BY depth DESC LIMIT 1) resolved`;

const TABLE = `
  SELECT c.oid, current_database() AS database, nspname AS schema, relname AS name, sql,
    CASE relkind WHEN 'p' THEN sql ELSE 'ONLY ' || sql END AS from,
    (SELECT coalesce(json_agg(a ORDER BY attnum), '[]') FROM (
      SELECT attnum, attname AS name, format_type(atttypid, atttypmod) AS type, resolved.*,
        attidentity = 'a' AS "isFixed",
        coalesce((SELECT format('COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation
          WHERE oid = attcollation AND NOT collisdeterministic), '') AS "collate",
        (SELECT NOT collisdeterministic FROM pg_collation WHERE oid = attcollation) IS TRUE OR
          (SELECT typname IN ('interval', 'jsonb', 'numrange', 'nummultirange') OR
            (typnamespace <> 'pg_catalog'::regnamespace AND typtype <> 'e' AND typname NOT IN ('citext', 'ltree'))
          FROM pg_type WHERE oid = "typeOid") AS "hasOpaqueEquality",
        atthasdef OR attidentity <> '' OR typdefault IS NOT NULL AS "hasDefault"
      FROM pg_attribute JOIN pg_type t ON t.oid = atttypid, ${resolveTypeSql('atttypid')}
      WHERE attrelid = c.oid AND attnum > 0 AND attgenerated = '') a) AS columns,
    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '') AS generated,
    keyed.*
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, format('%I.%I', nspname, relname) sql, LATERAL (
    SELECT coalesce(array_agg(attname::text ORDER BY attnum), '{}') AS key,
      coalesce(array_agg(attname::text ORDER BY array_position(indkey, attnum)), '{}') AS "keyOrder",
      bool_and(indimmediate) IS FALSE AS "hasDeferrableKey"
    FROM pg_index JOIN pg_attribute ON attrelid = indrelid
    WHERE indrelid = c.oid AND attnum = ANY (indkey[0:indnkeyatts - 1])
      AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END) keyed
  WHERE c.oid = to_regclass($1) AND relkind IN ('r', 'p')`;

/** Spells a table's name in one way, so that `Orders`, `"orders"` and `public.orders` are equal. */
export const normalizeTableName = (name: string): string =>
  name
    .replace(/"(?:[^"]|"")*"|[^"]+/g, (part) =>
      part.startsWith('"') ? part.replace(/^"([a-z_][a-z\d_]*)"$/, '$1') : part.toLowerCase(),
    )
    .replace(/^public\./, '');

/** Returns an id that the database shares with its standbys, but not with a restored dump. */
export async function databaseId(session: PostgresSession): Promise<string> {
  const { oid, mayAsk } = await session.one<{ oid: number; mayAsk: boolean }>(
    `SELECT oid, has_function_privilege('pg_control_system()', 'EXECUTE') AS "mayAsk"
     FROM pg_database WHERE datname = current_database()`,
  );
  const [system] = mayAsk
    ? await session.query<{ id: string }>('SELECT system_identifier AS id FROM pg_control_system()')
    : [];
  return `${system?.id ?? ''}/${oid}`;
}

/** Reads a table's columns and key from the catalog. `name` is written as in SQL. */
export async function describeTable(session: PostgresSession, name: string): Promise<Table> {
  const [table] = await session.query<Table>(TABLE, name);
  if (table !== undefined) return table;
  throw new FatalError(
    `there is no table ${name}; create it, or write its name as in SQL, such as shop."Orders"`,
  );
}

export const describeColumns = (
  session: PostgresSession,
  columns: readonly { readonly name: string; readonly typeOid: number }[],
): Promise<(PostgresValueType & { name: string })[]> =>
  session.query(
    `SELECT name, resolved.* FROM unnest($1::text[], $2::oid[]) WITH ORDINALITY given(name, id, n), ${resolveTypeSql('id')} ORDER BY n`,
    columns.map(({ name }) => name),
    columns.map(({ typeOid }) => typeOid),
  );

export async function requirePrivileges(
  session: PostgresSession,
  table: string,
  rights: readonly string[],
): Promise<void> {
  const { missing, role } = await session.one<{ missing: string | null; role: string }>(
    `SELECT string_agg(name, ', ') AS missing, quote_ident(current_user) AS role
     FROM unnest($2::text[]) name WHERE NOT has_table_privilege($1, name)`,
    table,
    rights,
  );
  if (missing !== null)
    throw new FatalError(`a right is missing; run: GRANT ${missing} ON ${table} TO ${role}`);
}
