/**
 * Rids a partition's uploads of deleted records, within `refreshMs`. Uploads never change, so
 * they would otherwise keep two kinds for ever: what compaction has removed from the log, and the
 * deleted beginning of the oldest range.
 */
import { firstOffsetOf } from '@relevo/archive/keys';
import { isLost } from '@relevo/archive/objects';
import { firstDamage } from '@relevo/archive/read-back';
import { utf8Encode } from '@relevo/base/bytes';
import type { UploadChecksDeps } from './upload-checks.ts';
import { startingAt } from './uploader.ts';
import type { Uploader } from './uploader.ts';

export class UploadRefresh {
  readonly #uploader: Uploader;
  readonly #parts: UploadChecksDeps;
  /** The wall time at which the uploads last had no deleted records, as far as this leader knows. */
  #cleanMs = 0;
  /** The end offset of the oldest upload, as last read. A damage report covers the offsets up to here. */
  #firstRangeEnd = 0;
  /** The share of `refreshMs` that this partition waits, so that not all upload at the same time. */
  readonly #share: number;

  constructor(uploader: Uploader, parts: UploadChecksDeps) {
    this.#uploader = uploader;
    this.#parts = parts;
    this.#share = 1 - (parts.crc32c(utf8Encode(uploader.partition.name)) % 250) / 1000;
  }

  get isDue(): boolean {
    return this.dueInMs <= 0;
  }

  get dueInMs(): number {
    const { pointer, logStartOffset } = this.#uploader.partition;
    if (pointer.manifest === undefined) return Infinity;
    return logStartOffset > 0 || this.#mayHoldCompacted ? this.#leftMs(this.#cleanMs) : Infinity;
  }

  /** Call it within `Uploader.exclusively`. */
  async run(): Promise<void> {
    const { clock, reportDamage } = this.#parts;
    const beganMs = clock.wallMs();
    try {
      this.#cleanMs = (await this.#refresh()) ?? beganMs;
    } catch (error) {
      if (!isLost(error)) throw error;
      const { partition } = this.#uploader;
      if (!partition.pointer.isTiered) return this.#uploader.startOver();
      const damage = await firstDamage(this.#parts, partition.pointer.manifest, {
        startOffset: partition.pointer.startOffset,
        endOffset: Math.max(this.#firstRangeEnd, partition.pointer.startOffset + 1),
      });
      if (damage !== undefined) reportDamage(partition, damage);
      throw error;
    }
  }

  /** Removes deleted records from the uploads. If that was done recently, only returns when it was done. */
  async #refresh(): Promise<number | undefined> {
    const uploader = this.#uploader;
    const { remote } = this.#parts;
    const { partition } = uploader;
    // Use the real log start: a backup's stored start offset lags, as it moves by whole uploads.
    const pointer = {
      ...partition.pointer,
      ...startingAt(partition.pointer, partition.logStartOffset),
    };
    const { refreshedMs = 0 } = pointer.manifest ? await remote.page(pointer.manifest) : {};
    if (this.#leftMs(refreshedMs) > 0) return refreshedMs;
    const first = await remote.ranges(pointer).next();
    uploader.checkLeads();
    this.#firstRangeEnd = first.done === true ? 0 : first.value.endOffset;
    // The manifest may be stored in one object with old records, and so keep them after their
    // deletion. The object's key tells the first offset in it.
    const rootFrom = pointer.manifest ? firstOffsetOf(pointer.manifest.key) : Infinity;
    if (this.#mayHoldCompacted) await uploader.startOver();
    else if (
      first.done !== true &&
      Math.min(first.value.startOffset, rootFrom) < pointer.startOffset
    )
      await uploader.trim(pointer, first.value);
    return undefined;
  }

  get #mayHoldCompacted(): boolean {
    const { pointer, log } = this.#uploader.partition;
    if (pointer.isTiered || !log.config.isCompacted || log.gapsBelow <= pointer.startOffset)
      return false;
    return pointer.endOffset !== log.logEndOffset || pointer.bytes !== log.sizeBytes;
  }

  /**
   * The time until deleted records must be removed from the uploads again, if that was last done at
   * `wallMs`. A future `wallMs` comes from a wrong clock, and must not extend the wait.
   */
  #leftMs(wallMs: number): number {
    const { clock, options } = this.#parts;
    return this.#share * options.refreshMs - Math.abs(clock.wallMs() - wallMs);
  }
}
