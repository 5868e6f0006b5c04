/**
 * `N.recovery` lets recovery start reading the log at offset N. The file is used once the recovery
 * point has reached N. Then only the last few batches below N are read after a crash, to check that
 * they lead to N. The file has everything else that recovery would collect from the batches below
 * N:
 *
 *     version int16 (1), crc uint32 (CRC-32C of all that follows),
 *     baseOffset int64 of the segment, position int64 at which the batches below N end there,
 *     count int32 of leader epochs, then for each: epoch int32, startOffset int64,
 *     length int32 of the offset index, its entries, length int32 of the time index, its entries
 *
 * The producer state at N is in `N.snapshot`. If there is no such file, or it is damaged or the
 * batches do not lead to N, the whole segment is read.
 */
import { ByteReader, ByteWriter, BytesError } from '@relevo/base/bytes';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, Logger } from '@relevo/base/ports';
import { overwriteFileAndKeepOpen } from './checkpoint-file.ts';
import { RECOVERY_START_FILE_SUFFIX, TEMPORARY_SUFFIX, offsetFileName } from './file-names.ts';
import type { EpochEntry } from './leader-epoch-cache.ts';
import { YIELD_STEP, readRebuildableFileSteps } from './steps.ts';
import type { DiskIoSteps } from './steps.ts';

const VERSION = 1;
const CRC_AT = 2;
const BODY_AT = 6;
const FIXED_BYTES = 64;
const EPOCH_BYTES = 12;

export interface CrashRecoveryStartPoint {
  /** The offset from which crash recovery can start reading the log. */
  readonly offset: Offset;
  /** The base offset of the segment in which crash recovery starts reading. */
  readonly baseOffset: Offset;
  /** The byte position in the segment at which the last batch below `offset` ends. */
  readonly position: number;
  /** The log's leader epochs up to the offset from which crash recovery starts reading. */
  readonly epochs: readonly EpochEntry[];
  /** Index entries for the batches below `position`. */
  readonly offsetIndex: Uint8Array;
  readonly timeIndex: Uint8Array;
}

/** The leader epoch of the last batch that a `.recovery` file covers. */
export const recoveryStartLeaderEpoch = ({ epochs }: CrashRecoveryStartPoint): LeaderEpoch =>
  epochs.at(-1)?.epoch ?? NO_LEADER_EPOCH;

/**
 * Encodes a `.recovery` file. Copies the indexes, because they may grow before the file is written.
 */
export function encodeRecoveryStart(start: CrashRecoveryStartPoint, crc32c: Crc32c): Uint8Array {
  const { baseOffset, position, epochs, offsetIndex, timeIndex } = start;
  const bytes = FIXED_BYTES + epochs.length * EPOCH_BYTES + offsetIndex.length + timeIndex.length;
  const writer = new ByteWriter(bytes);
  writer.int16(VERSION).uint32(0).int64(baseOffset).int64(position).int32(epochs.length);
  for (const { epoch, startOffset } of epochs) writer.int32(epoch).int64(startOffset);
  writer.int32(offsetIndex.length).raw(offsetIndex);
  writer.int32(timeIndex.length).raw(timeIndex);
  writer.setUint32(CRC_AT, crc32c(writer.written().subarray(BODY_AT)));
  return writer.finish();
}

/** Decodes a `.recovery` file. Undefined if the bytes are damaged or have another version. */
export function decodeRecoveryStart(
  offset: Offset,
  bytes: Uint8Array,
  crc32c: Crc32c,
): CrashRecoveryStartPoint | undefined {
  try {
    const reader = new ByteReader(bytes);
    if (reader.int16() !== VERSION) return undefined;
    if (reader.uint32() !== crc32c(bytes.subarray(BODY_AT))) return undefined;
    const baseOffset = reader.int64() as Offset;
    const position = reader.int64();
    const epochs = Array.from({ length: reader.int32() }, () => ({
      epoch: reader.int32() as LeaderEpoch,
      startOffset: reader.int64() as Offset,
    }));
    const offsetIndex = reader.view(reader.int32());
    const timeIndex = reader.view(reader.int32());
    if (reader.remaining !== 0) return undefined;
    return { offset, baseOffset, position, epochs, offsetIndex, timeIndex };
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}

export interface RecoveryStartsDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
}

/** The `.recovery` files of one log: points from which crash recovery can start reading. */
export class CrashRecoveryStartFiles {
  readonly #directory: string;
  readonly #deps: RecoveryStartsDeps;
  /** The offsets of the existing files, ascending. */
  #offsets: Offset[];

  constructor(directory: string, offsets: readonly Offset[], deps: RecoveryStartsDeps) {
    this.#directory = directory;
    this.#deps = deps;
    this.#offsets = [...offsets];
  }

  get latest(): Offset | undefined {
    return this.#offsets.at(-1);
  }

  /**
   * Writes a `.recovery` file durably and asynchronously; one call at a time. `isCurrent` is called
   * before the final rename: if the log was truncated in the meantime, the file is not used. A disk
   * error is only logged, because recovery then just reads more. Resolves with the size of the
   * file.
   */
  async write(start: CrashRecoveryStartPoint, isCurrent: () => boolean): Promise<number> {
    const { disk, crc32c, logger } = this.#deps;
    const path = this.#path(start.offset);
    const aside = `${this.#directory}/recovery${TEMPORARY_SUFFIX}`;
    const bytes = encodeRecoveryStart(start, crc32c);
    try {
      const file = overwriteFileAndKeepOpen(disk, aside, bytes);
      try {
        await file.datasync();
      } finally {
        file.close();
      }
      if (!isCurrent()) return bytes.length;
      disk.rename(aside, path);
      this.#offsets.push(start.offset);
      await disk.syncDirectory(this.#directory);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const facts = { path, why: error.message };
      if (isCurrent())
        logger.warn(
          'could not write a .recovery file: the next crash recovery may take longer',
          facts,
        );
    }
    return bytes.length;
  }

  /** Deletes old `.recovery` files. Keeps the newest one at or below the offset `safe`, and all later ones. */
  prune(safe: Offset): void {
    for (;;) {
      const [oldest, next] = this.#offsets;
      if (oldest === undefined || next === undefined || next > safe) return;
      this.#offsets.shift();
      this.#deps.disk.remove(this.#path(oldest));
    }
  }

  /**
   * Deletes the `.recovery` files (saved starting points for crash recovery) for offsets above
   * `end`. Returns whether there were any. The deletion is durable only once the directory is
   * synced.
   */
  truncateTo(end: Offset): boolean {
    let hasRemoved = false;
    for (let at = this.latest; at !== undefined && at > end; at = this.latest) {
      this.#offsets.pop();
      this.#deps.disk.remove(this.#path(at));
      hasRemoved = true;
    }
    return hasRemoved;
  }

  /**
   * Deletes the `.recovery` files that point into the segments from `base` to `end`, because those
   * segments are being replaced.
   */
  forget(base: Offset, end: Offset): void {
    const isIn = (at: Offset): boolean => at > base && at <= end;
    for (const at of this.#offsets.filter(isIn)) this.#deps.disk.remove(this.#path(at));
    this.#offsets = this.#offsets.filter((at) => !isIn(at));
  }

  clear(): void {
    for (const at of this.#offsets.splice(0)) this.#deps.disk.remove(this.#path(at));
  }

  /** Reads the latest valid `.recovery` file at or below `recoveryPoint`, if there is one. */
  *load(recoveryPoint: Offset): DiskIoSteps<CrashRecoveryStartPoint | undefined> {
    const { disk, crc32c, logger } = this.#deps;
    for (const at of this.#offsets.filter((each) => each <= recoveryPoint).toReversed()) {
      const bytes = yield* readRebuildableFileSteps(disk, this.#path(at));
      const start = bytes === undefined ? undefined : decodeRecoveryStart(at, bytes, crc32c);
      yield YIELD_STEP;
      if (start !== undefined) return start;
      logger.warn('ignored a damaged .recovery file', { path: this.#path(at) });
    }
    return undefined;
  }

  #path(at: Offset): string {
    return `${this.#directory}/${offsetFileName(at, RECOVERY_START_FILE_SUFFIX)}`;
  }
}
