/**
 * Protects a target table that is keyed by other columns than the records, say by `email` while the
 * records are keyed by `id`. An email can pass from id 7 to id 8, whose records are in different
 * partitions. If 7's partition lags, it would overwrite and then delete the row that 8 has written.
 *
 * So an extra table stores each target key's owner: the source row that last wrote it, with the
 * LSN. Another source row may write the key only with an equal or higher LSN, and only the owner
 * may delete it. That removes the entry too: if a former owner writes later, its deletion will
 * follow.
 *
 * Keys are stored as hashes. For types whose equal values can have different texts, PostgreSQL
 * computes the hash. Those hashes can collide, so the texts are stored and compared as well.
 */
import { createHash } from 'node:crypto';
import type { ClientLogger } from '@relevo/client';
import {
  DEBEZIUM_PLACEHOLDER_KEY_MESSAGE,
  recordKeyMismatchesTargetKey,
  mayHaveDebeziumPlaceholderKey,
} from '../../changes.ts';
import type { SinkRowChange } from '../../changes.ts';
import { RefusedError } from '../../errors.ts';
import type { PostgresColumn, Table } from './catalog.ts';
import { columnArraysOf, keyGroupIdsOfRowEdits, keyColumns } from './edits.ts';
import type { RowEdit } from './edits.ts';
import { keyNormalizersOf } from './equal-keys.ts';
import { SQLSTATE, sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

const COLUMNS =
  'pipeline text, topic_id text, key text, spelling text NOT NULL, owner text NOT NULL, lsn numeric NOT NULL, n bigint, PRIMARY KEY (pipeline, topic_id, key, n)';
/** The length of a stored hash in base64 characters, which is 132 bits. */
const HASH_LENGTH = 22;

const FIELDS = ['key', 'spelling', 'owner', 'lsn'] as const;
/** A row of the `…_owners` table. It says which source row (`owner`) last wrote the target row with this `key`. */
type Entry = Readonly<Record<(typeof FIELDS)[number], string>>;

/** Identifies the source row that made a change. Only needed if source and target have different key columns. */
export function sourceRowIdOf({ key }: Table, change: SinkRowChange): RowEdit['owner'] {
  const { record, lsn } = change;
  const hasLsn = typeof lsn === 'bigint' || (typeof lsn === 'number' && Number.isInteger(lsn));
  if (!hasLsn || !recordKeyMismatchesTargetKey(record, key)) return undefined;
  return {
    key: hashOf(record.key ?? ''),
    lsn: BigInt(lsn),
    mustOwn: mayHaveDebeziumPlaceholderKey(change, key),
  };
}

export class TargetKeyOwnershipTable {
  readonly #table: string;
  readonly #own: string;
  readonly #scope: readonly unknown[];
  readonly #logger: ClientLogger;
  readonly #unhashableTypes = new Set<string>();
  /** Set if the database user cannot create or use the `…_owners` table. The message says what SQL fixes that. */
  #advice: string | undefined;

  /** Omit `topicId` only to call `clear`, which then deletes the entries of all the pipeline's topics. */
  constructor(
    scope: { offsetsTable: string; pipeline: string; topicId?: string },
    logger: ClientLogger,
  ) {
    this.#logger = logger;
    this.#table = `${scope.offsetsTable}_owners`;
    this.#own = `FROM ${this.#table} WHERE pipeline = $1 AND ($2::text IS NULL OR topic_id = $2)`;
    this.#scope = [scope.pipeline, scope.topicId];
  }

  /** Creates, if needed, the table that tracks which source row wrote each target row. Call it before writing. */
  async prepare(
    session: PostgresSession,
    table: Table,
    changes: readonly SinkRowChange[],
  ): Promise<void> {
    if (!changes.some((change) => sourceRowIdOf(table, change))) return;
    const look = (): Promise<{ role: string; isUsable: boolean | null }> =>
      session.one(
        `SELECT quote_ident(current_user) AS role, bool_and(has_table_privilege(to_regclass($1), name)) AS "isUsable"
         FROM unnest('{SELECT,INSERT,DELETE}'::text[]) name`,
        this.#table,
      );
    const create = `CREATE TABLE IF NOT EXISTS ${this.#table} (${COLUMNS})`;
    let found = await look();
    if (found.isUsable === null && this.#advice === undefined) {
      await attempt(
        session,
        SQLSTATE.insufficientPrivilege,
        `SELECT pg_advisory_xact_lock(hashtext('${this.#table}')); ${create}`,
      );
      found = await look();
    }
    const advice = found.isUsable
      ? undefined
      : `the target's key is not that of the records, so the sink needs a table to follow keys that are deleted, changed or passed to another row; let an administrator run: ${create}; GRANT SELECT, INSERT, DELETE ON ${this.#table} TO ${found.role}`;
    if (advice !== undefined && this.#advice === undefined) this.#logger.warn(advice, {});
    this.#advice = advice;
  }

  /**
   * Returns the edits unchanged, unless we lack access to the table that tracks which source row
   * wrote each target row. Without it, we might delete a row that another source row has taken
   * over. So a deletion or a change of the key is then refused.
   */
  refuseUntrackedDeletions(edits: RowEdit[]): RowEdit[] {
    const advice = this.#advice;
    if (advice === undefined) return edits;
    return edits.map(({ owner, ...edit }) => {
      if (owner !== undefined && edit.isDeletion) throw new RefusedError(advice);
      return edit;
    });
  }

  /**
   * Drops the edits whose target row has since been written by a different source row. Call it in
   * the transaction that writes the edits. Rejections are collected in `refused`, or else thrown.
   */
  async dropSupersededEdits(
    session: PostgresSession,
    table: Table,
    groups: RowEdit[][],
    refused?: Map<number, unknown>,
  ): Promise<RowEdit[][]> {
    const owned = groups.flatMap((edits) => edits.filter(({ owner }) => owner));
    if (owned.length === 0) return groups;
    await session.query(
      'SELECT pg_advisory_xact_lock(hashtext($1))',
      [this.#table, ...this.#scope].join(),
    );
    const forms = keyNormalizersOf(table);
    const spelled = table.columns.filter(({ name }) => forms.has(name));
    const given = await this.#entriesOf(session, table, spelled, owned);
    const stored = await session.query<Entry>(
      `DELETE ${this.#own} AND key = ANY ($3) RETURNING ${FIELDS.join()}`,
      ...this.#scope,
      [...given.values()].map(({ key }) => key),
    );
    const ids = await idsOf(session, { ...table, columns: spelled }, [
      ...stored,
      ...given.values(),
    ]);
    const owners = new Map(stored.map((entry) => [ids.get(entry), entry]));
    const admitted = (edit: RowEdit, group: number): RowEdit[] => {
      const [entry, { isDeletion, texts }] = [given.get(edit), edit];
      if (entry === undefined) return [edit];
      const id = ids.get(entry);
      if (edit.owner?.mustOwn && owners.get(id)?.owner !== entry.owner) {
        if (refused === undefined) throw new RefusedError(DEBEZIUM_PLACEHOLDER_KEY_MESSAGE);
        refused.set(group, new RefusedError(DEBEZIUM_PLACEHOLDER_KEY_MESSAGE));
      }
      const last = owners.get(id) ?? entry;
      const isForeign = last.owner !== entry.owner;
      if (isForeign && (isDeletion || BigInt(entry.lsn) < BigInt(last.lsn))) return [];
      if (isDeletion) owners.delete(id);
      else owners.set(id, entry);
      // Another source row takes over this target row, and brings its own value for a GENERATED
      // ALWAYS AS IDENTITY column. UPDATE cannot set such a column, so delete and reinsert the row.
      const replaces = isForeign && table.columns.some(({ isFixed }, at) => isFixed && texts[at]);
      return replaces ? [{ ...edit, isDeletion: true }, edit] : [edit];
    };
    const result = groups.map((edits, at) => edits.flatMap((edit) => admitted(edit, at)));
    await session.query(
      `INSERT INTO ${this.#table} SELECT $1, $2, * FROM unnest($3::text[], $4::text[], $5::text[], $6::numeric[]) WITH ORDINALITY`,
      ...this.#scope,
      ...FIELDS.map((field) => [...owners.values()].map((entry) => entry[field])),
    );
    return result;
  }

  /** Deletes this pipeline's rows from the `…_owners` table. Does nothing without the DELETE privilege. */
  async clear(session: PostgresSession): Promise<void> {
    const usable = await session.query(
      `SELECT WHERE has_table_privilege(to_regclass($1), 'DELETE')`,
      this.#table,
    );
    if (usable.length > 0) await session.query(`DELETE ${this.#own}`, ...this.#scope);
  }

  async #entriesOf(
    session: PostgresSession,
    table: Table,
    spelled: readonly PostgresColumn[],
    edits: readonly RowEdit[],
  ): Promise<Map<RowEdit, Entry>> {
    const parts: [attnum: number, values: RowEdit['texts']][] = [];
    for (const column of keyColumns(table)) {
      const [texts = []] = columnArraysOf(table, [column], edits);
      parts.push([
        column.attnum,
        spelled.includes(column) ? await this.#hashes(session, column, texts) : texts,
      ]);
    }
    const spellings = columnArraysOf(table, spelled, edits);
    const entryOf = ({ owner }: RowEdit, at: number): Entry => ({
      key: hashOf(JSON.stringify(parts.map(([attnum, values]) => [attnum, values[at]]))),
      spelling: JSON.stringify(spellings.map((texts) => texts[at])),
      owner: String(owner?.key),
      lsn: String(owner?.lsn),
    });
    return new Map(edits.map((edit, at) => [edit, entryOf(edit, at)]));
  }

  async #hashes(
    session: PostgresSession,
    { name, baseType, collate }: PostgresColumn,
    texts: RowEdit['texts'],
  ): Promise<RowEdit['texts']> {
    if (this.#unhashableTypes.has(baseType)) return texts;
    const rows = await attempt<{ hash: string }>(
      session,
      SQLSTATE.undefinedFunction,
      `SELECT hash_array(ARRAY[value::${baseType} ${collate}])::text AS hash FROM unnest($1::text[]) WITH ORDINALITY given(value, n) ORDER BY n`,
      texts,
    );
    if (rows !== undefined) return rows.map(({ hash }) => hash);
    this.#unhashableTypes.add(baseType);
    this.#logger.warn(
      "a type in the target's key has no hash function, so partitions are ordered by its texts; if equal values can have different texts, give the topic one partition",
      { column: name },
    );
    return texts;
  }
}

/** Assigns an id to each entry. Two entries get the same id if PostgreSQL considers their keys equal. */
async function idsOf(
  session: PostgresSession,
  table: Table,
  entries: readonly Entry[],
): Promise<Map<Entry, string>> {
  const editOf = ({ spelling }: Entry): RowEdit => ({
    isDeletion: false,
    texts: JSON.parse(spelling) as string[],
  });
  const ranks =
    table.columns.length > 0
      ? await keyGroupIdsOfRowEdits(session, table, entries.map(editOf))
      : [];
  return new Map(entries.map((entry, at) => [entry, `${entry.key} ${ranks[at] ?? 0}`]));
}

/** Runs a statement in a savepoint. Returns undefined if it fails with the SQLSTATE `state`. */
async function attempt<Row extends object>(
  session: PostgresSession,
  state: string,
  sql: string,
  ...values: unknown[]
): Promise<Row[] | undefined> {
  await session.query('SAVEPOINT attempt');
  let rows: Row[] | undefined;
  try {
    rows = await session.query<Row>(sql, ...values);
  } catch (error) {
    if (sqlStateOf(error) !== state) throw error;
    await session.query('ROLLBACK TO attempt');
  }
  await session.query('RELEASE attempt');
  return rows;
}

const hashOf = (data: string | Uint8Array): string =>
  createHash('sha256').update(data).digest('base64').slice(0, HASH_LENGTH);
