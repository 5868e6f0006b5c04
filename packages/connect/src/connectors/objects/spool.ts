/** Buffers a partition's output lines in one temporary file (the "spool") until they are uploaded. */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NEWLINE } from './formats.ts';

const FOLDERS_MAX = 500;
const EXTENTS_MAX = 20_000;
/** Adjacent byte ranges of the spool file that go to the same folder are merged up to this size. */
const EXTENT_BYTES = 256 * 1024;
/** A shared write buffer. With a new one per write, about 32 MiB of garbage would pile up before V8 frees it. */
const scratch = Buffer.allocUnsafe(EXTENT_BYTES);

export interface SpoolRow {
  readonly offset: number;
  readonly folder: string;
  readonly line: Uint8Array | string;
}

interface Spooled {
  /** The offsets of the first and the last record spooled for this folder. */
  readonly first: number;
  last: number;
  readonly extents: { readonly at: number; length: number }[];
}

/** A temporary file of lines. Its I/O is synchronous, so that all partitions can share one write buffer. */
export class SpoolFile {
  readonly folders: Map<string, Spooled> = new Map();
  bytes = 0;
  #extents = 0;
  readonly #descriptor: number;

  constructor() {
    const path = join(tmpdir(), `relevo-spool-${randomUUID()}`);
    this.#descriptor = openSync(path, 'wx+', 0o600);
    // Unlink the open file now, so that it disappears even if the process is killed.
    unlinkSync(path);
  }

  /** Whether the spool tracks too many output folders or byte ranges in memory, and so should be uploaded now. */
  get isFull(): boolean {
    return this.folders.size >= FOLDERS_MAX || this.#extents >= EXTENTS_MAX;
  }

  add(rows: readonly SpoolRow[]): void {
    const added = new Map<Spooled, SpoolRow['line'][]>();
    for (const { folder, offset, line } of rows) {
      let spooled = this.folders.get(folder);
      if (spooled === undefined)
        this.folders.set(folder, (spooled = { first: offset, last: offset, extents: [] }));
      spooled.last = offset;
      added.getOrInsert(spooled, []).push(line);
    }
    for (const [{ extents }, lines] of added) {
      const bytes = withLineEnds(lines);
      writeFileSync(this.#descriptor, bytes);
      const last = extents.at(-1);
      if (
        last &&
        last.at + last.length === this.bytes &&
        last.length + bytes.length <= EXTENT_BYTES
      )
        last.length += bytes.length;
      else {
        extents.push({ at: this.bytes, length: bytes.length });
        this.#extents++;
      }
      this.bytes += bytes.length;
    }
  }

  /** Yields a folder's lines in chunks. The chunks share a buffer, so each overwrites the previous one. */
  *read(folder: string): Iterable<Uint8Array> {
    let buffer = Buffer.alloc(0);
    for (const { at, length } of this.folders.get(folder)?.extents ?? []) {
      if (length > buffer.length) buffer = Buffer.allocUnsafe(Math.max(length, EXTENT_BYTES));
      const bytes = buffer.subarray(0, length);
      // `close` clears `folders`. Check that first, because a failed upload may keep reading after
      // `close`, when the descriptor could already belong to another file.
      if (!this.folders.has(folder) || readSync(this.#descriptor, bytes, 0, length, at) < length)
        throw new Error('cannot read the temporary file');
      yield bytes;
    }
  }

  close(): void {
    this.folders.clear();
    closeSync(this.#descriptor);
  }
}

/** Joins the lines, each with a newline. The next call may overwrite the returned buffer. */
function withLineEnds(lines: readonly SpoolRow['line'][]): Buffer {
  if (lines.every((line) => typeof line === 'string')) return Buffer.from(`${lines.join('\n')}\n`);
  const parts = lines.map((line) => (typeof line === 'string' ? Buffer.from(line) : line));
  const size = parts.reduce((sum, { length }) => sum + length + 1, 0);
  const bytes = size > scratch.length ? Buffer.allocUnsafe(size) : scratch.subarray(0, size);
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
    bytes[at++] = NEWLINE;
  }
  return bytes;
}
