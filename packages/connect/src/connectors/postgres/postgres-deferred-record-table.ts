/** The table for records that violated a constraint and await a retry. It is created when first needed. */
import { RefusedError } from '../../errors.ts';
import type { StoredDeferredRecord } from '../../table-sink.ts';
import { SQLSTATE, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

const COLUMNS =
  'pipeline text, topic_id text, id uuid, record bytea NOT NULL, PRIMARY KEY (pipeline, topic_id, id)';

export class PostgresDeferredRecordTable {
  readonly #table: string;
  readonly #own: string;
  readonly #scope: readonly unknown[];

  /** If `topicId` is omitted, the methods act on the stored records of all the pipeline's topics. */
  constructor(scope: { offsetsTable: string; pipeline: string; topicId?: string }) {
    this.#table = `${scope.offsetsTable}_deferred`;
    this.#own = `FROM ${this.#table} WHERE pipeline = $1 AND ($2::text IS NULL OR topic_id = $2)`;
    this.#scope = [scope.pipeline, scope.topicId];
  }

  /** Creates the table if it is missing. Call it outside a transaction. */
  async prepare(session: PostgresSession): Promise<void> {
    if (await this.#isUsable(session)) return;
    const { role } = await session.one<{ role: string }>(
      'SELECT quote_ident(current_user) AS role',
    );
    const create = `CREATE TABLE IF NOT EXISTS ${this.#table} (${COLUMNS})`;
    await session
      .query(`SELECT pg_advisory_xact_lock(hashtext('relevo_offsets')); ${create}`)
      .catch((error: unknown) => {
        if (sqlStateOf(error) !== SQLSTATE.insufficientPrivilege) throw error;
      });
    if (await this.#isUsable(session)) return;
    throw new RefusedError(
      `it needs a table in which to wait for other rows; let an administrator run: ${create}; GRANT SELECT, INSERT, DELETE ON ${this.#table} TO ${role}`,
    );
  }

  async ids(session: PostgresSession): Promise<string[]> {
    if (!(await this.#isUsable(session))) return [];
    const rows = await session.query<{ id: string }>(`SELECT id ${this.#own}`, ...this.#scope);
    return rows.map(({ id }) => id);
  }

  read(session: PostgresSession, ids: readonly string[]): Promise<StoredDeferredRecord[]> {
    return session.query(
      `SELECT id, record AS bytes ${this.#own} AND id = ANY ($3)`,
      ...this.#scope,
      ids,
    );
  }

  async add(session: PostgresSession, records: readonly StoredDeferredRecord[]): Promise<void> {
    await session.query(
      `INSERT INTO ${this.#table} SELECT $1, $2, * FROM unnest($3::uuid[], $4::bytea[])`,
      ...this.#scope,
      records.map(({ id }) => id),
      records.map(({ bytes }) => bytes),
    );
  }

  /** Deletes the deferred records with these ids, and returns whether all of them still existed. */
  async remove(session: PostgresSession, ids: readonly string[]): Promise<boolean> {
    const sql = `DELETE ${this.#own} AND id = ANY ($3) RETURNING 1`;
    return (await session.query(sql, ...this.#scope, ids)).length === ids.length;
  }

  async clear(session: PostgresSession): Promise<void> {
    if (await this.#isUsable(session)) await session.query(`DELETE ${this.#own}`, ...this.#scope);
  }

  async #isUsable(session: PostgresSession): Promise<boolean> {
    const rights = await session.query(
      `SELECT FROM unnest('{SELECT,INSERT,DELETE}'::text[]) name WHERE has_table_privilege(to_regclass($1), name)`,
      this.#table,
    );
    return rights.length === 3;
  }
}
