/**
 * An in-memory `DiskFile` for the first segment of a new log that has no files of its own yet (a
 * journal-backed log). The write-ahead journal that all logs share makes its bytes durable. Once
 * the log has a real segment file with the same bytes, calls go to that file.
 */
import type { DiskFile } from '@relevo/base/ports';
import type { PerLogJournalEntryTracker } from './per-log-journal-entry-tracker.ts';
import type { JournalFiles } from './journal-files.ts';

/**
 * If a log's first append is larger than this, the log gets its own files immediately instead of
 * starting in the journal.
 */
const FIRST_BYTES_MAX = 64 * 2 ** 10;
/**
 * A new log starts in memory and in the shared journal. Once it exceeds this size, it soon gets
 * files of its own.
 */
export const JOURNAL_BACKED_LOG_THRESHOLD_BYTES: number = 16 * 2 ** 10;
/**
 * Size limit of a new log that is still only in memory and in the shared journal, while it waits
 * for its own files to be created.
 */
const LOG_BYTES_MAX = 2 ** 20;
/** The growth factor of a new log's in-memory buffer. It is low, because most new logs stay small. */
const GROWTH = 1.25;
const NOTHING = new Uint8Array(0);

/**
 * Limits the total memory of journal-backed logs: new logs that have no files of their own yet, and
 * keep their records in memory and in the shared journal.
 */
export class JournalBackedMemory {
  usedBytes = 0;
  readonly #bytesMax: number;
  readonly #files: JournalFiles;

  constructor(bytesMax: number, files: JournalFiles) {
    this.#files = files;
    this.#bytesMax = bytesMax;
  }

  /**
   * Whether a journal-backed log (a new log held in memory and in the shared journal, without files
   * of its own) may grow by `bytes`. If `file` is undefined, whether such a log may be created with
   * that many bytes.
   */
  acceptsNow(bytes: number, file: JournalBackedInMemoryFile | undefined): boolean {
    if (!this.hasRoomFor(bytes)) return false;
    if (file !== undefined) return file.size() + bytes <= LOG_BYTES_MAX;
    return bytes <= FIRST_BYTES_MAX && this.usedBytes + bytes <= this.#bytesMax;
  }

  /** Whether new logs, which are held in memory and in the journal until they get files, may grow by `bytes`. */
  hasRoomFor(bytes: number): boolean {
    return this.#files.hasRoom && this.usedBytes + bytes <= 2 * this.#bytesMax;
  }
}

export class JournalBackedInMemoryFile implements DiskFile {
  readonly path: string;
  readonly #account: PerLogJournalEntryTracker;
  readonly #memory: JournalBackedMemory;
  #bytes: Uint8Array;
  #size = 0;
  /** Counts truncations, to detect one while the file is copied. */
  #truncations = 0;
  #real: DiskFile | undefined;

  /** Creates an in-memory segment file. Its initial `content` must already be in the journal, and is not copied. */
  constructor(
    path: string,
    account: PerLogJournalEntryTracker,
    memory: JournalBackedMemory,
    content: Uint8Array = NOTHING,
  ) {
    this.path = path;
    this.#account = account;
    this.#memory = memory;
    this.#bytes = content;
    this.#resize(content.length);
  }

  get hasOwnFile(): boolean {
    return this.#real !== undefined;
  }
  get truncations(): number {
    return this.#truncations;
  }

  /** A copy of the content. */
  content(from = 0): Uint8Array {
    return this.#bytes.slice(from, this.#size);
  }

  /**
   * Frees the bytes held in memory, and uses the disk file `real` from now on. That file must
   * already have the same bytes, synced.
   */
  moveTo(real: DiskFile): void {
    this.#real = real;
    this.#account.watch();
    this.#bytes = NOTHING;
    this.#resize(0);
  }

  size(): number {
    return this.#real === undefined ? this.#size : this.#real.size();
  }

  write(bytes: Uint8Array, position: number): void {
    if (this.#real !== undefined) {
      this.#real.write(bytes, position);
      return;
    }
    this.#account.write(this.#bytes.subarray(0, position), bytes);
    const end = position + bytes.length;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(end, Math.ceil(GROWTH * this.#bytes.length)));
      grown.set(this.#bytes.subarray(0, this.#size));
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, position);
    this.#resize(end);
  }

  willAppend(bytes: Uint8Array): void {
    this.#real?.willAppend?.(bytes);
  }

  readSync(into: Uint8Array, position: number): number {
    if (this.#real !== undefined) return this.#real.readSync(into, position);
    const found = this.#bytes.subarray(position, Math.min(this.#size, position + into.length));
    into.set(found);
    return found.length;
  }

  read(position: number, length: number, into?: Uint8Array): Promise<Uint8Array> {
    if (this.#real !== undefined) return this.#real.read(position, length, into);
    return Promise.resolve(
      this.#bytes.slice(position, Math.max(position, Math.min(this.#size, position + length))),
    );
  }

  async datasync(): Promise<void> {
    if (this.#real !== undefined) await this.#real.datasync();
    else await this.#account.sync();
  }

  datasyncNow(): void {
    if (this.#real === undefined) this.#account.syncNow();
    else this.#real.datasyncNow();
  }

  truncate(size: number): void {
    if (this.#real !== undefined) {
      this.#real.truncate(size);
      return;
    }
    // There is nothing to remove. This happens when the caller rolls back a failed write.
    if (size === this.#size) return;
    this.#account.write(this.#bytes.subarray(0, size), NOTHING);
    this.#resize(size);
    this.#truncations++;
  }

  close(): void {
    this.#resize(0);
    this.#real?.close();
  }

  #resize(size: number): void {
    this.#memory.usedBytes += size - this.#size;
    this.#size = size;
  }
}
