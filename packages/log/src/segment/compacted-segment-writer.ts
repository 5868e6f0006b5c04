/**
 * The file that compaction writes to replace one or more segments, with its indexes. Batches can be
 * compressed off the event loop while the next ones are prepared; they are written in order.
 */
import type { Offset } from '@relevo/base/ids';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { readBatchHeader } from '@relevo/record/batch-header';
import { overwriteFileAndKeepOpen } from '../files/checkpoint-file.ts';
import { SegmentIndexes } from './segment-indexes.ts';

/** Size of the write buffer, which collects small batches into one write. */
const BUFFER_BYTES = 2 ** 18;
/**
 * The compacted file is synced whenever this many bytes were added. On ext4, an fsync of any log
 * can also flush this file, so a large amount of unsynced data here would delay producers.
 */
const SYNC_BYTES = 2 ** 20;

/** The largest possible segment, in bytes. Positions in a segment are stored as 31-bit numbers. */
export const SEGMENT_BYTES_MAX: number = 2 ** 31 - 1;

export interface CompactedSegmentWriterOptions {
  readonly disk: Disk;
  readonly path: string;
  readonly baseOffset: Offset;
  readonly indexIntervalBytes: number;
  readonly replacedBytes: number;
}

interface Waiting {
  readonly original: Uint8Array;
  readonly result: Promise<Uint8Array> | undefined;
}

export class CompactedSegmentWriter {
  readonly path: string;
  readonly indexes: SegmentIndexes;
  readonly #disk: Disk;
  readonly #file: DiskFile;
  readonly #buffer: Uint8Array = new Uint8Array(BUFFER_BYTES);
  #buffered = 0;
  #sizeBytes = 0;
  #unsyncedBytes = 0;
  #syncing: Promise<void> = Promise.resolve();
  #firstTimestamp: number | undefined;
  /** The modification time that `backdate` has given the file, if it was called. */
  writtenMs: number | undefined;
  /**
   * By how many bytes the rewritten batches may still grow before the file could exceed `SEGMENT_BYTES_MAX`.
   * A batch can grow because its new timestamp deltas may need more bytes.
   */
  #growthAllowance: number;
  /** The batch that is being compressed, and the later ones that must be written after it. */
  #waiting: Waiting[] = [];

  constructor(options: CompactedSegmentWriterOptions) {
    const { disk, path, baseOffset, indexIntervalBytes } = options;
    this.#growthAllowance = SEGMENT_BYTES_MAX - options.replacedBytes;
    this.path = path;
    this.#disk = disk;
    this.indexes = new SegmentIndexes(baseOffset, indexIntervalBytes);
    this.#file = overwriteFileAndKeepOpen(disk, path, new Uint8Array(0));
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }
  /** The maximum record timestamp in the file's first batch. */
  get firstTimestamp(): number | undefined {
    return this.#firstTimestamp;
  }

  /** Appends a whole batch, which must not change until `drain` resolves. Throws a DiskError. */
  add(batch: Uint8Array): void {
    if (this.#waiting.length === 0) this.#append(batch);
    else this.#waiting.push({ original: batch, result: undefined });
  }

  /** Appends `result`, the compacted form of `original`. Pass a promise if the result is still being compressed. */
  async addChanged(original: Uint8Array, result: Uint8Array | Promise<Uint8Array>): Promise<void> {
    // First write the previous batch, which may still be being compressed.
    if (this.#waiting.length > 0) await this.drain();
    if (result instanceof Promise) {
      this.#waiting.push({ original, result });
      // Avoid an unhandled rejection: if compaction is aborted, this promise is never awaited.
      result.catch(() => undefined);
    } else this.#appendChanged(original, result);
  }

  /** Resolves when everything that was added is in the file. Rejects with a DiskError. */
  async drain(): Promise<void> {
    for (const { original, result } of this.#waiting) {
      if (result === undefined) this.#append(original);
      else this.#appendChanged(original, await result);
    }
    this.#waiting = [];
  }

  #appendChanged(original: Uint8Array, result: Uint8Array): void {
    const growth = result.length - original.length;
    // Compaction can enlarge a batch, by changing its timestamp deltas. If the segment could then
    // exceed its maximum size, keep the uncompacted batch.
    if (growth > this.#growthAllowance) {
      this.#append(original);
      return;
    }
    this.#growthAllowance -= growth;
    this.#append(result);
  }

  #append(batch: Uint8Array): void {
    const header = readBatchHeader(batch);
    this.indexes.note(header, this.#sizeBytes);
    this.#firstTimestamp ??= header.maxTimestamp;
    if (this.#buffered + batch.length > BUFFER_BYTES) this.#flush();
    if (batch.length > BUFFER_BYTES) this.#file.write(batch, this.#sizeBytes);
    else {
      this.#buffer.set(batch, this.#buffered);
      this.#buffered += batch.length;
    }
    this.#sizeBytes += batch.length;
    this.#unsyncedBytes += batch.length;
  }

  #flush(): void {
    const bytes = this.#buffer.subarray(0, this.#buffered);
    if (bytes.length > 0) this.#file.write(bytes, this.#sizeBytes - this.#buffered);
    this.#buffered = 0;
  }

  /**
   * Sets the file's modification time, so that records without timestamps do not look newer to
   * retention. Call it after the last batch.
   */
  backdate(writtenMs: number): void {
    this.#flush();
    this.writtenMs = writtenMs;
    this.#file.setModifiedMs?.(writtenMs);
  }

  /** Makes everything durable. Rejects with a DiskError. */
  async sync(): Promise<void> {
    await this.#syncing;
    await this.#startSync();
  }

  /**
   * Once `SYNC_BYTES` are unsynced, waits for the previous sync and starts another in the
   * background.
   */
  async syncSome(): Promise<void> {
    if (this.#unsyncedBytes < SYNC_BYTES) return;
    await this.#syncing;
    this.#syncing = this.#startSync();
    // If this sync fails, the next `sync` or `syncSome` that awaits it reports the error.
    this.#syncing.catch(() => undefined);
  }

  async #startSync(): Promise<void> {
    this.#flush();
    this.#unsyncedBytes = 0;
    await this.#file.datasync();
  }

  close(): void {
    this.#file.close();
  }

  /** Closes and deletes the temporary file. If it was already renamed to become a segment, that segment stays. */
  discard(): void {
    this.#file.close();
    this.#disk.remove(this.path);
  }
}
