/**
 * Sets aside ("defers") records that violate a unique index or a foreign key, and retries them
 * later. They are stored in the target, atomically with the offset. Blocking the partition instead
 * could deadlock, because its later records may be what another partition is waiting for.
 *
 * Later records with the same key are deferred too, which keeps their order. Any worker may write a
 * key's oldest deferred records, and deletes them in the same transaction, so each is applied once.
 */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { defined } from '@relevo/base/assert';
import type { SinkRowChange } from '../changes.ts';
import type { SinkRecord } from '../connector.ts';
import { RefusedError } from '../errors.ts';
import { ConflictError } from '../table-sink.ts';
import type { ConstraintDeferredRecordStore } from '../table-sink.ts';
import { bufferOf } from '../values.ts';
import type { ConvertedRecord } from './conversion.ts';

/** The most records per partition that may wait for a retry after a constraint violation. */
const RECORDS_MAX = 100_000;
const BYTES_MAX = 64 * 1024 * 1024;
/**
 * When a batch violates a constraint, we set all its records aside, even the valid ones. Once the
 * waiting records reach this fraction of their limit, we find the valid ones and write them.
 */
const UNTRIED_SHARE = 0.1;
/** How long a retry may search for rows that only succeed together, such as two that swap a unique value. */
const SEARCH_MS = 500;
/** The minimum number of write attempts, even past the deadline: one finds the bad rows, the next writes the rest. */
const ROUNDS_MIN = 2;

export interface DeferredRecord {
  readonly id: string;
  readonly size: number;
  readonly record: SinkRecord;
  readonly row: SinkRowChange;
}

type Group = readonly DeferredRecord[];

export interface DeferredRecordsDeps {
  readonly store: ConstraintDeferredRecordStore;
  readonly signal: AbortSignal;
  readonly convert: (records: readonly SinkRecord[]) => Promise<ConvertedRecord<SinkRowChange>[]>;
  readonly refuse: (record: SinkRecord, error: unknown) => Promise<void>;
}

/**
 * After a failover or restore, moves a partition's records that await a retry from the old topic
 * id's store to the new one's. Drops those at or after `offset`, where the sink resumes reading.
 */
export async function moveDeferredRecords(
  { from, to }: Readonly<Record<'from' | 'to', ConstraintDeferredRecordStore>>,
  { partition, offset }: Pick<SinkRecord, 'partition' | 'offset'>,
): Promise<void> {
  const all = await from.ids();
  const stored = all.length === 0 ? [] : await from.read(all);
  const own = stored.filter(({ bytes }) => recordOf(bytes).partition === partition);
  if (own.length === 0) return;
  const moved = new Set(await to.ids());
  const kept = own.filter(({ id, bytes }) => !moved.has(id) && recordOf(bytes).offset < offset);
  await to.write([], kept, offset);
  await from.apply([{ ids: [...new Set(own.map(({ id }) => id))], rows: [] }], { vacate: false });
}

export class DeferredRecords {
  readonly #partition: number;
  readonly #deps: DeferredRecordsDeps;
  /** A cache of the stored deferred records, by id. It may include some that another worker has since applied. */
  readonly #known = new Map<string, DeferredRecord>();
  /** The records that were set aside because their batch violated a constraint, and were not yet tried on their own. */
  readonly #untried = new WeakSet<DeferredRecord>();

  constructor(partition: number, deps: DeferredRecordsDeps) {
    this.#partition = partition;
    this.#deps = deps;
  }

  get own(): DeferredRecord[] {
    return [...this.#known.values()].filter(({ record }) => record.partition === this.#partition);
  }

  async load(): Promise<void> {
    const { store, convert } = this.#deps;
    const ids = new Set(await store.ids());
    for (const id of this.#known.keys()) if (!ids.delete(id)) this.#known.delete(id);
    for (const { id, bytes } of ids.size === 0 ? [] : await store.read([...ids])) {
      const [converted] = await convert([recordOf(bytes)]);
      // Discard the stored record if the transform, which may have been edited since, now drops it.
      if (converted === undefined) await this.#remove(id);
      else this.#known.set(id, { ...converted, id, size: bytes.length });
    }
  }

  async write(batch: readonly ConvertedRecord<SinkRowChange>[], nextOffset: number): Promise<void> {
    const { store } = this.#deps;
    const { own } = this;
    const keys = own.length === 0 ? [] : await store.identify(rowsOf([...batch, ...own]));
    const waiting = new Set(keys.slice(batch.length));
    const [free, blocked] = [
      batch.filter((_, at) => !waiting.has(keys[at])),
      batch.filter((_, at) => waiting.has(keys[at])),
    ];
    try {
      await this.#commit(free, blocked, nextOffset);
    } catch (error) {
      if (!(error instanceof ConflictError)) throw error;
      const added = await this.#commit([], batch, nextOffset).catch((why: unknown) => {
        if (!(why instanceof RefusedError)) throw why;
        throw new RefusedError(`${error.message}, and ${why.message}`);
      });
      for (const [at, each] of added.entries()) if (!waiting.has(keys[at])) this.#untried.add(each);
    }
    if (!this.#isFilledTo(UNTRIED_SHARE) || !this.#hasUntried(this.own)) return;
    await this.load();
    const groups = await this.#grouped(this.own);
    await this.#applyAll(
      groups.filter((group) => this.#hasUntried(group)),
      SEARCH_MS,
    );
  }

  /** Retries the deferred records of all partitions. Returns false if another worker applied some of them first. */
  async retry(searchMs: number = SEARCH_MS): Promise<boolean> {
    await this.load();
    if (this.own.length === 0) return true;
    return this.#applyAll(await this.#grouped([...this.#known.values()]), searchMs);
  }

  /** Makes a last attempt to write each record on its own, and applies `onError` to those that are still refused. */
  async giveUp(records: readonly DeferredRecord[]): Promise<void> {
    const { store, refuse } = this.#deps;
    for (const { id, record, row } of records.toSorted(byPlace)) {
      const refused = await store.apply([{ ids: [id], rows: [row] }], { vacate: false });
      if (refused === undefined) return;
      if (refused.size > 0) {
        await refuse(record, refused.get(0));
        if (!(await this.#remove(id))) return;
      }
      this.#known.delete(id);
    }
  }

  #hasUntried(records: readonly DeferredRecord[]): boolean {
    return records.some((each) => this.#untried.has(each));
  }

  #isFilledTo(share: number): boolean {
    const { own } = this;
    const bytes = own.reduce((sum, { size }) => sum + size, 0);
    return own.length >= share * RECORDS_MAX || bytes >= share * BYTES_MAX;
  }

  async #remove(id: string): Promise<boolean> {
    const outcome = await this.#deps.store.apply([{ ids: [id], rows: [] }], { vacate: false });
    return outcome !== undefined;
  }

  async #commit(
    written: readonly ConvertedRecord<SinkRowChange>[],
    deferred: readonly ConvertedRecord<SinkRowChange>[],
    nextOffset: number,
  ): Promise<DeferredRecord[]> {
    if (deferred.length > 0 && this.#isFilledTo(1))
      throw new RefusedError(
        `it cannot wait for other rows, because ${this.own.length} records of its partition already do; drop the target's constraint until the pipeline has caught up`,
      );
    const stored = deferred.map((each) => ({
      ...each,
      id: randomUUID(),
      bytes: bytesOf(each.record),
    }));
    await this.#deps.store.write(rowsOf(written), stored, nextOffset);
    const added = stored.map(({ bytes, ...each }) => ({ ...each, size: bytes.length }));
    for (const each of added) this.#known.set(each.id, each);
    return added;
  }

  async #grouped(records: readonly DeferredRecord[]): Promise<Group[]> {
    const sorted = records.toSorted(byPlace);
    const groups = new Map<unknown, DeferredRecord[]>();
    for (const [at, key] of (await this.#deps.store.identify(rowsOf(sorted))).entries()) {
      if (!groups.has(key)) groups.set(key, []);
      groups.get(key)?.push(defined(sorted[at], 'the record of a key'));
    }
    return [...groups.values()];
  }

  /**
   * Writes the deferred records, which are grouped by key. Keys that fail are retried together,
   * with their old unique values cleared first, in case two rows are swapping a value.
   */
  async #applyAll(groups: readonly Group[], searchMs: number): Promise<boolean> {
    const isLeft = (group: Group): boolean => group.some(({ id }) => this.#known.has(id));
    const { chunkKeys } = this.#deps.store;
    const chunks = Math.ceil(groups.length / chunkKeys);
    const untried = groups.findIndex((group) => this.#hasUntried(group));
    // The loop below may stop early, so always starting at chunk 0 could starve the others. Start
    // at a chunk with records that were never retried, or else at a random one.
    const first = Math.floor(untried < 0 ? Math.random() * chunks : untried / chunkKeys);
    for (let n = 0; n < chunks; n++) {
      const at = ((first + n) % chunks) * chunkKeys;
      const chunk = groups.slice(at, at + chunkKeys);
      if (!(await this.#applyMost(chunk, false, Infinity))) return false;
      for (const each of chunk.flat()) this.#untried.delete(each);
      if (searchMs < Infinity && chunk.filter(isLeft).length > chunkKeys / 2) break;
    }
    const left = groups.filter(isLeft);
    return left.length < 2 || this.#applyMost(left, true, performance.now() + searchMs);
  }

  /** Writes the records, grouped by key, in one transaction. If some keys are rejected, retries without them. */
  async #applyMost(groups: readonly Group[], vacate: boolean, endMs: number): Promise<boolean> {
    for (let [left, round] = [groups, 0]; left.length > 0; round++) {
      if (round >= ROUNDS_MIN && performance.now() > endMs) break;
      if (this.#deps.signal.aborted) return false;
      const refused = await this.#deps.store.apply(
        left.map((group) => ({ ids: group.map(({ id }) => id), rows: rowsOf(group) })),
        { vacate, endMs },
      );
      if (refused === undefined) return false;
      if (refused.size === 0) {
        for (const { id } of left.flat()) this.#known.delete(id);
        break;
      }
      left = left.filter((_, at) => !refused.has(at));
    }
    return true;
  }
}

const rowsOf = (records: readonly ConvertedRecord<SinkRowChange>[]): SinkRowChange[] =>
  records.map(({ row }) => row);

const byPlace = ({ record: a }: DeferredRecord, { record: b }: DeferredRecord): number =>
  a.partition - b.partition || a.offset - b.offset;

/** A record that awaits a retry is stored as this JSON line, followed by its value. Bytes are in base64. */
interface Head extends Omit<SinkRecord, 'key' | 'value' | 'headers'> {
  readonly key: string | null;
  readonly headers: readonly (readonly [string, string | null])[];
  readonly isTombstone: boolean;
}

function bytesOf({ key, value, headers, ...place }: SinkRecord): Buffer {
  const text = (data: Uint8Array | null): string | null =>
    data && bufferOf(data).toString('base64');
  const head: Head = {
    ...place,
    key: text(key),
    headers: headers.map(([name, data]) => [name, text(data)]),
    isTombstone: value === null,
  };
  return Buffer.concat([bufferOf(`${JSON.stringify(head)}\n`), bufferOf(value ?? '')]);
}

function recordOf(bytes: Buffer): SinkRecord {
  const data = (text: string | null): Buffer | null =>
    text === null ? null : Buffer.from(text, 'base64');
  const end = bytes.indexOf('\n');
  const { key, headers, isTombstone, ...place }: Head = JSON.parse(bytes.toString('utf8', 0, end));
  return {
    ...place,
    key: data(key),
    value: isTombstone ? null : bytes.subarray(end + 1),
    headers: headers.map(([name, text]) => [name, data(text)]),
  };
}
