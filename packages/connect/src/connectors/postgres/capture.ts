/**
 * Runs the PostgreSQL source until it fails or stops: takes over the replication slot, copies the
 * tables that are not fully copied yet, and then streams changes from the WAL.
 *
 * An interrupted copy resumes in a newer snapshot, but changes are still streamed from the first
 * snapshot on. That way, a row that was copied and then deleted gets its delete event. We only
 * confirm LSNs that Relevo has committed, so a slot that is further ahead was moved by someone
 * else.
 */
import type { ClientLogger } from '@relevo/client';
import { onAbort } from '@relevo/client/internal';
import type { SinkRecord, SourceBatch, SourceRecord, SourceTopics } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { decode, isObject } from '../../values.ts';
import { databaseId, describeTable } from './catalog.ts';
import type { Table } from './catalog.ts';
import { WalChangeReader } from './change-reader.ts';
import { copyTable, estimateRows, lockTableForCopy } from './copy.ts';
import { tableTopicName } from './envelope.ts';
import { keyNormalizersOf } from './equal-keys.ts';
import { DdlMonitor } from './ddl-monitor.ts';
import { decodePgoutputMessage, lsnText, parseLsn, standbyStatusUpdate } from './pgoutput.ts';
import { WAL_POSITION_KEY, NO_LSN } from './positions.ts';
import type { PostgresPosition, PostgresPositionTracker } from './positions.ts';
import { publicationEntries, ensurePublication } from './publication.ts';
import type { PostgresCapturedTables } from './selection.ts';
import { terminateOtherSessions, quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';
import { readTableCatalogSnapshots } from './shape.ts';
import { requireOwnReplicationSlot } from './slot-owner.ts';
import {
  POSTGRES_RESET_ADVICE,
  beginPostgresSnapshot,
  describeSlot,
  requireSlotCoversLsn,
} from './slot.ts';

/** The interval of status updates to PostgreSQL, and of position updates while no records arrive. */
export const STANDBY_STATUS_INTERVAL_MS = 500;
/** How often the source inspects the catalog and looks up the end of the WAL. */
const INSPECT_INTERVAL_MS = 2_000;

type Batch = SourceBatch<PostgresPosition>;

export interface PostgresCaptureOptions extends PostgresCapturedTables {
  readonly slot: string;
  readonly pipeline: string;
  readonly timeout: number;
}

export interface PostgresCaptureDeps {
  readonly session: PostgresSession;
  /**
   * A separate connection for copying tables. If the replication connection did that, PostgreSQL
   * would cache a table's current columns there, and wrongly use them to decode older WAL entries.
   */
  readonly snapshot: PostgresSession;
  readonly replication: PostgresSession;
  readonly positions: PostgresPositionTracker;
  readonly topics: SourceTopics | undefined;
  readonly logger: ClientLogger;
  readonly signal: AbortSignal;
}

export class PostgresCapture {
  readonly #options: PostgresCaptureOptions;
  readonly #deps: PostgresCaptureDeps;

  constructor(options: PostgresCaptureOptions, deps: PostgresCaptureDeps) {
    this.#options = options;
    this.#deps = deps;
  }

  /** Copies the tables and follows the WAL. Returns if a table was altered, and the caller must then restart. */
  async *run(): AsyncIterable<Batch> {
    const { slot: name, tables } = this.#options;
    const { session, positions, logger } = this.#deps;
    const own = { name, database: await databaseId(session) };
    await requireOwnReplicationSlot(session, name, positions.all.get(WAL_POSITION_KEY));
    if (!positions.all.has(WAL_POSITION_KEY)) yield* this.#commitPlaceholderPosition(own);
    for (const table of positions.all.keys()) {
      if (table === WAL_POSITION_KEY || tables.some(({ sql }) => sql === table)) continue;
      logger.warn('a table is no longer read', { table });
      positions.set(table, null);
    }
    await terminateOtherSessions(session, name);
    const slot = await describeSlot(session, name);
    const { lsn } = positions.get(WAL_POSITION_KEY);
    if (lsn !== NO_LSN) requireSlotCoversLsn(lsn, name, slot);
    else if (slot?.confirmed) positions.update(WAL_POSITION_KEY, { lsn: slot.confirmed });
    await this.#requirePublished();
    positions.update(WAL_POSITION_KEY, { slot: own });
    await ensurePublication(session, name, tables, 'COMMIT');
    await new DdlMonitor(this.#options, this.#deps).inspect();
    yield* this.#copy();
    yield* this.#followWal();
  }

  /**
   * Commits a placeholder position before we create the replication slot. If a later run finds the
   * slot but no stored position, it knows that this pipeline did not create the slot.
   */
  async *#commitPlaceholderPosition(
    slot: NonNullable<PostgresPosition['slot']>,
  ): AsyncIterable<Batch> {
    this.#deps.positions.set(WAL_POSITION_KEY, { lsn: NO_LSN, slot });
    yield* this.#commit();
  }

  async *#copy(): AsyncIterable<Batch> {
    const { copy, outbox, formatOf } = this.#options;
    const { session, snapshot, positions } = this.#deps;
    const tables = this.#options.tables.filter(({ sql }) => !positions.all.get(sql)?.isCopied);
    if (positions.get(WAL_POSITION_KEY).lsn !== NO_LSN && tables.length === 0) return;
    // Commit each table's position before its first row. If a restart found rows in the topic but
    // no position, it would assume that the pipeline was reset, and emit a truncate event.
    yield* this.#commit(await this.#beginCopy(tables));
    const wanted = copy ? tables : [];
    const estimate = await estimateRows(snapshot, wanted);
    let done = wanted.reduce((sum, { sql }) => sum + (positions.get(sql).count ?? 0), 0);
    for (const { sql } of wanted) {
      const table = await describeTable(session, sql);
      const { lsn, lastKey: start = [] } = positions.get(sql);
      // Do not sort an outbox table by its key, because that could reorder its events.
      const isOutbox = sql === outbox?.sql;
      const after = table.key.length > 0 && !isOutbox ? start : undefined;
      const batches = copyTable(snapshot, table, formatOf(table), { lsn: parseLsn(lsn), after });
      for await (const { records, lastKey } of batches) {
        done += records.length;
        const count = (positions.get(sql).count ?? 0) + records.length;
        positions.update(sql, after ? { lastKey, count } : { isStale: !isOutbox });
        yield {
          records,
          positions: positions.takeChanged(),
          position: `copying ${sql}`,
          progress: { done, total: Math.max(done, estimate) },
        };
      }
      positions.update(sql, { isCopied: true, isStale: false, lastKey: undefined, count: 0 });
      yield { records: [], positions: positions.takeChanged() };
    }
    await snapshot.query('COMMIT');
    snapshot.close();
  }

  /** Opens the database snapshot for copying. Returns a truncate event for each table whose topic is outdated. */
  async #beginCopy(tables: readonly Table[]): Promise<SourceRecord[]> {
    const { slot, copy, formatOf } = this.#options;
    const { session, snapshot, positions } = this.#deps;
    const stale = new Set<Table>();
    for (const table of copy ? tables : []) if (await this.#isStale(table)) stale.add(table);
    const isNew = positions.get(WAL_POSITION_KEY).lsn === NO_LSN;
    const entries = await publicationEntries(session, slot);
    await this.#configure(snapshot);
    const lsn = await beginPostgresSnapshot(snapshot, isNew ? slot : undefined);
    for (const table of copy ? tables : []) await lockTableForCopy(snapshot, table);
    const shapes = await readTableCatalogSnapshots(snapshot, tables);
    if (isNew) positions.update(WAL_POSITION_KEY, { lsn });
    for (const table of tables) {
      const { sql, oid } = table;
      if (positions.all.has(sql) && !stale.has(table))
        positions.update(sql, { isCopied: !copy, isStale: false, unknownRowsUntil: lsn });
      else
        positions.set(sql, {
          lsn: copy ? lsn : NO_LSN,
          entry: entries?.get(sql),
          isCopied: !copy,
          isPartitionedByValue: true,
          shape: shapes.get(oid),
        });
    }
    const records: SourceRecord[] = [];
    const truncation = { lsn: parseLsn(lsn), op: 't', before: null, after: null } as const;
    for (const table of stale)
      formatOf(table)(truncation, { atMs: Date.now(), xid: null }, records);
    return records;
  }

  /** Whether the topic has outdated records of the table, so that its copy must begin with a truncation record. */
  async #isStale(table: Table): Promise<boolean | undefined> {
    const { pipeline, outbox } = this.#options;
    const { positions, topics } = this.#deps;
    const position = positions.all.get(table.sql);
    if (position !== undefined || table === outbox) return position?.isStale;
    const isOwn = (record: SinkRecord): boolean => {
      const value = decode(record.value);
      const source = isObject(value) && isObject(value['source']) ? value['source'] : {};
      return (
        source['name'] === pipeline &&
        source['schema'] === table.schema &&
        source['table'] === table.name
      );
    };
    return topics?.hasWritten(tableTopicName(pipeline, table), isOwn);
  }

  async *#followWal(): AsyncIterable<Batch> {
    const { slot } = this.#options;
    const { session, replication, positions } = this.#deps;
    const inspector = new DdlMonitor(this.#options, this.#deps);
    const { lsn: start } = positions.get(WAL_POSITION_KEY);
    let confirmed = parseLsn(start);
    const scattered = await this.#warnOfAmbiguousKeys();
    const reader = new WalChangeReader(this.#options, { session, positions, inspector, scattered });
    await this.#configure(replication);
    const command = `START_REPLICATION SLOT ${quoteIdentifier(slot)} LOGICAL ${start} (proto_version '1', publication_names '${slot}', messages 'true')`;
    const reporting = setInterval(
      () => replication.send(standbyStatusUpdate(confirmed)),
      STANDBY_STATUS_INTERVAL_MS,
    );
    let [yieldedMs, inspectedMs, logEnd] = [-Infinity, -Infinity, 0n];
    try {
      for await (const messages of replication.stream(command, decodePgoutputMessage)) {
        const nowMs = performance.now();
        if (nowMs - inspectedMs >= INSPECT_INTERVAL_MS) {
          await this.#requirePublished();
          await inspector.inspect();
          await inspector.renewSamples();
          logEnd = parseLsn((await describeSlot(session, slot))?.logEnd ?? NO_LSN);
          inspectedMs = nowMs;
        }
        for await (const records of reader.read(messages)) {
          const { lsn, count } = reader;
          await inspector.onLsnReached(lsn);
          const isDue = inspector.needsRestart || nowMs - yieldedMs >= STANDBY_STATUS_INTERVAL_MS;
          if (records.length === 0 && !isDue) continue;
          yieldedMs = nowMs;
          const text = lsnText(lsn);
          if (records.length > 0 || lsn > confirmed)
            positions.update(WAL_POSITION_KEY, { lsn: text, count });
          if (inspector.needsRestart) return yield* this.#commit(records);
          yield {
            records,
            positions: positions.takeChanged(),
            committed: () => void (confirmed = lsn),
            position: `LSN ${text}`,
            lag: { amount: Math.max(0, Number(logEnd - lsn)), unit: 'bytes' },
          };
        }
      }
    } finally {
      clearInterval(reporting);
    }
    throw new Error('PostgreSQL has ended the replication');
  }

  /** Sets the connection's timeouts, and the name by which the next worker finds and terminates it. */
  async #configure(connection: PostgresSession): Promise<void> {
    const { slot, timeout } = this.#options;
    await connection.query(
      `SET application_name = '${slot}'; SET wal_sender_timeout = ${timeout}; SET idle_in_transaction_session_timeout = 0`,
    );
  }

  /** Throws if a table has left the publication, because it would otherwise just seem to have no changes. */
  async #requirePublished(): Promise<void> {
    const { slot } = this.#options;
    const entries = await publicationEntries(this.#deps.session, slot);
    for (const [name, { entry }] of this.#deps.positions.all)
      if (entry !== entries?.get(name))
        throw new FatalError(
          `the table ${name} was dropped, renamed or taken out of the publication ${slot}, so its changes may be lost. To go on without it, remove it from the settings. ${POSTGRES_RESET_ADVICE}`,
        );
  }

  /** Returns, and warns about, tables in which equal keys like 1.0 and 1.00 may go to different topic partitions. */
  async #warnOfAmbiguousKeys(): Promise<Set<Table>> {
    const { tables, outbox, pipeline } = this.#options;
    const { positions, topics, logger } = this.#deps;
    const scattered = new Set<Table>();
    for (const table of tables) {
      if (table === outbox || positions.get(table.sql).isPartitionedByValue) continue;
      if (keyNormalizersOf(table).size === 0) continue;
      if ((await topics?.partitionCount(tableTopicName(pipeline, table))) === 1) continue;
      logger.warn(
        `equal keys with different spellings may go to different partitions, until a new copy. ${POSTGRES_RESET_ADVICE}`,
        { table: table.sql },
      );
      scattered.add(table);
    }
    return scattered;
  }

  /** Yields a batch, and returns once Relevo has committed its records and all changed positions. */
  async *#commit(records: readonly SourceRecord[] = []): AsyncIterable<Batch> {
    const { positions, signal } = this.#deps;
    const stored = Promise.withResolvers<void>();
    const stopListening = onAbort(signal, () => stored.resolve());
    yield { records, positions: positions.takeChanged(), committed: () => stored.resolve() };
    await stored.promise.finally(stopListening);
    signal.throwIfAborted();
  }
}
