/**
 * Stores a sink's offsets in the target database. Each partition's row has its next offset and its
 * writer's id. Every transaction checks both before it writes, which fences a replaced worker.
 */
import { createHash, randomUUID } from 'node:crypto';
import type { SinkPartition } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import type { PartitionOffsets } from '../../table-sink.ts';
import type { SinkDatabaseIdentity } from '../../targets/targets.ts';
import { databaseId, requirePrivileges } from './catalog.ts';
import { SQLSTATE, terminateOtherSessions, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

const COLUMNS =
  'pipeline text, topic_id text, partition int, topic text NOT NULL, next_offset bigint NOT NULL, writer uuid NOT NULL, PRIMARY KEY (pipeline, topic_id, partition)';

const RIGHTS = ['SELECT', 'INSERT', 'UPDATE'];

export interface SinkPartitionClaim {
  /** The next offset that the target needs. */
  readonly offset: number;
  /** Runs `work` and stores `nextOffset`, in one database transaction. */
  advance(session: PostgresSession, nextOffset: number, work: () => Promise<void>): Promise<void>;
  /** Runs `work` while no other partition of the topic writes, and commits if it returns true. */
  exclusively(session: PostgresSession, work: () => Promise<boolean>): Promise<boolean>;
  /** Runs `work` and stores new offsets for all partitions, in one database transaction. */
  moveAll(
    session: PostgresSession,
    offsets: PartitionOffsets,
    work: () => Promise<void>,
  ): Promise<void>;
  readAll(session: PostgresSession): Promise<PartitionOffsets>;
}

export class PostgresSinkOffsetsTable {
  readonly #pipeline: string;
  readonly #table: string;

  constructor({ pipeline, table }: { pipeline: string; table: string }) {
    this.#pipeline = pipeline;
    this.#table = table;
  }

  async prepare(session: PostgresSession, end: 'COMMIT' | 'ROLLBACK'): Promise<void> {
    if (await this.#exists(session)) return requirePrivileges(session, this.#table, RIGHTS);
    const create = `CREATE TABLE IF NOT EXISTS ${this.#table} (${COLUMNS})`;
    // Without the lock, a concurrent CREATE TABLE would fail in spite of IF NOT EXISTS.
    await session
      .query(`BEGIN; SELECT pg_advisory_xact_lock(hashtext('relevo_offsets')); ${create}; ${end}`)
      .catch((error: unknown) => {
        if (sqlStateOf(error) !== SQLSTATE.insufficientPrivilege) throw error;
        throw new FatalError(
          `this user may not create the table for offsets; let an administrator run: ${create}`,
        );
      });
  }

  /** Takes the partition over and loads its offset. Afterwards, no earlier writer can commit. */
  async claim(
    session: PostgresSession,
    { topic, topicId, partition, offset: first }: SinkPartition,
  ): Promise<SinkPartitionClaim> {
    const place = [this.#pipeline, topicId, partition];
    const writer = randomUUID();
    const label = `relevo ${createHash('sha256').update(place.join()).digest('base64url')}`;
    await terminateOtherSessions(session, label);
    const row = await session.one<{ next_offset: string }>(
      `INSERT INTO ${this.#table} (pipeline, topic_id, partition, writer, topic, next_offset) VALUES ($1, $2, $3, $4, $5, $6)
       ON CONFLICT (pipeline, topic_id, partition) DO UPDATE SET writer = $4 RETURNING next_offset`,
      ...[...place, writer, topic, first],
    );
    let offset = Number(row.next_offset);
    const lockId = createHash('sha256')
      .update(`${this.#pipeline} ${topicId}`)
      .digest()
      .readInt32BE();
    const begin = async (
      session: PostgresSession,
      nextOffset: number,
      lock: 'lock' | 'lock_shared',
    ): Promise<void> => {
      await session.query(
        `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL application_name = '${label}';
         SELECT pg_advisory_xact_${lock}(hashtext('relevo_offsets'), ${lockId})`,
      );
      const moved = await session.query(
        `UPDATE ${this.#table} SET next_offset = $6 WHERE (pipeline, topic_id, partition, writer, next_offset) = ($1, $2, $3, $4, $5) RETURNING 1`,
        ...[...place, writer, offset, nextOffset],
      );
      if (moved.length === 0)
        throw new Error(
          'another worker has taken the partition over, or the database has lost commits',
        );
    };
    return {
      offset,
      advance: async (session, nextOffset, work) => {
        await begin(session, nextOffset, 'lock_shared');
        await work();
        await session.query('COMMIT');
        offset = nextOffset;
      },
      exclusively: async (session, work) => {
        await begin(session, offset, 'lock');
        const commits = await work();
        await session.query(commits ? 'COMMIT' : 'ROLLBACK');
        return commits;
      },
      moveAll: async (session, offsets, work) => {
        await begin(session, offset, 'lock');
        await session.query(
          `INSERT INTO ${this.#table} (pipeline, topic_id, writer, topic, partition, next_offset)
           SELECT $1, $2, $3, $4, * FROM unnest($5::int[], $6::bigint[])
           ON CONFLICT (pipeline, topic_id, partition) DO UPDATE SET next_offset = excluded.next_offset`,
          ...[this.#pipeline, topicId, writer, topic, [...offsets.keys()], [...offsets.values()]],
        );
        await work();
        await session.query('COMMIT');
        offset = offsets.get(partition) ?? offset;
      },
      readAll: (session) => this.#readAll(session, topicId),
    };
  }

  async #readAll(session: PostgresSession, topicId: string): Promise<PartitionOffsets> {
    const rows = await session.query<{ partition: number; next_offset: string }>(
      `SELECT partition, next_offset FROM ${this.#table} WHERE (pipeline, topic_id) = ($1, $2)`,
      ...[this.#pipeline, topicId],
    );
    return new Map(rows.map((row) => [row.partition, Number(row.next_offset)]));
  }

  /** The id includes that of the table of offsets, because a dump can be restored into the same database. */
  async inspect(session: PostgresSession): Promise<Pick<SinkDatabaseIdentity, 'id' | 'topicIds'>> {
    const { oid } = await session.one<{ oid: number | null }>(
      'SELECT to_regclass($1)::oid AS oid',
      this.#table,
    );
    if (oid === null) return { id: undefined, topicIds: [] };
    await requirePrivileges(session, this.#table, RIGHTS);
    const rows = await session.query<{ topic_id: string }>(
      `SELECT DISTINCT topic_id FROM ${this.#table} WHERE pipeline = $1 AND next_offset > 0 ORDER BY 1`,
      this.#pipeline,
    );
    return { id: `${await databaseId(session)}/${oid}`, topicIds: rows.map((row) => row.topic_id) };
  }

  async remove(session: PostgresSession): Promise<void> {
    if (!(await this.#exists(session))) return;
    await requirePrivileges(session, this.#table, ['DELETE']);
    await session.query(`DELETE FROM ${this.#table} WHERE pipeline = $1`, this.#pipeline);
  }

  async #exists(session: PostgresSession): Promise<boolean> {
    return (
      (await session.query('SELECT WHERE to_regclass($1) IS NOT NULL', this.#table)).length > 0
    );
  }
}
