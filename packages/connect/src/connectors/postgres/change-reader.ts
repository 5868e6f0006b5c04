/**
 * Turns replication messages into records, and knows the position after them: all transactions that commit before `lsn`, and
 * the first `count` changes of the one that commits at `lsn`. Started there, PostgreSQL sends that transaction again in full.
 * Changes that give no record count too, so the position does not depend on the settings.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { defined } from '@relevo/base/assert';
import type { SourceRecord } from '../../connector.ts';
import { describeColumns } from './catalog.ts';
import type { Table } from './catalog.ts';
import type { Format, Layout, Origin } from './envelope.ts';
import { outboxMessage } from './outbox.ts';
import type { Change, Message, Relation, RowChange, Tuple } from './pgoutput.ts';
import { STATE, quoted, stateOf } from './session.ts';
import type { Session } from './session.ts';

const POLL_MS = 20;
const POLLS_MAX = 250;

/** What a pipeline reads. */
export interface Selection {
  readonly tables: readonly Table[];
  readonly outboxPrefix: string | undefined;
  readonly formatOf: (table: Layout) => Format;
}

interface Known {
  readonly layout: Layout;
  readonly format: Format;
  /** What commits before this LSN is in the table's copy. */
  readonly since: bigint;
}

export class ChangeReader {
  lsn: bigint;
  count: number;
  readonly #session: Session;
  readonly #selection: Selection;
  readonly #sinceOf: (table: Table) => bigint;
  readonly #relations = new Map<number, Known>();
  #transaction: Origin | undefined;
  /** Changes of this transaction. */
  #seen = 0;

  constructor(
    session: Session,
    selection: Selection,
    start: { lsn: bigint; count: number; sinceOf: (table: Table) => bigint },
  ) {
    this.#session = session;
    this.#selection = selection;
    this.#sinceOf = start.sinceOf;
    this.lsn = start.lsn;
    this.count = start.count;
  }

  async read(messages: readonly Message[]): Promise<SourceRecord[]> {
    const records: SourceRecord[] = [];
    for (const message of messages) {
      switch (message.kind) {
        case 'begin':
          this.#advance(message.commitLsn);
          this.#transaction = message;
          this.#seen = 0;
          break;
        case 'commit':
          this.#transaction = undefined;
          this.#advance(message.endLsn);
          break;
        case 'keepalive':
          if (this.#transaction === undefined) this.#advance(message.endLsn);
          break;
        case 'relation':
          await this.#learn(message);
          break;
        case 'row':
        case 'truncate':
        case 'message':
          if (this.#transaction === undefined) this.#advance(message.lsn);
          else if (++this.#seen > this.count) this.count = this.#seen;
          else break;
          if (message.kind === 'row' && message.before && message.after?.includes(undefined))
            await this.#complete(message.oid, message.before, message.after);
          this.#write(message, records);
          break;
        case 'other':
      }
    }
    return records;
  }

  #advance(lsn: bigint): void {
    if (lsn > this.lsn) [this.lsn, this.count] = [lsn, 0];
  }

  #write(change: Change, into: SourceRecord[]): void {
    if (change.kind === 'row') this.#writeRow(change, into);
    else if (change.kind === 'truncate')
      for (const oid of change.oids)
        this.#writeRow(
          { kind: 'row', op: 't', oid, lsn: change.lsn, before: null, after: null },
          into,
        );
    else if (change.prefix === this.#selection.outboxPrefix)
      into.push(outboxMessage(change.content));
  }

  #writeRow(change: RowChange, into: SourceRecord[]): void {
    const known = this.#relations.get(change.oid);
    if (known !== undefined && this.lsn >= known.since)
      known.format(change, defined(this.#transaction, 'the transaction of a change'), into);
  }

  async #learn({ oid, isFull, columns }: Relation): Promise<void> {
    const table = this.#selection.tables.find((each) => each.oid === oid);
    if (table === undefined) return;
    const names = columns.map(({ name }) => name);
    // A column that was renamed since the change is found by its place.
    const nameThen = (name: string): string | [] =>
      names.includes(name)
        ? name
        : (names[table.columns.findIndex((each) => each.name === name)] ?? []);
    const key = isFull ? table.key.flatMap(nameThen) : names.filter((_, at) => columns[at]?.isKey);
    const layout = { ...table, key, columns: await describeColumns(this.#session, columns) };
    this.#relations.set(oid, {
      layout,
      format: this.#selection.formatOf(layout),
      since: this.#sinceOf(table),
    });
  }

  /** Fills in unchanged large values. Under a new key no reader has them, so they are read from the table if need be. */
  async #complete(oid: number, before: Tuple, after: Tuple): Promise<void> {
    for (const [at, text] of before.entries())
      if (after[at] === undefined) after[at] = text ?? undefined;
    const layout = this.#relations.get(oid)?.layout;
    if (layout === undefined) return;
    const columns = layout.columns.map(({ name }, at) => ({ name, at }));
    const key = columns.filter(({ name }) => layout.key.includes(name));
    const missing = columns.filter(({ at }) => after[at] === undefined);
    if (missing.length === 0 || key.every(({ at }) => before[at] === after[at])) return;
    const fields = missing.map(({ name, at }) => `${quoted(name)}::text AS "${at}"`).join();
    const condition = key.map(({ name }, n) => `t.${quoted(name)} = $${n + 1}`).join(' AND ');
    // A commit is in the log shortly before other connections see it.
    const running = `SELECT FROM pg_locks WHERE transactionid = $1 AND mode = 'ExclusiveLock'`;
    for (
      let polls = 0;
      (await this.#session.query(running, this.#transaction?.xid)).length > 0;
      await sleep(POLL_MS)
    )
      if (++polls > POLLS_MAX)
        throw new Error('a commit is not visible yet; it may be waiting for a standby');
    const [row] = await this.#session
      .query(
        `SELECT ${fields} FROM ${layout.from} t WHERE ${condition}`,
        ...key.map(({ at }) => after[at]),
      )
      .catch((error: unknown) => {
        if (stateOf(error) === STATE.undefinedColumn) return [];
        throw error;
      });
    Object.assign(after, row);
  }
}
