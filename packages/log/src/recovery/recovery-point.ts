/**
 * Everything below the recovery point was synced and is not checked after a crash. It is stored in
 * the data directory's checkpoint, which is written only from time to time. A truncation cannot
 * wait for that: after a crash, the removed records would count as damage. So it first writes the
 * file `truncation-checkpoint` to the log's directory, durably. The file limits what the log must
 * contain (`known-extent.ts`) until the checkpoints are written. Its lines:
 *
 *     to 300           everything from offset 300 on may be missing
 *     anew             the log may have been emptied and may start at any offset
 *
 * Older versions wrote only the offset.
 */
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readHint,
  replaceFileNow,
} from '../files/checkpoint-file.ts';
import { TRUNCATION_FILE } from '../files/file-names.ts';
import { isDiskError, noRoomFor } from '../files/log-error.ts';

export class RecoveryPoint {
  readonly #disk: Disk;
  readonly #directory: string;
  #offset: Offset;
  #isLowered: boolean;
  /** The log was emptied after the last checkpoint. */
  #isEmptied: boolean;
  #written: Offset;
  /** Counts calls that lowered the offset, to detect one while a checkpoint is written. */
  #lowerings = 0;

  constructor(
    disk: Disk,
    directory: string,
    found: { readonly recoveryPoint: Offset; readonly truncation: Truncation | undefined },
  ) {
    this.#disk = disk;
    this.#directory = directory;
    this.#offset = found.recoveryPoint;
    this.#isLowered = found.truncation !== undefined;
    this.#isEmptied = found.truncation?.isEmptied === true;
    // If the file `truncation-checkpoint` exists, do not count the recovery point found at start-up
    // as durable. A start after a clean shutdown ignores the file, but a later start after a crash
    // would apply it and lower the recovery point.
    this.#written = this.#isLowered ? (0 as Offset) : found.recoveryPoint;
  }

  get #path(): string {
    return `${this.#directory}/${TRUNCATION_FILE}`;
  }
  get offset(): Offset {
    return this.#offset;
  }
  get isEmptied(): boolean {
    return this.#isEmptied;
  }
  get lowerings(): number {
    return this.#lowerings;
  }

  /** The recovery point that the log would have after a restart if the broker crashed now. */
  get durableOffset(): Offset {
    return Math.min(this.#written, this.#offset) as Offset;
  }

  raise(offset: Offset): void {
    if (offset > this.#offset) this.#offset = offset;
  }

  /**
   * Durably lowers the recovery point. Call it before truncating the log to `offset`. `known` is
   * the offset up to which the marker file `N.synced` says that the log was synced; a truncation
   * below `known` is recorded even if it is above the recovery point. Throws a DiskError, or a
   * LogError `diskFull`, in which case nothing has changed.
   */
  lower(offset: Offset, known: number): void {
    if (offset < Math.max(this.#offset, known)) this.#lower(offset, this.#isEmptied);
  }

  /**
   * Durably resets the recovery point to 0, and records that the log may restart at any offset.
   * Call it before emptying the log. Throws the same errors as `lower`.
   */
  beforeEmptying(): void {
    this.#lower(0 as Offset, true);
  }

  #lower(offset: Offset, isEmptied: boolean): void {
    // Keep the lower offset of an earlier truncation, which the checkpoints may not include yet.
    const to = Math.min(offset, this.#offset) as Offset;
    const lines = [`to ${to}`, ...(isEmptied ? ['anew'] : [])];
    try {
      replaceFileNow(this.#disk, this.#path, encodeCheckpoint(lines));
    } catch (error) {
      throw isDiskError(error, 'FULL') ? noRoomFor(this.#path, error) : error;
    }
    this.#lowerings++;
    this.#isLowered = true;
    this.#isEmptied = isEmptied;
    this.#offset = to;
    if (to < this.#written) this.#written = to;
  }

  /**
   * Call it when the checkpoints durably contain the recovery point `offset`. Deletes
   * `truncation-checkpoint`, unless the log was truncated again meanwhile. To detect that, pass the
   * value that the counter `lowerings` had when `offset` was read.
   */
  written(offset: Offset, lowerings: number): void {
    if (lowerings !== this.#lowerings) return;
    if (this.#isLowered) {
      const directory = this.#directory;
      // First make the truncation itself durable, including deleted file names.
      this.#disk.syncDirectoryNow(directory);
      this.#disk.remove(this.#path);
      this.#disk.syncDirectoryNow(directory);
      this.#isLowered = false;
      this.#isEmptied = false;
    }
    this.#written = offset;
  }
}

/**
 * A log truncation that the data directory's checkpoints do not reflect yet. It tells recovery
 * which records may rightly be missing.
 */
export interface Truncation {
  /** The offset to which the log was truncated. Missing records from here on are not damage. */
  readonly to: Offset;
  /** The log was emptied and may start at any offset. */
  readonly isEmptied: boolean;
}

/**
 * Reads a log's `truncation-checkpoint`. A damaged file is read as a truncation to offset 0, so
 * recovery accepts that any record may be missing.
 */
export function readTruncation(disk: Disk, directory: string): Truncation {
  const [first = '', ...more] =
    decodeCheckpoint(readHint(disk, `${directory}/${TRUNCATION_FILE}`) ?? NOTHING) ?? [];
  const stated = /^(to )?(\d+)$/.exec(first);
  const to = Number(stated?.[2] ?? 0) as Offset;
  // Older versions wrote only the offset, without "to". In that format, 0 means an emptied log.
  const isOlder = stated?.[1] === undefined;
  return { to, isEmptied: more.includes('anew') || (isOlder && to === 0) };
}

const NOTHING = new Uint8Array(0);
