/**
 * The file of an active segment whose last bytes, its *tail*, are still in memory. Appends that are
 * made durable by the shared journal (a write-ahead file) collect in the tail, because a write
 * costs about the same for 200 bytes as for 20 KiB. Reads include the tail. A write or sync first
 * flushes the tail; if that fails, the tail stays in memory.
 */
import { assert } from '@relevo/base/assert';
import type { DiskFile } from '@relevo/base/ports';
import { writeFileOffEventLoop } from '../files/checkpoint-file.ts';
import type {
  ExpiringAppendBuffer,
  AppendBufferMemoryManager,
} from './append-buffer-memory-manager.ts';

const TAIL_BYTES_MAX = 256 * 2 ** 10;
const NOTHING = new Uint8Array(0);

/** The log whose appends a `WriteBufferedFile` buffers in memory. */
export interface WriteBufferOwningLog {
  readonly tails: AppendBufferMemoryManager;
  /** Tells the log to write its buffered appends to the file now. The log must handle any write error itself. */
  expired(): void;
  /** Called if the file is closed with buffered records that could not be written. */
  leftOver(position: number, records: Uint8Array): void;
}

export class WriteBufferedFile implements DiskFile, ExpiringAppendBuffer {
  readonly path: string;
  ageSteps = 0;
  readonly #file: DiskFile;
  readonly #owner: WriteBufferOwningLog;
  #buffer: Uint8Array = NOTHING;
  /**
   * The file position of the buffered appends, which are the first `#length` bytes of `#buffer`.
   */
  #from = 0;
  #length = 0;

  constructor(file: DiskFile, owner: WriteBufferOwningLog) {
    this.path = file.path;
    this.#file = file;
    this.#owner = owner;
  }

  get hasBufferedAppends(): boolean {
    return this.#length > 0;
  }

  /** Buffers an append in memory. If the buffer cannot grow enough, writes to the file instead. */
  bufferAppend(bytes: Uint8Array, position: number): void {
    if (!this.#makeRoom(this.#length + bytes.length)) this.writeBuffered();
    if (!this.#makeRoom(bytes.length)) return this.#file.write(bytes, position);
    if (this.#length === 0) this.#from = position;
    assert(position === this.#from + this.#length, 'a tail has no gaps');
    this.#buffer.set(bytes, this.#length);
    this.#setLength(this.#length + bytes.length);
    this.#file.willAppend?.(bytes);
  }

  writeBuffered(): void {
    if (this.#length === 0) return;
    const tail = this.#buffer.subarray(0, this.#length);
    this.#file.write(tail, this.#from);
    this.#setLength(0);
    this.ageSteps = 0;
  }

  /** Writes the buffered appends asynchronously and frees the buffer. Do not append or truncate until it resolves. */
  async writeBufferedOffLoop(): Promise<void> {
    const length = this.#length;
    if (length === 0) return;
    await writeFileOffEventLoop(this.#file, this.#buffer.subarray(0, length), this.#from);
    assert(
      this.#length === length || !this.hasBufferedAppends,
      'a tail does not change while it is written',
    );
    this.#free();
  }

  expire(): void {
    if (this.hasBufferedAppends) this.#owner.expired();
    if (!this.hasBufferedAppends) this.#free();
  }

  size(): number {
    return this.hasBufferedAppends ? this.#from + this.#length : this.#file.size();
  }

  setModifiedMs(wallMs: number): void {
    this.#file.setModifiedMs?.(wallMs);
  }

  write(bytes: Uint8Array, position: number): void {
    this.writeBuffered();
    this.#file.write(bytes, position);
  }

  readSync(into: Uint8Array, position: number): number {
    const stored = this.#storedOf(position, into.length);
    if (stored === into.length) return this.#file.readSync(into, position);
    const read = stored === 0 ? 0 : this.#file.readSync(into.subarray(0, stored), position);
    return read < stored
      ? read
      : stored + this.#copyBuffered(into.subarray(stored), position + stored);
  }

  read(position: number, length: number, into?: Uint8Array): Promise<Uint8Array> {
    const stored = this.#storedOf(position, length);
    if (stored === length) return this.#file.read(position, length, into);
    const bytes = into ?? new Uint8Array(length);
    // Copy the buffered appends before reading the file, because their buffer may be reused during
    // the read.
    const end = stored + this.#copyBuffered(bytes.subarray(stored), position + stored);
    if (stored === 0) return Promise.resolve(bytes.subarray(0, end));
    return this.#file.read(position, stored, bytes.subarray(0, stored)).then((read) => {
      if (read.buffer !== bytes.buffer) bytes.set(read);
      return bytes.subarray(0, read.length < stored ? read.length : end);
    });
  }

  async datasync(): Promise<void> {
    this.writeBuffered();
    await this.#file.datasync();
  }

  datasyncNow(): void {
    this.writeBuffered();
    this.#file.datasyncNow();
  }

  /** Truncates the file and the buffered appends. It writes nothing, so it works on a full disk. */
  truncate(size: number): void {
    const stored = this.#storedOf(0, size);
    this.#file.truncate(stored);
    this.#setLength(size - stored);
  }

  close(): void {
    this.expire();
    if (this.hasBufferedAppends)
      this.#owner.leftOver(this.#from, this.#buffer.slice(0, this.#length));
    this.#free();
    this.#file.close();
  }

  /** How many bytes of this range must be read from the file, because they precede the append buffer. */
  #storedOf(position: number, length: number): number {
    return this.hasBufferedAppends ? Math.max(0, Math.min(length, this.#from - position)) : length;
  }

  #copyBuffered(into: Uint8Array, position: number): number {
    const start = position - this.#from;
    const found = this.#buffer.subarray(start, Math.min(this.#length, start + into.length));
    into.set(found);
    return found.length;
  }

  #makeRoom(length: number): boolean {
    if (length <= this.#buffer.length) return true;
    const size = 2 ** Math.ceil(Math.log2(length));
    if (size > TAIL_BYTES_MAX || !this.#owner.tails.reserve(this, size)) return false;
    const grown = new Uint8Array(size);
    grown.set(this.#buffer);
    this.#buffer = grown;
    return true;
  }

  #setLength(length: number): void {
    this.#owner.tails.unwrittenBytes += length - this.#length;
    this.#length = length;
  }

  #free(): void {
    this.#setLength(0);
    this.#buffer = NOTHING;
    this.ageSteps = 0;
    this.#owner.tails.free(this);
  }
}
