/**
 * Reads all batches of a sealed segment in order, for compaction. Each batch is checked for damage,
 * as in every other read (invariant L5).
 */
import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { BATCH_OVERHEAD, readBatchHeader, batchSizeAt } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX, DecompressionReservation } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { recordsSection } from '@relevo/record/records';
import type { DecompressedBatch } from './compacted-batch.ts';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { SegmentReadFault } from '../segment/read-plan.ts';
import type { Segment } from '../segment/segment.ts';
import { validateStoredBatch } from '../segment/stored-batch.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

const PIECE_BYTES = 2 ** 19;

export interface StoredBatchView {
  readonly bytes: Uint8Array;
  readonly header: BatchHeader;
}

export interface CompactionSegmentReaderOptions extends StoredBatchValidationContext {
  readonly disk: Disk;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  /** Tells which batches the caller will `open`, so that they can be decompressed ahead. */
  readonly isOpened: (header: BatchHeader) => boolean;
}

interface Opening {
  /** The index of this batch in the latest result of `CompactionSegmentReader.next`. */
  readonly at: number;
  readonly batch: Promise<DecompressedBatch>;
  readonly hold: DecompressionReservation;
}

export class CompactionSegmentReader {
  readonly #segment: Segment;
  readonly #options: CompactionSegmentReaderOptions;
  readonly #file: DiskFile;
  readonly #end: number;
  #position = 0;
  #expected: Offset;
  #atLeast = BATCH_OVERHEAD;
  /**
   * Two alternating read buffers. One holds the batches that `next` has last returned, while the
   * following part of the segment is read into the other.
   */
  #memory: [Uint8Array, Uint8Array] = [new Uint8Array(PIECE_BYTES), new Uint8Array(PIECE_BYTES)];
  #reading: { readonly length: number; readonly bytes: Promise<Uint8Array> } | undefined;
  #piece: readonly StoredBatchView[] = [];
  #pieceBytes = 0;
  #opened: Opening | undefined;
  #ahead: Opening | undefined;

  /**
   * Opens its own handle of the segment's file, so that readers of the log are not disturbed.
   * Throws a DiskError.
   */
  constructor(segment: Segment, options: CompactionSegmentReaderOptions) {
    this.#segment = segment;
    this.#options = options;
    this.#file = options.disk.open(segment.path(LOG_SUFFIX), 'readOnly');
    this.#end = segment.sizeBytes;
    this.#expected = segment.baseOffset;
  }

  /** The size of the batches that `next` has last returned. */
  get pieceBytes(): number {
    return this.#pieceBytes;
  }

  close(): void {
    this.release();
    this.#file.close();
  }

  /**
   * The next batches, which are valid until the next call; none at the end. Rejects with a ReadFault
   * if the segment is damaged, and with a DiskError.
   */
  async next(): Promise<readonly StoredBatchView[]> {
    this.release();
    const from = this.#position;
    this.#piece = await this.#next();
    this.#pieceBytes = this.#position - from;
    return this.#piece;
  }

  /** Returns the memory of the decompressed batches to the broker's decompression budget. */
  release(): void {
    this.#opened?.hold.end();
    this.#ahead?.hold.end();
    this.#opened = this.#ahead = undefined;
  }

  /**
   * Decompresses one of the batches that `next()` has returned; `at` is its index. The result is
   * valid until the next call. Also starts decompressing the following batch in the background.
   */
  open(at: number): DecompressedBatch | Promise<DecompressedBatch> {
    const batch = defined(this.#piece[at], 'a batch of the piece');
    const ahead = this.#ahead?.at === at ? this.#ahead : undefined;
    if (ahead !== undefined) this.#ahead = undefined;
    this.release();
    if (batch.header.compression === 'none') return { ...batch, decompressed: undefined };
    this.#opened = ahead ?? this.#decompress(at, batch);
    return this.#opened.batch.then((opened) => {
      // Decompress the next batch only after this one is done. Started earlier, it could take the
      // memory that this batch is waiting for.
      const next = this.#piece[at + 1];
      if (next !== undefined && next.header.compression !== 'none') {
        if (this.#options.isOpened(next.header)) this.#ahead = this.#decompress(at + 1, next);
      }
      return opened;
    });
  }

  #decompress(at: number, { bytes, header }: StoredBatchView): Opening {
    const hold = new DecompressionReservation();
    const section = recordsSection(bytes, 0, header);
    const batch = this.#options.codecs
      .decompress(header.compression, section, DECOMPRESSED_BYTES_MAX, { hold })
      .then((decompressed) => ({ bytes, header, decompressed }));
    // Avoid an unhandled rejection: a batch that is decompressed in advance may never be awaited.
    batch.catch(() => undefined);
    return { at, batch, hold };
  }

  async #next(): Promise<readonly StoredBatchView[]> {
    if (this.#position >= this.#end) {
      if (this.#expected !== this.#segment.nextOffset)
        this.#throwReadFault(`it ends at ${this.#expected}`);
      return [];
    }
    const reading = this.#reading ?? this.#read();
    this.#reading = undefined;
    const { length } = reading;
    const bytes = await reading.bytes;
    if (bytes.length < length)
      this.#throwReadFault(`only ${bytes.length} of ${length} bytes could be read`);
    const found = this.#split(bytes);
    if (found.length > 0) {
      this.#atLeast = BATCH_OVERHEAD;
      if (this.#position < this.#end) this.#reading = this.#read();
      return found;
    }
    this.#atLeast = length < BATCH_OVERHEAD ? Infinity : batchSizeAt(bytes);
    if (this.#atLeast > this.#end - this.#position)
      this.#throwReadFault('unexpected end of the segment');
    return this.#next();
  }

  /** Starts reading the next part of the segment's file in the background. */
  #read(): { readonly length: number; readonly bytes: Promise<Uint8Array> } {
    const length = Math.min(Math.max(PIECE_BYTES, this.#atLeast), this.#end - this.#position);
    const [free, last] = this.#memory;
    const next = free.length < length ? new Uint8Array(length) : free;
    this.#memory = [last, next];
    const bytes = this.#file.read(this.#position, length, next.subarray(0, length));
    // A read-ahead may never be awaited; then its error does not matter.
    bytes.catch(() => undefined);
    return { length, bytes };
  }

  #split(bytes: Uint8Array): StoredBatchView[] {
    const found: StoredBatchView[] = [];
    const from = this.#position;
    for (let at = 0; bytes.length - at >= BATCH_OVERHEAD; at = this.#position - from) {
      const header = this.#headerAt(bytes, at);
      const { sizeInBytes, baseOffset, nextOffset } = header;
      if (sizeInBytes > bytes.length - at) break;
      const { gaps } = this.#segment;
      if (!gaps.allow(this.#expected, baseOffset, nextOffset)) {
        this.#throwReadFault(`found offset ${baseOffset}, expected ${this.#expected}`);
      }
      const problem = validateStoredBatch(bytes, at, sizeInBytes, this.#options);
      if (problem !== undefined) this.#throwReadFault(problem);
      found.push({ bytes: bytes.subarray(at, at + sizeInBytes), header });
      this.#expected = nextOffset;
      this.#position += sizeInBytes;
    }
    return found;
  }

  #headerAt(bytes: Uint8Array, at: number): BatchHeader {
    try {
      return readBatchHeader(bytes, at);
    } catch (error) {
      if (error instanceof BatchError) this.#throwReadFault(error.message);
      throw error;
    }
  }

  #throwReadFault(what: string): never {
    const { baseOffset } = this.#segment;
    throw new SegmentReadFault(`segment ${baseOffset} at byte ${this.#position}: ${what}`, false);
  }
}
