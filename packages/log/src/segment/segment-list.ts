/**
 * The segments of a log, in order. The last one is active. Reports changes to the log's
 * `LogFsyncTracker`. Failures throw a DiskError.
 */
import { assert, defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk } from '@relevo/base/ports';
import type { LogFsyncTracker } from './durability.ts';
import { OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX } from '../files/file-names.ts';
import type { SegmentInfo } from './log-types.ts';
import type { Segment } from './segment.ts';

export interface SegmentListDeps {
  readonly disk: Disk;
  readonly directory: string;
  readonly durability: LogFsyncTracker;
}

export class SegmentList {
  readonly #segments: Segment[];
  readonly #deps: SegmentListDeps;

  constructor(segments: readonly Segment[], deps: SegmentListDeps) {
    this.#segments = [...segments];
    this.#deps = deps;
  }

  get all(): readonly Segment[] {
    return this.#segments;
  }

  get first(): Segment {
    return defined(this.#segments[0], 'the first segment');
  }

  get active(): Segment {
    return defined(this.#segments.at(-1), 'the active segment');
  }

  get sizeBytes(): number {
    return this.#segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  }

  infos(): SegmentInfo[] {
    return this.#segments.map(({ baseOffset, nextOffset, sizeBytes }) => ({
      baseOffset,
      nextOffset,
      sizeBytes,
    }));
  }

  latestTimestamp(): number | undefined {
    let latest: number | undefined;
    for (const segment of this.#segments) {
      const timestamp = segment.latest?.timestamp;
      if (timestamp !== undefined && timestamp > (latest ?? -1)) latest = timestamp;
    }
    return latest;
  }

  /**
   * The segment that contains `offset`, or would contain it. `offset` must not be below the log
   * start.
   */
  of(offset: Offset): Segment {
    let low = 0;
    let high = this.#segments.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (defined(this.#segments[middle], 'a segment').baseOffset <= offset) low = middle + 1;
      else high = middle;
    }
    return defined(this.#segments[low - 1], 'the segment of an offset in the log');
  }

  /** Adds a new active segment. Changes nothing if its file cannot be created. */
  add(): void {
    const sealed = this.active;
    assert(
      sealed.nextOffset > sealed.baseOffset,
      'a new segment is only started after one with records',
    );
    this.#deps.durability.makeFirstSegmentDurable();
    const segment = sealed.sibling(sealed.nextOffset);
    segment.create();
    this.#segments.push(segment);
    this.#deps.durability.namesChanged();
  }

  /** A segment that will replace the one with this base offset. */
  compacted(baseOffset: Offset): Segment {
    return this.active.sibling(baseOffset);
  }

  /**
   * Replaces the adjacent segments `old` with `by`, which has their records. The old segments'
   * files are not deleted.
   */
  replace(old: readonly Segment[], by: Segment): void {
    const at = this.#segments.findIndex((segment) => segment === old[0]);
    assert(at !== -1, 'the replaced segments are in the log', { base: by.baseOffset });
    this.#segments.splice(at, old.length, by);
    for (const segment of old) segment.retire();
  }

  /** After a roll, closes the previously active segment for appends, and writes its index files. */
  sealPrevious(): void {
    const sealed = defined(this.#segments.at(-2), 'the segment before');
    sealed.seal();
    this.indexesWritten(sealed);
  }

  indexesWritten(segment: Segment): void {
    this.#deps.durability.replaced(segment.path(OFFSET_INDEX_SUFFIX));
    this.#deps.durability.replaced(segment.path(TIME_INDEX_SUFFIX));
  }

  /**
   * Returns the log end offset that a truncation to `offset` would leave. It can be lower than
   * `offset`, because only whole batches are kept. Throws a LogError if the batches near `offset`
   * are damaged.
   */
  endBelow(offset: Offset, crc32c: Crc32c): Offset {
    if (offset <= this.first.baseOffset) return offset;
    const end = this.of((offset - 1) as Offset).endBelow(offset, crc32c);
    // The log would end below `offset`, so repeat the check for damage at that lower offset.
    return end === offset ? end : this.endBelow(end, crc32c);
  }

  /** Removes everything from `offset` on. A batch must start there. */
  truncateTo(offset: Offset): void {
    const { disk, directory, durability } = this.#deps;
    const dropped: Segment[] = [];
    while (this.#segments.length > 1 && this.active.baseOffset >= offset) {
      const segment = this.active;
      this.#segments.pop();
      segment.markDeleted();
      dropped.push(segment);
    }
    // Sync the deletions now, so that a power cut cannot bring the dropped segments back after new
    // records were appended.
    if (dropped.length > 0) disk.syncDirectoryNow(directory);
    for (const segment of dropped) durability.removed(segment);
    const { active } = this;
    const end = active.truncateTo(offset);
    durability.releaseJournaled();
    if (active.sizeBytes > 0) durability.truncated(active, end);
    else {
      // If a file is appended to before its truncation is synced, a power cut can mix old and new
      // bytes. Rolling the segment avoids that, but an empty segment cannot be rolled, so sync it.
      active.file().datasyncNow();
      durability.lower(end);
    }
  }

  /** Replaces all segments with one empty segment. Durable on return. */
  restartAt(offset: Offset): void {
    const { durability } = this.#deps;
    const segment = this.active.sibling(offset);
    const dropped = this.#segments.splice(0).toReversed();
    for (const old of dropped) old.markDeleted();
    segment.create();
    this.#segments.push(segment);
    durability.restart(offset);
    for (const removed of dropped) durability.removed(removed);
  }

  /**
   * Deletes the first `count` segments; at least one must remain. `oneByOne`: each deletion is
   * durable before the next, so that after a power cut the newest segments are left.
   */
  dropOldest(count: number, oneByOne: boolean): void {
    const { disk, directory, durability } = this.#deps;
    assert(count < this.#segments.length, 'the active segment is never dropped', { count });
    // Sync the directory first. Otherwise a power cut could bring back an old `N.synced` file,
    // which says that segment N must exist, and recovery would report a deleted segment as lost.
    if (oneByOne) disk.syncDirectoryNow(directory);
    for (const segment of this.#segments.splice(0, count)) {
      segment.markDeleted();
      durability.removed(segment);
      if (oneByOne) disk.syncDirectoryNow(directory);
    }
  }

  quiesce(): void {
    for (const segment of this.#segments) segment.quiesce();
  }

  /**
   * Closes all segments. Ignores disk errors: everything is synced by now, or the log is offline
   * anyway.
   */
  close(): void {
    for (const segment of this.#segments) {
      try {
        segment.close();
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
      }
    }
  }
}
