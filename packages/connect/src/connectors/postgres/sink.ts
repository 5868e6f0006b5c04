/** PostgreSQL out: records become rows of one table, in the same transaction as their offsets. */
import { messageOf } from '@relevo/base/errors';
import { z } from 'zod';
import { keyOf, rowOf } from '../../changes.ts';
import type {
  ConnectorContext,
  Sink,
  SinkPartition,
  SinkRecord,
  SinkVerification,
  SinkWriter,
} from '../../connector.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { checked, oneOrMore } from '../../pipeline/settings.ts';
import { describeTable, requireRights } from './catalog.ts';
import type { Table } from './catalog.ts';
import { COMPARE_TIMEOUTS, compare } from './compare.ts';
import { castAll, insertAll, keyColumns, textsOf, upsertAll } from './edits.ts';
import type { Edit } from './edits.ts';
import { Offsets } from './offsets.ts';
import { Pool } from './pool.ts';
import { CONNECTION, STATE, Session, quoted, stateOf } from './session.ts';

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
# onError: { deadLetterTopic: orders-refused }
`;

const SETTINGS = z
  .strictObject({
    ...CONNECTION,
    table: z.string().min(1),
    mode: z.enum(['upsert', 'insert']).default('upsert'),
    key: oneOrMore(z.string()).optional(),
    unknownFields: z.enum(['refuse', 'ignore']).default('refuse'),
    offsetsTable: z
      .string()
      .regex(/^([a-z_]\w*\.)?[a-z_]\w*$/i, 'use NAME or SCHEMA.NAME, with letters, digits and "_"')
      .default('relevo_offsets'),
  })
  .refine(({ mode, key }) => mode === 'upsert' || key === undefined, '"key" needs mode: upsert');

/** SQLSTATEs for a bad value, a broken constraint, a value that is too large, a trigger's exception, and a bad tsvector. */
const RECORD_AT_FAULT = /^(2[123]|5400[01]|P0001|42601)/;

interface Row {
  readonly record: SinkRecord;
  /** `null`: a deletion. */
  readonly fields: Record<string, unknown> | null;
}

export function create(
  settings: Readonly<Record<string, unknown>>,
  context: ConnectorContext,
): Sink<Row> {
  return new PostgresSink(checked(SETTINGS, settings), context);
}

class PostgresSink implements Sink<Row> {
  readonly #settings: z.infer<typeof SETTINGS>;
  readonly #context: ConnectorContext;
  readonly #offsets: Offsets;
  readonly #pool = new Pool(() => this.#session());

  constructor(settings: z.infer<typeof SETTINGS>, context: ConnectorContext) {
    this.#settings = settings;
    this.#context = context;
    this.#offsets = new Offsets({ pipeline: context.name, table: settings.offsetsTable });
  }

  convert(record: SinkRecord): Row {
    return { record, fields: rowOf(record) };
  }

  async open(partition: SinkPartition): Promise<SinkWriter<Row>> {
    const { signal } = partition;
    const claim = await this.#pool.use(signal, async (session) => {
      await this.#requireWritable(session);
      await this.#offsets.prepare(session, 'COMMIT');
      return this.#offsets.claim(session, partition);
    });
    const write = async (rows: readonly Row[], nextOffset: number): Promise<void> => {
      try {
        await this.#pool.use(signal, (session) =>
          claim.advance(session, nextOffset, () => this.#write(session, rows)),
        );
      } catch (error) {
        throw RECORD_AT_FAULT.test(stateOf(error)) ? new RefusedError(messageOf(error)) : error;
      }
    };
    return { offset: claim.offset, write };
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
    return this.#pool.use(signal, (session) => this.#write(session, [row], castAll));
  }

  reset(): Promise<void> {
    return this.#session().use(undefined, (session) => this.#offsets.remove(session));
  }

  verify(verification: SinkVerification<Row>): Promise<void> {
    if (verification.ranges.some(({ from }) => from > 0))
      this.#context.logger.warn(
        'the topic no longer has its oldest records; their rows count as extra',
      );
    return this.#session(this.#settings.timeout * COMPARE_TIMEOUTS).use(
      verification.signal,
      async (session) => {
        const table = await this.#describe(session);
        const problems = new Set<string>();
        const editsOf = (rows: readonly Row[]): Edit[] => {
          for (const problem of this.#unknownFields(table, rows)) problems.add(problem);
          return rows.map((row) => this.#editOf(table, row));
        };
        async function* edits(): AsyncIterable<Edit[]> {
          for (const range of verification.ranges)
            for await (const rows of verification.read(range)) yield editsOf(rows);
        }
        await compare(session, table, edits(), verification);
        for (const problem of problems) verification.differs('different', problem);
      },
    );
  }

  close(): Promise<void> {
    return Promise.resolve(this.#pool.close());
  }

  #session(timeout = this.#settings.timeout): Session {
    return new Session({ ...this.#settings, timeout }, this.#context);
  }

  /** The table is described each time, so that a change of its columns needs no restart. */
  async #write(
    session: Session,
    rows: readonly Row[],
    apply = this.#settings.mode === 'upsert' ? upsertAll : insertAll,
  ): Promise<void> {
    if (rows.length === 0) return;
    const table = await this.#describe(session);
    for (const problem of this.#unknownFields(table, rows))
      throw new RefusedError(`${problem}; add it, or set unknownFields: ignore`);
    await apply(
      session,
      table,
      rows.map((row) => this.#editOf(table, row)),
    );
  }

  *#unknownFields({ sql, columns, generated }: Table, rows: readonly Row[]): Iterable<string> {
    const known = new Set(columns.map(({ name }) => name).concat(generated));
    for (const { fields } of this.#settings.unknownFields === 'refuse' ? rows : [])
      for (const name of Object.keys(fields ?? {}))
        if (!known.has(name)) yield `${sql} has no column ${JSON.stringify(name)}`;
  }

  #editOf(table: Table, { record, fields }: Row): Edit {
    const { key, sql } = table;
    if (
      fields !== null &&
      (this.#settings.mode === 'insert' ||
        key.every((name) => Object.hasOwn(fields, name) && fields[name] !== null))
    )
      return { isDeletion: false, texts: textsOf(table, fields) };
    if (key.length === 0) throw new RefusedError(`it is a deletion, but ${sql} has no primary key`);
    const values = keyOf(record, fields, key);
    const keyFields = Object.fromEntries(key.map((name, at) => [name, values[at]]));
    return { isDeletion: fields === null, texts: textsOf(table, { ...fields, ...keyFields }) };
  }

  async #describe(session: Session): Promise<Table> {
    const described = await describeTable(session, this.#settings.table);
    const { mode, key = described.key } = this.#settings;
    const table = { ...described, key };
    if (mode === 'insert' || (key.length > 0 && keyColumns(table).length === key.length))
      return table;
    throw new FatalError(
      `an upsert needs a key; give ${table.sql} a primary key, name some of its columns in "key", or set mode: insert`,
    );
  }

  async #requireWritable(session: Session): Promise<Table> {
    const table = await this.#describe(session);
    const isUpsert = this.#settings.mode === 'upsert';
    await requireRights(
      session,
      table.sql,
      isUpsert ? ['SELECT', 'INSERT', 'UPDATE', 'DELETE'] : ['INSERT'],
    );
    if (!isUpsert) return table;
    const key = table.key.map(quoted).join(', ');
    await session
      .query(`EXPLAIN INSERT INTO ${table.sql} DEFAULT VALUES ON CONFLICT (${key}) DO NOTHING`)
      .catch((error: unknown) => {
        if (stateOf(error) !== STATE.invalidColumnReference) throw error;
        throw new FatalError(
          `an upsert needs a unique key; run: CREATE UNIQUE INDEX ON ${table.sql} (${key})`,
        );
      });
    return table;
  }
}
