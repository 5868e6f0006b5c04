/**
 * Compares an offset range of two logs that are compacted independently. Records at the same offset
 * must be equal. If only one log has a record, its key is tracked as a "suspect" until both logs
 * have a later committed record with that key. At the end of the range, a log may lack:
 *
 *   - a key's last value, if it has a newer record with that key after the range;
 *   - a key's last tombstone, if it has no older value of the key, which a second pass checks;
 *   - a record of an open transaction, if that record is aborted or replaced after the range;
 *   - a transaction marker, if it has no record of that transaction.
 *
 * If there are too many suspects, the keys are split by their digests, and each half gets its own passes.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { KeyDigest, KEY_DIGEST_SECRET_BYTES } from '@relevo/log/compaction/key-digest';
import { MAGIC_AT, sequenceAfter } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { verifyCrc } from '@relevo/record/validate';
import { LatestValuesByKey } from './latest-values-by-key.ts';
import type { LatestRecordOfKey } from './latest-values-by-key.ts';
import { LogComparisonCursor } from './log-comparison-cursor.ts';
import type { ComparedLog, LogComparisonCursorDeps } from './log-comparison-cursor.ts';

const SUSPECTS_MAX = 250_000;
const SLICES_MAX = 1_024;
const SIDES = ['source', 'copy'] as const;
const OTHER = { source: 'copy', copy: 'source' } as const;
export type LogComparisonSide = (typeof SIDES)[number];

export interface LogComparisonInput extends Record<LogComparisonSide, ComparedLog> {
  readonly isCompacted: boolean;
  /**
   * The range of offsets to compare, and how far the current scan of it has come: the offset
   * reached, and the number of records found in both logs.
   */
  readonly progress: { startOffset: number; endOffset: number; offset: number; records: number };
  readonly suspectsMax?: number;
}

export interface LogDifference {
  /**
   * How sure it is that the logs differ. A `suspected` difference may only be the effect of a
   * compaction that ran between two reads. It is real if a second comparison finds it again.
   */
  readonly kind: 'certain' | 'suspected' | 'unknown';
  readonly text: string;
}

/** Compares a range of the source's log with its copy. Returns undefined if they are equal. */
export async function compareLogs(
  deps: LogComparisonCursorDeps,
  logs: LogComparisonInput,
): Promise<LogDifference | undefined> {
  const hash = new KeyDigest(deps.random.bytes(KEY_DIGEST_SECRET_BYTES));
  const units = new Uint16Array(hash.digest.buffer);
  const slices = [{ index: 0, count: 1 }];
  let unknown: LogDifference | undefined;
  for (const { index, count } of slices) {
    if (count > SLICES_MAX)
      return { kind: 'unknown', text: 'too many keys are compacted on one side only' };
    const keyOf: KeyOf = ({ record, header }) => {
      if (record === undefined || record.keyLength < 0 || header.isControl) return undefined;
      hash.compute(record.bytes, record.keyAt, record.keyAt + record.keyLength);
      return (units[0] ?? 0) % count === index ? String.fromCharCode(...units) : undefined;
    };
    const found = await new ComparisonPass(deps, logs, keyOf).run();
    if (found === 'full')
      slices.push({ index, count: 2 * count }, { index: index + count, count: 2 * count });
    else if (found?.kind === 'unknown') unknown = found;
    else if (found !== undefined) return found;
  }
  return unknown;
}

type KeyOf = (cursor: LogComparisonCursor) => string | undefined;
/**
 * A record that one of the two logs lacks. `producerId` is -1 unless the record's transaction is
 * open at the end of the compared range.
 */
type Missing = LatestRecordOfKey & { readonly key: string; readonly producerId: number };

const lacks = (side: LogComparisonSide, offset: number, what = 'record'): string =>
  `offset ${offset}: the ${side} lacks this ${what}`;

class ComparisonPass {
  readonly #deps: LogComparisonCursorDeps;
  readonly #logs: LogComparisonInput;
  readonly #keyOf: KeyOf;
  /**
   * The keys whose values may differ between the two logs, because only one log has some record
   * with that key. Each key maps to the offset of the last such record.
   */
  readonly #suspects: Map<string, number>;
  readonly #isSecond: boolean;
  readonly #values = { source: new LatestValuesByKey(), copy: new LatestValuesByKey() };
  #sourceRecords = 0;
  #firstMissing: number | undefined;

  constructor(
    deps: LogComparisonCursorDeps,
    logs: LogComparisonInput,
    keyOf: KeyOf,
    keys: readonly string[] = [],
  ) {
    [this.#deps, this.#logs, this.#keyOf, this.#isSecond] = [deps, logs, keyOf, keys.length > 0];
    this.#suspects = new Map(keys.map((key) => [key, Infinity]));
  }

  async run(): Promise<LogDifference | 'full' | undefined> {
    const found = await this.#merge();
    if (found !== undefined) return found;
    const deleted: string[] = [];
    const [here, there] = [this.#missingIn('copy', deleted), this.#missingIn('source', deleted)];
    const late =
      (await this.#checkMissingWereCompacted('copy', here)) ??
      (await this.#checkMissingWereCompacted('source', there));
    if (late !== undefined) return late;
    if (deleted.length > 0 && !this.#isSecond)
      return new ComparisonPass(this.#deps, this.#logs, this.#keyOf, deleted).run();
    const { isCompacted, progress } = this.#logs;
    const wasCompacted = this.#sourceRecords < progress.endOffset - progress.startOffset;
    if (isCompacted || wasCompacted || this.#firstMissing === undefined) return undefined;
    const text = `${lacks('copy', this.#firstMissing)}, which is a loss unless the topic was once compacted`;
    return { kind: 'unknown', text };
  }

  async #merge(): Promise<LogDifference | 'full' | undefined> {
    const { progress, suspectsMax = SUSPECTS_MAX } = this.#logs;
    const { startOffset: start, endOffset: end } = progress;
    const values = this.#values;
    const source = new LogComparisonCursor(this.#deps, this.#logs.source, start, end);
    const copy = new LogComparisonCursor(this.#deps, this.#logs.copy, start, end);
    progress.records = 0;
    await Promise.all([source.nextBatch(), copy.nextBatch()]);
    while (source.offset < end || copy.offset < end) {
      const isShared = source.offset === copy.offset;
      const side = source.offset < copy.offset || (isShared && !source.record) ? 'source' : 'copy';
      const cursor = side === 'source' ? source : copy;
      const { offset, header, batch, record } = cursor;
      progress.offset = Math.max(start, offset);
      const mayBeSkipped =
        isShared &&
        !source.record &&
        !copy.record &&
        this.#suspects.size === 0 &&
        offset >= start &&
        header.nextOffset <= end;
      if (mayBeSkipped && bytesEqual(batch.subarray(MAGIC_AT), copy.batch.subarray(MAGIC_AT))) {
        this.#noteShared(source, header.recordCount);
        await Promise.all([source.nextBatch(), copy.nextBatch()]);
      } else if (record === undefined) {
        if (!verifyCrc(batch, 0, batch.length, this.#deps.crc32c))
          return { kind: 'certain', text: `offset ${offset}: the ${side}'s batch has a wrong CRC` };
        await cursor.open();
      } else {
        if (offset >= start) {
          const found = isShared ? differenceOf(source, copy) : this.#noteUnshared(side, cursor);
          if (found !== undefined) return found;
          if (isShared) this.#noteShared(cursor, 1);
        }
        if (
          this.#suspects.size + values.source.openVersions + values.copy.openVersions >
          suspectsMax
        )
          return 'full';
        const first = cursor.nextRecord();
        if (first) await first;
        const second = isShared && source.nextRecord();
        if (second) await second;
      }
    }
    return undefined;
  }

  #suspectAt(cursor: LogComparisonCursor): string | undefined {
    const key = this.#suspects.size === 0 ? undefined : this.#keyOf(cursor);
    return key !== undefined && this.#suspects.has(key) ? key : undefined;
  }

  #noteShared(cursor: LogComparisonCursor, count: number): void {
    const { source, copy } = this.#values;
    this.#sourceRecords += count;
    if (!cursor.header.isControl) this.#logs.progress.records += count;
    const key = this.#suspectAt(cursor);
    source.track(cursor, key);
    for (const one of copy.track(cursor, key) ?? (key === undefined ? [] : [key])) {
      // Stop tracking a key once both logs have the same latest record for it. But keep tracking it
      // while an open transaction has written the key: when that commits, its record must be
      // compared with the tracked one to tell which is newer.
      if (
        copy.of(one).offset <= (this.#suspects.get(one) ?? -1) ||
        source.isOpen(one) ||
        copy.isOpen(one)
      )
        continue;
      for (const map of [this.#suspects, source.committed, copy.committed]) map.delete(one);
    }
  }

  #noteUnshared(side: LogComparisonSide, cursor: LogComparisonCursor): LogDifference | undefined {
    const { offset, header, record } = cursor;
    if (header.isControl && this.#values[OTHER[side]].open.has(header.producerId))
      return { kind: 'suspected', text: lacks(OTHER[side], offset, 'transaction marker') };
    if (side === 'source') {
      if (record?.keyLength === -1 && !this.#logs.isCompacted)
        return { kind: 'certain', text: lacks('copy', offset) };
      this.#sourceRecords++;
      this.#firstMissing ??= offset;
    }
    const key = this.#isSecond ? this.#suspectAt(cursor) : this.#keyOf(cursor);
    if (key !== undefined && !this.#isSecond) this.#suspects.set(key, offset);
    this.#values[side].track(cursor, key);
    return undefined;
  }

  /**
   * Returns the records that the log `side` lacks although each is the latest of its key in the
   * other log. A missing tombstone matters only if `side` still has an older value of the key.
   * Where that is unknown, the key is added to `deleted`, to be checked in a second scan.
   */
  #missingIn(side: LogComparisonSide, deleted: string[]): Missing[] {
    const [own, other] = [this.#values[side], this.#values[OTHER[side]]];
    const missing: Missing[] = [];
    for (const [key, version] of other.committed) {
      const { offset, hasValue } = own.of(key);
      if (offset >= version.offset) continue;
      if (hasValue || version.hasValue) missing.push({ key, producerId: -1, ...version });
      else if (offset < 0) deleted.push(key);
    }
    for (const [producerId, versions] of other.open) {
      for (const [key, version] of versions) {
        const known = own.open.get(producerId)?.get(key)?.offset ?? -1;
        if (version.offset > Math.max(known, other.of(key).offset))
          missing.push({ key, producerId, ...version });
      }
    }
    return missing.sort((a, b) => b.offset - a.offset);
  }

  /**
   * Checks whether compaction is the reason why one log (`side`) lacks the `missing` records.
   * Returns undefined if so, that is, if each was aborted or has a newer record with the same key.
   */
  async #checkMissingWereCompacted(
    side: LogComparisonSide,
    missing: Missing[],
  ): Promise<LogDifference | undefined> {
    if (missing.length === 0) return undefined;
    const [log, values, start] = [
      this.#logs[side],
      this.#values[side],
      this.#logs.progress.endOffset,
    ];
    const outcomes = new Map(missing.map(({ producerId }) => [producerId, 'open']));
    const end = await log.highWatermark();
    const cursor = new LogComparisonCursor(this.#deps, log, start, end);
    let unseen = end - start;
    await cursor.nextBatch();
    for (let first = missing.at(-1); first !== undefined; first = missing.at(-1)) {
      if (values.of(first.key).offset > first.offset || outcomes.get(first.producerId) === 'abort')
        missing.pop();
      else if (cursor.offset >= end) {
        const text = lacks(side, first.offset);
        const mayHaveExpired =
          unseen > 0 ||
          missing.some((one) => !one.hasValue && outcomes.get(one.producerId) === 'commit');
        if (!mayHaveExpired) return { kind: 'suspected', text };
        return {
          kind: 'unknown',
          text: `${text}, but may have deleted its key after offset ${start - 1}`,
        };
      } else if (cursor.record === undefined) await cursor.open();
      else {
        const { isControl, producerId } = cursor.header;
        if (cursor.offset >= start) {
          unseen--;
          values.track(cursor, this.#suspectAt(cursor));
          if (isControl && outcomes.get(producerId) === 'open')
            outcomes.set(producerId, decodeControlBatch(cursor.batch).type);
        }
        await cursor.nextRecord();
      }
    }
    return undefined;
  }
}

/**
 * The fields that must be equal in a record and its copy. Other fields of a batch are not compared,
 * because compaction changes them.
 */
const FIELDS = Object.entries<(cursor: LogComparisonCursor) => unknown>({
  'transaction marker': ({ header, record }) => header.isControl && [record?.key, record?.value],
  key: ({ record }) => record?.key,
  value: ({ record }) => record?.value,
  'list of headers': ({ record }) => record?.headers,
  timestamp: ({ record }) => record?.timestamp,
  'timestamp type': ({ header }) => header.timestampType,
  'producer id': ({ header }) => header.producerId,
  'producer epoch': ({ header }) => header.producerEpoch,
  'transactional flag': ({ header }) => header.isTransactional,
  'sequence number': ({ header: { baseSequence, baseOffset }, offset }) =>
    baseSequence < 0 ? -1 : sequenceAfter(baseSequence, offset - baseOffset),
});

function differenceOf(
  source: LogComparisonCursor,
  copy: LogComparisonCursor,
): LogDifference | undefined {
  const field = FIELDS.find(([, of]) => !isEqual(of(source), of(copy)));
  return field && { kind: 'certain', text: `offset ${copy.offset}: the ${field[0]} differs` };
}

function isEqual(a: unknown, b: unknown): boolean {
  if (a instanceof Uint8Array && b instanceof Uint8Array) return bytesEqual(a, b);
  if (!Array.isArray(a) || !Array.isArray(b)) return a === b;
  return a.length === b.length && a.every((one, index) => isEqual(one, b[index]));
}
