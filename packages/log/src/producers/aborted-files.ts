/**
 * The `.txnindex` files of a log, which list its aborted transactions (`aborted-index.ts`). Kafka's
 * format has no checksum, and a missing file looks like a segment without aborts. So each producer
 * snapshot records the files' lengths and CRCs, and only that much is read. Aborts after the
 * snapshot are rebuilt from the log's batches.
 */
import type { Offset } from '@relevo/base/ids';
import type { Crc32c, Disk, Logger } from '@relevo/base/ports';
import { TXN_INDEX_ENTRY_BYTES, SegmentAbortedIndex } from './aborted-index.ts';
import type { AbortedTransactionEntry, AbortedTransactionIndex } from './aborted-index.ts';
import { readFileIfReadable, replaceFile } from '../files/checkpoint-file.ts';
import { TRANSACTION_INDEX_SUFFIX, offsetFileName, fileOffsetsOf } from '../files/file-names.ts';
import { isDiskError } from '../files/log-error.ts';
import { readRebuildableFileSteps } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';

/** What a producer snapshot records about one `.txnindex` file. */
export interface SnapshotTxnIndexReference {
  readonly baseOffset: Offset;
  /** The offset of the last abort marker that the `.txnindex` file lists. */
  readonly lastOffset: number;
  readonly count: number;
  /** The CRC-32C of the entries that the `.txnindex` file had when the producer snapshot was taken. */
  readonly crc: number;
}

interface AbortedFilesDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
}

export const txnIndexReferencesForSnapshot = (
  { parts }: AbortedTransactionIndex,
  crc32c: Crc32c,
): SnapshotTxnIndexReference[] =>
  parts.map((part) => {
    const { baseOffset, lastOffset, count } = part;
    return { baseOffset, lastOffset, count, crc: crc32c(part.encoded()) };
  });

/**
 * The entries of a `.txnindex` file that a producer snapshot lists. Undefined if the file is
 * missing, too short or damaged.
 */
export function verifiedTxnIndexEntries(
  { baseOffset, count, crc }: SnapshotTxnIndexReference,
  bytes: Uint8Array | undefined,
  crc32c: Crc32c,
): SegmentAbortedIndex | undefined {
  const length = count * TXN_INDEX_ENTRY_BYTES;
  if (bytes === undefined || bytes.length < length) return undefined;
  const part = new SegmentAbortedIndex(baseOffset, bytes.subarray(0, length));
  part.isSaved = bytes.length === length;
  return crc32c(part.encoded()) === crc ? part : undefined;
}

/**
 * The entries of all `.txnindex` files of a log, as they are stored and without checks. For
 * `relevo log dump`.
 */
export function* readAbortedTransactionEntries(
  disk: Disk,
  directory: string,
): Generator<AbortedTransactionEntry & { readonly file: string }> {
  for (const base of fileOffsetsOf(disk, directory, TRANSACTION_INDEX_SUFFIX)) {
    const file = offsetFileName(base, TRANSACTION_INDEX_SUFFIX);
    const part = new SegmentAbortedIndex(base, readFileIfReadable(disk, `${directory}/${file}`));
    for (let index = 0; index < part.count; index++) yield { file, ...part.entry(index) };
  }
}

export class TransactionIndexFiles {
  readonly #directory: string;
  readonly #deps: AbortedFilesDeps;
  /** The base offsets of the existing `.txnindex` files. */
  #bases: readonly Offset[];

  constructor(directory: string, bases: readonly Offset[], deps: AbortedFilesDeps) {
    this.#directory = directory;
    this.#bases = bases;
    this.#deps = deps;
  }

  /**
   * Reads the indexes of aborted transactions (`.txnindex`) that a producer snapshot lists. Returns
   * undefined if a file is missing or damaged, so that the caller rebuilds them. Files that end
   * below the offset `neededFrom` may be missing, because retention and compaction delete them.
   */
  *read(
    listed: readonly SnapshotTxnIndexReference[],
    neededFrom: number,
  ): DiskIoSteps<SegmentAbortedIndex[] | undefined> {
    const { disk, crc32c, logger } = this.#deps;
    const parts: SegmentAbortedIndex[] = [];
    for (const index of listed) {
      if (index.lastOffset < neededFrom && !this.#bases.includes(index.baseOffset)) continue;
      const path = this.#path(index.baseOffset);
      const part = verifiedTxnIndexEntries(
        index,
        yield* readRebuildableFileSteps(disk, path),
        crc32c,
      );
      if (part === undefined) {
        logger.warn('rebuilding a missing or damaged transaction index', { path });
        return undefined;
      }
      parts.push(part);
    }
    return parts;
  }

  /**
   * Writes the changed `.txnindex` files and returns their paths, for a sync. Skips them if the
   * disk is full.
   */
  write(index: AbortedTransactionIndex): string[] {
    this.removeUnused(index);
    const paths: string[] = [];
    for (const part of index.parts.filter(({ isSaved }) => !isSaved)) {
      const path = this.#path(part.baseOffset);
      try {
        replaceFile(this.#deps.disk, path, part.encoded());
      } catch (error) {
        if (isDiskError(error, 'FULL')) break;
        throw error;
      }
      part.isSaved = true;
      if (!this.#bases.includes(part.baseOffset)) this.#bases = [...this.#bases, part.baseOffset];
      paths.push(path);
    }
    return paths;
  }

  /** Deletes the `.txnindex` files of segments for which the index has no entries any more. */
  removeUnused({ parts }: AbortedTransactionIndex): void {
    if (this.#bases.length === 0) return;
    const used = new Set(parts.map(({ baseOffset }) => baseOffset));
    for (const base of this.#bases) if (!used.has(base)) this.#deps.disk.remove(this.#path(base));
    this.#bases = this.#bases.filter((base) => used.has(base));
  }

  #path(base: Offset): string {
    return `${this.#directory}/${offsetFileName(base, TRANSACTION_INDEX_SUFFIX)}`;
  }
}
