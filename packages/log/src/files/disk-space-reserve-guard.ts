/**
 * Keeps a reserve free on the disk, for writes that must work even when it is full: checkpoints,
 * indexes, metadata. Free space is measured again before appends have used half of what was free.
 *
 *     roomy ──an append is rejected, or `check` finds nothing above the reserve──> short (logged once)
 *     short ──`check` finds enough room, and nothing was rejected since the last──> roomy (logged once)
 *
 * While the disk is short, each append is still checked on its own, and accepted if there is room
 * for it. Coordinators' logs and transaction markers may use half of the reserve, because
 * consumers cannot make progress without them.
 */
import { DiskError } from '@relevo/base/ports';
import type { Disk, Logger } from '@relevo/base/ports';

export const DISK_RESERVE_BYTES: number = 64 * 2 ** 20;
/** A full disk counts as having room again once at least this much is free, besides `log.disk.reserve.bytes`. */
export const DISK_FULL_HYSTERESIS_BYTES: number = 2 ** 20;
/**
 * Advice for operators whose disk is full. It does not suggest a lower retention, which may free
 * nothing because only whole segments are deleted.
 */
export const HOW_TO_FREE_SPACE: string =
  'delete topics, empty those that have been read (relevo topic delete-records TOPIC --before latest), ' +
  'remove other files from the disk, or enlarge it';
/** On a full disk, coordinators' logs and transaction markers may use this fraction of the reserved space. */
const USABLE_SHARE = 0.5;
/**
 * On a full disk, compaction of a coordinator's log may use this fraction of
 * `log.disk.reserve.bytes`. That is more than appends may use, because compaction frees space.
 */
const BORROWED_SHARE = 0.875;

export interface DiskFullness {
  /**
   * Whether the disk is so full that even small appends are refused. Coordinators' logs and
   * transaction markers may still use the reserved space.
   */
  readonly isDiskFull: boolean;
  /** Even appends that may use the disk's reserve (coordinators' logs, markers) are refused. */
  readonly isReserveUsed: boolean;
}

export const lacksDiskSpace = (disk: DiskFullness | undefined, usesReserve = false): boolean =>
  (usesReserve ? disk?.isReserveUsed : disk?.isDiskFull) === true;

/** Appends that are accepted, but not written yet. They count as used space. */
interface Unwritten {
  readonly unwrittenBytes: number;
}

export class DiskSpaceReserveGuard implements DiskFullness {
  readonly #disk: Disk;
  readonly #path: string;
  /** Appends that would leave less than this free are rejected. */
  readonly reserveBytes: number;
  readonly #logger: Logger | undefined;
  readonly #tails: Unwritten | undefined;
  /** Bytes that may still be appended before free space is measured again. */
  #allowanceBytes = 0;
  #freeBytes = 0;
  /** While the disk is short of space, the size of the largest append rejected so far; otherwise undefined. */
  #neededBytes: number | undefined;
  #hasRefused = false;

  constructor(
    disk: Disk,
    path: string,
    reserveBytes: number = DISK_RESERVE_BYTES,
    logger?: Logger,
    tails?: Unwritten,
  ) {
    this.#tails = tails;
    this.#disk = disk;
    this.#path = path;
    this.reserveBytes = reserveBytes;
    this.#logger = logger;
    this.#measure();
  }

  /** Free bytes at the last measurement. */
  get freeBytes(): number {
    return this.#freeBytes;
  }
  get isShort(): boolean {
    return this.#neededBytes !== undefined;
  }
  get isDiskFull(): boolean {
    return this.isShort && this.#freeBytes - this.reserveBytes < DISK_FULL_HYSTERESIS_BYTES;
  }
  get isReserveUsed(): boolean {
    const keptBytes = (1 - USABLE_SHARE) * this.reserveBytes;
    return this.isShort && this.#freeBytes - keptBytes < DISK_FULL_HYSTERESIS_BYTES;
  }
  /** Whether the disk is full or nearly so: less than twice `log.disk.reserve.bytes` is free. */
  get isLow(): boolean {
    return this.isShort || this.#freeBytes < 2 * this.reserveBytes;
  }
  /** Message for operators during a shortage: how much is free, and what to do. */
  get shortage(): string {
    return (
      `the disk of ${this.#path} has ${this.#freeBytes} bytes free, but ${this.reserveBytes} are reserved ` +
      `(log.disk.reserve.bytes): ${HOW_TO_FREE_SPACE}`
    );
  }

  /** Whether this many bytes may be appended. If true, they count as used. */
  tryReserve(bytes: number, usesReserve = false): boolean {
    if (bytes > this.#allowanceBytes) {
      const spare = this.#tryMeasure();
      // Free space is unknown: the write itself will show the error.
      if (spare === undefined) return true;
      if (bytes > spare) {
        // Only the disk's reserve is left, so measure the free space again for every append.
        this.#allowanceBytes = 0;
        if (usesReserve && bytes <= spare + USABLE_SHARE * this.reserveBytes) return true;
        this.reportNoSpace(bytes);
        return false;
      }
      this.#allowanceBytes = Math.max(bytes, Math.floor(spare / 2));
    }
    this.#allowanceBytes -= bytes;
    return true;
  }

  /** Whether a temporary file of this size fits on the disk. `usesReserve` lets it use part of the reserved space. */
  hasRoomFor(bytes: number, usesReserve = false): boolean {
    const spare = this.#tryMeasure();
    return (
      spare === undefined || bytes <= spare + (usesReserve ? BORROWED_SHARE * this.reserveBytes : 0)
    );
  }

  /** Reports a write of that size that was rejected or failed because the disk is full. */
  reportNoSpace(bytes: number): void {
    this.#allowanceBytes = 0;
    this.#hasRefused = true;
    this.#enterDiskFullState(bytes);
  }

  /** Measures the free space. Call it every few seconds: only this call notices that a full disk has room again. */
  check(): void {
    const spare = this.#tryMeasure();
    if (spare === undefined) return;
    // `#allowanceBytes` is how much may be appended without measuring the free space again. Lower
    // it if other programs have used up disk space meanwhile.
    this.#allowanceBytes = Math.max(0, Math.min(this.#allowanceBytes, spare));
    const hasRefused = this.#hasRefused;
    this.#hasRefused = false;
    if (this.#neededBytes === undefined) {
      if (spare <= 0) this.#enterDiskFullState(1);
    } else if (!hasRefused && spare >= Math.max(this.#neededBytes, DISK_FULL_HYSTERESIS_BYTES)) {
      this.#neededBytes = undefined;
      this.#logger?.warn('there is room on the disk again: appends are accepted', this.#facts());
    }
  }

  #measure(): number {
    const unwritten = this.#tails?.unwrittenBytes ?? 0;
    this.#freeBytes = Math.max(0, this.#disk.freeBytes(this.#path) - unwritten);
    return this.#freeBytes - this.reserveBytes;
  }

  /**
   * Measures the free bytes above the reserve. Undefined if the disk fails: the next append or sync
   * will show the error.
   */
  #tryMeasure(): number | undefined {
    try {
      return this.#measure();
    } catch (error) {
      if (error instanceof DiskError) return undefined;
      throw error;
    }
  }

  #enterDiskFullState(bytes: number): void {
    const isNew = this.#neededBytes === undefined;
    this.#neededBytes = Math.max(this.#neededBytes ?? 0, bytes);
    if (!isNew) return;
    this.#tryMeasure();
    this.#logger?.warn('appends are refused: the disk is almost full; reads still work', {
      ...this.#facts(),
      neededBytes: bytes,
      do: HOW_TO_FREE_SPACE,
    });
  }

  #facts(): { directory: string; freeBytes: number; reserveBytes: number } {
    return {
      directory: this.#path,
      freeBytes: this.#freeBytes,
      reserveBytes: this.reserveBytes,
    };
  }
}
