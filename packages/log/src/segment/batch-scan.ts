/**
 * Iterates over the batches of a segment file, for recovery, indexes and producer state. Checks
 * headers only, or CRCs too. If only headers are needed, it skips the records of large batches and
 * reads small batches many at a time.
 */
import { BatchError } from '@relevo/record/batch-error';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { verifyCrc } from '@relevo/record/validate';
import type { Crc32c, DiskFile } from '@relevo/base/ports';
import { decodeTransactionMarkerAt, mayBeTransactionMarker } from './markers.ts';
import type { TransactionMarker } from './markers.ts';
import { YIELD_STEP, SHORT_READ_BYTES, runStepsBlocking } from '../files/steps.ts';
import type { DiskIoStep, DiskIoSteps } from '../files/steps.ts';

const WINDOW_BYTES = 65_536;
const CRC_WINDOW_BYTES = 2 ** 20;
/** For batches above this size only the header is read. */
const SKIPPED_BATCH_BYTES = 16_384;
const HEADER_WINDOW_BYTES = 512;
/** A scan yields after verifying this many bytes, so that it does not block the event loop. */
const PAUSE_BYTES = 2 ** 16;
const PAUSE_BATCHES = 500;

/** A window of a file, held in memory, that moves forward as the file is read. */
export class FileWindow {
  readonly file: DiskFile;
  /** Reads stop before this position. */
  readonly end: number;
  #buffer: Uint8Array = new Uint8Array(0);
  #start = 0;
  #length = 0;

  constructor(file: DiskFile, end: number) {
    this.file = file;
    this.end = end;
  }

  /**
   * Returns `length` bytes from `position`, fewer only at the end. If it must read the file, it
   * reads at least `readAhead` bytes. The view is valid until the next call.
   */
  view(position: number, length: number, readAhead: number): Uint8Array {
    const wanted = Math.min(length, this.end - position);
    if (wanted <= 0) return this.#buffer.subarray(0, 0);
    if (position < this.#start || position + wanted > this.#start + this.#length) {
      this.#load(position, Math.min(Math.max(wanted, readAhead), this.end - position));
    }
    const at = position - this.#start;
    return this.#buffer.subarray(at, Math.min(at + wanted, this.#length));
  }

  /**
   * Returns a disk read, for the caller to run, that makes this byte range available to `view`.
   * Undefined if the bytes are already in memory.
   */
  missing(position: number, length: number, readAhead: number): DiskIoStep | undefined {
    const wanted = Math.min(length, this.end - position);
    if (wanted <= 0) return undefined;
    if (position >= this.#start && position + wanted <= this.#start + this.#length)
      return undefined;
    const size = Math.min(Math.max(wanted, readAhead), this.end - position);
    return {
      isShort: size <= HEADER_WINDOW_BYTES || this.end <= SHORT_READ_BYTES,
      now: () => this.#load(position, size),
      later: async () => {
        this.#buffer = await this.file.read(position, size);
        this.#length = this.#buffer.length;
        this.#start = position;
      },
    };
  }

  #load(position: number, length: number): void {
    if (this.#buffer.length < length) this.#buffer = new Uint8Array(length);
    this.#length = this.file.readSync(this.#buffer.subarray(0, length), position);
    this.#start = position;
  }
}

export interface BatchScanOptions {
  readonly file: DiskFile;
  readonly from: number;
  readonly to: number;
  /** If set, the CRC of every batch is checked. */
  readonly crc32c?: Crc32c;
  /** If set, the scan verifies the CRCs of transaction markers, and passes the decoded markers to its callback. */
  readonly markerCrc32c?: Crc32c | undefined;
}

/** Where a scan ended: at `to`, where the visitor stopped it, or at invalid bytes. */
export interface BatchScanEnd {
  readonly position: number;
  readonly error?: BatchError;
}

type Visit = (
  header: BatchHeader,
  position: number,
  marker: TransactionMarker | undefined,
) => boolean | void;

/** Like `scanBatchesSteps`, but blocking. */
export const scanBatches = (options: BatchScanOptions, visit: Visit): BatchScanEnd =>
  runStepsBlocking(scanBatchesSteps(options, visit));

/** Calls `visit` for every batch in order. If it returns false, the scan ends before that batch. */
export function* scanBatchesSteps(
  options: BatchScanOptions,
  visit: Visit,
): DiskIoSteps<BatchScanEnd> {
  const { file, from, to, crc32c, markerCrc32c } = options;
  const window = new FileWindow(file, to);
  let position = from;
  let readAhead = crc32c === undefined ? WINDOW_BYTES : CRC_WINDOW_BYTES;
  let batches = 0;
  let pausedAt = from;
  while (position < to) {
    if (++batches > PAUSE_BATCHES || (crc32c !== undefined && position - pausedAt >= PAUSE_BYTES)) {
      yield YIELD_STEP;
      batches = 0;
      pausedAt = position;
    }
    const first = window.missing(position, BATCH_OVERHEAD, readAhead);
    if (first !== undefined) yield first;
    let header: BatchHeader;
    try {
      header = readBatchHeader(window.view(position, BATCH_OVERHEAD, readAhead));
      checkExtent(header, to - position);
    } catch (error) {
      if (error instanceof BatchError) return { position, error };
      throw error;
    }
    const check = crc32c ?? (mayBeTransactionMarker(header) ? markerCrc32c : undefined);
    let marker: TransactionMarker | undefined;
    if (check !== undefined) {
      const size = header.sizeInBytes;
      const rest = window.missing(position, size, readAhead);
      if (rest !== undefined) yield rest;
      const bytes = window.view(position, size, readAhead);
      if (bytes.length !== size || !verifyCrc(bytes, 0, size, check)) {
        const error = new BatchError('BAD_CRC', `CRC mismatch in a batch of ${size} bytes`);
        return { position, error };
      }
      marker = decodeTransactionMarkerAt(header, bytes);
    }
    if (visit(header, position, marker) === false) return { position };
    if (crc32c === undefined) {
      readAhead = header.sizeInBytes > SKIPPED_BATCH_BYTES ? HEADER_WINDOW_BYTES : WINDOW_BYTES;
    }
    position += header.sizeInBytes;
  }
  return { position };
}

function checkExtent(header: BatchHeader, available: number): void {
  if (header.sizeInBytes <= available) return;
  const message = `the batch has ${header.sizeInBytes} bytes, but only ${available} are left`;
  throw new BatchError('TRUNCATED', message);
}
