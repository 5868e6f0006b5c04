/** Reads one open file from its position on, whatever its name becomes. */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import type { ClientLogger } from '@relevo/client';
import type { SourceRecord } from '../../connector.ts';
import { Chunk, encodingOf } from './chunk.ts';
import { Entries } from './entries.ts';
import type { Flush, ParserState } from './entries.ts';
import type { Settings } from './settings.ts';

const CHUNK_BYTES = 120 * 1024;
const FINGERPRINT_BYTES = 1024;

export interface Position {
  /** Before any rotation. */
  readonly path: string;
  /** `path` without symbolic links. Its rotated files are beside it. */
  readonly realPath: string;
  /** Files with the same `path` are read in this order. */
  readonly sequence: number;
  readonly inode: string;
  readonly bornMs: number;
  readonly createdMs: number;
  readonly missingSinceMs?: number | undefined;
  /** Undefined: at the start. */
  readonly cursor?: Cursor | undefined;
}

interface Cursor extends Readonly<ParserState> {
  readonly offset: number;
  /** A hash of the last bytes before `offset`. It shows a truncation even if the file has grown again. */
  readonly fingerprint: string;
  readonly encoding: string;
}

export class Tail {
  position: Position;
  /** As of the last `read`. */
  unreadBytes = 0;
  /** No character is left to read. */
  isDrained = false;
  /** Deleted, and nobody seems to write to it. */
  isAbandoned = false;
  /** When it was last listed, or gave records. */
  aliveAtMs: number = Date.now();
  readonly id: string;
  readonly handle: FileHandle;
  readonly #settings: Settings;
  readonly #logger: ClientLogger;
  /** Since when it is rotated, and always has the start of an entry left. */
  #heldSinceMs: number | undefined;
  /** `fruitless`: with it, this version of the file has given nothing more. */
  #seen: { version: string; sinceMs: number; fruitless?: Flush } | undefined;

  constructor(
    id: string,
    handle: FileHandle,
    position: Position,
    settings: Settings,
    logger: ClientLogger,
  ) {
    this.id = id;
    this.handle = handle;
    this.position = position;
    this.#settings = settings;
    this.#logger = logger;
  }

  /** Whether newer files of its name must wait. A writer that stays with this one does not hold them up for ever. */
  get comesFirst(): boolean {
    const writtenOnMs = (this.#seen?.sinceMs ?? 0) - (this.#heldSinceMs ?? Infinity);
    return !this.isDrained && writtenOnMs < this.#settings.flushAfter;
  }

  /** The next records, if the position has moved. `isRotated`: a newer file has its name. */
  async read(isRotated: boolean): Promise<SourceRecord[] | undefined> {
    const { follow, flushAfter, lineEndTimeout, maxEntrySize } = this.#settings;
    const { size, mtimeMs, nlink } = await this.handle.stat();
    const version = `${size} ${mtimeMs}`;
    if (this.#seen?.version !== version)
      // The file's clock may differ from ours, so it counts only for what we have not watched.
      this.#seen = { version, sinceMs: Math.min(Date.now(), this.#seen ? Infinity : mtimeMs) };
    const quietMs = follow ? Date.now() - this.#seen.sinceMs : Infinity;
    const hasLineEnded = quietMs >= (isRotated || nlink === 0 ? flushAfter : lineEndTimeout);
    const flush = hasLineEnded ? 'line' : quietMs >= flushAfter ? 'entry' : 'nothing';
    this.isAbandoned = nlink === 0 && hasLineEnded;
    if (this.#seen.fruitless === flush) return undefined;
    const records =
      (await this.#readChunk(Math.min(CHUNK_BYTES, maxEntrySize), size, flush)) ??
      (await this.#readChunk(maxEntrySize, size, flush));
    if (records === undefined) this.#seen.fruitless = flush;
    else this.aliveAtMs = Date.now();
    if (this.isDrained) this.#heldSinceMs = undefined;
    else if (records === undefined && isRotated) this.#heldSinceMs ??= Date.now();
    this.unreadBytes = Math.max(0, size - (this.position.cursor?.offset ?? 0));
    return records;
  }

  async #readChunk(
    bytesMax: number,
    size: number,
    flush: Flush,
  ): Promise<SourceRecord[] | undefined> {
    const settings = this.#settings;
    const { path, cursor } = this.position;
    const offset = cursor?.offset ?? 0;
    const found = await readAfter(
      this.handle,
      cursor,
      Math.max(0, Math.min(bytesMax, size - offset)),
    );
    if (found === undefined) {
      this.#logger.warn(
        'a file was truncated or overwritten, and is read from its start; what was not read before is lost',
        { path, offset },
      );
      this.position = { ...this.position, cursor: undefined };
      this.isDrained = false;
      return [];
    }
    const { bytes, start } = found;
    const { encoding, markBytes } = cursor
      ? { ...cursor, markBytes: 0 }
      : encodingOf(bytes, settings.encoding);
    const state = { lines: 0, ...cursor };
    const isLast = offset + bytes.length - start >= size;
    const chunk = new Chunk(bytes.subarray(start + markBytes), encoding);
    const key = Buffer.from(`${settings.host}:${path}`);
    const entries = new Entries(chunk, state, settings, key, isLast ? flush : 'nothing');
    if (entries.at === 0 && !isLast && bytes.length - start === settings.maxEntrySize)
      entries.refuseAll();
    this.isDrained = isLast && entries.at === chunk.units.length;
    if (entries.at === 0) return undefined;
    if (entries.hasSplitLine)
      this.#logger.warn(
        'a line went on after a pause, and became two records; raise "lineEndTimeout" or "flushAfter"',
        { path, offset },
      );
    const used = markBytes + entries.at * chunk.unitBytes;
    const fingerprint = fingerprintOf(bytes, start + used);
    this.position = {
      ...this.position,
      cursor: { ...state, offset: offset + used, fingerprint, encoding },
    };
    return entries.records;
  }
}

/** The bytes after the cursor begin at `start`. Undefined: those before it are not the ones that were read. */
export async function readAfter(
  handle: FileHandle,
  cursor: Cursor | undefined,
  length: number,
): Promise<{ bytes: Buffer; start: number } | undefined> {
  const offset = cursor?.offset ?? 0;
  const start = Math.min(offset, FINGERPRINT_BYTES);
  const { buffer, bytesRead } = await handle.read({
    buffer: Buffer.allocUnsafe(start + length),
    position: offset - start,
  });
  const bytes = buffer.subarray(0, bytesRead);
  return cursor && cursor.fingerprint !== fingerprintOf(bytes, start)
    ? undefined
    : { bytes, start };
}

const fingerprintOf = (bytes: Buffer, end: number): string =>
  createHash('sha256')
    .update(bytes.subarray(Math.max(0, end - FINGERPRINT_BYTES), end))
    .digest('base64')
    .slice(0, 16);
