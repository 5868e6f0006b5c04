/**
 * Periodically rewrites a partition's data in the object store, to purge deleted records within
 * `backup.retention.ms`. Objects are immutable, so they would otherwise keep records that
 * compaction has removed, and the oldest object would keep records below the log start.
 */
import { firstOffsetOfObjectKey } from '@relevo/archive/keys';
import { isObjectMissingOrDamaged } from '@relevo/archive/archive-object-store-client';
import { firstUploadDamage } from '@relevo/archive/verify-upload';
import { utf8Encode } from '@relevo/base/bytes';
import type { ArchiveUploadVerifierDeps } from './archive-upload-verifier.ts';
import { archivedLogSummaryWithStartOffset } from './uploader.ts';
import type { PartitionArchiveUploader } from './uploader.ts';

export class ArchivedDeletedRecordPurger {
  readonly #uploader: PartitionArchiveUploader;
  readonly #parts: ArchiveUploadVerifierDeps;
  /** The wall time at which deleted records were last purged from the partition's data in the object store. */
  #lastPurgeMs = 0;
  /** The end offset of the oldest uploaded object. If rewriting that object fails, it is checked for damage. */
  #firstRangeEnd = 0;
  /** A jitter factor between 0.75 and 1 for the interval, so that partitions do not all upload at once. */
  readonly #jitterFactor: number;

  constructor(uploader: PartitionArchiveUploader, parts: ArchiveUploadVerifierDeps) {
    this.#uploader = uploader;
    this.#parts = parts;
    this.#jitterFactor = 1 - (parts.crc32c(utf8Encode(uploader.partition.name)) % 250) / 1000;
  }

  get isDue(): boolean {
    return this.dueInMs <= 0;
  }

  get dueInMs(): number {
    const { pointer, logStartOffset } = this.#uploader.partition;
    if (pointer.manifest === undefined) return Infinity;
    return logStartOffset > 0 || this.#mayHoldCompacted
      ? this.#msUntilPurge(this.#lastPurgeMs)
      : Infinity;
  }

  /** Purges deleted records from the partition's uploads. The caller must hold the `PartitionArchiveUploader.exclusively` lock. */
  async run(): Promise<void> {
    const { clock, reportDamage } = this.#parts;
    const beganMs = clock.wallMs();
    try {
      this.#lastPurgeMs = (await this.#purge()) ?? beganMs;
    } catch (error) {
      if (!isObjectMissingOrDamaged(error)) throw error;
      const { partition } = this.#uploader;
      if (!partition.pointer.isTiered) return this.#uploader.restartBackup();
      const damage = await firstUploadDamage(this.#parts, partition.pointer.manifest, {
        startOffset: partition.pointer.startOffset,
        endOffset: Math.max(this.#firstRangeEnd, partition.pointer.startOffset + 1),
      });
      if (damage !== undefined) reportDamage(partition, damage);
      throw error;
    }
  }

  /** Purges deleted records from the object store, unless that was done recently: then it returns when that was. */
  async #purge(): Promise<number | undefined> {
    const uploader = this.#uploader;
    const { remote } = this.#parts;
    const { partition } = uploader;
    // Use the log's own start offset. The one stored for the uploads may lag behind it.
    const pointer = {
      ...partition.pointer,
      ...archivedLogSummaryWithStartOffset(partition.pointer, partition.logStartOffset),
    };
    const { refreshedMs = 0 } = pointer.manifest ? await remote.page(pointer.manifest) : {};
    if (this.#msUntilPurge(refreshedMs) > 0) return refreshedMs;
    const first = await remote.ranges(pointer).next();
    uploader.checkLeads();
    this.#firstRangeEnd = first.done === true ? 0 : first.value.endOffset;
    // The index of the uploads is stored in an object that may also hold records. Find the offset
    // of its first record: if that is deleted, the index must move so that the object can be
    // removed.
    const rootFrom = pointer.manifest ? firstOffsetOfObjectKey(pointer.manifest.key) : Infinity;
    if (this.#mayHoldCompacted) await uploader.restartBackup();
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
   * Returns the time until the next purge of deleted records, given that the last was at `wallMs`.
   * `Math.abs` keeps a future timestamp, from a wrong clock, from postponing the purge.
   */
  #msUntilPurge(wallMs: number): number {
    const { clock, options } = this.#parts;
    return this.#jitterFactor * options.refreshMs - Math.abs(clock.wallMs() - wallMs);
  }
}
