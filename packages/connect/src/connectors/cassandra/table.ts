/** Writes to one table. Rows are sent concurrently, because their timestamps order them: see `offsets.ts`. */
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { ClientLogger } from '@relevo/client';
import type { Client, metadata } from 'cassandra-driver';
import { PreviousRowKeyFinder } from '../../changes.ts';
import type { SinkRowChange, SinkTableTruncatePolicy } from '../../changes.ts';
import type { SinkPartition } from '../../connector.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import type { PartitionOffsets, TableWriter } from '../../table-sink.ts';
import type { SinkDatabaseIdentity } from '../../targets/targets.ts';
import {
  CASSANDRA_OFFSETS_TABLE,
  CASSANDRA_OFFSETS_COLUMNS,
  deleteCassandraSinkOffsets,
  openCassandraOffset,
  readCassandraSinkTopicIds,
} from './offsets.ts';
import { cqlInsertJsonStatement, quoteIdentifier, buildCqlStatements } from './statements.ts';
import type { CqlStatement } from './statements.ts';

interface Settings {
  readonly pipeline: string;
  readonly keyspace: string;
  readonly table: string;
  readonly unknownFields: 'refuse' | 'ignore';
  readonly onTruncate: SinkTableTruncatePolicy;
  readonly username?: string | undefined;
}

/** The limit of requests in flight, shared by all partitions. One connection allows 2,048. */
const REQUESTS_MAX = 256;
const COUNTER_TYPE: number = 5;
const ERROR = { functionFailure: 0x1400, unauthorized: 0x2100, invalid: 0x2200 };
/** Matches Cassandra's error messages about a bad row. The error code is too vague: a missing table has it too. */
const BAD_ROW =
  /JSON (value|string)|^Key (may not|length)|^Invalid (null|empty)|oversized|too (large|long|big)|longer than/;
/** Matches the errors of Cassandra's guardrails (configured limits) for a value or collection that is too large. */
const ROW_GUARDRAIL =
  /^Guardrail (column_\w*value_size|collection_\w*size|items_per_collection|sai_\w+_term_size) violated/;
const LASTING_GUARDRAIL = /^Guardrail (?!\w*disk_usage)\w+ violated/;

export class CassandraTable {
  readonly #client: Client;
  readonly #settings: Settings;
  readonly #earlierKeys: PreviousRowKeyFinder;
  readonly #name: string;
  readonly #offsets: string;
  #preparing: Promise<void> | undefined;
  #writers = 0;

  constructor(client: Client, settings: Settings, logger: ClientLogger) {
    this.#earlierKeys = new PreviousRowKeyFinder(logger);
    this.#client = client;
    this.#settings = settings;
    this.#name = `${quoteIdentifier(settings.keyspace)}.${quoteIdentifier(settings.table)}`;
    this.#offsets = `${quoteIdentifier(settings.keyspace)}.${CASSANDRA_OFFSETS_TABLE}`;
  }

  async open(partition: SinkPartition): Promise<TableWriter> {
    await (this.#preparing ??= this.#prepare().finally(() => (this.#preparing = undefined)));
    const stored = await openCassandraOffset(
      this.#client,
      this.#offsets,
      this.#settings.pipeline,
      partition,
    );
    const write = async (changes: readonly SinkRowChange[], nextOffset: number): Promise<void> => {
      const build = async (): Promise<CqlStatement[]> =>
        buildCqlStatements(
          this.#name,
          await this.#schema(),
          changes,
          this.#settings.unknownFields,
          this.#earlierKeys,
        );
      // On failure, reload the table's schema and retry, because a column may just have been added.
      const statements = await build().catch(() => this.#refresh().then(build));
      if (statements.length > 0)
        await this.#send(statements, await stored.reserve(statements.length), partition.signal);
      await stored.moveTo(nextOffset);
    };
    const truncate = async (offsets: PartitionOffsets): Promise<boolean> => {
      const timestamp = await stored.rewindOthers(offsets);
      if (timestamp === undefined) return false;
      await this.#deleteAll(timestamp, partition.signal);
      await stored.moveTo(defined(offsets.get(partition.partition), 'the offset of a truncation'));
      return true;
    };
    this.#writers++;
    return {
      offset: stored.offset,
      write: (changes, nextOffset) => write(changes, nextOffset).catch(this.rethrowExplained),
      storedOffsets: () => stored.readAll().catch(this.rethrowExplained),
      truncate: (offsets) => truncate(offsets).catch(this.rethrowExplained),
      close: async () => {
        this.#writers--;
      },
    };
  }

  async check(): Promise<string[]> {
    await this.#refresh();
    const { partitionKeys, clusteringKeys } = await this.#schema();
    // Test permissions with statements that cannot write, such as an insert without a key.
    // Cassandra checks permissions first, so an "invalid" error means that we have them.
    const probe = (cql: string, ...values: unknown[]): Promise<unknown> =>
      this.#client.execute(cql, values).catch((error: unknown) => {
        if (codeOf(error) !== ERROR.invalid || LASTING_GUARDRAIL.test(errorMessageOf(error)))
          throw error;
      });
    await probe(cqlInsertJsonStatement(this.#name), '{}', 0);
    if (this.#settings.onTruncate === 'apply') await probe(`SELECT * FROM ${this.#name} LIMIT 1`);
    if (await this.#find(CASSANDRA_OFFSETS_TABLE))
      await probe(`INSERT INTO ${this.#offsets} JSON ? IF NOT EXISTS`, '{}');
    else await probe(`CREATE TABLE IF NOT EXISTS ${this.#name} ${CASSANDRA_OFFSETS_COLUMNS}`);
    const key = [...partitionKeys, ...clusteringKeys].map(({ name }) => name).join(', ');
    return [
      `may write ${this.#name}, whose key is (${key})`,
      `may keep its offsets in ${this.#offsets}`,
    ];
  }

  async checkRow(change: SinkRowChange): Promise<void> {
    buildCqlStatements(
      this.#name,
      await this.#schema(),
      [change],
      this.#settings.unknownFields,
      this.#earlierKeys,
    );
  }

  async inspect(): Promise<SinkDatabaseIdentity> {
    const { keyspace, table, pipeline } = this.#settings;
    await this.#client.connect();
    const idOf = async (name: string): Promise<string | undefined> => {
      const cql = 'SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?';
      const [row] = (await this.#client.execute(cql, [keyspace, name])).rows;
      return row && String(row['id']);
    };
    const [id, tableId] = [await idOf(CASSANDRA_OFFSETS_TABLE), await idOf(table)];
    if (tableId === undefined) throw this.#missingTableError();
    const topicIds = id
      ? await readCassandraSinkTopicIds(this.#client, this.#offsets, pipeline)
      : [];
    return { id, tableIds: { [table]: tableId }, topicIds };
  }

  async reset(): Promise<void> {
    await this.#refresh();
    if (await this.#find(CASSANDRA_OFFSETS_TABLE))
      await deleteCassandraSinkOffsets(this.#client, this.#offsets, this.#settings.pipeline);
  }

  /** Rethrows a driver error, as a FatalError with advice if only the user can fix it. */
  readonly rethrowExplained = (error: unknown): never => {
    // The driver puts whole stacks into its messages.
    const [why = ''] = errorMessageOf(error).split('\n');
    if (error instanceof RefusedError || error instanceof FatalError) throw error;
    if (/password are incorrect|requires authentication/.test(why))
      throw new FatalError('Cassandra refuses the login; check "username" and "password"');
    if (why.includes('localDataCenter')) throw new FatalError(`${why}; set "datacenter"`);
    if (LASTING_GUARDRAIL.test(why))
      throw new FatalError(
        `${why}; change the sink's settings, or that guardrail in cassandra.yaml`,
      );
    // Cassandra also answers "unauthorized" if too few nodes are up to look up the rights.
    if (codeOf(error) !== ERROR.unauthorized || !why.includes(' has no '))
      throw new Error(why, { cause: error });
    const user = quoteIdentifier(this.#settings.username ?? '');
    const statements = [
      `GRANT MODIFY ON ${this.#name} TO ${user}`,
      ...(this.#settings.onTruncate === 'apply'
        ? [`GRANT SELECT ON ${this.#name} TO ${user}`]
        : []),
      this.#createOffsetsTableCql,
      ...['SELECT', 'MODIFY'].map((right) => `GRANT ${right} ON ${this.#offsets} TO ${user}`),
    ];
    throw new FatalError(`${why}; run: ${statements.join('; ')}`);
  };

  get #createOffsetsTableCql(): string {
    return `CREATE TABLE IF NOT EXISTS ${this.#offsets} ${CASSANDRA_OFFSETS_COLUMNS}`;
  }

  /** Deletes all rows written up to `timestamp`. A TRUNCATE from a stalled worker would delete newer rows too. */
  async #deleteAll(timestamp: number, signal: AbortSignal): Promise<void> {
    const names = (await this.#schema()).partitionKeys.map(({ name }) => quoteIdentifier(name));
    const select = `SELECT DISTINCT ${names.map((name, at) => `toJson(${name}) AS k${at}`).join()} FROM ${this.#name}`;
    const remove = `DELETE FROM ${this.#name} USING TIMESTAMP ? WHERE ${names.map((name) => `${name} = fromJson(?)`).join(' AND ')}`;
    let pageState: string | undefined;
    do {
      const page = await this.#client.execute(select, [], pageState ? { pageState } : {});
      const deletions = page.rows.map((row): CqlStatement => () => [
        remove,
        [timestamp, ...row.values()],
      ]);
      await this.#send(deletions, timestamp, signal);
      ({ pageState } = page);
    } while (pageState);
  }

  async #send(
    statements: readonly CqlStatement[],
    firstTimestamp: number,
    signal: AbortSignal,
  ): Promise<void> {
    const queue = statements.entries();
    const errors: unknown[] = [];
    const lane = async (): Promise<void> => {
      for (const [at, statement] of queue) {
        if (errors.length > 0 || signal.aborted) return;
        await this.#client
          .execute(...statement(firstTimestamp + at))
          .catch((error: unknown) => errors.push(error));
      }
    };
    await Promise.all(
      Array.from({ length: Math.ceil(REQUESTS_MAX / Math.max(1, this.#writers)) }, lane),
    );
    signal.throwIfAborted();
    if (errors.length === 0) return;
    const [code, why] = [codeOf(errors[0]), errorMessageOf(errors[0])];
    const isRefused =
      code === ERROR.functionFailure ||
      (code === ERROR.invalid && (BAD_ROW.test(why) || ROW_GUARDRAIL.test(why)));
    throw isRefused ? new RefusedError(why) : errors[0];
  }

  async #prepare(): Promise<void> {
    await this.#refresh();
    await this.#schema();
    if (!(await this.#find(CASSANDRA_OFFSETS_TABLE)))
      await this.#client.execute(this.#createOffsetsTableCql);
  }

  async #refresh(): Promise<void> {
    await this.#client.connect();
    await this.#client.metadata.refreshKeyspace(this.#settings.keyspace);
  }

  #find(table: string): Promise<metadata.TableMetadata | null> {
    return this.#client.metadata.getTable(this.#settings.keyspace, table);
  }

  #missingTableError(): FatalError {
    return new FatalError(
      `there is no table ${this.#name}; create it, or check the case of "keyspace" and "table"`,
    );
  }

  async #schema(): Promise<metadata.TableMetadata> {
    const schema = await this.#find(this.#settings.table);
    if (!schema) throw this.#missingTableError();
    if (schema.columns.some(({ type }) => Number(type.code) === COUNTER_TYPE))
      throw new FatalError(
        `${this.#name} has counters, which a repeat would raise twice; write totals to a bigint`,
      );
    return schema;
  }
}

const codeOf = (error: unknown): unknown => error instanceof Error && 'code' in error && error.code;
