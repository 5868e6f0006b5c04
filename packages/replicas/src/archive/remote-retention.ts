/**
 * Retention for a partition's records in the object store. It only raises their start offset in the
 * cluster metadata, by whole objects; garbage collection deletes those objects later. For a tiered
 * log, `retention.ms` and `retention.bytes` apply. If the objects are just a backup of an untiered
 * log, they expire when their records are deleted from the local log.
 */
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import type { RetentionHold } from '@relevo/log/partition/retention';
import type { ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveUploadDeps } from './archive-parts.ts';
import { archivedLogSummaryWithStartOffset } from './uploader.ts';
import type { PartitionArchiveUploader } from './uploader.ts';

/** The most offset ranges in the object store (one per upload) that a run of retention examines. */
const RANGES_MAX = 100_000;

type Hold = Omit<RetentionHold, 'kept'>;
type Range = Pick<ManifestEntry, 'endOffset' | 'bytes' | 'endsMs'>;

/** Callbacks with which retention in the object store learns what groups still need, and reports deletions. */
export interface RemoteRetentionCallbacks {
  /**
   * Returns the records that retention must keep because consumer groups have not read them yet. It
   * is called just before the log start offset is raised.
   */
  readonly holdsNow: () => readonly Hold[];
  readonly deleted: () => void;
}

export class RemoteRetention {
  /**
   * Bytes in the object store that exceed the retention limits, but that the last run of retention
   * kept because consumer groups have not read them yet.
   */
  keptBytes = 0;
  readonly #uploader: PartitionArchiveUploader;
  readonly #parts: Pick<ArchiveUploadDeps, 'expiry' | 'remote'>;
  /**
   * Caches the partition's oldest offset range in the object store, which saves a request in each
   * run of retention. Valid as long as the records in the object store start at offset `from`.
   */
  #oldestRange: { readonly from: number; readonly range: Range } | undefined;

  constructor(
    uploader: PartitionArchiveUploader,
    parts: Pick<ArchiveUploadDeps, 'expiry' | 'remote'>,
  ) {
    this.#uploader = uploader;
    this.#parts = parts;
  }

  get isDue(): boolean {
    const { pointer, localLogStartOffset } = this.#uploader.partition;
    if (pointer.manifest === undefined) return false;
    if (!pointer.isTiered && localLogStartOffset <= pointer.startOffset) return false;
    if (this.#oldestRange?.from !== pointer.startOffset || this.keptBytes > 0) return true;
    return this.#isExpired(this.#oldestRange.range, this.#bytesOverLimit(pointer.bytes));
  }

  /** The date of the oldest upload that retention judges by age, or -1 if none is known. */
  get oldestEndsMs(): number {
    const { pointer } = this.#uploader.partition;
    if (!hasRemoteOnlyRecords(pointer) || this.#oldestRange?.from !== pointer.startOffset)
      return -1;
    return this.#oldestRange.range.endsMs;
  }

  /** The time until retention has uploads to delete, if nothing more is appended or uploaded. */
  get dueInMs(): number {
    // `cleanup/retention.ts` decides when to ask again whether the kept records are still needed.
    if (this.keptBytes > 0) return Infinity;
    if (this.isDue) return 0;
    const { pointer, log } = this.#uploader.partition;
    const { retentionMs } = log.config;
    if (this.#oldestRange === undefined || !hasRemoteOnlyRecords(pointer) || retentionMs < 0)
      return Infinity;
    return retentionMs - this.#ageMs(this.#oldestRange.range);
  }

  /**
   * Applies retention to the partition's records in the object store: raises their start offset in
   * the metadata past the uploads that exceed the retention limits. Call it within
   * `PartitionArchiveUploader.exclusively`.
   */
  async run(
    { holdsNow, deleted }: RemoteRetentionCallbacks,
    isPaused: () => boolean,
  ): Promise<void> {
    const uploader = this.#uploader;
    const { remote } = this.#parts;
    const { pointer } = uploader.partition;
    let bytes = await remote.sizeOf(pointer);
    const ranges: Range[] = [];
    let leftBytes = bytes;
    for await (const range of remote.ranges(pointer)) {
      uploader.checkLeads();
      const isLast = ranges.push(range) === RANGES_MAX;
      if (isLast || !this.#isExpired(range, this.#bytesOverLimit(leftBytes))) break;
      leftBytes -= range.bytes;
    }
    let oldest = this.#oldestRange;
    await uploader.commit(({ version }) => {
      if (version !== pointer.version || isPaused()) return undefined;
      const holds = pointer.isTiered ? holdsNow() : [];
      let from = pointer.startOffset;
      for (const range of ranges) {
        oldest = { from, range };
        const spareBytes = this.#bytesOverLimit(bytes);
        if (!this.#isExpired(range, spareBytes)) break;
        const dueBytes = bytes - leftBytes;
        if (holds.some((hold) => this.#isHeld(range, hold, dueBytes, spareBytes))) break;
        from = range.endOffset;
        bytes -= range.bytes;
      }
      this.keptBytes = Math.max(0, bytes - leftBytes);
      if (from === pointer.startOffset && bytes === pointer.bytes) return undefined;
      return { ...archivedLogSummaryWithStartOffset(pointer, from), bytes };
    });
    this.#oldestRange = oldest;
    if (
      uploader.leads &&
      pointer.isTiered &&
      uploader.partition.logStartOffset > pointer.startOffset
    )
      deleted();
  }

  #isExpired(range: Range, spareBytes: number): boolean {
    const { pointer, log } = this.#uploader.partition;
    if (!hasRemoteOnlyRecords(pointer)) return range.endOffset <= log.localLogStartOffset;
    const { retentionMs } = log.config;
    return spareBytes >= range.bytes || (retentionMs >= 0 && this.#ageMs(range) > retentionMs);
  }

  /**
   * Whether an expired offset range in the object store must be kept because a group has not read
   * it. That protection has limits for age and size. The size, `dueBytes`, includes all later
   * expired ranges, because they cannot be deleted before this one.
   */
  #isHeld(range: Range, hold: Hold, dueBytes: number, spareBytes: number): boolean {
    if (hold.yieldsToSize === true && spareBytes >= range.bytes) return false;
    return (
      range.endOffset > hold.from &&
      dueBytes <= hold.bytesMax &&
      this.#ageMs(range) <= hold.ageMaxMs
    );
  }

  /**
   * The partition's size minus `retention.bytes`, so negative if it is within the limit. The size
   * is `remoteBytes` in the object store plus the local segments whose upload has not begun.
   */
  #bytesOverLimit(remoteBytes: number): number {
    const { log, pointer } = this.#uploader.partition;
    if (log.config.retentionBytes < 0) return -1;
    const local = log.segments.filter(({ baseOffset }) => baseOffset >= pointer.endOffset);
    return (
      local.reduce((sum, { sizeBytes }) => sum + sizeBytes, remoteBytes) - log.config.retentionBytes
    );
  }

  #ageMs({ endsMs }: Range): number {
    return this.#parts.expiry.nowMs() - endsMs;
  }
}
