/**
 * The file that compaction writes to replace one or more segments, with its indexes. Batches can be
 * compressed off the event loop while the next ones are prepared; they are written in order.
 */
import { isMutated } from '@relevo/base/mutations';
import type { Offset } from '@relevo/base/ids';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { readBatchHeader } from '@relevo/record/batch-header';
import { overwrite } from '../files/checkpoint-file.ts';
import { SegmentIndexes } from './segment-indexes.ts';

/** Small batches are written together. */
const BUFFER_BYTES = 2 ** 18;
/**
 * Synced this often. A file system like ext4 writes this file too when another log is synced, so
 * appends would have to wait.
 */
const SYNC_BYTES = 2 ** 20;

/** Positions in a segment are stored as 31-bit numbers. */
export const SIZE_MAX: number = 2 ** 31 - 1;

export interface CompactedFileOptions {
  readonly disk: Disk;
  readonly path: string;
  readonly baseOffset: Offset;
  readonly indexIntervalBytes: number;
  /** The size of the segments that it replaces. */
  readonly replacedBytes: number;
}

interface Waiting {
  readonly original: Uint8Array;
  readonly result: Promise<Uint8Array> | undefined;
}

export class CompactedFile {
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
  /** Set by `backdate`. */
  writtenMs: number | undefined;
  /** How much larger batches may become: new timestamps may need more bytes. */
  #room: number;
  /** Batches behind one that is being compressed. */
  #waiting: Waiting[] = [];

  constructor(options: CompactedFileOptions) {
    const { disk, path, baseOffset, indexIntervalBytes } = options;
    this.#room = SIZE_MAX - options.replacedBytes;
    this.path = path;
    this.#disk = disk;
    this.indexes = new SegmentIndexes(baseOffset, indexIntervalBytes);
    this.#file = overwrite(disk, path, new Uint8Array(0));
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }
  /** The latest timestamp of the first batch. */
  get firstTimestamp(): number | undefined {
    return this.#firstTimestamp;
  }

  /** Appends a whole batch, which must not change until `settle` resolves. Throws a DiskError. */
  add(batch: Uint8Array): void {
    if (this.#waiting.length === 0) this.#append(batch);
    else this.#waiting.push({ original: batch, result: undefined });
  }

  /** Like `add`, for a batch that was changed, and may still be being compressed. */
  async addChanged(original: Uint8Array, result: Uint8Array | Promise<Uint8Array>): Promise<void> {
    // Only one is compressed at a time.
    if (this.#waiting.length > 0) await this.settle();
    if (result instanceof Promise) {
      this.#waiting.push({ original, result });
      // If the file is discarded first, nobody waits for the result.
      result.catch(() => undefined);
    } else this.#appendChanged(original, result);
  }

  /** Resolves when everything that was added is in the file. Rejects with a DiskError. */
  async settle(): Promise<void> {
    for (const { original, result } of this.#waiting) {
      if (result === undefined) this.#append(original);
      else this.#appendChanged(original, await result);
    }
    this.#waiting = [];
  }

  #appendChanged(original: Uint8Array, result: Uint8Array): void {
    const growth = result.length - original.length;
    // The original is as good, only larger than necessary.
    if (growth > this.#room) {
      this.#append(original);
      return;
    }
    this.#room -= growth;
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

  /** Call it after the last batch: records without timestamps must not become younger. */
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

  /** Starts a sync if much was written, and waits for the one before. */
  async syncSome(): Promise<void> {
    if (this.#unsyncedBytes < SYNC_BYTES) return;
    await this.#syncing;
    this.#syncing = this.#startSync();
    // The next call reports an error.
    this.#syncing.catch(() => undefined);
  }

  async #startSync(): Promise<void> {
    this.#flush();
    this.#unsyncedBytes = 0;
    if (!isMutated('compacted-file-unsynced')) await this.#file.datasync();
  }

  close(): void {
    this.#file.close();
  }

  /** Removes the file, unless it has been renamed. */
  discard(): void {
    this.#file.close();
    this.#disk.remove(this.path);
  }
}
