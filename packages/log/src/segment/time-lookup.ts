/** Finds the first record of a segment with at least a given timestamp, asynchronously. */
import { BATCH_OVERHEAD, LOG_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { RecordCursor, openRecordCursor } from '@relevo/record/records';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { SegmentReadFault } from './read-plan.ts';
import type { BatchPosition } from './segment-indexes.ts';
import type { Segment } from './segment.ts';
import { validateStoredBatch, isPlausibleBaseOffset } from './stored-batch.ts';
import type { StoredBatchValidationContext } from './stored-batch.ts';
import type { TimeIndexEntry } from './time-index.ts';

const WINDOW_BYTES = 65_536;

export type Decompressor = Pick<CompressionCodecs, 'decompress'>;

export interface TimestampedOffset {
  readonly offset: Offset;
  readonly timestamp: number;
  readonly leaderEpoch: LeaderEpoch;
}

export interface TimestampLookupDeps extends StoredBatchValidationContext {
  readonly codecs: Decompressor | undefined;
}

export interface TimestampLookupTarget {
  readonly timestampMs: number;
  /** The log start: records below it do not count. */
  readonly from: Offset;
}

/**
 * Finds the segment's first record with the wanted timestamp or a later one. If that record is in a
 * compressed batch and no codecs are given, returns the batch's first offset instead. Verifies
 * every batch that it reads, because a corrupt timestamp could make it skip records. Throws a
 * BatchError for invalid batches, and a ReadFault if data or the index is damaged.
 */
export async function findFirstRecordAtOrAfterTime(
  segment: Segment,
  wanted: TimestampLookupTarget,
  deps: TimestampLookupDeps,
): Promise<TimestampedOffset | undefined> {
  const entry = segment.indexes.times.floor(wanted.timestampMs);
  const start = Math.max(entry?.offset ?? segment.baseOffset, wanted.from) as Offset;
  for await (const { bytes, at, header } of batchesFrom(segment, segment.locate(start), deps)) {
    if (entry !== undefined) checkEntry(entry, header);
    if (header.maxTimestamp < wanted.timestampMs || header.nextOffset <= wanted.from) continue;
    const batch = bytes.subarray(at, at + header.sizeInBytes);
    const found = await firstIn(batch, header, wanted, deps.codecs);
    if (found !== undefined) return found;
  }
  return undefined;
}

export interface OffsetRange {
  readonly from: Offset;
  readonly to: Offset;
}

/**
 * The latest timestamp of the records between two offsets; -1 if there is none. Throws like
 * `findFirstRecordAtOrAfterTime`.
 */
export async function maxTimestampInOffsetRange(
  segment: Segment,
  { from, to }: OffsetRange,
  deps: TimestampLookupDeps,
): Promise<number> {
  if (from <= segment.baseOffset) return latestOfBatches(segment, { from, to }, deps);
  // `from` lies inside the segment, and may be in the middle of a batch. So go through the first
  // batch record by record.
  for await (const { bytes, at, header } of batchesFrom(segment, segment.locate(from), deps)) {
    if (header.nextOffset <= from) continue;
    const batch = bytes.subarray(at, at + header.sizeInBytes);
    const records = await recordsOf(batch, header, deps.codecs);
    let first = records === undefined ? header.maxTimestamp : -1;
    while (records?.next() === true) {
      if (records.offset >= from) first = Math.max(first, records.timestamp);
    }
    const rest = { from: header.nextOffset, to };
    return Math.max(first, await latestOfBatches(segment, rest, deps));
  }
  return -1;
}

/**
 * The latest timestamp between two offsets, which must be batch boundaries; -1 if there is none.
 * Reads only the batches that the indexes do not cover.
 */
async function latestOfBatches(
  segment: Segment,
  { from, to }: OffsetRange,
  check: StoredBatchValidationContext,
): Promise<number> {
  const { latest } = segment;
  if (latest !== undefined && latest.offset >= from && latest.offset < to) return latest.timestamp;
  // A time index entry holds the segment's maximum timestamp so far. If the last entry before `to`
  // lies within the range, start with its timestamp, and read only the range's last few batches,
  // which the index does not cover.
  const known = segment.indexes.times.below(to);
  const isKnown = known !== undefined && known.offset >= from;
  let found = isKnown ? known.timestamp : -1;
  const place = segment.indexes.scanStartOf(isKnown ? to - 1 : from);
  for await (const { header } of batchesFrom(segment, place, check)) {
    if (header.baseOffset >= to) break;
    if (header.nextOffset > from) found = Math.max(found, header.maxTimestamp);
  }
  return found;
}

interface BatchIn {
  readonly bytes: Uint8Array;
  readonly at: number;
  readonly header: BatchHeader;
}

/** Yields a segment's batches from `place` on, after verifying their CRCs and the order of their offsets. */
async function* batchesFrom(
  segment: Segment,
  place: BatchPosition,
  check: StoredBatchValidationContext,
): AsyncGenerator<BatchIn, void, undefined> {
  const end = segment.sizeBytes;
  let { position, base: expected } = place;
  // How many bytes of a chunk can be processed. Verifying a batch needs the next batch's base
  // offset, so the chunk's last few bytes serve only as look-ahead, unless the segment ends there.
  const usable = ({ length }: Uint8Array): number =>
    position + length < end ? length - LOG_OVERHEAD : length;
  while (position < end) {
    let bytes = await segment.file().read(position, Math.min(WINDOW_BYTES, end - position));
    const { sizeInBytes: first } = readBatchHeader(bytes);
    if (first > end - position)
      throw fault(segment, position, `invalid batch size ${first}`, false);
    if (first > usable(bytes)) {
      const length = Math.min(first + LOG_OVERHEAD, end - position);
      bytes = await segment.file().read(position, length);
    }
    let at = 0;
    while (usable(bytes) - at >= BATCH_OVERHEAD) {
      const header = readBatchHeader(bytes, at);
      const { sizeInBytes, baseOffset, lastOffset } = header;
      if (sizeInBytes > usable(bytes) - at) break;
      const isFirst = position + at === place.position;
      const isThere =
        isPlausibleBaseOffset(expected ?? baseOffset, bytes, at, sizeInBytes, segment.gaps) &&
        (!isFirst || lastOffset === (place.last ?? lastOffset));
      const problem = isThere
        ? validateStoredBatch(bytes, at, sizeInBytes, check)
        : `unexpected offsets ${baseOffset} to ${lastOffset}`;
      if (problem !== undefined)
        throw fault(segment, position + at, problem, isFirst && !place.exact);
      yield { bytes, at, header };
      expected = header.nextOffset;
      at += sizeInBytes;
    }
    position += at;
  }
}

const fault = (
  segment: Segment,
  position: number,
  what: string,
  byIndex: boolean,
): SegmentReadFault =>
  new SegmentReadFault(`segment ${segment.baseOffset} at byte ${position}: ${what}`, byIndex);

/**
 * Throws if the time index entry points into this batch, but disagrees with the batch's last offset
 * or maximum timestamp.
 */
function checkEntry(entry: TimeIndexEntry, header: BatchHeader): void {
  const { baseOffset, lastOffset, maxTimestamp } = header;
  const isOf = lastOffset === entry.offset && maxTimestamp === entry.timestamp;
  if (isOf || lastOffset < entry.offset || baseOffset > entry.offset) return;
  const what = `timestamp ${entry.timestamp} for offset ${entry.offset}`;
  throw new SegmentReadFault(
    `the time index has ${what}, but the batch has ${maxTimestamp} for ${lastOffset}`,
    true,
  );
}

/** Finds the batch's first record that has at least the wanted timestamp and is not below the log start offset. */
async function firstIn(
  batch: Uint8Array,
  header: BatchHeader,
  { timestampMs, from }: TimestampLookupTarget,
  codecs: Decompressor | undefined,
): Promise<TimestampedOffset | undefined> {
  const { baseOffset, maxTimestamp, partitionLeaderEpoch: leaderEpoch } = header;
  const records = await recordsOf(batch, header, codecs);
  if (records === undefined) {
    return { offset: Math.max(baseOffset, from) as Offset, timestamp: maxTimestamp, leaderEpoch };
  }
  while (records.next()) {
    const { offset, timestamp } = records;
    if (timestamp >= timestampMs && offset >= from) return { offset, timestamp, leaderEpoch };
  }
  return undefined;
}

/**
 * Opens a cursor over the batch's records. Returns undefined if the caller should use the batch
 * header instead: all records have the log append time, or they are compressed and `codecs` is not
 * given.
 */
async function recordsOf(
  batch: Uint8Array,
  header: BatchHeader,
  codecs: Decompressor | undefined,
): Promise<RecordCursor | undefined> {
  const { recordCount, lastOffsetDelta, timestampType, compression } = header;
  if (recordCount === 0) return new RecordCursor(batch, 0, header, new Uint8Array(0));
  if (timestampType === 'logAppendTime' && recordCount > lastOffsetDelta) return undefined;
  if (compression === 'none') return new RecordCursor(batch, 0, header);
  if (codecs === undefined) return undefined;
  return openRecordCursor(batch, 0, codecs, DECOMPRESSED_BYTES_MAX);
}
