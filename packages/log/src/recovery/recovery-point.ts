/**
 * Everything below the recovery point was synced and is not checked after a crash. It is stored in
 * the data directory's checkpoint, which is written only from time to time. A truncation cannot
 * wait for that: after a crash, the removed records would count as damage. So it first writes the
 * file `truncation-checkpoint` to the log's directory, durably. The file limits what the log must
 * contain (`required-range.ts`) until the checkpoints are written. Its lines:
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
  readFileIfReadable,
  replaceFileDurablyBlocking,
} from '../files/checkpoint-file.ts';
import { TRUNCATION_CHECKPOINT_FILE } from '../files/file-names.ts';
import { isDiskError, diskFullError } from '../files/log-error.ts';

export class RecoveryPoint {
  readonly #disk: Disk;
  readonly #directory: string;
  #offset: Offset;
  #isLowered: boolean;
  /** The log was emptied after the last checkpoint. */
  #isEmptied: boolean;
  #written: Offset;
  /** How often the recovery point was lowered. A change shows that a checkpoint being written is outdated. */
  #lowerings = 0;

  constructor(
    disk: Disk,
    directory: string,
    found: {
      readonly recoveryPoint: Offset;
      readonly truncation: UncheckpointedTruncation | undefined;
    },
  ) {
    this.#disk = disk;
    this.#directory = directory;
    this.#offset = found.recoveryPoint;
    this.#isLowered = found.truncation !== undefined;
    this.#isEmptied = found.truncation?.isEmptied === true;
    // Start with 0 as the durable recovery point if the file `truncation-checkpoint` still exists.
    // After a crash, that file could lower the recovery point below its current value.
    this.#written = this.#isLowered ? (0 as Offset) : found.recoveryPoint;
  }

  get #path(): string {
    return `${this.#directory}/${TRUNCATION_CHECKPOINT_FILE}`;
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
   * Call it before truncating the log to `offset`. Crash recovery expects the log to reach both the
   * recovery point and the offset `known`. If `offset` is below either, this durably records the
   * truncation, so that it is not mistaken for data loss. Throws a DiskError, or a LogError
   * `diskFull`, in which case nothing has changed.
   */
  lower(offset: Offset, known: number): void {
    if (offset < Math.max(this.#offset, known)) this.#lower(offset, this.#isEmptied);
  }

  /**
   * Call it before emptying the log. Durably resets the recovery point to 0, and tells recovery to
   * accept any log start offset. Throws a DiskError, or a LogError `diskFull`.
   */
  beforeEmptying(): void {
    this.#lower(0 as Offset, true);
  }

  #lower(offset: Offset, isEmptied: boolean): void {
    // Never raise the recovery point here: an earlier truncation may have set it below `offset`.
    const to = Math.min(offset, this.#offset) as Offset;
    const lines = [`to ${to}`, ...(isEmptied ? ['anew'] : [])];
    try {
      replaceFileDurablyBlocking(this.#disk, this.#path, encodeCheckpoint(lines));
    } catch (error) {
      throw isDiskError(error, 'FULL') ? diskFullError(this.#path, error) : error;
    }
    this.#lowerings++;
    this.#isLowered = true;
    this.#isEmptied = isEmptied;
    this.#offset = to;
    if (to < this.#written) this.#written = to;
  }

  /**
   * Call it once the recovery point `offset` is durable in the broker's checkpoint file. The log's
   * own `truncation-checkpoint` is then obsolete, and is deleted. Pass the value that
   * `this.lowerings` had before the write: if it has changed, the log was truncated again, and
   * nothing is done.
   */
  written(offset: Offset, lowerings: number): void {
    if (lowerings !== this.#lowerings) return;
    if (this.#isLowered) {
      const directory = this.#directory;
      // Sync the deletion of the truncated segments before removing the file that records the
      // truncation.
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
export interface UncheckpointedTruncation {
  /** The offset to which the log was truncated. Missing records from here on are not damage. */
  readonly to: Offset;
  /** Whether the whole log was discarded, so that its checkpointed start offset no longer applies. */
  readonly isEmptied: boolean;
}

/**
 * Reads a log's `truncation-checkpoint`. A damaged file is read as a truncation to offset 0, so
 * recovery accepts that any record may be missing.
 */
export function readTruncationCheckpoint(disk: Disk, directory: string): UncheckpointedTruncation {
  const [first = '', ...more] =
    decodeCheckpoint(
      readFileIfReadable(disk, `${directory}/${TRUNCATION_CHECKPOINT_FILE}`) ?? NOTHING,
    ) ?? [];
  const stated = /^(to )?(\d+)$/.exec(first);
  const to = Number(stated?.[2] ?? 0) as Offset;
  // The line normally reads "to 300". Older versions wrote just "300", and "0" for an emptied log.
  const isOlder = stated?.[1] === undefined;
  return { to, isEmptied: more.includes('anew') || (isOlder && to === 0) };
}

const NOTHING = new Uint8Array(0);
