/**
 * `N.synced` is an empty file that proves that segment N exists and everything below offset N was
 * synced. It is created *after* that sync and not synced itself. A power cut may remove it, but it
 * is never wrong. Only the file for the newest segment is kept.
 */
import { DiskError } from '@relevo/base/ports';
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { SYNCED_MARKER_FILE_SUFFIX, offsetFileName } from './file-names.ts';

export class SyncedSegmentMarkerFile {
  readonly #disk: Disk;
  readonly #directory: string;
  #offset: Offset | undefined;

  /** `offset`: the N of the existing `N.synced` file, if there is one. */
  constructor(disk: Disk, directory: string, offset: Offset | undefined) {
    this.#disk = disk;
    this.#directory = directory;
    this.#offset = offset;
  }

  /**
   * The N of the log's `N.synced` file, if it has one. The file states that the segment with base
   * offset N exists, and that all earlier records are durable.
   */
  get offset(): Offset | undefined {
    return this.#offset;
  }

  /** The log must reach at least this offset, according to its marker file `N.synced`; 0 without one. */
  get requiredEndOffset(): number {
    return this.#offset === undefined ? 0 : this.#offset + 1;
  }

  /** Creates the empty file `<base>.synced`, as evidence that this segment exists and earlier ones are synced. */
  markSynced(base: Offset): void {
    const before = this.#offset;
    if (before !== undefined && before >= base) return;
    try {
      this.#disk.open(this.#path(base), 'create').close();
      this.#offset = base;
      if (before !== undefined) this.#disk.remove(this.#path(before));
    } catch (error) {
      // Ignore a disk error: the log works without its `N.synced` file, and its next write will
      // reveal a failing disk.
      if (!(error instanceof DiskError)) throw error;
    }
  }

  /** Call it when the log is truncated to `end`. Deletes the marker file `N.synced` if N is `end` or higher. */
  truncatedTo(end: number): void {
    if (this.#offset === undefined || this.#offset < end) return;
    this.#disk.remove(this.#path(this.#offset));
    this.#offset = undefined;
  }

  /**
   * Call it before the segments below offset `base` are deleted. If a file `N.synced` says that one
   * of them must exist, durably removes that file, so that recovery does not report a lost segment.
   */
  beforeDeletingBelow(base: Offset): void {
    if (this.#offset === undefined || this.#offset >= base) return;
    this.truncatedTo(0);
    this.#disk.syncDirectoryNow(this.#directory);
  }

  #path(offset: Offset): string {
    return `${this.#directory}/${offsetFileName(offset, SYNCED_MARKER_FILE_SUFFIX)}`;
  }
}
