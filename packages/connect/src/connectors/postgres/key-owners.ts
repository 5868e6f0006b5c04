/**
 * Orders the changes of a target whose key is not that of the records, such as `email` for `{"id":7}`. An address can pass from
 * one source row to another, and their partitions are not in step. The one that is behind would overwrite the new owner's row,
 * and then delete it. So a table has, for each key of the target, the source row that wrote it last, and the LSN.
 *
 * Another row takes a key over only with an LSN that is not lower, and only the owner deletes it. A deletion need leave no trace:
 * if an earlier owner writes the key afterwards, its own deletion follows.
 */
import { createHash } from 'node:crypto';
import { hasOtherKey } from '../../changes.ts';
import type { Change } from '../../changes.ts';
import { FatalError } from '../../errors.ts';
import type { Table } from './catalog.ts';
import { keyColumns } from './edits.ts';
import type { Edit } from './edits.ts';
import { comparableText } from './equal-keys.ts';
import { STATE, stateOf } from './session.ts';
import type { Session } from './session.ts';

const COLUMNS =
  'pipeline text, topic_id text, key text, owner text NOT NULL, lsn numeric NOT NULL, PRIMARY KEY (pipeline, topic_id, key)';
/** That is 132 bits. */
const HASH_LENGTH = 22;

/** Undefined: the record's partition orders all changes of the target's key, or the record has no LSN. */
export function ownerOf({ key }: Table, { record, lsn }: Change): Edit['owner'] {
  const hasLsn = typeof lsn === 'bigint' || (typeof lsn === 'number' && Number.isInteger(lsn));
  if (!hasLsn || !hasOtherKey(record, key)) return undefined;
  return { key: hashOf(record.key ?? ''), lsn: BigInt(lsn) };
}

export class KeyOwners {
  readonly #table: string;
  readonly #own: string;
  readonly #scope: readonly unknown[];

  /** Without `topicId`, it covers all topics of the pipeline, and can only be cleared. */
  constructor(scope: { offsetsTable: string; pipeline: string; topicId?: string }) {
    this.#table = `${scope.offsetsTable}_owners`;
    this.#own = `FROM ${this.#table} WHERE pipeline = $1 AND ($2::text IS NULL OR topic_id = $2)`;
    this.#scope = [scope.pipeline, scope.topicId];
  }

  /** Returns the groups without the edits that are out of date. Call it in the transaction that writes them. */
  async admit(session: Session, table: Table, groups: Edit[][]): Promise<Edit[][]> {
    const owned = groups.flatMap((edits) => edits.filter(({ owner }) => owner));
    if (owned.length === 0) return groups;
    await this.#prepare(session);
    await session.query(
      'SELECT pg_advisory_xact_lock(hashtext($1))',
      [this.#table, ...this.#scope].join(),
    );
    const keys = new Map(owned.map((edit) => [edit, targetKeyOf(table, edit)]));
    const stored = await session.query<Record<'key' | 'owner' | 'lsn', string>>(
      `DELETE ${this.#own} AND key = ANY ($3) RETURNING key, owner, lsn`,
      ...this.#scope,
      [...keys.values()],
    );
    const owners = new Map(
      stored.map(({ key, owner, lsn }) => [key, { key: owner, lsn: BigInt(lsn) }]),
    );
    const admitted = (edit: Edit): Edit[] => {
      const [key, { owner, isDeletion, texts }] = [keys.get(edit), edit];
      if (key === undefined || owner === undefined) return [edit];
      const last = owners.get(key) ?? owner;
      const isForeign = last.key !== owner.key;
      if (isForeign && (isDeletion || owner.lsn < last.lsn)) return [];
      if (isDeletion) owners.delete(key);
      else owners.set(key, owner);
      // No update can give a row the identity column of its new owner.
      const replaces = isForeign && table.columns.some(({ isFixed }, at) => isFixed && texts[at]);
      return replaces ? [{ ...edit, isDeletion: true }, edit] : [edit];
    };
    const result = groups.map((edits) => edits.flatMap(admitted));
    await session.query(
      `INSERT INTO ${this.#table} SELECT $1, $2, * FROM unnest($3::text[], $4::text[], $5::numeric[])`,
      ...this.#scope,
      [...owners.keys()],
      [...owners.values()].map(({ key }) => key),
      [...owners.values()].map(({ lsn }) => String(lsn)),
    );
    return result;
  }

  /** The table may belong to the pipelines of another user. */
  async clear(session: Session): Promise<void> {
    const usable = await session.query(
      `SELECT WHERE has_table_privilege(to_regclass($1), 'DELETE')`,
      this.#table,
    );
    if (usable.length > 0) await session.query(`DELETE ${this.#own}`, ...this.#scope);
  }

  async #prepare(session: Session): Promise<void> {
    const [missing] = await session.query<{ role: string }>(
      'SELECT quote_ident(current_user) AS role WHERE to_regclass($1) IS NULL',
      this.#table,
    );
    if (missing === undefined) return;
    const create = `CREATE TABLE IF NOT EXISTS ${this.#table} (${COLUMNS})`;
    await session
      .query(`SELECT pg_advisory_xact_lock(hashtext('${this.#table}')); ${create}`)
      .catch((error: unknown) => {
        if (stateOf(error) !== STATE.insufficientPrivilege) throw error;
        throw new FatalError(
          `the target's key is not that of the records, so the sink needs a table to order their changes; let an administrator run: ${create}; GRANT SELECT, INSERT, DELETE ON ${this.#table} TO ${missing.role}`,
        );
      });
  }
}

function targetKeyOf(table: Table, { texts }: Edit): string {
  const fields = keyColumns(table).map((column) => [
    column.attnum,
    comparableText(column, texts[table.columns.indexOf(column)] ?? ''),
  ]);
  return hashOf(JSON.stringify(fields));
}

const hashOf = (data: string | Uint8Array): string =>
  createHash('sha256').update(data).digest('base64').slice(0, HASH_LENGTH);
