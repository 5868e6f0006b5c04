/**
 * What compaction does with the records of one batch. A record stays if no later record has its key:
 *
 *     offset    0    1    2    3    4         5 ...
 *     before   a=1  b=1  a=2  b=-  c=1   │   not compacted yet
 *     after              a=2  b=-  c=1   │
 *
 * The tombstone `b=-` (a record without a value) stays for `delete.retention.ms`, so that readers who
 * have seen b=1 learn that it is gone (KIP-534). The pass that removes the older records of its key
 * writes the end of that time, the delete horizon, into the base timestamp of the batch. A later
 * pass removes the tombstone. A horizon that another replica or an earlier pass has written is renewed
 * if the batch is new to this log's compaction: a repair may have brought older records back.
 *
 * Offsets, producer and leader epoch of a batch never change. All functions pause after some
 * records, because a batch can have hundreds of thousands.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import { ByteWriter, varlongSize } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import {
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  BATCH_LENGTH_AT,
  BATCH_OVERHEAD,
  COMPRESSION_MASK,
  DELETE_HORIZON_BIT,
  LOG_OVERHEAD,
  MAX_TIMESTAMP_AT,
  NO_TIMESTAMP,
  RECORD_COUNT_AT,
  TIMESTAMP_MIN_MS,
  writeCrc,
} from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { int16At, setInt16, setInt32, setInt64 } from '@relevo/record/ints';
import { RecordCursor } from '@relevo/record/records';
import type { OffsetMap } from './offset-map.ts';

/** Compaction yields after this many records, so that a large batch does not block the event loop. */
export const COMPACTION_RECORDS_PER_STEP = 250;
/** A delete horizon is misdated if it is this much later than one that is set now. */
const MISDATED_MS = 24 * 3_600_000;

/** A long computation that yields now and then, so that the caller can let the event loop run. */
export type YieldingWork<Result> = Generator<undefined, Result, void>;

/** A record batch with its parsed header and, if it is compressed, its decompressed records. */
export interface DecompressedBatch {
  readonly bytes: Uint8Array;
  readonly header: BatchHeader;
  readonly decompressed: Uint8Array | undefined;
}

export interface CompactionRules {
  readonly map: OffsetMap;
  /** The offset at which the not yet compacted part of the log starts. */
  readonly from: number;
  /** The offset after the last record whose key is in `map`. It may be within a batch. */
  readonly upTo: number;
  readonly nowMs: number;
  /** The time that delete horizons are compared with. New horizons count from `nowMs`. */
  readonly expiryMs: number;
  readonly deleteRetentionMs: number;
  /** Whether tombstones may be removed once their delete horizon has passed. */
  readonly dropsTombstones: boolean;
  /**
   * Called for each batch whose tombstones are kept for now. `horizonMs` is the time from which a
   * later compaction pass may remove them.
   */
  readonly onTombstonesKept: (horizonMs: number) => void;
  /** Called for each tombstone that is removed because its delete horizon has passed. */
  readonly onTombstoneExpired: (offset: number) => void;
}

const cursorOf = ({ bytes, header, decompressed }: DecompressedBatch): RecordCursor =>
  new RecordCursor(bytes, 0, header, decompressed);

/**
 * Records in `map` the latest offset of each key in the batch, ignoring records below offset
 * `from`. If the map gets full, returns the offset of the first record whose key did not fit.
 */
export function* recordLatestOffsets(
  batch: DecompressedBatch,
  from: number,
  map: OffsetMap,
): YieldingWork<Offset | undefined> {
  const cursor = cursorOf(batch);
  for (let count = 1; cursor.next(); count++) {
    if (count % COMPACTION_RECORDS_PER_STEP === 0) yield;
    const { offset, keyAt, keyLength } = cursor;
    if (keyLength < 0 || offset < from) continue;
    if (!map.put(cursor.bytes, keyAt, keyAt + keyLength, offset)) return offset as Offset;
  }
  return undefined;
}

export interface PartlySurvivingRecords {
  readonly kind: 'some';
  /** Space for a batch header, followed by the remaining records, uncompressed. */
  readonly batch: Uint8Array;
  readonly count: number;
  readonly maxTimestamp: number;
  /**
   * The batch's new delete horizon, if it gets one. The records' timestamps are then relative to
   * it.
   */
  readonly deleteHorizonMs: number | undefined;
}

/** Which of a batch's records survive compaction: all, none or some. */
export type SurvivingRecords = { readonly kind: 'all' | 'none' } | PartlySurvivingRecords;

/**
 * Two alternating buffers for the records that compaction keeps of a batch, so that one batch can
 * be compressed while the next is prepared.
 */
export class CompactionDoubleBuffer {
  #next: Uint8Array = new Uint8Array(0);
  #last: Uint8Array = new Uint8Array(0);

  take(length: number): Uint8Array {
    const free = this.#next.length < length ? new Uint8Array(length) : this.#next;
    this.#next = this.#last;
    this.#last = free;
    return free.subarray(0, length);
  }
}

export function* compactRecords(
  batch: DecompressedBatch,
  rules: CompactionRules,
  scratch: CompactionDoubleBuffer,
): YieldingWork<SurvivingRecords> {
  const { header } = batch;
  const cursor = cursorOf(batch);
  const isNew = header.nextOffset > rules.from || hasMisdatedHorizon(header, rules);
  const horizonMs = isNew ? undefined : horizonOf(header);
  const isOver = horizonMs !== undefined && horizonMs <= rules.expiryMs && rules.dropsTombstones;
  /** The byte ranges of the records to keep, as a flat list: start, end, start, end, … */
  const runs: number[] = [];
  let count = 0;
  let bytes = 0;
  let maxTimestamp = NO_TIMESTAMP;
  let hasTombstone = false;
  for (let read = 1; cursor.next(); read++) {
    if (read % COMPACTION_RECORDS_PER_STEP === 0) yield;
    const outcome = outcomeOf(cursor, rules, isOver);
    if (outcome === 'expired') rules.onTombstoneExpired(cursor.offset);
    if (outcome === 'gone' || outcome === 'expired') continue;
    const { start, end, timestamp } = cursor;
    if (runs[runs.length - 1] === start) runs[runs.length - 1] = end;
    else runs.push(start, end);
    count++;
    bytes += end - start;
    if (timestamp > maxTimestamp) maxTimestamp = timestamp;
    hasTombstone ||= !cursor.hasValue;
  }
  if (count === 0) return { kind: 'none' };
  if (hasTombstone && horizonMs !== undefined && !isOver) rules.onTombstonesKept(horizonMs);
  // The batch's tombstones are being compacted for the first time. Set their delete horizon, so
  // that they can be removed `delete.retention.ms` from now.
  if (hasTombstone && isNew && header.nextOffset <= rules.upTo) {
    const deleteHorizonMs = newHorizon(rules);
    rules.onTombstonesKept(deleteHorizonMs);
    const changed = yield* reencodeRecordsForBaseTimestamp(batch, runs, deleteHorizonMs);
    return { kind: 'some', batch: changed, count, maxTimestamp, deleteHorizonMs };
  }
  if (count === header.recordCount) return { kind: 'all' };
  const left = scratch.take(BATCH_OVERHEAD + bytes);
  copyRuns(cursor.bytes, runs, left.subarray(BATCH_OVERHEAD));
  return { kind: 'some', batch: left, count, maxTimestamp, deleteHorizonMs: undefined };
}

/**
 * Compacts a commit or abort marker after all batches of its transaction were removed. Like a
 * tombstone, the marker is then kept for `delete.retention.ms`. It is kept longer while the index
 * of aborted transactions lists its transaction (`isListed`), because Kafka's consumers need the
 * marker to see where the aborted records end.
 */
export function* compactMarker(
  batch: DecompressedBatch,
  rules: CompactionRules,
  isListed: boolean,
): YieldingWork<SurvivingRecords> {
  const horizonMs = horizonOf(batch.header);
  const isOver = horizonMs !== undefined && horizonMs <= rules.expiryMs;
  if (isOver && rules.dropsTombstones && !isListed) return { kind: 'none' };
  const deleteHorizonMs = horizonMs ?? newHorizon(rules);
  // Schedule another compaction for the time when this transaction marker expires. Skip that if the
  // marker has already expired, and is kept only because it is still in the index of aborted
  // transactions. Scheduling a time in the past would make compaction run again and again.
  if (!isOver || !isListed) rules.onTombstonesKept(deleteHorizonMs);
  if (horizonMs !== undefined) return { kind: 'all' };
  const { recordCount: count, maxTimestamp } = batch.header;
  const changed = yield* reencodeRecordsForBaseTimestamp(batch, [0, Infinity], deleteHorizonMs);
  return { kind: 'some', batch: changed, count, maxTimestamp, deleteHorizonMs };
}

/**
 * Returns the delete horizon, the time from which newly compacted tombstones may be removed. It
 * becomes the batch's base timestamp, so it is capped to keep the records' timestamp deltas within
 * the range of exact JavaScript integers.
 */
const newHorizon = ({ nowMs, deleteRetentionMs }: CompactionRules): number =>
  Math.min(nowMs + deleteRetentionMs, TIMESTAMP_MIN_MS + 2 ** 52);

/**
 * Whether a clock that was far ahead has set the batch's delete horizon, so that it needs a new one.
 * If the records are dated in the future too, today's clock may be the wrong one, and the horizon stays.
 */
const hasMisdatedHorizon = (header: BatchHeader, rules: CompactionRules): boolean =>
  (horizonOf(header) ?? -Infinity) > newHorizon(rules) + MISDATED_MS &&
  header.maxTimestamp > NO_TIMESTAMP &&
  !isFutureDate(header.maxTimestamp, rules.nowMs);

const horizonOf = ({ attributes, baseTimestamp }: BatchHeader): number | undefined =>
  (attributes & DELETE_HORIZON_BIT) === 0 ? undefined : baseTimestamp;

/**
 * What compaction does with a record. `gone`: removed because a later record has the same key.
 * `expired`: a tombstone that is removed because `delete.retention.ms` has passed.
 */
type Outcome = 'gone' | 'expired' | 'stays';

/**
 * Decides whether the cursor's current record stays. `isOver`: tombstones in this batch have stayed
 * long enough.
 */
function outcomeOf(cursor: RecordCursor, { map, upTo }: CompactionRules, isOver: boolean): Outcome {
  const { offset, keyAt, keyLength } = cursor;
  if (offset >= upTo) return 'stays';
  // Drop records without a key. They were written before compaction was enabled for the topic.
  if (keyLength < 0) return 'gone';
  const latest = map.latest(cursor.bytes, keyAt, keyAt + keyLength);
  if (offset < latest) return 'gone';
  return isOver && !cursor.hasValue ? 'expired' : 'stays';
}

function copyRuns(from: Uint8Array, runs: readonly number[], to: Uint8Array): void {
  let at = 0;
  for (let run = 0; run < runs.length; run += 2) {
    const part = from.subarray(runs[run], runs[run + 1]);
    to.set(part, at);
    at += part.length;
  }
}

/**
 * Re-encodes a batch's records with timestamps relative to `baseTimestamp`. `runs` has the byte
 * ranges of the records to include: start, end, start, end, … The result has room for a header.
 */
export function* reencodeRecordsForBaseTimestamp(
  batch: DecompressedBatch,
  runs: readonly number[],
  baseTimestamp: number,
): YieldingWork<Uint8Array> {
  const cursor = cursorOf(batch);
  const writer = new ByteWriter(
    BATCH_OVERHEAD + cursor.bytes.length + 10 * batch.header.recordCount,
  );
  writer.reserve(BATCH_OVERHEAD);
  let run = 0;
  for (let read = 1; cursor.next(); read++) {
    if (read % COMPACTION_RECORDS_PER_STEP === 0) yield;
    const { start, end, offsetDeltaAt, timestamp } = cursor;
    while (start >= (runs[run + 1] ?? Infinity)) run += 2;
    if (start < (runs[run] ?? Infinity)) continue;
    const delta = timestamp - baseTimestamp;
    writer.varint(1 + varlongSize(delta) + end - offsetDeltaAt);
    writer.int8(0).varlong(delta).raw(cursor.bytes.subarray(offsetDeltaAt, end));
  }
  return writer.written();
}

/**
 * Rebuilds `batch` with only the records that survive compaction (`left`). For a compressed batch,
 * also pass those records in compressed form.
 */
export function batchWithSurvivingRecords(
  batch: Uint8Array,
  left: PartlySurvivingRecords,
  crc32c: Crc32c,
  compressed?: Uint8Array,
): Uint8Array {
  let bytes = left.batch;
  if (compressed !== undefined) {
    bytes = new Uint8Array(BATCH_OVERHEAD + compressed.length);
    bytes.set(compressed, BATCH_OVERHEAD);
  }
  bytes.set(batch.subarray(0, BATCH_OVERHEAD));
  if (left.deleteHorizonMs !== undefined) {
    setInt16(bytes, ATTRIBUTES_AT, int16At(bytes, ATTRIBUTES_AT) | DELETE_HORIZON_BIT);
    setInt64(bytes, BASE_TIMESTAMP_AT, left.deleteHorizonMs);
  }
  return finished(bytes, left.count, left.maxTimestamp, crc32c);
}

/**
 * Reduces a batch to its header, for a batch that must stay although all its records are removed.
 */
export function batchWithHeaderOnly(
  batch: Uint8Array,
  { attributes, maxTimestamp }: BatchHeader,
  crc32c: Crc32c,
): Uint8Array {
  const bytes = batch.slice(0, BATCH_OVERHEAD);
  setInt16(bytes, ATTRIBUTES_AT, attributes & ~(COMPRESSION_MASK | DELETE_HORIZON_BIT));
  setInt64(bytes, BASE_TIMESTAMP_AT, NO_TIMESTAMP);
  return finished(bytes, 0, maxTimestamp, crc32c);
}

function finished(
  bytes: Uint8Array,
  recordCount: number,
  maxTimestamp: number,
  crc32c: Crc32c,
): Uint8Array {
  setInt32(bytes, BATCH_LENGTH_AT, bytes.length - LOG_OVERHEAD);
  setInt32(bytes, RECORD_COUNT_AT, recordCount);
  setInt64(bytes, MAX_TIMESTAMP_AT, maxTimestamp);
  writeCrc(bytes, 0, bytes.length, crc32c);
  return bytes;
}
