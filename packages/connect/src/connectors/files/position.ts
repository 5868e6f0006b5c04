/** What is stored about a file. Earlier versions did not store the optional fields. */
import type { Checksum, Mark } from './content.ts';
import type { ParserState } from './entries.ts';

export interface Position {
  /** The file's path before any rotation. The files with the same `path` make up a log. */
  readonly path: string;
  /** `path` without symbolic links. Its rotated files are beside it. */
  readonly realPath: string;
  /** Files with the same `path` are read in this order. */
  readonly sequence: number;
  readonly inode: string;
  readonly bornMs: number;
  readonly createdMs: number;
  /** The file's time and size when it was last read. A gzip file has its unpacked size. */
  readonly modifiedMs?: number;
  readonly size?: number;
  /** The `FileState.version` at which the file is known to match the cursor's checksum. */
  readonly version?: string | undefined;
  /** Rotated files modified up to this time are skipped: they were already read, or predate the pipeline. */
  readonly knownUntilMs?: number | undefined;
  /** Whether the file is a copy made by copytruncate. Its last line and its header carry over to the next file. */
  readonly isCopy?: boolean;
  readonly missingSinceMs?: number | undefined;
  /** How far the file has been read. Undefined means that nothing has been read. */
  readonly cursor?: Cursor | undefined;
}

/** A byte offset in a file, with the parser's state there. A truncation resets the offset, but keeps the state. */
export interface Cursor extends Readonly<ParserState>, Mark {
  readonly encoding: string;
  readonly checksum?: Checksum | undefined;
  /** The first bytes of an unfinished record that continues at `offset`. If `cut` is set, they were emitted. */
  readonly carried?: { readonly base64: string; readonly before: number } | undefined;
  /** If set, the parser's state survives the truncation only if the file now starts with zero bytes (a hole). */
  readonly needsHole?: boolean | undefined;
  /** The size of the file when it was first read. */
  readonly firstSize?: number | undefined;
}

export const offsetOf = ({ cursor }: Position): number => cursor?.offset ?? 0;
