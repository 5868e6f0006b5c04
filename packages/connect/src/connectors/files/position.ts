/** The read position that the file source commits for each file. Older releases did not store the optional fields. */
import type { FileRangeChecksum, FingerprintedFileOffset } from './content.ts';
import type { FileParserState } from './entry-parser.ts';

export interface TailedFileCheckpoint {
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
  /** The file's size, mtime and ctime when its checksum was last verified. If unchanged, the check is skipped. */
  readonly version?: string | undefined;
  /** Rotated files modified up to this time are skipped: they were already read, or predate the pipeline. */
  readonly knownUntilMs?: number | undefined;
  /** Whether logrotate's copytruncate made this file, so that its last line may continue in the next file. */
  readonly isCopy?: boolean;
  readonly missingSinceMs?: number | undefined;
  /** How far the file has been read. Undefined means that nothing has been read. */
  readonly cursor?: FileReadCursor | undefined;
}

/** How far a file has been read: the byte offset, and the parser's state, such as the CSV column names. */
export interface FileReadCursor extends Readonly<FileParserState>, FingerprintedFileOffset {
  readonly encoding: string;
  readonly checksum?: FileRangeChecksum | undefined;
  /** The beginning of an unfinished record, saved so that it can be joined with the bytes that follow `offset`. */
  readonly carried?: { readonly base64: string; readonly before: number } | undefined;
  /**
   * Set after the file was truncated. It means: keep the parser's state, such as the CSV header,
   * only if the file now starts with zero bytes. Those show that the same program kept writing.
   */
  readonly needsHole?: boolean | undefined;
  /** The size of the file when it was first read. */
  readonly firstSize?: number | undefined;
}

export const fileReadOffsetOf = ({ cursor }: TailedFileCheckpoint): number => cursor?.offset ?? 0;
