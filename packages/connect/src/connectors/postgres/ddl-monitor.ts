/**
 * Polls PostgreSQL's catalog for DDL that changes rows without replication events, and applies
 * `onAlter`. In the catalog, such DDL can look like a TRUNCATE, which does have an event. So the
 * decision stays pending until the WAL has been read up to the time of the poll.
 */
import { isDeepStrictEqual } from 'node:util';
import type { ClientLogger } from '@relevo/client';
import { FatalError } from '../../errors.ts';
import type { Table } from './catalog.ts';
import type { PostgresTableSchema } from './envelope.ts';
import { lsnText, parseLsn } from './pgoutput.ts';
import type { PgoutputRelation } from './pgoutput.ts';
import { WAL_POSITION_KEY } from './positions.ts';
import type { PostgresPositionTracker } from './positions.ts';
import { replicaIdentityWarning, requireChildTablesCaptured } from './publication.ts';
import { findChangedSampleRows, sampleRowHashes } from './row-sample.ts';
import type { PostgresCapturedTables } from './selection.ts';
import { SQLSTATE, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';
import {
  catalogSnapshotAfterTruncate,
  tableAlterationOf,
  tableRewriteAlteration,
  readTableCatalogSnapshots,
} from './shape.ts';
import type { TableAlteration, TableCatalogSnapshot } from './shape.ts';

interface InspectorDeps {
  readonly session: PostgresSession;
  readonly positions: PostgresPositionTracker;
  readonly logger: ClientLogger;
}

interface Pending extends TableAlteration {
  readonly lsn: bigint;
  /** The sample rows whose values seemed changed by an ALTER TABLE. They are rechecked once we have read to `lsn`. */
  readonly differing?: readonly string[];
}

export class DdlMonitor {
  /** Whether the source must restart after DDL, to reload the table definitions and perhaps copy a table again. */
  needsRestart = false;
  /** DDL that we have seen in the catalog, but will act on only once the WAL has been read up to its `lsn`. */
  readonly pending: Map<Table, Pending> = new Map();
  readonly #selection: PostgresCapturedTables;
  readonly #deps: InspectorDeps;
  #shapes = new Map<number, TableCatalogSnapshot>();

  constructor(selection: PostgresCapturedTables, deps: InspectorDeps) {
    this.#selection = selection;
    this.#deps = deps;
  }

  async inspect(): Promise<void> {
    const { session, positions } = this.#deps;
    const { tables, outbox } = this.#selection;
    await requireChildTablesCaptured(session, this.#selection);
    const previous = this.#shapes;
    this.#shapes = await readTableCatalogSnapshots(
      session,
      tables.filter((table) => table !== outbox),
    );
    for (const table of tables)
      if (!isSame(previous.get(table.oid), this.#shapes.get(table.oid))) await this.#compare(table);
    const [any] = this.#shapes.values();
    if (any && this.pending.size === 0 && any.horizon !== positions.get(WAL_POSITION_KEY).horizon)
      positions.update(WAL_POSITION_KEY, { horizon: any.horizon });
  }

  /** Stores the hashes of a few rows of each table, to detect later whether an ALTER TABLE has changed values. */
  async renewSamples(): Promise<void> {
    const { session, positions } = this.#deps;
    for (const table of this.#selection.tables) {
      const [{ sample }, shape] = [positions.get(table.sql), this.#shapes.get(table.oid)];
      if (!shape?.key || this.pending.has(table)) continue;
      const columns = shape.columns.map(({ name }) => name);
      if (isDeepStrictEqual([sample?.key, sample?.columns], [table.key, columns])) continue;
      try {
        await session.query(`BEGIN; LOCK ${table.from} IN ACCESS SHARE MODE NOWAIT`);
        // Skip a table altered since the last inspection: a new sample would hide its changed
        // values.
        if (isSame(shape, (await readTableCatalogSnapshots(session, [table])).get(table.oid)))
          positions.update(table.sql, { sample: await sampleRowHashes(session, table.sql) });
      } catch (error) {
        if (sqlStateOf(error) !== SQLSTATE.lockNotAvailable) throw error;
      }
      await session.query('ROLLBACK');
    }
  }

  /**
   * Called when the WAL announces a table's columns. If one was widened (say integer to bigint),
   * checks on sample rows that its values stayed the same, and otherwise applies the `onAlter`
   * setting.
   */
  async onRelation(table: Table, { columns }: PostgresTableSchema, xid: number): Promise<void> {
    const { session, positions } = this.#deps;
    const widened = this.pending.get(table)?.widened;
    if (widened === undefined || widened.xmin === String(xid)) return;
    if (!columns.some(({ name, typeName }) => name === widened.name && typeName === widened.type))
      return;
    const { sample } = positions.get(table.sql);
    if ((await findChangedSampleRows(session, table.sql, sample, widened.xmin))?.length !== 0)
      this.handleIncompatibleDdl(table, tableRewriteAlteration(widened));
  }

  /** Whether transaction `xid` had ended when we last read the catalog. Handles the wraparound of 32-bit ids. */
  hasSeen(xid: number): boolean {
    const [any] = this.#shapes.values();
    return any !== undefined && ((xid - any.horizon) | 0) < 0;
  }

  /** Notes a TRUNCATE read from the WAL, which in the catalog could be mistaken for a rewrite by ALTER TABLE. */
  async onTruncate(table: Table, xid: number): Promise<void> {
    const { positions } = this.#deps;
    const [{ shape }, now] = [positions.get(table.sql), this.#shapes.get(table.oid)];
    if (!this.pending.has(table) || !shape || !now) return;
    positions.update(table.sql, { shape: catalogSnapshotAfterTruncate(shape, now, xid) });
    await this.#compare(table);
  }

  /**
   * Checks the table partition that a change came from. Applies the `onAlter` setting if it has
   * been detached or dropped, and warns if its replica identity lacks columns of the parent
   * table's.
   */
  async requirePartition(
    table: Table,
    root: PgoutputRelation,
    partition: PgoutputRelation,
  ): Promise<void> {
    const shape = this.#shapes.get(table.oid);
    if (shape === undefined) return;
    const leaf = shape.leaves.find(({ oid }) => oid === partition.oid);
    if (leaf === undefined)
      return this.handleIncompatibleDdl(table, {
        effect: 'wrong',
        cause: 'a partition was detached or dropped',
      });
    const logged = partition.columns.filter(({ isKey }) => isKey).map(({ name }) => name);
    if (root.columns.every(({ name, isKey }) => !isKey || logged.includes(name))) return;
    this.#deps.logger.warn(
      (await replicaIdentityWarning(this.#deps.session, table)) ??
        'changes that a partition made without the replica identity of its table lack columns in "before"',
      { partition: leaf.name },
    );
  }

  /** Acts on the schema changes that were waiting for us to read the WAL up to `lsn`. */
  async onLsnReached(lsn: bigint): Promise<void> {
    for (const [table, alteration] of this.pending) {
      if (lsn < alteration.lsn) continue;
      // Briefly lock the table, to wait for any running TRUNCATE. Otherwise we might copy the table
      // again now, and emit the older truncate event after the newer, copied rows.
      await this.#deps.session.query(`BEGIN; LOCK ${table.from} IN ACCESS SHARE MODE; COMMIT`);
      await this.inspect();
      if (this.pending.get(table) === alteration) await this.#decide(table, alteration, lsn);
    }
  }

  /**
   * Accepts harmless DDL, or else applies the `onAlter` setting. If a column's type was widened, it
   * checks whether sampled rows have changed their values. A row must differ in two checks, because
   * the first difference may come from an ordinary UPDATE that we have not read from the WAL yet.
   */
  async #decide(table: Table, alteration: Pending, lsn: bigint): Promise<void> {
    const { session, positions, logger } = this.#deps;
    const { widened, differing: earlier } = alteration;
    if (widened !== undefined) {
      const differing = await findChangedSampleRows(
        session,
        table.sql,
        positions.get(table.sql).sample,
      );
      if (differing === undefined || differing.some((row) => earlier?.includes(row)))
        return this.handleIncompatibleDdl(table, tableRewriteAlteration(widened));
      if (differing.length > 0 && earlier === undefined)
        return void this.pending.set(table, {
          ...alteration,
          differing,
          lsn: await this.#walFlushLsn(),
        });
    }
    if (alteration.effect === 'none') this.#accept(table);
    else this.handleIncompatibleDdl(table, alteration, lsn);
    if (widened !== undefined)
      logger.warn(
        'a column was widened, and only a sample of rows was compared. If the statement had a USING clause, run "relevo connect verify FILE", and "relevo connect reset FILE" if rows differ',
        { table: table.sql, column: widened.name },
      );
  }

  async #walFlushLsn(): Promise<bigint> {
    const { lsn } = await this.#deps.session.one<{ lsn: string }>(
      'SELECT pg_current_wal_flush_lsn() AS lsn',
    );
    return parseLsn(lsn);
  }

  /** Handles DDL after which the topic no longer matches the table: warns, schedules a new copy, or throws. */
  handleIncompatibleDdl(table: Table, { cause, effect }: TableAlteration, lsn?: bigint): void {
    const { positions, logger } = this.#deps;
    const { onAlter, copy } = this.#selection;
    const { sql, key } = table;
    if (onAlter === 'ignore') {
      logger.warn('the records may no longer give the table', { table: sql, why: cause });
      positions.update(sql, { lastKey: undefined, sample: undefined });
      this.needsRestart ||= positions.get(sql).shape?.key !== this.#shapes.get(table.oid)?.key;
      return this.#accept(table);
    }
    if (effect === 'missing' && copy && key.length > 0 && lsn !== undefined)
      positions.update(sql, { isCopied: false, lsn: lsnText(lsn) });
    else if (onAlter === 'copy') positions.update(sql, { isCopied: false, isStale: true });
    else
      throw new FatalError(
        `the records of ${sql} no longer give the table: ${cause}. For an equal target, let its sink catch up, give it the table's columns and key, set onTruncate: apply in the sink, and make a new copy: run "relevo connect reset FILE", or set onAlter: copy in its source. If no target needs that, set onAlter: ignore`,
      );
    logger.warn('a table is copied again', { table: sql, why: cause });
    this.needsRestart = true;
    this.#accept(table);
  }

  async #compare(table: Table): Promise<void> {
    const { session, positions } = this.#deps;
    const [position, now] = [positions.all.get(table.sql), this.#shapes.get(table.oid)];
    if (position === undefined || position.isStale || now === undefined) return;
    const { shape = now } = position;
    const horizon = Math.max(shape.horizon, positions.get(WAL_POSITION_KEY).horizon ?? 0);
    const alteration = await tableAlterationOf(session, table, {
      earlier: { ...shape, horizon },
      now,
    });
    if (alteration?.effect === 'wrong') return this.handleIncompatibleDdl(table, alteration);
    if (this.#selection.encodesKeys && now.key !== shape.key)
      return this.handleIncompatibleDdl(table, {
        effect: 'wrong',
        cause:
          'its key has changed to a wider type, and a wider schema for "encode" moves keys to other partitions',
      });
    const lsn = await this.#walFlushLsn();
    // An attached partition brings rows without insert events, so consumers may not have them.
    if (now.leaves.length > shape.leaves.length && this.#selection.onAlter !== 'ignore')
      await this.expectUnknownRows(table);
    if (alteration === undefined) this.#accept(table);
    else this.pending.set(table, { ...alteration, lsn });
  }

  /**
   * Notes that consumers may lack some rows of this table. Up to the WAL's current end, update
   * events then include unchanged large (TOAST) values too, so that a sink can insert the whole
   * row.
   */
  async expectUnknownRows({ sql }: Table): Promise<void> {
    const { session, positions } = this.#deps;
    const { lsn } = await session.one<{ lsn: string }>('SELECT pg_current_wal_insert_lsn() AS lsn');
    positions.update(sql, { unknownRowsUntil: lsn });
  }

  #accept(table: Table): void {
    const { positions } = this.#deps;
    const [{ shape }, now] = [positions.get(table.sql), this.#shapes.get(table.oid)];
    this.pending.delete(table);
    if (now === undefined) return;
    const dropped = (shape?.columns ?? [])
      .filter(({ name }) => !now.columns.some((column) => column.name === name))
      .map((column) => ({ ...column, attnum: 0 }));
    const accepted = { ...now, columns: now.columns.concat(dropped) };
    if (!isSame(shape, accepted)) positions.update(table.sql, { shape: accepted });
  }
}

const isSame = (
  one: TableCatalogSnapshot | undefined,
  other: TableCatalogSnapshot | undefined,
): boolean => isDeepStrictEqual({ ...one, horizon: 0 }, { ...other, horizon: 0 });
