/**
 * One file of the journal, the write-ahead log that all partitions of a broker share. Entries are
 * buffered in memory, and each sync writes them in one background call. After a failed write or
 * sync, nothing more is appended.
 *
 * A synchronous write during a background write also repeats the background write's bytes.
 * Otherwise, killing the process could leave a hole in the file before the newer entries.
 */
import { assert } from '@relevo/base/assert';
import { concatBytes } from '@relevo/base/bytes';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, DiskFile } from '@relevo/base/ports';
import { parentDirectoryOf } from '../files/checkpoint-file.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { JournalEntryWriter } from './entries.ts';
import type { EncodedJournalLogKey, JournalEntry } from './entries.ts';

/** Buffered entries are written without waiting for a sync once they exceed this size. */
const BUFFER_BYTES = 2 ** 20;

export class JournalFile {
  readonly number: number;
  readonly path: string;
  readonly #disk: Disk;
  readonly #file: DiskFile;
  readonly #entries: JournalEntryWriter;
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => (this.#lastSync = this.#sync()));
  #writtenBytes = 0;
  /** The bytes that the running sync is writing to the file, starting at position `#writtenBytes`. */
  #inFlight: Uint8Array | undefined;
  #syncedBytes = 0;
  /** The running or most recent sync. It covers the first `#lastSyncBytes` bytes of the file. */
  #lastSync: Promise<void> = Promise.resolve();
  #lastSyncBytes = 0;
  #failure: DiskError | undefined;
  /**
   * How many bytes of the file can still become durable. After a failed write, these are the bytes
   * written before it. After a failed sync, they are only the bytes that were already synced.
   */
  #syncableBytes = Infinity;

  /** Creates the file. Throws a DiskError. */
  constructor(disk: Disk, path: string, number: number, crc32c: Crc32c) {
    this.number = number;
    this.path = path;
    this.#disk = disk;
    this.#entries = new JournalEntryWriter(crc32c);
    this.#file = disk.open(path, 'create');
    // A power cut may have brought back an old file of this name.
    if (this.#file.size() > 0) this.#file.truncate(0);
  }

  get sizeBytes(): number {
    return this.#writtenBytes + (this.#inFlight?.length ?? 0) + this.#entries.length;
  }
  get writtenBytes(): number {
    return this.#writtenBytes;
  }
  get failure(): DiskError | undefined {
    return this.#failure;
  }

  /** Adds an entry to the buffer, and writes the buffer if it is full. Throws a DiskError. */
  append(key: EncodedJournalLogKey, entry: JournalEntry): void {
    assert(this.#failure === undefined, 'a failed journal file gets no entries');
    this.#entries.add(key, entry);
    if (this.#entries.length > BUFFER_BYTES) this.write();
  }

  /** Writes the buffered journal entries to the file, without syncing. Throws a DiskError. */
  write(): void {
    const end = this.sizeBytes;
    this.#write();
    this.#check(end);
  }

  /**
   * Writes the buffered entries once nothing more will be appended to this file. Call it before
   * writing to the next journal file, or a killed process could leave a gap in the journal.
   */
  seal(): void {
    this.#write();
  }

  /** Resolves when the first `bytes` are durable. Rejects with a DiskError. */
  syncTo(bytes: number): Promise<void> {
    if (bytes <= this.#syncedBytes) return Promise.resolve();
    if (bytes <= this.#lastSyncBytes) return this.#lastSync;
    return this.#commit.request().then(() => this.#check(bytes));
  }

  /** Like `syncTo`, but blocking. */
  syncNowTo(bytes: number): void {
    this.#write();
    this.#check(bytes);
    try {
      this.#file.datasyncNow();
      if (this.#syncedBytes === 0) this.#disk.syncDirectoryNow(parentDirectoryOf(this.path));
    } catch (error) {
      this.#recordFailure(error, this.#syncedBytes);
      throw error;
    }
  }

  /** Closes the file once a running sync has ended. */
  async close(): Promise<void> {
    await this.#commit.idle();
    this.#file.close();
  }

  async #sync(): Promise<void> {
    // `writeDurably` writes and syncs in one call, but syncs only the bytes that it writes. So it
    // can be used only if everything written earlier is already synced.
    const isAllSynced = this.#syncedBytes > 0 && this.#syncedBytes === this.#writtenBytes;
    if (isAllSynced && this.#failure === undefined && this.#file.writeDurably)
      return this.#writeDurably();
    this.#write();
    const end = this.#writtenBytes;
    this.#lastSyncBytes = end;
    this.#check(end);
    try {
      await (this.#syncedBytes > 0
        ? this.#file.datasync()
        : Promise.all([
            this.#file.datasync(),
            this.#disk.syncDirectory(parentDirectoryOf(this.path)),
          ]));
    } catch (error) {
      this.#recordFailure(error, this.#syncedBytes);
    }
    this.#check(end);
    this.#syncedBytes = end;
  }

  async #writeDurably(): Promise<void> {
    const end = this.sizeBytes;
    this.#lastSyncBytes = end;
    // Copy the bytes, because entries that are appended during the write reuse the same buffer.
    this.#inFlight = new Uint8Array(this.#entries.take());
    try {
      await this.#file.writeDurably?.(this.#inFlight, this.#writtenBytes);
      this.#writtenBytes = Math.max(this.#writtenBytes, end);
    } catch (error) {
      this.#recordFailure(error, this.#syncedBytes);
    }
    this.#inFlight = undefined;
    this.#check(end);
    this.#syncedBytes = end;
  }

  #write(): void {
    const taken = this.#entries.take();
    const bytes = this.#inFlight === undefined ? taken : concatBytes([this.#inFlight, taken]);
    this.#inFlight = undefined;
    if (bytes.length === 0 || this.#failure !== undefined) return;
    try {
      this.#file.write(bytes, this.#writtenBytes);
      this.#writtenBytes += bytes.length;
    } catch (error) {
      this.#recordFailure(error, this.#writtenBytes);
    }
  }

  #recordFailure(error: unknown, syncableBytes: number): void {
    if (!(error instanceof DiskError)) throw error;
    this.#failure = error;
    this.#syncableBytes = syncableBytes;
  }

  #check(bytes: number): void {
    if (this.#failure !== undefined && bytes > this.#syncableBytes) throw this.#failure;
  }
}
