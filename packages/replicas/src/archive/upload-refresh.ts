/**
 * Rids a partition's uploads of deleted records, once per `refreshMs`. Uploads never change, so
 * they would otherwise keep two kinds for ever: what compaction has removed from the log, and the
 * deleted beginning of the oldest range.
 */
import { unlessLost } from '@relevo/archive/objects';
import type { ArchiveParts } from './archive-parts.ts';
import { startingAt } from './uploader.ts';
import type { Uploader } from './uploader.ts';

export class UploadRefresh {
  readonly #uploader: Uploader;
  readonly #parts: ArchiveParts;
  /** The wall time at which the uploads last had no deleted records, as far as this leader knows. */
  #cleanMs = 0;

  constructor(uploader: Uploader, parts: ArchiveParts) {
    this.#uploader = uploader;
    this.#parts = parts;
  }

  get isDue(): boolean {
    const { pointer, logStartOffset } = this.#uploader.partition;
    if (pointer.manifest === undefined || !this.#isOld(this.#cleanMs)) return false;
    return logStartOffset > 0 || this.#mayHoldCompacted;
  }

  /** Call it within `Uploader.exclusively`. Damaged uploads are left to the scrubbing and the repair. */
  async run(): Promise<void> {
    const beganMs = this.#parts.clock.wallMs();
    this.#cleanMs = (await unlessLost(this.#refresh())) ?? beganMs;
  }

  /** Returns the time of an earlier refresh, if that is recent enough. */
  async #refresh(): Promise<number | undefined> {
    const uploader = this.#uploader;
    const { remote } = this.#parts;
    const { partition } = uploader;
    // The pointer of a backup follows the log's start only by whole ranges.
    const pointer = {
      ...partition.pointer,
      ...startingAt(partition.pointer, partition.logStartOffset),
    };
    const { refreshedMs = 0 } = pointer.manifest ? await remote.page(pointer.manifest) : {};
    if (!this.#isOld(refreshedMs)) return refreshedMs;
    const first = await remote.ranges(pointer).next();
    uploader.checkLeads();
    if (this.#mayHoldCompacted) await uploader.startOver();
    else if (first.done !== true && first.value.startOffset < pointer.startOffset)
      await uploader.trim(pointer, first.value);
    return undefined;
  }

  get #mayHoldCompacted(): boolean {
    const { pointer, log } = this.#uploader.partition;
    if (pointer.isTiered || !log.config.isCompacted || log.gapsBelow <= pointer.startOffset)
      return false;
    return pointer.endOffset !== log.logEndOffset || pointer.bytes !== log.sizeBytes;
  }

  /** A time in the future comes from a wrong clock, and must not put the refresh off. */
  #isOld(wallMs: number): boolean {
    const { clock, options } = this.#parts;
    return Math.abs(clock.wallMs() - wallMs) >= options.refreshMs;
  }
}
