/**
 * One attempt of the source: takes the slot over, copies the tables that have no complete copy, and follows the log.
 *
 * A table's changes count from the snapshot of its first copy. If that copy is interrupted, the next one has a later snapshot,
 * but the changes still begin at the first. So rows that were copied and then deleted get their deletion.
 * PostgreSQL only ever hears of an LSN that Relevo has committed. So a slot beyond the position was moved by someone else.
 */
import { defined } from '@relevo/base/assert';
import { deferred, onAbort } from '@relevo/client/waiting';
import type { ClientLogger } from '@relevo/client';
import type { SourceBatch } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { describeTable } from './catalog.ts';
import type { Table } from './catalog.ts';
import { ChangeReader } from './change-reader.ts';
import type { Selection } from './change-reader.ts';
import { copyTable, estimateRows, holdTable } from './copy.ts';
import { decodeMessage, lsnText, parseLsn, statusUpdate } from './pgoutput.ts';
import { entriesOf, publish } from './publication.ts';
import { evict, quoted } from './session.ts';
import type { Session } from './session.ts';
import { BEGIN_ANEW, beginSnapshot, describeSlot, requireChangesFrom } from './slot.ts';

/** Between status messages, and between positions without records. */
const STATUS_INTERVAL_MS = 500;
/** Between looks at the publication and at the end of the log. */
const INSPECT_INTERVAL_MS = 2_000;
const LOG = 'log';
const NO_LSN = '0/0';

/** Stored as "log", and under the name of each table. */
export interface Position {
  /** Where the log continues (see ChangeReader; 0/0 before the slot exists), or where a table's first snapshot was taken. */
  readonly lsn: string;
  readonly count?: number;
  /** In the publication. */
  readonly entry?: number | undefined;
  readonly isCopied?: boolean;
}

type Batch = SourceBatch<Position>;

export interface CaptureOptions extends Selection {
  readonly slot: string;
  readonly copy: boolean;
  readonly timeout: number;
}

export interface CaptureDeps {
  readonly session: Session;
  readonly replication: Session;
  readonly logger: ClientLogger;
  readonly signal: AbortSignal;
}

export class Capture {
  readonly #options: CaptureOptions;
  readonly #deps: CaptureDeps;
  readonly #positions: Map<string, Position>;

  constructor(
    positions: ReadonlyMap<string, Position>,
    options: CaptureOptions,
    deps: CaptureDeps,
  ) {
    this.#positions = new Map(positions);
    this.#options = options;
    this.#deps = deps;
  }

  async *run(): AsyncIterable<Batch> {
    const { slot: name, tables, timeout } = this.#options;
    const { session, replication, logger } = this.#deps;
    if (!this.#positions.has(LOG)) yield* this.#claim();
    for (const table of this.#positions.keys()) {
      if (table === LOG || tables.some(({ sql }) => sql === table)) continue;
      logger.warn('a table is no longer read', { table });
      yield this.#store({ [table]: null });
    }
    await evict(session, name);
    await replication.query(
      `SET application_name = '${name}'; SET wal_sender_timeout = ${timeout}; SET idle_in_transaction_session_timeout = 0`,
    );
    const slot = await describeSlot(session, name);
    const { lsn } = this.#position(LOG);
    if (lsn !== NO_LSN) requireChangesFrom(lsn, name, slot);
    else if (slot?.confirmed) yield this.#store({ [LOG]: { lsn: slot.confirmed } });
    await this.#requirePublished();
    await publish(session, name, tables, 'COMMIT');
    yield* this.#copy();
    yield* this.#follow();
  }

  /** The position is committed before the slot exists, so a slot without a position is someone else's. */
  async *#claim(): AsyncIterable<Batch> {
    const { slot } = this.#options;
    const { session, signal } = this.#deps;
    if (await describeSlot(session, slot))
      throw new FatalError(
        `the slot ${slot} exists, but this pipeline has not created it; choose another name with "slot", or drop it with "relevo connect reset"`,
      );
    const claimed = deferred<void>();
    const stopListening = onAbort(signal, () => claimed.resolve());
    yield { ...this.#store({ [LOG]: { lsn: NO_LSN } }), committed: () => claimed.resolve() };
    await claimed.promise.finally(stopListening);
    signal.throwIfAborted();
  }

  async *#copy(): AsyncIterable<Batch> {
    const { slot, copy, formatOf } = this.#options;
    const { session, replication } = this.#deps;
    const tables = this.#options.tables.filter(({ sql }) => !this.#positions.get(sql)?.isCopied);
    const isNew = this.#position(LOG).lsn === NO_LSN;
    if (!isNew && tables.length === 0) return;
    const entries = await entriesOf(session, slot);
    const lsn = await beginSnapshot(replication, isNew ? slot : undefined);
    const begun = tables.map(({ sql }) => {
      const first = { lsn: copy ? lsn : NO_LSN, entry: entries?.get(sql) };
      return [sql, { ...(this.#positions.get(sql) ?? first), isCopied: !copy }] as const;
    });
    const wanted = copy ? tables : [];
    for (const table of wanted) await holdTable(replication, table);
    yield this.#store({ ...Object.fromEntries(begun), ...(isNew && { [LOG]: { lsn } }) });
    const estimate = await estimateRows(replication, wanted);
    let done = 0;
    for (const { sql } of wanted) {
      const table = await describeTable(session, sql);
      for await (const records of copyTable(replication, table, formatOf(table), {
        lsn: parseLsn(lsn),
      })) {
        done += records.length;
        yield {
          records,
          position: `copying ${sql}`,
          progress: { done, total: Math.max(done, estimate) },
        };
      }
      yield this.#store({ [sql]: { ...this.#position(sql), isCopied: true } });
    }
    await replication.query('COMMIT');
  }

  async *#follow(): AsyncIterable<Batch> {
    const { slot } = this.#options;
    const { session, replication } = this.#deps;
    const { lsn: start, count = 0 } = this.#position(LOG);
    const sinceOf = ({ sql }: Table): bigint => parseLsn(this.#position(sql).lsn);
    let confirmed = parseLsn(start);
    const reader = new ChangeReader(session, this.#options, { lsn: confirmed, count, sinceOf });
    const command = `START_REPLICATION SLOT ${quoted(slot)} LOGICAL ${start} (proto_version '1', publication_names '${slot}', messages 'true')`;
    const reporting = setInterval(
      () => replication.send(statusUpdate(confirmed)),
      STATUS_INTERVAL_MS,
    );
    let [yieldedMs, inspectedMs, logEnd] = [-Infinity, -Infinity, 0n];
    try {
      for await (const messages of replication.stream(command, decodeMessage)) {
        const nowMs = performance.now();
        if (nowMs - inspectedMs >= INSPECT_INTERVAL_MS) {
          await this.#requirePublished();
          logEnd = parseLsn((await describeSlot(session, slot))?.logEnd ?? NO_LSN);
          inspectedMs = nowMs;
        }
        const records = await reader.read(messages);
        if (records.length === 0 && nowMs - yieldedMs < STATUS_INTERVAL_MS) continue;
        yieldedMs = nowMs;
        const { lsn, count } = reader;
        const text = lsnText(lsn);
        yield {
          records,
          positions: records.length > 0 || lsn > confirmed ? { [LOG]: { lsn: text, count } } : {},
          committed: () => void (confirmed = lsn),
          position: `LSN ${text}`,
          lag: { amount: Math.max(0, Number(logEnd - lsn)), unit: 'bytes' },
        };
      }
    } finally {
      clearInterval(reporting);
    }
    throw new Error('PostgreSQL has ended the replication');
  }

  /** Such a table would just look quiet. */
  async #requirePublished(): Promise<void> {
    const { slot } = this.#options;
    const entries = await entriesOf(this.#deps.session, slot);
    for (const [name, { entry }] of this.#positions)
      if (entry !== entries?.get(name))
        throw new FatalError(
          `the table ${name} was dropped, renamed or taken out of the publication ${slot}, so its changes may be lost. To go on without it, remove it from the settings. ${BEGIN_ANEW}`,
        );
  }

  #position(name: string): Position {
    return defined(this.#positions.get(name), 'a position');
  }

  #store(positions: Record<string, Position | null>): Batch {
    for (const [name, position] of Object.entries(positions))
      if (position === null) this.#positions.delete(name);
      else this.#positions.set(name, position);
    return { records: [], positions };
  }
}
