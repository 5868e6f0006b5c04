/** The PostgreSQL sink. It writes records as rows of one table, and stores their offsets in the same transaction. */
import { z } from 'zod';
import {
  PreviousRowKeyFinder,
  sinkRowChangeOf,
  changesRowKeyColumns,
  asDebeziumEnvelope,
  keyColumnValuesOf,
} from '../../changes.ts';
import type { SinkRowChange as Row } from '../../changes.ts';
import type {
  ConnectorContext,
  Sink,
  SinkPartition,
  SinkRecord,
  SinkVerification,
} from '../../connector.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { parseConnectorSettings, oneOrMoreSetting } from '../../pipeline/settings.ts';
import { CONSTRAINT_CONFLICT_TIMEOUT_SETTING, ON_TRUNCATE_SETTING } from '../../table-sink.ts';
import type {
  ConstraintDeferredRecordStore,
  TableSinkOptions,
  TableSink,
  TableWriter,
} from '../../table-sink.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { SinkDatabaseIdentity, ConnectorWithResources } from '../../targets/targets.ts';
import { decode } from '../../values.ts';
import { describeTable, normalizeTableName, requirePrivileges } from './catalog.ts';
import type { Table } from './catalog.ts';
import { TABLE_COMPARE_TIMEOUT_FACTOR, compareTableWithRowEdits } from './compare.ts';
import {
  ROW_TRIES_PER_STATEMENT_MAX,
  applyRowEditGroups,
  cascadingForeignKeyChecks,
  deleteAllTableRows,
} from './constraints.ts';
import { PostgresDeferredRecordTable } from './postgres-deferred-record-table.ts';
import {
  checkColumnCasts,
  keyGroupIdsOfRowEdits,
  insertAllRows,
  keyColumns,
  columnTextsOf,
  upsertAllRows,
} from './edits.ts';
import type { RowEdit } from './edits.ts';
import { TargetKeyOwnershipTable, sourceRowIdOf } from './key-owners.ts';
import { PostgresSinkOffsetsTable } from './offsets.ts';
import type { SinkPartitionClaim } from './offsets.ts';
import { PostgresSessionPool } from './pool.ts';
import { asRefusalIfBadRecord } from './refusals.ts';
import {
  POSTGRES_CONNECTION_SETTINGS,
  SQLSTATE,
  PostgresSession,
  quoteIdentifier,
  sqlStateOf,
} from './session.ts';
import { checkedRuns } from './unlogged-keys.ts';

export const TEMPLATE = `# Writes JSON objects, or changes in Debezium's envelope, to a table. Tombstones delete.
name: orders-to-postgres
topics: [orders]
sink:
  kind: postgres
  url: \${POSTGRES_URL} # postgres://USER:PASSWORD@HOST:5432/DATABASE?sslmode=verify-full
  table: public.orders # it must exist; each field goes to the column with its name
  # mode: insert # a new row for each record; the default is upsert
  # key: [id] # the columns of a unique index; the default is the primary key
  # unknownFields: ignore # the default refuses a record with a field that has no column
  # onTruncate: apply # empty the table when the source table is truncated
# onError: { deadLetterTopic: orders-refused }
`;

const SETTINGS = z
  .strictObject({
    ...POSTGRES_CONNECTION_SETTINGS,
    table: z.string().min(1),
    mode: z.enum(['upsert', 'insert']).default('upsert'),
    key: oneOrMoreSetting(z.string()).optional(),
    unknownFields: z.enum(['refuse', 'ignore']).default('refuse'),
    onTruncate: ON_TRUNCATE_SETTING,
    conflictTimeout: CONSTRAINT_CONFLICT_TIMEOUT_SETTING,
    offsetsTable: z
      .string()
      .regex(/^([a-z_]\w*\.)?[a-z_]\w*$/i, 'use NAME or SCHEMA.NAME, with letters, digits and "_"')
      .default('relevo_offsets'),
  })
  .refine(({ mode, key }) => mode === 'upsert' || key === undefined, '"key" needs mode: upsert');

const CONNECTIONS_MAX = 4;

type Use = <Result>(work: (session: PostgresSession) => Promise<Result>) => Promise<Result>;

const upsert: typeof insertAllRows = async (session, table, edits) =>
  upsertAllRows(session, table, edits, {
    beforeDeleting: await cascadingForeignKeyChecks(session, table, edits),
  });

export function create(
  settings: Readonly<Record<string, unknown>>,
  context: ConnectorContext,
): Sink<Row> {
  return new PostgresSink(parseConnectorSettings(SETTINGS, settings), context);
}

class PostgresSink implements TableSink, ConnectorWithResources {
  readonly targets: ConnectorWithResources['targets'];
  readonly database: NonNullable<ConnectorWithResources['database']>;
  readonly tableOptions: TableSinkOptions;
  readonly #settings: z.infer<typeof SETTINGS>;
  readonly #context: ConnectorContext;
  readonly #earlierKeys = new PreviousRowKeyFinder();
  readonly #offsets: PostgresSinkOffsetsTable;
  readonly #openers = new PostgresSessionPool(() => this.#session(), 1);
  readonly #pool = new PostgresSessionPool(() => this.#session(), CONNECTIONS_MAX);

  constructor(settings: z.infer<typeof SETTINGS>, context: ConnectorContext) {
    this.#settings = settings;
    this.#context = context;
    this.tableOptions = {
      onTruncate: settings.onTruncate,
      conflictTimeoutMs: settings.conflictTimeout,
    };
    this.targets = pipelineResourcesOf('writes', 'table', [normalizeTableName(settings.table)]);
    this.database = {
      address: () => `${this.#session().address} ${settings.offsetsTable}`,
      inspect: (_, signal) => this.#openers.use(signal, (session) => this.#inspect(session)),
    };
    this.#offsets = new PostgresSinkOffsetsTable({
      pipeline: context.name,
      table: settings.offsetsTable,
    });
  }

  convert(record: SinkRecord): Row {
    return sinkRowChangeOf(record, this.#settings.onTruncate);
  }

  async open(partition: SinkPartition): Promise<TableWriter> {
    const { signal } = partition;
    // Use a separate pool, because every connection of the main pool may be blocked on locks that
    // the partition's previous owner still holds.
    const claim = await this.#openers.use(signal, async (session) => {
      await this.#requireWritable(session);
      await this.#offsets.prepare(session, 'COMMIT');
      return this.#offsets.claim(session, partition);
    });
    const use: Use = (work) =>
      this.#pool.use(signal, work).catch((error: unknown) => {
        throw asRefusalIfBadRecord(error);
      });
    const { offsetsTable, mode } = this.#settings;
    const scope = { offsetsTable, pipeline: this.#context.name, topicId: partition.topicId };
    const [deferred, owners] = [
      new PostgresDeferredRecordTable(scope),
      new TargetKeyOwnershipTable(scope, this.#context.logger),
    ];
    return {
      offset: claim.offset,
      deferred:
        mode === 'upsert' ? this.#newDeferredStore(claim, deferred, owners, use) : undefined,
      write: (rows, nextOffset) =>
        use((session) =>
          claim.advance(session, nextOffset, () => this.#write(session, rows, owners)),
        ),
      storedOffsets: () => use((session) => claim.readAll(session)),
      truncate: (offsets) =>
        use(async (session) => {
          await claim.moveAll(session, offsets, async () => {
            await deferred.clear(session);
            await owners.clear(session);
            await deleteAllTableRows(session, await this.#describe(session));
          });
          return true;
        }),
    };
  }

  #newDeferredStore(
    claim: SinkPartitionClaim,
    deferred: PostgresDeferredRecordTable,
    owners: TargetKeyOwnershipTable,
    use: Use,
  ): ConstraintDeferredRecordStore {
    return {
      chunkKeys: ROW_TRIES_PER_STATEMENT_MAX,
      ids: () => use((session) => deferred.ids(session)),
      read: (ids) => use((session) => deferred.read(session, ids)),
      identify: (rows) => use((session) => this.#identify(session, rows)),
      write: (rows, records, nextOffset) =>
        use(async (session) => {
          if (records.length > 0) await deferred.prepare(session);
          await claim.advance(session, nextOffset, async () => {
            await this.#write(session, rows, owners);
            if (records.length > 0) await deferred.add(session, records);
          });
        }),
      apply: (groups, options) =>
        use(async (session) => {
          let refused: Map<number, unknown> | undefined;
          await claim.exclusively(session, async () => {
            if (
              !(await deferred.remove(
                session,
                groups.flatMap(({ ids }) => ids),
              ))
            )
              return false;
            const table = await this.#describe(session);
            await owners.prepare(
              session,
              table,
              groups.flatMap(({ rows }) => rows),
            );
            const edits: RowEdit[][] = [];
            try {
              for (const { rows } of groups)
                edits.push(owners.refuseUntrackedDeletions(this.#checkedEdits(table, rows)));
            } catch (error) {
              if (!(error instanceof RefusedError)) throw error;
              refused = new Map([[edits.length, error]]);
              return false;
            }
            refused = new Map();
            const admitted = await owners.dropSupersededEdits(session, table, edits, refused);
            if (refused.size === 0)
              refused = await applyRowEditGroups(session, table, admitted, options);
            return refused.size === 0;
          });
          return refused;
        }),
    };
  }

  /** Returns an id for each change. Changes to the same table row get the same id, even if its key was updated. */
  async #identify(session: PostgresSession, rows: readonly Row[]): Promise<unknown[]> {
    const described = await this.#describe(session);
    const table = { ...described, columns: keyColumns(described) };
    const edits = rows.map((row) => this.#editsOf(table, row));
    const ids = await keyGroupIdsOfRowEdits(session, table, edits.flat());
    const joined = new Map<unknown, unknown>();
    const rootOf = (id: unknown): unknown => (joined.has(id) ? rootOf(joined.get(id)) : id);
    let at = 0;
    const firsts = edits.map(({ length }) => {
      const [first, second = first] = ids.slice(at, (at += length)).map(rootOf);
      if (first !== second) joined.set(second, first);
      return first;
    });
    return firsts.map(rootOf);
  }

  check(signal: AbortSignal): Promise<string[]> {
    return this.#session().use(signal, async (session) => {
      const { sql, columns, key } = await this.#requireWritable(session);
      await this.#offsets.prepare(session, 'ROLLBACK');
      return [
        `${sql} has the columns ${columns.map(({ name }) => name).join(', ')}; key: ${key.join(', ') || 'none'}`,
      ];
    });
  }

  checkRow(row: Row, signal: AbortSignal): Promise<void> {
    return this.#pool.use(signal, async (session) => {
      const table = await this.#describe(session);
      await checkColumnCasts(session, table, this.#checkedEdits(table, [row]));
    });
  }

  reset(): Promise<void> {
    return this.#session().use(undefined, async (session) => {
      await this.#offsets.remove(session);
      const scope = { ...this.#settings, pipeline: this.#context.name };
      await new PostgresDeferredRecordTable(scope).clear(session);
      await new TargetKeyOwnershipTable(scope, this.#context.logger).clear(session);
    });
  }

  verify(verification: SinkVerification<Row>): Promise<void> {
    if (verification.ranges.some(({ from }) => from > 0))
      this.#context.logger.warn(
        'the topic no longer has its oldest records; their rows count as extra',
      );
    return this.#session(this.#settings.timeout * TABLE_COMPARE_TIMEOUT_FACTOR).use(
      verification.signal,
      async (session) => {
        const table = await this.#describe(session);
        const problems = new Set<string>();
        const editsOf = (rows: readonly Row[]): RowEdit[] => {
          for (const problem of this.#unknownFields(table, rows)) problems.add(problem);
          return rows.flatMap((row) => this.#editsOf(table, row));
        };
        const { logger } = this.#context;
        async function* edits(): AsyncIterable<RowEdit[]> {
          for (const range of verification.ranges) {
            const owners = new TargetKeyOwnershipTable(
              {
                offsetsTable: 'pg_temp.relevo',
                pipeline: '',
                topicId: range.topic,
              },
              logger,
            );
            for await (const rows of verification.read(range)) {
              await owners.prepare(session, table, rows);
              yield* await owners.dropSupersededEdits(session, table, [editsOf(rows)]);
            }
          }
        }
        await compareTableWithRowEdits(session, table, edits(), verification);
        for (const problem of problems) verification.differs('different', problem);
      },
    );
  }

  close(): Promise<void> {
    this.#openers.close();
    return Promise.resolve(this.#pool.close());
  }

  async #inspect(session: PostgresSession): Promise<SinkDatabaseIdentity> {
    const { table } = this.#settings;
    const { oid } = await describeTable(session, table);
    return {
      ...(await this.#offsets.inspect(session)),
      tableIds: { [normalizeTableName(table)]: `${oid}` },
    };
  }

  #session(timeout = this.#settings.timeout): PostgresSession {
    return new PostgresSession({ ...this.#settings, timeout }, this.#context);
  }

  /** Writes the rows. The table is described each time, so that a change of its columns needs no restart. */
  async #write(
    session: PostgresSession,
    rows: readonly Row[],
    owners: TargetKeyOwnershipTable,
  ): Promise<void> {
    if (rows.length === 0) return;
    const table = await this.#describe(session);
    for await (const run of checkedRuns(session, table, rows)) {
      const edits = this.#checkedEdits(table, run);
      if (this.#settings.mode === 'insert') await insertAllRows(session, table, edits);
      else {
        await owners.prepare(session, table, run);
        const [admitted = []] = await owners.dropSupersededEdits(session, table, [
          owners.refuseUntrackedDeletions(edits),
        ]);
        await upsert(session, table, admitted);
      }
    }
  }

  #checkedEdits(table: Table, rows: readonly Row[]): RowEdit[] {
    for (const problem of this.#unknownFields(table, rows))
      throw new RefusedError(`${problem}; add it, or set unknownFields: ignore`);
    refuseMicroseconds(table, rows);
    return rows.flatMap((row) => this.#editsOf(table, row));
  }

  *#unknownFields({ sql, columns, generated }: Table, rows: readonly Row[]): Iterable<string> {
    const known = new Set(columns.map(({ name }) => name).concat(generated));
    for (const { row: fields } of this.#settings.unknownFields === 'refuse' ? rows : [])
      for (const name of Object.keys(fields ?? {}))
        if (!known.has(name)) yield `${sql} has no column ${JSON.stringify(name)}`;
  }

  #editsOf(table: Table, change: Row): RowEdit[] {
    const owner = this.#settings.mode === 'upsert' ? sourceRowIdOf(table, change) : undefined;
    const edits = this.#rowEdits(table, change, owner !== undefined);
    return owner ? edits.map((edit) => ({ ...edit, owner })) : edits;
  }

  #rowEdits(table: Table, change: Row, knowsOwners: boolean): RowEdit[] {
    const isAppended = this.#settings.mode === 'insert' && change.row !== null;
    const earlier = isAppended
      ? undefined
      : this.#earlierKeys.of(change, table.key, { knowsOwners });
    if (earlier === undefined) return [this.#editOf(table, change)];
    const deletion = { isDeletion: true, isCaptured: true, texts: columnTextsOf(table, earlier) };
    if (change.row === null) return [deletion];
    const moves = changesRowKeyColumns(change.row, earlier);
    return [...(moves ? [deletion] : []), this.#editOf(table, change)];
  }

  #editOf(table: Table, { record, row: fields, op }: Row): RowEdit {
    const { key, sql } = table;
    if (
      fields !== null &&
      (this.#settings.mode === 'insert' ||
        key.every((name) => Object.hasOwn(fields, name) && fields[name] !== null))
    )
      return { isDeletion: false, texts: columnTextsOf(table, fields) };
    if (key.length === 0) throw new RefusedError(`it is a deletion, but ${sql} has no primary key`);
    const values = keyColumnValuesOf(record, fields, key);
    const keyFields = Object.fromEntries(key.map((name, at) => [name, values[at]]));
    return {
      isDeletion: fields === null,
      isCaptured: op !== undefined,
      texts: columnTextsOf(table, { ...fields, ...keyFields }),
    };
  }

  async #describe(session: PostgresSession): Promise<Table> {
    const described = await describeTable(session, this.#settings.table);
    const { mode, key = described.key } = this.#settings;
    const table = { ...described, key };
    if (mode === 'insert' || (key.length > 0 && keyColumns(table).length === key.length))
      return table;
    throw new FatalError(
      `an upsert needs a key; give ${table.sql} a primary key, name some of its columns in "key", or set mode: insert`,
    );
  }

  async #requireWritable(session: PostgresSession): Promise<Table> {
    const table = await this.#describe(session);
    const isUpsert = this.#settings.mode === 'upsert';
    await requirePrivileges(
      session,
      table.sql,
      isUpsert
        ? ['SELECT', 'INSERT', 'UPDATE', 'DELETE']
        : this.#settings.onTruncate === 'apply'
          ? ['INSERT', 'DELETE']
          : ['INSERT'],
    );
    if (!isUpsert) return table;
    const key = table.key.map(quoteIdentifier).join(', ');
    await session
      .query(`EXPLAIN INSERT INTO ${table.sql} DEFAULT VALUES ON CONFLICT (${key}) DO NOTHING`)
      .catch((error: unknown) => {
        if (sqlStateOf(error) !== SQLSTATE.invalidColumnReference) throw error;
        throw new FatalError(
          `an upsert needs a unique key; run: CREATE UNIQUE INDEX ON ${table.sql} (${key})`,
        );
      });
    return table;
  }
}

/** Rejects intervals that Debezium sent as a number of microseconds, which PostgreSQL would read as seconds. */
function refuseMicroseconds({ columns }: Table, rows: readonly Row[]): void {
  for (const { name } of columns.filter(({ typeName }) => typeName === 'interval'))
    for (const { record, row } of rows) {
      const isNumber = ['number', 'bigint'].includes(typeof row?.[name]);
      if (isNumber && asDebeziumEnvelope(decode(record.value))?.source['version'] !== undefined)
        throw new RefusedError(
          `the interval "${name}" is a number without a unit; append " microseconds" with a transform, or set interval.handling.mode=string in Debezium`,
        );
    }
}
