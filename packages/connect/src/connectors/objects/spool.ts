/** Keeps the lines of a partition's next files on disk: one temporary file, however many folders they go to. */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NEWLINE } from './formats.ts';

const FOLDERS_MAX = 500;
const EXTENTS_MAX = 20_000;

export interface Row {
  readonly offset: number;
  readonly folder: string;
  readonly line: Uint8Array | string;
}

interface Spooled {
  /** Offsets of records. */
  readonly first: number;
  last: number;
  readonly extents: { readonly at: number; readonly length: number }[];
}

/** Its calls are synchronous, so that only one partition at a time has a buffer. They seldom wait for the disk. */
export class Spool {
  readonly folders: Map<string, Spooled> = new Map();
  bytes = 0;
  #extents = 0;
  readonly #descriptor: number;

  constructor() {
    const path = join(tmpdir(), `relevo-spool-${randomUUID()}`);
    this.#descriptor = openSync(path, 'wx+', 0o600);
    // Without a name, it is gone even if the process is killed.
    unlinkSync(path);
  }

  /** Its index in memory should not grow further. */
  get isFull(): boolean {
    return this.folders.size >= FOLDERS_MAX || this.#extents >= EXTENTS_MAX;
  }

  add(rows: readonly Row[]): void {
    const added = new Map<Spooled, Row['line'][]>();
    for (const { folder, offset, line } of rows) {
      let spooled = this.folders.get(folder);
      if (spooled === undefined)
        this.folders.set(folder, (spooled = { first: offset, last: offset, extents: [] }));
      spooled.last = offset;
      if (added.get(spooled)?.push(line) === undefined) added.set(spooled, [line]);
    }
    for (const [{ extents }, lines] of added) {
      const bytes = withLineEnds(lines);
      writeFileSync(this.#descriptor, bytes);
      extents.push({ at: this.bytes, length: bytes.length });
      this.bytes += bytes.length;
      this.#extents++;
    }
  }

  *read(folder: string): Iterable<Uint8Array> {
    for (const { at, length } of this.folders.get(folder)?.extents ?? []) {
      const bytes = Buffer.allocUnsafe(length);
      // An upload that has failed may still ask, when the descriptor belongs to another file.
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

function withLineEnds(lines: readonly Row['line'][]): Buffer {
  if (lines.every((line) => typeof line === 'string')) return Buffer.from(`${lines.join('\n')}\n`);
  const parts = lines.map((line) => (typeof line === 'string' ? Buffer.from(line) : line));
  const bytes = Buffer.allocUnsafe(parts.reduce((sum, { length }) => sum + length + 1, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
    bytes[at++] = NEWLINE;
  }
  return bytes;
}
