/** What is stored about a file. Earlier versions did not store the optional fields. */
import type { Checksum, Mark } from './content.ts';
import type { ParserState } from './entries.ts';

export interface Position {
  /** The file's path before any rotation. The files with the same `path` make up a log. */
  readonly path: string;
  /** `path` with symbolic links resolved. Rotated files are searched for in this path's folder. */
  readonly realPath: string;
  /** A number that orders the successive files of one rotated log. The lowest is read first. */
  readonly sequence: number;
  readonly inode: string;
  readonly bornMs: number;
  readonly createdMs: number;
  /** The file's modification time when it was last read. `size` is its size at that time, after decompression. */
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
  /** The beginning of an unfinished record, saved so that it can be joined with the bytes that follow `offset`. */
  readonly carried?: { readonly base64: string; readonly before: number } | undefined;
  /**
   * If set, a truncated file counts as a continuation of its old content only if it now begins with
   * zero bytes. Those appear when the logging program keeps writing at its old offset.
   */
  readonly needsHole?: boolean | undefined;
  /** The size of the file when it was first read. */
  readonly firstSize?: number | undefined;
}

export const offsetOf = ({ cursor }: Position): number => cursor?.offset ?? 0;
