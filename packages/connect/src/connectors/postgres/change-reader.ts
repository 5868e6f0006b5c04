/**
 * Turns PostgreSQL's replication messages into records, and tracks where to resume: `lsn` is the
 * commit LSN of the current transaction, and `count` is how many of its changes we have handled.
 * After a restart, PostgreSQL resends the whole transaction, and we skip the first `count` changes.
 * Changes that produce no record are counted too, so that new settings cannot shift the count. A
 * row that we buffer until the commit counts twice: when it is read, and when it is emitted.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { defined } from '@relevo/base/assert';
import type { SourceRecord } from '../../connector.ts';
import { describeColumns } from './catalog.ts';
import type { Table } from './catalog.ts';
import { TABLE_COPY_BATCH_ROWS } from './copy.ts';
import { DeferrableKeyRowBuffer } from './deferrable-key-row-buffer.ts';
import type { ChangeFormatter, PostgresTableSchema } from './envelope.ts';
import { keyNormalizersOf } from './equal-keys.ts';
import type { DdlMonitor } from './ddl-monitor.ts';
import { fillToastValues } from './large-values.ts';
import { outboxMessageToRecord } from './outbox.ts';
import { parseLsn } from './pgoutput.ts';
import type { PgoutputMessage, PgoutputRelation, RowChange, PgoutputTuple } from './pgoutput.ts';
import { WAL_POSITION_KEY, NO_LSN } from './positions.ts';
import type { PostgresPositionTracker } from './positions.ts';
import type { PostgresCapturedTables } from './selection.ts';
import type { PostgresSession } from './session.ts';

const POLL_MS = 20;
const POLLS_MAX = 250;

interface ReaderDeps {
  readonly session: PostgresSession;
  readonly positions: PostgresPositionTracker;
  readonly inspector: DdlMonitor;
  /** The tables in which equal keys with different texts, such as 1.0 and 1.00, may go to different partitions. */
  readonly scattered: ReadonlySet<Table>;
}

interface Known {
  readonly table: Table;
  readonly relation: PgoutputRelation;
  readonly layout: PostgresTableSchema;
  readonly keyPlaces: readonly number[];
  readonly format: ChangeFormatter;
  /** Transactions that commit before this LSN are already in the table's initial copy. */
  readonly since: bigint;
  readonly deferred: DeferrableKeyRowBuffer | undefined;
}

export class WalChangeReader {
  lsn: bigint;
  count: number;
  readonly #selection: PostgresCapturedTables;
  readonly #deps: ReaderDeps;
  readonly #relations = new Map<number, Known>();
  /** The tables whose new rows we buffer until the commit, because a DEFERRABLE key allows duplicates until then. */
  readonly #deferringTables = new Set<Known>();
  readonly #records: SourceRecord[] = [];
  #transaction: { readonly atMs: number; readonly xid: number } | undefined;
  #seen = 0;
  /** The latest Relation message since the last change. It tells which table partition the next row belongs to. */
  #lastRelation: PgoutputRelation | undefined;
  #visibleXid: number | undefined;

  constructor(selection: PostgresCapturedTables, deps: ReaderDeps) {
    this.#selection = selection;
    this.#deps = deps;
    const { lsn, count = 0 } = deps.positions.get(WAL_POSITION_KEY);
    [this.lsn, this.count] = [parseLsn(lsn), count];
  }

  /** Converts the messages to batches of records, advancing the resume position. The last batch may be empty. */
  async *read(messages: readonly PgoutputMessage[]): AsyncIterable<SourceRecord[]> {
    const records = this.#records;
    for (const message of messages) {
      switch (message.kind) {
        case 'begin':
          this.#advance(message.commitLsn);
          this.#transaction = message;
          this.#seen = 0;
          break;
        case 'commit':
          if (this.#deferringTables.size > 0) yield* this.#release();
          this.#transaction = undefined;
          this.#advance(message.endLsn);
          break;
        case 'keepalive':
          if (this.#transaction === undefined) this.#advance(message.endLsn);
          break;
        case 'relation':
          await this.#onRelation(message);
          break;
        case 'row': {
          const [isNew, known] = [this.#countChange(), this.#tableByOid(message.oid)];
          if (known && this.#lastRelation !== undefined && this.#lastRelation.oid !== message.oid)
            await this.#deps.inspector.requirePartition(
              known.table,
              known.relation,
              this.#lastRelation,
            );
          this.#lastRelation = undefined;
          if (known === undefined) break;
          const isWhole = !message.after?.includes(undefined);
          this.#emitOrBuffer(
            known,
            isWhole ? message : await this.#fillToastValues(known, message),
            isNew,
          );
          break;
        }
        case 'truncate':
          await this.#truncate(message, this.#countChange());
          break;
        case 'message':
          if (this.#transaction === undefined) this.#advance(message.lsn);
          else if (!this.#countChange()) break;
          if (message.prefix === this.#selection.outboxPrefix)
            records.push(outboxMessageToRecord(message.content));
          break;
        case 'other':
      }
      if (records.length >= TABLE_COPY_BATCH_ROWS) yield records.splice(0);
    }
    yield records.splice(0);
  }

  #advance(lsn: bigint): void {
    if (lsn > this.lsn) [this.lsn, this.count] = [lsn, 0];
  }

  /** Counts a change of the current transaction. Returns false if it was already handled before a restart. */
  #countChange(): boolean {
    if (++this.#seen <= this.count) return false;
    this.count = this.#seen;
    return true;
  }

  /** Looks up a table by oid. Undefined if we do not capture it, or its initial copy covers the current change. */
  #tableByOid(oid: number): Known | undefined {
    const known = this.#relations.get(oid);
    return known && this.lsn >= known.since && !this.#deps.positions.get(known.table.sql).isStale
      ? known
      : undefined;
  }

  async #truncate({ oids, lsn }: { oids: number[]; lsn: bigint }, isNew: boolean): Promise<void> {
    this.#lastRelation = undefined;
    for (const oid of oids) {
      const known = this.#tableByOid(oid);
      if (known === undefined) continue;
      await this.#deps.inspector.onTruncate(known.table, this.#origin().xid);
      this.#emitOrBuffer(
        known,
        { kind: 'row', op: 't', oid, lsn, before: null, after: null },
        isNew,
      );
    }
  }

  /** Emits a row change, or buffers it until the commit. `isNew` is false for a change resent after a restart. */
  #emitOrBuffer(known: Known, change: RowChange, isNew: boolean): void {
    const { table, deferred } = known;
    const cause = isNew && change.before !== null && this.#hazardOf(known, change);
    if (cause) this.#deps.inspector.handleIncompatibleDdl(table, { effect: 'wrong', cause });
    if (deferred) this.#deferringTables.add(known);
    for (const passed of deferred?.emitOrHold(change) ?? [change])
      if (isNew) this.#write(known, passed);
  }

  #hazardOf(
    { table, layout, keyPlaces, deferred }: Known,
    { before, after }: RowChange,
  ): string | undefined {
    if (deferred?.isAmbiguous) {
      deferred.isAmbiguous = false;
      return 'a transaction is too large for its deferrable key';
    }
    if (table !== this.#selection.outbox && keyPlaces.some((at) => before?.[at] === null))
      return 'a partition has logged an old row without its key, and needs REPLICA IDENTITY FULL';
    if (!before || !after || !this.#deps.scattered.has(table)) return undefined;
    const forms = keyNormalizersOf(table);
    const normal = (row: PgoutputTuple, at: number): unknown =>
      forms.get(layout.columns[at]?.name ?? '')?.(row[at] ?? '') ?? row[at];
    const changed = keyPlaces.filter((at) => before[at] !== after[at]);
    return changed.length > 0 && changed.every((at) => normal(before, at) === normal(after, at))
      ? 'a key got another spelling, which may go to another partition'
      : undefined;
  }

  *#release(): Iterable<SourceRecord[]> {
    for (const known of this.#deferringTables)
      for (const change of known.deferred?.release() ?? []) {
        if (this.#countChange()) this.#write(known, change);
        if (this.#records.length >= TABLE_COPY_BATCH_ROWS) yield this.#records.splice(0);
      }
    this.#deferringTables.clear();
  }

  /**
   * Emits a change, with an LSN no lower than that of the table's initial copy (`since`). The copy
   * may begin with a truncate event, and sinks would skip a change with a lower LSN than that
   * event.
   */
  #write({ format, since }: Known, change: RowChange): void {
    format(change.lsn < since ? { ...change, lsn: since } : change, this.#origin(), this.#records);
  }

  /** Handles a Relation message, which precedes a table's first change and follows each alteration. */
  async #onRelation(relation: PgoutputRelation): Promise<void> {
    const { oid, isFull, columns } = relation;
    const { session, positions, inspector } = this.#deps;
    const { tables, outbox, formatOf } = this.#selection;
    this.#lastRelation = relation;
    const table = tables.find((each) => each.oid === oid);
    if (table === undefined) return;
    if (table !== outbox && !inspector.hasSeen(this.#origin().xid)) {
      await this.#untilVisible();
      await inspector.inspect();
    }
    const earlier = this.#relations.get(oid);
    if (earlier !== undefined) {
      if (isDeepStrictEqual(earlier.relation, relation)) return;
      // Emit the rows that we buffered because a DEFERRABLE key allows temporary duplicates. The
      // table was just altered, which PostgreSQL permits only after it has checked for duplicates.
      for (const change of earlier.deferred?.release() ?? [])
        if (this.#seen >= this.count) this.#write(earlier, change);
    }
    const names = columns.map(({ name }) => name);
    // Maps a column's current name to its name in this WAL message, in case it was renamed since.
    const nameThen = (name: string): string | [] =>
      names.includes(name)
        ? name
        : (names[table.columns.findIndex((each) => each.name === name)] ?? []);
    const key = isFull ? table.key.flatMap(nameThen) : names.filter((_, at) => columns[at]?.isKey);
    const layout = { ...table, key, columns: await describeColumns(session, columns) };
    await inspector.onRelation(table, layout, this.#origin().xid);
    const keyPlaces = key.map((name) => names.indexOf(name));
    const isDeferred = table.hasDeferrableKey && isFull && table !== outbox;
    this.#relations.set(oid, {
      table,
      relation,
      layout,
      keyPlaces,
      format: formatOf(table, layout),
      since: parseLsn(positions.get(table.sql).lsn),
      deferred: isDeferred ? new DeferrableKeyRowBuffer(keyPlaces) : undefined,
    });
  }

  /**
   * Fills in the large (TOAST) values that PostgreSQL omits from an update if they are unchanged.
   * Takes them from the old row, or queries the table if consumers may never have received them.
   */
  async #fillToastValues(
    { table, layout, keyPlaces }: Known,
    change: RowChange,
  ): Promise<RowChange> {
    const { session, positions, inspector } = this.#deps;
    const [{ before }, after] = [change, defined(change.after ?? undefined, 'a new row')];
    for (const [at, text] of before?.entries() ?? [])
      if (after[at] === undefined) after[at] = text ?? undefined;
    const mayBeUnknown =
      (before !== null && keyPlaces.some((at) => before[at] !== after[at])) ||
      inspector.pending.has(table) ||
      this.lsn < parseLsn(positions.get(table.sql).unknownRowsUntil ?? NO_LSN);
    if (!mayBeUnknown || !after.includes(undefined) || keyPlaces.length === 0) return change;
    await this.#untilVisible();
    if (await fillToastValues(session, layout, after)) return change;
    // The row has since been deleted, so we cannot fetch its large values, and sinks will not store
    // it. Its later updates in the WAL therefore must not assume that sinks have the row.
    await inspector.expectUnknownRows(table);
    return { ...change, isGone: true };
  }

  /** Waits until other connections see the current transaction, which is shortly after its commit is in the WAL. */
  async #untilVisible(): Promise<void> {
    const { xid } = this.#origin();
    if (xid === this.#visibleXid || this.#deps.inspector.hasSeen(xid)) return;
    const running = `SELECT FROM pg_locks WHERE transactionid = $1 AND mode = 'ExclusiveLock'`;
    for (
      let polls = 0;
      (await this.#deps.session.query(running, xid)).length > 0;
      await sleep(POLL_MS)
    )
      if (++polls > POLLS_MAX)
        throw new Error('a commit is not visible yet; it may be waiting for a standby');
    this.#visibleXid = xid;
  }

  #origin(): { readonly atMs: number; readonly xid: number } {
    return defined(this.#transaction, 'the transaction of a change');
  }
}
