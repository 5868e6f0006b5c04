/**
 * Checks batches from producers, leaders and disks. A batch that passes can be appended, replicated
 * and served unchanged.
 */
import { bytesEqual } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { BatchError } from './batch-error.ts';
import type { BatchErrorCode } from './batch-error.ts';
import {
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  BATCH_OVERHEAD,
  CRC_AT,
  DELETE_HORIZON_BIT,
  LOG_OVERHEAD,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  NO_SEQUENCE,
  NO_TIMESTAMP,
  TIMESTAMP_MAX_MS,
  TIMESTAMP_MIN_MS,
  UNKNOWN_ATTRIBUTES_MASK,
  isValidBatchHeaderTimestamp,
  offsetAfterBatchAt,
  patchLogAppendTime,
  patchMaxTimestamp,
  readBatchHeader,
  readProducedBatchHeader,
  batchSizeAt,
  batchTooSmallError,
} from './batch-header.ts';
import type { BatchHeader } from './batch-header.ts';
import { DELIVER_AT_HEADER_NAME_BYTES, validateDeliverAtHeader } from './deliver-at.ts';
import { int8At, setInt64, uint32At } from './ints.ts';

export interface BatchLimits {
  /** Largest batch, header included (`max.message.bytes`). */
  readonly maxBytes: number;
  /**
   * `whole`: a batch from a producer, with offsets 0, 1, 2 … and at least one record. `thinned`: a
   * batch from a log, where compaction may have removed some or all records.
   */
  readonly records: 'whole' | 'thinned';
  /** Records without a key are refused. Default: false. */
  readonly needsKeys?: boolean;
  /** The largest record of a compressed batch, without its length field. Default: no limit. */
  readonly decompressedRecordBytesMax?: number | undefined;
  /** The time now, to check `relevo-deliver-at` headers. Default: they are not checked. */
  readonly wallMs?: number;
  /** The earliest record timestamp that a producer may send; -1 (none) is always allowed. Default: no extra limit. */
  readonly earliestMs?: number;
  readonly latestMs?: number;
  /** Set if the leader's time replaces the create times. Then these may have any value. */
  readonly logAppendTimeMs?: number | undefined;
}

export interface ValidatedBatchHeader extends BatchHeader {
  /** If set, the records must be re-encoded with this base timestamp before the batch can be stored. */
  readonly newBaseTimestamp?: number;
}

/** Limits that accept any valid stored batch, whatever its size, and even if compaction has removed records. */
export const PERMISSIVE_BATCH_LIMITS: BatchLimits = { maxBytes: 2 ** 31 - 1, records: 'thinned' };

/**
 * Checks the batch at `at`, which must end at or before `end`, and returns its header. For
 * uncompressed batches each record is checked too: lengths, counts, offset deltas and timestamps.
 * Compressed records are checked by DecompressedCheck. Throws a BatchError.
 *
 * In a batch from a producer, the header's maximum timestamp is recomputed from the records, as in
 * Kafka. Many producers send -1 there, or the timestamp of the last record.
 */
export function validateBatch(
  bytes: Uint8Array,
  at: number,
  end: number,
  crc32c: Crc32c,
  limits: BatchLimits,
): ValidatedBatchHeader {
  checkFrame(bytes, at, end, limits.maxBytes);
  const size = batchSizeAt(bytes, at);
  if (!verifyCrc(bytes, at, size, crc32c)) {
    throw new BatchError(
      'BAD_CRC',
      `CRC mismatch in a batch of ${size} bytes; its header says ${uint32At(bytes, at + CRC_AT)}`,
    );
  }
  const isSent = limits.records === 'whole';
  const header = isSent ? readProducedBatchHeader(bytes, at) : readBatchHeader(bytes, at);
  checkHeader(header, limits);
  if (header.compression !== 'none') return header;
  const found = nothingFound();
  cursor.at = at + BATCH_OVERHEAD;
  walk(bytes, at + size, header, limits, found, header.recordCount);
  checkWalked(at + size, header, limits, found);
  return isSent ? correctHeader(bytes, at, header, limits, found, crc32c) : header;
}

/** Whether the batch of `size` bytes at `at` matches its CRC. */
export const verifyCrc = (bytes: Uint8Array, at: number, size: number, crc32c: Crc32c): boolean =>
  crc32c(bytes.subarray(at + ATTRIBUTES_AT, at + size)) === uint32At(bytes, at + CRC_AT);

function checkFrame(bytes: Uint8Array, at: number, end: number, maxBytes: number): void {
  const available = Math.min(end, bytes.length) - at;
  if (available > MAGIC_AT) {
    const magic = int8At(bytes, at + MAGIC_AT);
    if (magic !== RECORD_BATCH_MAGIC)
      throw new BatchError('BAD_MAGIC', `magic is ${magic}, expected ${RECORD_BATCH_MAGIC}`);
  }
  if (available >= LOG_OVERHEAD) {
    const size = batchSizeAt(bytes, at);
    if (size < BATCH_OVERHEAD) throw batchTooSmallError(size - LOG_OVERHEAD);
    if (size > maxBytes) {
      throw new BatchError('TOO_LARGE', `the batch has ${size} bytes, the limit is ${maxBytes}`);
    }
    if (size <= available) return;
  }
  throw new BatchError('TRUNCATED', `the batch is cut off after ${available} bytes`);
}

function checkHeader(header: BatchHeader, limits: BatchLimits): void {
  const { attributes, recordCount, lastOffsetDelta } = header;
  if ((attributes & UNKNOWN_ATTRIBUTES_MASK) !== 0) {
    throw new BatchError('BAD_ATTRIBUTES', `unknown bits in attributes ${attributes}`);
  }
  if (limits.records === 'whole') {
    if (recordCount < 1 || recordCount !== lastOffsetDelta + 1) {
      throw new BatchError(
        'BAD_COUNT',
        `record count ${recordCount} with last offset delta ${lastOffsetDelta}`,
      );
    }
    if ((attributes & DELETE_HORIZON_BIT) !== 0) {
      throw new BatchError('BAD_ATTRIBUTES', 'a new batch must not have a delete horizon');
    }
  } else if (recordCount > lastOffsetDelta + 1) {
    throw new BatchError(
      'BAD_COUNT',
      `${recordCount} records do not fit into ${lastOffsetDelta + 1} offsets`,
    );
  }
  checkProducer(header);
}

function checkProducer(header: BatchHeader): void {
  const { producerId, producerEpoch, baseSequence, isControl, isTransactional } = header;
  // If there is no producer id, ignore the epoch and sequence: some clients send 0 instead of -1.
  if (producerId < 0) {
    if (isTransactional) {
      throw new BatchError('BAD_SEQUENCE', 'a transactional batch has no producer id');
    }
    return;
  }
  if (producerEpoch < 0) {
    throw new BatchError('BAD_SEQUENCE', `producer ${producerId} has epoch ${producerEpoch}`);
  }
  // Coordinators write transactional batches without sequence numbers.
  if (!isControl && !isTransactional && baseSequence === NO_SEQUENCE) {
    throw new BatchError('BAD_SEQUENCE', `producer ${producerId} sent no sequence number`);
  }
}

/** The validator's read position. V8 updates a constant object's field faster than a module variable. */
const cursor = { at: 0 };

/** What the validation of a batch has found in the records checked so far. */
interface Findings {
  count: number;
  previousDelta: number;
  /** The highest timestamp among the records checked so far. */
  latestMs: number;
  hasHugeDelta: boolean;
  /** The indexes in the batch of the records that have an invalid timestamp or lack a required key. */
  refused: number[] | undefined;
  badTimestamp: string | undefined;
}

const nothingFound = (): Findings => ({
  count: 0,
  previousDelta: -1,
  latestMs: NO_TIMESTAMP,
  hasHugeDelta: false,
  refused: undefined,
  badTimestamp: undefined,
});

/** The maximum number of records that an error names. A small batch can contain very many. */
const NAMED_MAX = 1000;
/** The largest timestamp delta whose zig-zag encoding fits exactly into a JavaScript number. */
const DELTA_MAX = 2 ** 52;

/**
 * Checks the records of a compressed batch after decompression, as `validateBatch` does for
 * uncompressed ones. It works in steps, because a small batch can contain very many records.
 */
export class DecompressedRecordsCheck {
  readonly #records: Uint8Array;
  readonly #header: BatchHeader;
  readonly #limits: BatchLimits;
  readonly #found: Findings = nothingFound();
  #place = 0;

  /** `records`: the decompressed records section. `header`: the header of its batch. */
  constructor(records: Uint8Array, header: BatchHeader, limits: BatchLimits) {
    this.#records = records;
    this.#header = header;
    this.#limits = limits;
  }

  /**
   * Checks up to `recordsMax` more records. True when all are checked and valid. Throws a
   * BatchError.
   */
  step(recordsMax: number): boolean {
    const { recordCount } = this.#header;
    const to = Math.min(recordCount, this.#found.count + recordsMax);
    cursor.at = this.#place;
    walk(this.#records, this.#records.length, this.#header, this.#limits, this.#found, to);
    this.#place = cursor.at;
    if (to < recordCount) return false;
    checkWalked(this.#records.length, this.#header, this.#limits, this.#found);
    return true;
  }

  /** Sets the batch header's timestamps to match its records, in place. Call it once all records are checked. */
  correctHeader(batch: Uint8Array, crc32c: Crc32c): ValidatedBatchHeader {
    return correctHeader(batch, 0, this.#header, this.#limits, this.#found, crc32c);
  }
}

/** Checks the next records, up to but not including the one with index `to`. */
function walk(
  bytes: Uint8Array,
  end: number,
  { recordCount, baseTimestamp, compression }: BatchHeader,
  limits: BatchLimits,
  found: Findings,
  to: number,
): void {
  const whole = limits.records === 'whole';
  const needsKeys = limits.needsKeys === true;
  const lengthMax = compression === 'none' ? end : (limits.decompressedRecordBytesMax ?? end);
  const checksTimes = whole && limits.logAppendTimeMs === undefined;
  const earliestMs = Math.max(limits.earliestMs ?? -Infinity, TIMESTAMP_MIN_MS);
  const latestMs = Math.min(limits.latestMs ?? Infinity, TIMESTAMP_MAX_MS);
  for (let index = found.count; index < to; index++) {
    if (cursor.at >= end)
      refuse('BAD_COUNT', index, `missing: the header says ${recordCount} records`);
    const length = readVarint(bytes, end, index);
    const recordEnd = cursor.at + length;
    if (length < 1 || recordEnd > end) refuse('BAD_LENGTH', index, `length ${length}`);
    if (length > lengthMax) refuseTooLarge(index, length, lengthMax);
    if (bytes[cursor.at++] !== 0) refuse('BAD_RECORD', index, 'attributes are set');
    const timestampDelta = readVarlong(bytes, recordEnd, index);
    const timestamp = baseTimestamp + timestampDelta;
    if (timestamp > found.latestMs) found.latestMs = timestamp;
    if (Math.abs(timestampDelta) > DELTA_MAX) found.hasHugeDelta = true;
    const offsetDelta = readVarint(bytes, recordEnd, index);
    if (whole ? offsetDelta !== index : offsetDelta <= found.previousDelta) {
      refuse('BAD_OFFSET', index, `offset delta ${offsetDelta} after ${found.previousDelta}`);
    }
    found.previousDelta = offsetDelta;
    const isInTime = timestamp >= earliestMs && timestamp <= latestMs;
    const isBadTime = checksTimes && !isInTime && timestamp !== NO_TIMESTAMP;
    if (isBadTime) {
      found.badTimestamp ??=
        `record ${index} has the timestamp ${timestamp}, but the topic takes ${earliestMs} to ` +
        `${latestMs} now: use ms since 1970, or raise ` +
        `message.timestamp.${timestamp < earliestMs ? 'before' : 'after'}.max.ms`;
    }
    // A null key has a negative length, which in zig-zag encoding has bit 0 set.
    if (isBadTime || (needsKeys && ((bytes[cursor.at] ?? 0) & 1) === 1)) {
      found.refused ??= [];
      if (found.refused.length < NAMED_MAX) found.refused.push(index);
    }
    // Skip the key and the value. With fewer call sites in this loop, V8 can inline more of them.
    for (let field = 0; field < 2; field++) skipField(bytes, recordEnd, index);
    const hasNoHeaders = cursor.at < recordEnd && bytes[cursor.at] === 0;
    if (hasNoHeaders) cursor.at++;
    else checkHeaders(bytes, recordEnd, index, limits);
    if (cursor.at !== recordEnd) {
      refuse('BAD_LENGTH', index, `${recordEnd - cursor.at} unexpected bytes at its end`);
    }
  }
  found.count = to;
}

/** Finishes validating a batch after all its records were read, by comparing the findings with its header. */
function checkWalked(end: number, header: BatchHeader, limits: BatchLimits, found: Findings): void {
  const { recordCount, lastOffsetDelta, maxTimestamp } = header;
  const { previousDelta, latestMs, refused, badTimestamp } = found;
  if (cursor.at !== end) {
    throw new BatchError(
      'BAD_COUNT',
      `${end - cursor.at} unexpected bytes after the last of ${recordCount} records`,
    );
  }
  if (previousDelta > lastOffsetDelta) {
    throw new BatchError(
      'BAD_OFFSET',
      `offset delta ${previousDelta} is above the header's ${lastOffsetDelta}`,
    );
  }
  // The error names all refused records, so that the producer can send the others again.
  if (refused !== undefined) {
    if (badTimestamp !== undefined) {
      throw new BatchError('BAD_TIMESTAMP', badTimestamp, { records: refused });
    }
    const [first, ...others] = refused;
    const which = others.length === 0 ? `record ${first} has` : `record ${first} and others have`;
    const message = `${which} no key, which a compacted topic needs`;
    throw new BatchError('NO_KEY', message, { records: refused });
  }
  if (found.hasHugeDelta && limits.logAppendTimeMs === undefined) {
    throw new BatchError('BAD_TIMESTAMP', 'a timestamp delta is beyond 2^52');
  }
  if (limits.records === 'whole') return;
  // Check record timestamps against the header's maximum, unless the batch has a delete horizon or
  // uses log append time, which overrides the records' own timestamps.
  const hasCreateTimes =
    header.timestampType === 'createTime' && (header.attributes & DELETE_HORIZON_BIT) === 0;
  if (hasCreateTimes && latestMs > maxTimestamp) {
    throw new BatchError(
      'BAD_TIMESTAMP',
      `the latest record timestamp is ${latestMs}, the header says ${maxTimestamp}`,
    );
  }
}

function correctHeader(
  bytes: Uint8Array,
  at: number,
  header: BatchHeader,
  { logAppendTimeMs }: BatchLimits,
  { latestMs, hasHugeDelta }: Findings,
  crc32c: Crc32c,
): ValidatedBatchHeader {
  const hasValidBase = isValidBatchHeaderTimestamp(header.baseTimestamp);
  const isStorable = hasValidBase && !hasHugeDelta && latestMs <= TIMESTAMP_MAX_MS;
  if (!isStorable && logAppendTimeMs !== undefined) {
    setInt64(bytes, at + BASE_TIMESTAMP_AT, logAppendTimeMs);
    patchLogAppendTime(bytes, at, logAppendTimeMs, crc32c);
    const stamped = readBatchHeader(bytes, at);
    return hasHugeDelta ? { ...stamped, newBaseTimestamp: logAppendTimeMs } : stamped;
  }
  const isRight = latestMs === header.maxTimestamp && header.timestampType === 'createTime';
  if (!isRight) patchMaxTimestamp(bytes, at, latestMs, crc32c);
  const corrected = isRight ? header : readProducedBatchHeader(bytes, at);
  return hasValidBase ? corrected : { ...corrected, newBaseTimestamp: 0 };
}

function refuse(code: BatchErrorCode, index: number, what: string): never {
  throw new BatchError(code, `record ${index}: ${what}`, { records: [index] });
}

const refuseTooLarge = (index: number, bytes: number, bytesMax: number): never =>
  refuse('BAD_RECORD', index, `${bytes} bytes, but max.decompressed.message.bytes is ${bytesMax}`);

/** A key or a value: a length, -1 for null, and the bytes. Returns the length. */
function skipField(bytes: Uint8Array, end: number, index: number): number {
  const length = readVarint(bytes, end, index);
  if (length < -1 || length > end - cursor.at)
    refuse('BAD_LENGTH', index, `field of ${length} bytes`);
  if (length > 0) cursor.at += length;
  return length;
}

function checkHeaders(
  bytes: Uint8Array,
  end: number,
  index: number,
  { wallMs }: BatchLimits,
): void {
  const count = readVarint(bytes, end, index);
  // A header takes at least two bytes, so an impossible count is found before the loop.
  if (count < 0 || count * 2 > end - cursor.at) refuse('BAD_COUNT', index, `${count} headers`);
  for (let header = 0; header < count; header++) {
    const keyLength = readVarint(bytes, end, index);
    if (keyLength < 0 || keyLength > end - cursor.at) {
      refuse('BAD_LENGTH', index, `header name of ${keyLength} bytes`);
    }
    const nameAt = cursor.at;
    cursor.at += keyLength;
    const length = skipField(bytes, end, index);
    if (wallMs === undefined || keyLength !== DELIVER_AT_HEADER_NAME_BYTES.length || length <= 0)
      continue;
    if (!bytesEqual(bytes.subarray(nameAt, nameAt + keyLength), DELIVER_AT_HEADER_NAME_BYTES))
      continue;
    const why = validateDeliverAtHeader(bytes.subarray(cursor.at - length, cursor.at), wallMs);
    if (why !== undefined) refuse('BAD_RECORD', index, why);
  }
}

/** Reads a zig-zag varint. Those of small records have one or two bytes, and need no loop. */
function readVarint(bytes: Uint8Array, end: number, index: number): number {
  const { at } = cursor;
  const first = bytes[at] ?? 0;
  const second = first < 0x80 ? 0 : (bytes[at + 1] ?? 0);
  const next = at + 1 + (first >> 7);
  if (second >= 0x80 || next > end) return readAnyVarint(bytes, end, index);
  cursor.at = next;
  return (((first & 0x7f) | (second << 7)) >> 1) ^ -(first & 1);
}

function readAnyVarint(bytes: Uint8Array, end: number, index: number): number {
  let value = 0;
  for (let shift = 0; shift < 35; shift += 7) {
    if (cursor.at >= end) refuse('BAD_LENGTH', index, 'it ends in the middle of a field');
    const byte = bytes[cursor.at++] ?? 0;
    value |= (byte & 0x7f) << shift;
    if (byte < 0x80) return (value >>> 1) ^ -(value & 1);
  }
  refuse('BAD_RECORD', index, 'a varint has more than five bytes');
}

/** Reads a zig-zag varlong. Beyond 2^52 the result is not exact, and only shows that the value is that large. */
function readVarlong(bytes: Uint8Array, end: number, index: number): number {
  const first = bytes[cursor.at] ?? 0;
  if (first < 0x80 && cursor.at < end) {
    cursor.at++;
    return (first >>> 1) ^ -(first & 1);
  }
  let value = 0;
  let scale = 1;
  for (let count = 0; count < 10; count++) {
    if (cursor.at >= end) refuse('BAD_LENGTH', index, 'it ends in the middle of a field');
    const byte = bytes[cursor.at++] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    scale *= 128;
  }
  refuse('BAD_RECORD', index, 'a varlong has more than ten bytes');
}

/** Position of a batch in a sequence of batches. */
export interface BatchByteRange {
  readonly at: number;
  /** The batch's size according to its length field, or the bytes present if that field is cut off. */
  readonly sizeInBytes: number;
  /** False if the batch is cut off. Only the last one can be. */
  readonly complete: boolean;
}

/**
 * Splits a sequence of batches by their length fields alone. A partial last batch has `complete:
 * false`. Throws a BatchError (TOO_SMALL) for an impossible length.
 */
export function* batchesOf(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
): Generator<BatchByteRange, void, undefined> {
  let at = start;
  while (at < end) {
    if (end - at < LOG_OVERHEAD) {
      yield { at, sizeInBytes: end - at, complete: false };
      return;
    }
    const sizeInBytes = batchSizeAt(bytes, at);
    if (sizeInBytes < BATCH_OVERHEAD) throw batchTooSmallError(sizeInBytes - LOG_OVERHEAD);
    const complete = sizeInBytes <= end - at;
    yield { at, sizeInBytes, complete };
    if (!complete) return;
    at += sizeInBytes;
  }
}

/** The offset after the last of these whole batches. Undefined if there are none. */
export function endOffsetOf(batches: Uint8Array): Offset | undefined {
  let end: Offset | undefined;
  for (const { at } of batchesOf(batches)) end = offsetAfterBatchAt(batches, at);
  return end;
}
