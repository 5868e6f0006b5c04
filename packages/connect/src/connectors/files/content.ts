/** Reads and checksums the content of an open file. Gzip files are decompressed transparently. */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import { open } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { crc32, createGunzip } from 'node:zlib';
import { fileIdOf, modifiedMsOf } from './listing.ts';
import type { ListedFile } from './listing.ts';
import { GZIP_SUFFIX } from './names.ts';

export const FILE_FINGERPRINT_WINDOW_BYTES = 1024;
const BLOCK_BYTES = 256 * 1024;
const ZEROS = Buffer.alloc(BLOCK_BYTES);

export interface FingerprintedFileOffset {
  readonly offset: number;
  /** A hash of the last bytes before `offset`. It shows a truncation even if the file has grown again. */
  readonly fingerprint: string;
}

/** The CRC-32 of a range of bytes. */
export interface FileRangeChecksum {
  readonly from: number;
  readonly to: number;
  readonly value: number;
}

export interface SourceFileStat {
  readonly size: number;
  readonly allocatedBytes: number;
  readonly modifiedMs: number;
  /** A token that changes with every write to the file, even one that keeps the size and restores the mtime. */
  readonly version: string;
  readonly isDeleted: boolean;
}

/** Opens a listed file. Rejects with ENOENT if it is gone or replaced. `knownSize` avoids unpacking a gzip file. */
export async function openSourceFileReader(
  file: ListedFile,
  knownSize?: number,
): Promise<SourceFileReader> {
  const handle = await open(file.path);
  try {
    const stats = await handle.stat({ bigint: true });
    if (fileIdOf(stats) !== file.id || (file.bornMs && file.bornMs !== Number(stats.birthtimeMs)))
      throw Object.assign(new Error(`${file.path} was replaced`), { code: 'ENOENT' });
    if (!GZIP_SUFFIX.test(file.path)) return new SourceFileReader(handle);
    return await new GzipContent(handle).measured(knownSize);
  } catch (error) {
    await handle.close();
    throw error;
  }
}

export const fileFingerprintBeforeOffset = (bytes: Buffer, end: number): string =>
  createHash('sha256')
    .update(bytes.subarray(Math.max(0, end - FILE_FINGERPRINT_WINDOW_BYTES), end))
    .digest('base64')
    .slice(0, 16);

export class SourceFileReader {
  readonly isPacked: boolean = false;
  readonly #handle: FileHandle;

  constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  async state(): Promise<SourceFileStat> {
    const stats = await this.#handle.stat({ bigint: true });
    return {
      size: Number(stats.size),
      allocatedBytes: Number(stats.blocks) * 512,
      modifiedMs: modifiedMsOf(stats),
      version: `${stats.size} ${stats.mtimeNs} ${stats.ctimeNs}`,
      isDeleted: stats.nlink === 0n,
    };
  }

  async read(position: number, length: number): Promise<Buffer> {
    const buffer = Buffer.allocUnsafe(length);
    return buffer.subarray(0, (await this.#handle.read({ buffer, position })).bytesRead);
  }

  async markAt(offset: number): Promise<FingerprintedFileOffset> {
    const length = Math.min(offset, FILE_FINGERPRINT_WINDOW_BYTES);
    return {
      offset,
      fingerprint: fileFingerprintBeforeOffset(await this.read(offset - length, length), length),
    };
  }

  async end(): Promise<FingerprintedFileOffset> {
    return this.markAt((await this.state()).size);
  }

  async has({ offset, fingerprint }: FingerprintedFileOffset): Promise<boolean> {
    return (await this.markAt(offset)).fingerprint === fingerprint;
  }

  async extended(checksum: FileRangeChecksum, to: number): Promise<FileRangeChecksum> {
    let { value } = checksum;
    for (let at = checksum.to; at < to; at += BLOCK_BYTES)
      value = crc32(await this.read(at, Math.min(BLOCK_BYTES, to - at)), value);
    return { from: checksum.from, to, value };
  }

  /** Counts the zeros at the file's start. After a truncation, a writer without O_APPEND leaves such a hole. */
  async leadingZeros({ size, allocatedBytes }: SourceFileStat): Promise<number> {
    if (!isZero(await this.read(0, 1))) return 0;
    // Avoid reading all the zeros. They take no disk space, so the data should be in the last
    // `allocatedBytes` of the file. A compressing file system allocates less than the data's size,
    // so double that estimate until it reaches back into the zeros.
    let dataBytes = isZero(await this.read(0, BLOCK_BYTES)) ? allocatedBytes + BLOCK_BYTES : size;
    while (dataBytes < size && !isZero(await this.read(size - dataBytes, BLOCK_BYTES)))
      dataBytes *= 2;
    for (let at = Math.max(0, size - dataBytes); at < size; at += BLOCK_BYTES) {
      const bytes = await this.read(at, Math.min(BLOCK_BYTES, size - at));
      if (!isZero(bytes)) return at + bytes.findIndex(Boolean);
    }
    return size;
  }

  /** Frees any buffers that are kept between reads. The file stays open. */
  release(): void {}

  close(): Promise<void> {
    this.release();
    return this.#handle.close();
  }
}

const isZero = (bytes: Buffer): boolean => bytes.equals(ZEROS.subarray(0, bytes.length));

/** The decompressed content of a gzip file. Reading backwards restarts the decompression. */
class GzipContent extends SourceFileReader {
  override readonly isPacked = true;
  readonly #marks = new Map<number, FingerprintedFileOffset>();
  #size = 0;
  #stream: { blocks: AsyncIterator<Buffer>; offset: number; kept: Buffer } | undefined;

  /** Finds the decompressed size, unless it is given. Rejects if the gzip file is incomplete. */
  async measured(knownSize: number | undefined): Promise<this> {
    this.#size = knownSize ?? 0;
    if (knownSize !== undefined) return this;
    if ((await super.state()).size === 0) throw new Error('unexpected end of file');
    let last: Buffer = Buffer.alloc(0);
    for await (const block of this.#unpacked()) {
      this.#size += block.length;
      last = Buffer.concat(
        [last, block].map((bytes) => bytes.subarray(-FILE_FINGERPRINT_WINDOW_BYTES)),
      );
    }
    const offset = this.#size;
    this.#marks.set(offset, {
      offset,
      fingerprint: fileFingerprintBeforeOffset(last, last.length),
    });
    return this;
  }

  override async state(): Promise<SourceFileStat> {
    return { ...(await super.state()), size: this.#size, allocatedBytes: this.#size };
  }

  override async read(position: number, length: number): Promise<Buffer> {
    if (position < (this.#stream?.offset ?? 0)) this.release();
    const stream = (this.#stream ??= {
      blocks: this.#unpacked()[Symbol.asyncIterator](),
      offset: 0,
      kept: Buffer.alloc(0),
    });
    for (;;) {
      const passed = Math.min(position - stream.offset, stream.kept.length);
      stream.offset += passed;
      stream.kept = stream.kept.subarray(passed);
      const next = stream.kept.length < length ? await stream.blocks.next() : undefined;
      if (next === undefined || next.done) return stream.kept.subarray(0, length);
      stream.kept = Buffer.concat([stream.kept, next.value]);
    }
  }

  override async markAt(offset: number): Promise<FingerprintedFileOffset> {
    const mark = this.#marks.get(offset) ?? (await super.markAt(offset));
    this.#marks.set(offset, mark);
    return mark;
  }

  override release(): void {
    void this.#stream?.blocks.return?.();
    this.#stream = undefined;
  }

  async *#unpacked(): AsyncIterable<Buffer> {
    const gunzip = createGunzip({ chunkSize: BLOCK_BYTES });
    yield* Readable.from(this.#packed(), { objectMode: false })
      .on('error', (error) => gunzip.destroy(error))
      .pipe(gunzip);
  }

  async *#packed(): AsyncIterable<Buffer> {
    for (let at = 0, bytes; (bytes = await super.read(at, BLOCK_BYTES)).length > 0;) {
      at += bytes.length;
      yield bytes;
    }
  }
}
