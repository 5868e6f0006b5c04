/**
 * Compaction of one log: of all records with the same key, the latest stays. A pass reads the new
 * part of the log and notes the latest offset of each key (`offset-map.ts`). Then it rewrites all
 * segments from the first one on, without the records that have a later one, a few small segments
 * at a time:
 *
 *     1  write the records that stay to BASE.log.compacted.tmp, and sync it
 *     2  delete the index files of the first segment; sync the directory
 *     3  rename the new file to BASE.log: it replaces the first segment; sync the directory
 *     4  delete the other segments one by one, the oldest first, each durably
 *
 * After a power cut between 3 and 4, the new file contains the records of segments that still exist.
 * The new file has a batch boundary at the base offset of each of those segments. So recovery can
 * truncate the file where the next segment starts, as it does after a truncation that a power cut
 * has undone (`Segment.cutToNext`). The log is thus complete at any time, and needs no other
 * recovery. See README.md for what else compaction must keep.
 */
import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { findDirtyRange } from './compaction-plan.ts';
import type { DirtyRange } from './compaction-plan.ts';
import type { CompactedSegmentWriter } from '../segment/compacted-segment-writer.ts';
import { CompactionPass } from './compaction-pass.ts';
import type { CompactionHost, CompactionPassOptions } from './compaction-pass.ts';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { NEVER_YIELD, runStepsInTimeSlices } from '../files/steps.ts';
import type { Segment } from '../segment/segment.ts';
import { hasSpareDescriptors } from '../files/descriptor-reserve.ts';

export class LogCompaction {
  readonly #host: CompactionHost;
  /** Segments that were merged into a compacted one, but whose files still exist. */
  #undeletedSegments: Segment[] = [];
  /**
   * The earliest time at which a remaining tombstone may be removed. Undefined if no compaction
   * pass has completed since the log was opened.
   */
  #horizonMs: number | undefined;
  #firstLookMs: number | undefined;
  #isReplacing = false;
  /** The offset up to which the latest compaction pass planned to compact the log. */
  #plannedTo = 0;

  constructor(host: CompactionHost) {
    this.#host = host;
  }

  /**
   * Compaction, here or on a leader that this log was copied from, may have removed markers below
   * this offset.
   */
  get markersRemovedBelow(): Offset {
    return this.#host.gapsFile.gaps.markersRemovedBelow;
  }

  /** The offset up to which the log may have been compacted, including by a pass that is still running. */
  get maybeCompactedTo(): number {
    return Math.max(this.#host.gapsFile.maybeCompactedTo, this.#plannedTo);
  }

  /** The offset from which the log has not been compacted yet. */
  get compactedTo(): Offset {
    const { gapsFile, segments } = this.#host;
    return Math.max(gapsFile.gaps.compactedTo, segments.first.baseOffset) as Offset;
  }

  /** Compaction may have removed expired tombstones below this offset. */
  get tombstonesRemovedBelow(): Offset {
    return this.#host.gapsFile.gaps.tombstonesRemovedBelow;
  }

  /**
   * Compaction and repair may only change the batches of segments that end at or below this offset.
   * Crash recovery expects later segments to be exactly as they were synced.
   */
  get changeableBelow(): Offset {
    const { syncedSegment, recoveryPoint } = this.#host;
    return Math.min(syncedSegment.offset ?? 0, recoveryPoint.durableOffset) as Offset;
  }

  /**
   * Finds the part of the log that could be compacted now, which ends at the last stable offset or
   * earlier. Uncompacted records below the offset `overdueBelow` make compaction due at once.
   * Throws a LogError if the log is not online.
   */
  dirtyRange(highWatermark: Offset, nowMs: number, overdueBelow = 0): DirtyRange {
    const { segments, gapsFile, config } = this.#host;
    this.#host.range();
    const stable = this.#host.producers.transactions.lastStableOffset(highWatermark);
    const end = Math.min(stable, this.changeableBelow) as Offset;
    const { compactedTo } = gapsFile.gaps;
    const horizonMs = this.#tombstonesExpireMs(nowMs);
    return this.#host.health.reading(() =>
      findDirtyRange(segments.all, {
        config: config(),
        compactedTo,
        end,
        horizonMs,
        nowMs,
        overdueBelow,
      }),
    );
  }

  /**
   * Estimates the time until compaction has work to do on this log, if nothing is appended. The
   * estimate may be too low, because it assumes that all records are committed and synced. Throws a
   * LogError.
   */
  dueInMs(nowMs: number): number {
    const { segments, health } = this.#host;
    const { all, active } = segments;
    const config = this.#host.config();
    const horizonMs = this.#tombstonesExpireMs(nowMs);
    const limits = { config, compactedTo: this.compactedTo, horizonMs, nowMs, overdueBelow: 0 };
    return health.reading(() => {
      const dirt = findDirtyRange(all, { ...limits, end: active.nextOffset });
      if (dirt.isDue) return 0;
      const young = segments.of(dirt.upTo);
      const activeMs = active.sizeBytes > 0 ? active.firstBatchTimestampMs(nowMs) : Infinity;
      const dueMs = Math.min(
        Math.min(dirt.oldestMs ?? Infinity, activeMs) + config.maxCompactionLagMs,
        young.isActive ? Infinity : young.maxTimestampMs(nowMs) + config.minCompactionLagMs,
        dirt.cleanBytes > 0 ? horizonMs : Infinity,
      );
      return dueMs - nowMs;
    });
  }

  /**
   * Returns when the log should next be compacted to remove expired tombstones. Each compaction
   * computes that time, but it is not saved. So after a restart, wait a full `delete.retention.ms`:
   * by then, all tombstones that earlier compactions have kept are expired.
   */
  #tombstonesExpireMs(nowMs: number): number {
    this.#firstLookMs ??= nowMs;
    return this.#horizonMs ?? this.#firstLookMs + this.#host.config().deleteRetentionMs;
  }

  /**
   * Starts a new segment if the records of the active one have waited for compaction long enough
   * (`max.compaction.lag.ms`). Throws like an append.
   */
  rollIfOld(nowMs: number): void {
    const { active } = this.#host.segments;
    const { maxCompactionLagMs } = this.#host.config();
    if (active.sizeBytes === 0) return;
    const beginsMs = this.#host.health.reading(() => active.firstBatchTimestampMs(nowMs));
    if (nowMs - beginsMs < maxCompactionLagMs) return;
    this.#host.roll();
    // The old segment can be compacted only after the roll is synced. Sync now, because an idle log
    // would not sync by itself. The error can be ignored: the log reports a failed sync itself.
    this.#host.sync().catch(() => undefined);
  }

  /**
   * Begins a compaction pass over the compactable part of the log, as returned by `dirtyRange()`. Only
   * one pass may run at a time.
   */
  begin(dirt: DirtyRange, tools: CompactionPassOptions): CompactionPass {
    this.#plannedTo = dirt.upTo;
    return new CompactionPass(this.#host, dirt, tools, {
      replace: (old, by) => this.replace(old, by),
      done: (horizonMs) => {
        this.#horizonMs = horizonMs;
      },
    });
  }

  /**
   * Call it before truncating the log to `end`. If compaction has merged segments and not yet
   * deleted their old files, deletes those files synchronously. Otherwise, a restart could load the
   * truncated records from them. Throws a DiskError.
   */
  beforeTruncatingTo(end: Offset): void {
    const { deps, directory, durability, gapsFile } = this.#host;
    this.#plannedTo = 0;
    gapsFile.beforeTruncatingTo(end);
    if (this.#undeletedSegments.length === 0) return;
    deps.disk.syncDirectoryNow(directory);
    for (const segment of this.#undeletedSegments.splice(0)) {
      segment.markDeleted();
      deps.disk.syncDirectoryNow(directory);
      durability.removed(segment);
    }
  }

  /**
   * Replaces the `old` segments with the file that a compaction or repair has written. Returns the
   * new value of the log's change counter (`generation`). Returns undefined and replaces nothing if
   * another replacement is running, or if the log was closed or lost segments or records meanwhile.
   */
  async replace(old: readonly Segment[], by: CompactedSegmentWriter): Promise<number | undefined> {
    if (this.#isReplacing) return undefined;
    this.#isReplacing = true;
    try {
      return await this.#replace(old, by);
    } finally {
      this.#isReplacing = false;
    }
  }

  async #replace(old: readonly Segment[], by: CompactedSegmentWriter): Promise<number | undefined> {
    const { deps, durability, segments, starts } = this.#host;
    const first = defined(old[0], 'a segment to replace');
    const end = defined(old.at(-1), 'a segment to replace').nextOffset;
    const generation = this.#host.generation();
    const isCurrent = (): boolean =>
      this.#host.health.state === 'online' &&
      this.#host.generation() === generation &&
      old.every((segment) => !segment.isRemoved);
    await runStepsInTimeSlices(first.prepareIndexes(), NEVER_YIELD);
    if (!isCurrent()) return undefined;
    first.dropIndexFiles();
    starts.forget(first.baseOffset, end);
    durability.releaseJournaled();
    await this.#syncNames();
    if (!isCurrent()) return undefined;

    const compacted = segments.compacted(first.baseOffset);
    // Close the old file before the rename replaces it. Closing it afterwards would block the event
    // loop, because the OS frees a deleted file's disk space when its last handle is closed.
    first.close();
    deps.disk.rename(by.path, first.path(LOG_SUFFIX));
    compacted.adoptCompacted(by, end);
    segments.replace(old, compacted);
    this.#undeletedSegments = old.slice(1);
    this.#host.replaced();
    const replaced = this.#host.generation();
    await this.#syncNames();

    while (this.#undeletedSegments.length > 0 && this.#host.health.state === 'online') {
      const next = defined(this.#undeletedSegments[0], 'a segment to delete');
      next.markDeleted();
      durability.removed(next);
      this.#undeletedSegments.shift();
      await this.#syncNames();
    }
    const isInUse = !compacted.isRemoved && this.#host.health.state === 'online';
    if (!compacted.isActive && isInUse && hasSpareDescriptors(deps.disk)) {
      compacted.writeIndexes();
      segments.indexesWritten(compacted);
    }
    return replaced;
  }

  async #syncNames(): Promise<void> {
    this.#host.durability.namesChanged();
    await this.#host.sync();
  }
}
