/** Manages the PostgreSQL publication, which lists the tables to replicate. It is named like the replication slot. */
import { FatalError } from '../../errors.ts';
import { requirePrivileges } from './catalog.ts';
import type { Table } from './catalog.ts';
import type { PostgresCapturedTables } from './selection.ts';
import { SQLSTATE, quoteIdentifier, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

const NAMED_PARTITIONS_MAX = 50;

/** Throws if the table is unfit for logical replication, for example because it has no replica identity. */
export async function requireTablePublishable(
  session: PostgresSession,
  { oid, sql, key, generated }: Table,
): Promise<void> {
  await requirePrivileges(session, sql, ['SELECT']);
  const [found] = await session.query<{ problem: string }>(
    `SELECT format(problem, oid::regclass, current_user) AS problem FROM pg_class, LATERAL (SELECT CASE
       WHEN oid = $1 AND relispartition THEN '%s is a partition; name the partitioned table instead'
       WHEN oid = $1 AND row_security_active(oid) THEN 'row security hides rows of %s; run: ALTER ROLE %I BYPASSRLS'
       WHEN relpersistence <> 'p' THEN '%s is not logged; run: ALTER TABLE %1$s SET LOGGED'
       WHEN relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL
         THEN '%s has no replica identity; give it a primary key that is not deferrable, or run: ALTER TABLE %1$s REPLICA IDENTITY FULL'
     END AS problem) found
     WHERE oid = ANY ($1::oid || ARRAY(SELECT relid::oid FROM pg_partition_tree($1) WHERE isleaf)) AND problem IS NOT NULL`,
    oid,
  );
  if (found !== undefined) throw new FatalError(found.problem);
  if (key.some((name) => generated.includes(name)))
    throw new FatalError(
      `the key of ${sql} has a generated column, which PostgreSQL does not send; choose another key with REPLICA IDENTITY USING INDEX`,
    );
}

/** Returns a warning if table partitions lack their parent's REPLICA IDENTITY, which they do not inherit. */
export async function replicaIdentityWarning(
  session: PostgresSession,
  { oid, sql, key }: Table,
): Promise<string | undefined> {
  const found = await session.query<{ name: string }>(
    `SELECT l.relnamespace::regnamespace || '.' || quote_ident(l.relname) AS name
     FROM pg_class t, pg_partition_tree(t.oid) JOIN pg_class l ON l.oid = relid
     WHERE t.oid = $1 AND l.relkind = 'r' AND l.relreplident <> 'f' AND (t.relreplident = 'f' OR NOT $2::name[] <@ ARRAY(
       SELECT attname FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])
       WHERE indexrelid = pg_get_replica_identity_index(l.oid))) ORDER BY 1`,
    oid,
    key,
  );
  if (found.length === 0) return undefined;
  const names = found.slice(0, NAMED_PARTITIONS_MAX).map(({ name }) => name);
  const rest = found.length > names.length ? ` and ${found.length - names.length} more` : '';
  const statements = names.map((name) => `ALTER TABLE ${name} REPLICA IDENTITY FULL`);
  return `these partitions lack the replica identity of ${sql}, so "before" is incomplete: ${names.join(', ')}${rest}. Run: ${statements.join('; ')}`;
}

/** Throws if a captured table has child tables (INHERITS) that are not captured, as we would miss their changes. */
export async function requireChildTablesCaptured(
  session: PostgresSession,
  { tables, childless }: Pick<PostgresCapturedTables, 'tables' | 'childless'>,
): Promise<void> {
  const [found] = await session.query<{ oid: number; children: string }>(
    `SELECT inhparent AS oid, string_agg(relnamespace::regnamespace || '.' || quote_ident(relname), ', ') AS children
     FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
     WHERE inhparent = ANY ($1) AND inhrelid <> ALL ($2) AND NOT relispartition AND relpersistence <> 't' GROUP BY 1`,
    tables.filter((table) => !childless.includes(table)).map(({ oid }) => oid),
    tables.map(({ oid }) => oid),
  );
  if (found === undefined) return;
  const parent = tables.find(({ oid }) => oid === found.oid)?.sql;
  throw new FatalError(
    `these tables inherit from ${parent}, but their rows are not read: ${found.children}. Add them to "tables", and give the topic of each to a sink. To leave them out, write "ONLY ${parent}"`,
  );
}

/** Maps each published table to its oid in `pg_publication_rel`. Undefined if the publication does not exist. */
export async function publicationEntries(
  session: PostgresSession,
  name: string,
): Promise<Map<string, number> | undefined> {
  const rows = await session.query<{ sql: string; entry: number; isWhole: boolean }>(
    `SELECT relnamespace::regnamespace || '.' || quote_ident(relname) AS sql, r.oid AS entry,
       pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot AND NOT puballtables
         AND coalesce(to_json(r) ->> 'prqual', to_json(r) ->> 'prattrs') IS NULL AS "isWhole"
     FROM pg_publication p LEFT JOIN pg_publication_rel r ON prpubid = p.oid LEFT JOIN pg_class c ON c.oid = prrelid
     WHERE pubname = $1`,
    name,
  );
  if (rows.some(({ isWhole }) => !isWhole))
    throw new FatalError(
      `the publication ${name} must list its tables, with all rows, columns and kinds of change, and have publish_via_partition_root`,
    );
  return rows.length === 0 ? undefined : new Map(rows.map(({ sql, entry }) => [sql, entry]));
}

export async function ensurePublication(
  session: PostgresSession,
  name: string,
  tables: readonly Table[],
  end: 'COMMIT' | 'ROLLBACK',
): Promise<void> {
  const entries = await publicationEntries(session, name);
  const added = tables
    .filter(({ sql }) => !entries?.has(sql))
    .map(({ from }) => from)
    .join(', ');
  if (entries !== undefined && added === '') return;
  const statement = entries
    ? `ALTER PUBLICATION ${quoteIdentifier(name)} ADD TABLE ${added}`
    : `CREATE PUBLICATION ${quoteIdentifier(name)}${added && ` FOR TABLE ${added}`} WITH (publish_via_partition_root)`;
  // Lock out writers while adding tables to the publication. Older PostgreSQL versions lose changes
  // if a table is added while a transaction is writing to it.
  const lock =
    entries && end === 'COMMIT'
      ? `SET LOCAL lock_timeout = '500ms'; LOCK ${added} IN SHARE MODE;`
      : '';
  await session.query(`BEGIN; ${statement}; ${lock} ${end}`).catch((error: unknown) => {
    if (sqlStateOf(error) === SQLSTATE.lockNotAvailable)
      throw new Error(`the tables are added when no long transaction writes to them: ${added}`);
    if (sqlStateOf(error) !== SQLSTATE.insufficientPrivilege) throw error;
    throw new FatalError(
      `this user may not publish the tables; let an administrator run: ${statement}`,
    );
  });
}

/** Drops the publication if this user owns it. One that an administrator has created is kept. */
export async function dropPublication(session: PostgresSession, name: string): Promise<void> {
  const owned = await session.query(
    'SELECT FROM pg_publication WHERE pubname = $1 AND pg_get_userbyid(pubowner) = current_user',
    name,
  );
  if (owned.length > 0) await session.query(`DROP PUBLICATION ${quoteIdentifier(name)}`);
}
