/**
 * Distinguishes a torn tail from damage. A power cut loses unsynced writes: whole disk sectors, in
 * any order. In an append-only file a lost sector reads as zeros or is beyond the end of the file.
 * So an invalid batch is *torn* if the file ends within it, or if one of its sectors is missing:
 * all zeros where a batch cannot have them. Valid batches may follow. If no sector is missing but
 * bytes have changed, the batch is *damaged*. A power cut cannot do that, and the batch may have
 * been acknowledged (invariant L4: damage in synced data is never truncated).
 *
 * This is only used above the recovery point, because everything below it was synced. Zeros that a
 * producer wrote can look like a missing sector. Then a damaged batch is taken for a torn one.
 */
import { BatchError } from '@relevo/record/batch-error';
import {
  BATCH_OVERHEAD,
  LOG_OVERHEAD,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  baseOffsetAt,
  offsetAfterBatchAt,
  readBatchHeader,
  batchSizeAt,
} from '@relevo/record/batch-header';
import { setInt64 } from '@relevo/record/ints';
import { verifyCrc } from '@relevo/record/validate';
import type { Offset } from '@relevo/base/ids';
import type { Crc32c, DiskFile } from '@relevo/base/ports';
import { FileWindow } from '../segment/batch-scan.ts';
import type { CompactionGaps } from '../files/gaps.ts';
import { YIELD_STEP, runStepsBlocking } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';

const SECTOR_BYTES = 512;
/**
 * This many zeros in a row are taken for a lost sector. Shorter runs can occur in the header or
 * records of a valid batch.
 */
const TELLING_ZEROS = 16;
const WINDOW_BYTES = 2 ** 20;
/**
 * The search for the next valid batch yields after this many bytes, which take about a millisecond.
 */
const SEARCHED_BYTES = 2 ** 18;
/** The search for zeroed disk sectors yields after checking this many sectors. */
const PAUSE_SECTORS = 1_000;
/** A larger batch size must be corrupt: no Relevo version has accepted batches much above 64 MiB. */
const PLAUSIBLE_BATCH_BYTES_MAX = 2 ** 27;
/** Offsets in a segment are 31-bit numbers relative to its base offset. */
const SEGMENT_OFFSETS_MAX = 2 ** 31;

export interface InvalidBatchLocation {
  readonly file: DiskFile;
  readonly position: number;
  readonly fileBytes: number;
  /**
   * The base offset that the invalid batch should have, unless compaction has left a gap: the
   * offset after the previous batch.
   */
  readonly expected: Offset;
  readonly gaps: CompactionGaps;
  readonly crc32c: Crc32c;
}

export type InvalidLogTailVerdict = 'torn' | 'damaged';

/** Like `classifyInvalidTailSteps`, but blocking. */
export const classifyInvalidTail = (bad: InvalidBatchLocation): InvalidLogTailVerdict =>
  runStepsBlocking(classifyInvalidTailSteps(bad));

export function* classifyInvalidTailSteps(
  bad: InvalidBatchLocation,
): DiskIoSteps<InvalidLogTailVerdict> {
  const window = new FileWindow(bad.file, bad.fileBytes);
  const stated = yield* statedEnd(bad, window);
  if (stated !== undefined && stated <= bad.fileBytes) {
    return (yield* lacksSector(bad, window, stated)) ? 'torn' : 'damaged';
  }
  const next = yield* findNextBatch(bad, window);
  if (yield* lacksSector(bad, window, next ?? bad.fileBytes)) return 'torn';
  if (next !== undefined) return 'damaged';
  const isCutOff = stated !== undefined || bad.fileBytes - bad.position < BATCH_OVERHEAD;
  return isCutOff && !(yield* isWhole(bad, window)) ? 'torn' : 'damaged';
}

/** Returns a byte range of the file. If it is not in memory yet, first yields a read for the caller to run. */
function* viewOf(window: FileWindow, position: number, length: number): DiskIoSteps<Uint8Array> {
  const missing = window.missing(position, length, WINDOW_BYTES);
  if (missing !== undefined) yield missing;
  return window.view(position, length, WINDOW_BYTES);
}

/**
 * Where the batch ends according to its header. Undefined if the header is missing or obviously
 * wrong.
 */
function* statedEnd(
  bad: InvalidBatchLocation,
  window: FileWindow,
): DiskIoSteps<number | undefined> {
  const header = yield* viewOf(window, bad.position, BATCH_OVERHEAD);
  if (header.length < BATCH_OVERHEAD || header[MAGIC_AT] !== RECORD_BATCH_MAGIC) return undefined;
  const size = batchSizeAt(header);
  const isNext = bad.gaps.allow(bad.expected, baseOffsetAt(header), offsetAfterBatchAt(header));
  if (!isNext || size < BATCH_OVERHEAD) return undefined;
  return bad.position + size;
}

/** Whether the rest of the file matches the batch's CRC. If so, the batch is complete but its length is corrupt. */
function* isWhole(bad: InvalidBatchLocation, window: FileWindow): DiskIoSteps<boolean> {
  const rest = bad.fileBytes - bad.position;
  // Too small or too large for a batch.
  if (rest < BATCH_OVERHEAD || rest > PLAUSIBLE_BATCH_BYTES_MAX) return false;
  const all = yield* viewOf(window, bad.position, rest);
  return verifyCrc(all, 0, rest, bad.crc32c);
}

/** The position of the next valid batch that can belong to this log. */
function* findNextBatch(
  bad: InvalidBatchLocation,
  window: FileWindow,
): DiskIoSteps<number | undefined> {
  const probe = new FileWindow(bad.file, bad.fileBytes);
  const last = bad.fileBytes - BATCH_OVERHEAD;
  for (let from = bad.position + 1; from <= last;) {
    const bytes = yield* viewOf(window, from, SEARCHED_BYTES);
    // Try only positions with a whole batch header in `bytes`. The next iteration tries the rest.
    const candidates = bytes.length - BATCH_OVERHEAD + 1;
    let at = bytes.indexOf(RECORD_BATCH_MAGIC, MAGIC_AT) - MAGIC_AT;
    for (
      ;
      at >= 0 && at < candidates;
      at = bytes.indexOf(RECORD_BATCH_MAGIC, at + 1 + MAGIC_AT) - MAGIC_AT
    ) {
      if (!mayBeNext(bad, bytes.subarray(at, at + BATCH_OVERHEAD), from + at)) continue;
      if (yield* isIntact(bad, probe, from + at)) return from + at;
    }
    from += candidates;
    yield YIELD_STEP;
  }
  return undefined;
}

function mayBeNext(bad: InvalidBatchLocation, header: Uint8Array, at: number): boolean {
  const size = batchSizeAt(header);
  if (size < BATCH_OVERHEAD || size > Math.min(PLAUSIBLE_BATCH_BYTES_MAX, bad.fileBytes - at))
    return false;
  const offset = baseOffsetAt(header);
  if (offset <= bad.expected || offset > bad.expected + SEGMENT_OFFSETS_MAX) return false;
  try {
    readBatchHeader(header);
    return true;
  } catch (error) {
    if (error instanceof BatchError) return false;
    throw error;
  }
}

function* isIntact(bad: InvalidBatchLocation, probe: FileWindow, at: number): DiskIoSteps<boolean> {
  const size = batchSizeAt(yield* viewOf(probe, at, BATCH_OVERHEAD));
  return verifyCrc(yield* viewOf(probe, at, size), 0, size, bad.crc32c);
}

function* lacksSector(
  bad: InvalidBatchLocation,
  window: FileWindow,
  end: number,
): DiskIoSteps<boolean> {
  const { position } = bad;
  if (isZero(yield* viewOf(window, position, TELLING_ZEROS))) return true;
  let sectors = 0;
  for (let from = position; from < end;) {
    if (++sectors > PAUSE_SECTORS) {
      yield YIELD_STEP;
      sectors = 0;
    }
    const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    if (isZero(yield* viewOf(window, from, to - from))) {
      if (to - from >= TELLING_ZEROS) return true;
      if (from === position && headIsMissing(bad.expected, to - from)) return true;
      // Zeros in the batch's last sector count as a lost write if they end the file, or if there
      // are at least two. A valid batch often ends with one zero byte, the header count of its last
      // record, but rarely with two.
      if (to === end && (to === bad.fileBytes || to - from >= 2)) return true;
    }
    from = to;
  }
  return false;
}

/**
 * Whether `length` zero bytes at the start of a batch prove that a write was lost. They do not if
 * the `expected` base offset, the batch's first field, itself begins with that many zero bytes.
 */
function headIsMissing(expected: Offset, length: number): boolean {
  // The zeros cover the batch's length field, which is never zero in a valid batch.
  if (length >= LOG_OVERHEAD) return true;
  const offset = new Uint8Array(8);
  setInt64(offset, 0, expected);
  return !isZero(offset.subarray(0, length));
}

function isZero(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; at++) if (bytes[at] !== 0) return false;
  return true;
}
