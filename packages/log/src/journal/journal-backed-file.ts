/**
 * The first segment of a journal-backed log, as a `DiskFile`. Its bytes are in memory, and the
 * journal of the data directory makes them durable. When the log gets its own file with the same
 * bytes, that one is used instead.
 */
import { isMutated } from '@relevo/base/mutations';
import type { DiskFile } from '@relevo/base/ports';
import type { JournalAccount } from './journal-account.ts';
import type { JournalFiles } from './journal-files.ts';

/**
 * If a log's first append is larger than this, the log gets its own files immediately instead of
 * starting in the journal.
 */
const FIRST_BYTES_MAX = 64 * 2 ** 10;
/** Above this size a journal-backed log gets its own files soon. */
export const JOURNAL_BACKED_LOG_BYTES: number = 16 * 2 ** 10;
/** The size that a journal-backed log may reach while it waits for its own files. */
const LOG_BYTES_MAX = 2 ** 20;
const NOTHING = new Uint8Array(0);

/** Limits the size of all journal-backed logs together. */
export class JournalBackedMemory {
  usedBytes = 0;
  readonly #bytesMax: number;
  readonly #files: JournalFiles;

  constructor(bytesMax: number, files: JournalFiles) {
    this.#files = files;
    this.#bytesMax = bytesMax;
  }

  /**
   * Whether a journal-backed log may grow by this many bytes. Without `file`: whether a new log may
   * begin with them.
   */
  acceptsNow(bytes: number, file: JournalBackedFile | undefined): boolean {
    if (!this.#files.hasRoom) return false;
    const used = this.usedBytes + bytes;
    if (file === undefined) return bytes <= FIRST_BYTES_MAX && used <= this.#bytesMax;
    return file.size() + bytes <= LOG_BYTES_MAX && used <= 2 * this.#bytesMax;
  }
}

export class JournalBackedFile implements DiskFile {
  readonly path: string;
  readonly #account: JournalAccount;
  readonly #memory: JournalBackedMemory;
  #bytes: Uint8Array = NOTHING;
  #size = 0;
  /** Counts truncations, to detect one while the file is copied. */
  #cuts = 0;
  #real: DiskFile | undefined;

  constructor(path: string, account: JournalAccount, memory: JournalBackedMemory) {
    this.path = path;
    this.#account = account;
    this.#memory = memory;
  }

  get hasOwnFile(): boolean {
    return this.#real !== undefined;
  }
  get cuts(): number {
    return this.#cuts;
  }

  /** A copy of the content. */
  content(from = 0): Uint8Array {
    return this.#bytes.slice(from, this.#size);
  }

  /** Switches to `real`, which durably has the same bytes. */
  moveTo(real: DiskFile): void {
    this.#real = real;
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
      const grown = new Uint8Array(this.#size === 0 ? end : Math.max(end, 2 * this.#bytes.length));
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
    else if (!isMutated('young-log-unsynced')) await this.#account.sync();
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
    // The size is already right if the caller is undoing a failed write, because such a write
    // leaves the content in memory unchanged.
    if (size === this.#size) return;
    this.#account.write(this.#bytes.subarray(0, size), NOTHING);
    this.#resize(size);
    this.#cuts++;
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
