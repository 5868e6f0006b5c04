/**
 * Which gaps a log may have between its batches. Appends of a leader leave none, so a gap is damage
 * (invariant L6: missing durable records never pass for a shorter log). But compaction removes
 * batches from inside a log, and the remaining batches keep their offsets. The file
 * `compaction-checkpoint` in the log's directory says below which offset that may have happened:
 *
 *     gaps below 300
 *     compacted to 280
 *     markers removed below 120
 *     tombstones removed below 150
 *
 * The second line is for compaction itself: what follows from that offset on is new. It may be missing.
 * Older versions wrote no fourth line, and the third one only if markers of transactions were removed.
 *
 * From the `gaps below` offset on, or if there is no such file, a gap is damage. The file is durable
 * before the first gap exists, and is not removed: a topic may stop compacting, but its logs keep
 * their gaps until retention deletes those segments.
 *
 * Compaction keeps the last batch of each segment and of each leader epoch, at least its header.
 * So even in a compacted log:
 *
 *   - a segment ends where the next one starts, so missing files and missing ends are noticed
 *   - an epoch starts where the batch before its first one ends, so logs can be compared
 *   - no gap reaches up to the offset in the file, or to the end of the log
 */
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { decodeCheckpoint, encodeCheckpoint, readFileIfReadable } from './checkpoint-file.ts';
import { COMPACTION_GAPS_CHECKPOINT_FILE } from './file-names.ts';

/** The value of `CompactionGaps.below` if `compaction-checkpoint` is damaged: gaps are allowed anywhere. */
export const COMPACTION_GAPS_ANYWHERE: Offset = Number.MAX_SAFE_INTEGER as Offset;

/**
 * The offsets below which compaction may have removed batches, markers and tombstones from a log.
 */
export interface CompactionGapLimits {
  readonly below: number;
  readonly markersRemovedBelow: number;
  readonly tombstonesRemovedBelow: number;
}

export const maxCompactionGapLimits = (
  one: CompactionGapLimits,
  other: Partial<CompactionGapLimits>,
): CompactionGapLimits => ({
  below: Math.max(one.below, other.below ?? 0),
  markersRemovedBelow: Math.max(one.markersRemovedBelow, other.markersRemovedBelow ?? 0),
  tombstonesRemovedBelow: Math.max(one.tombstonesRemovedBelow, other.tombstonesRemovedBelow ?? 0),
});

/**
 * Where compaction may have left gaps in a log's offsets. There is one per log, shared by
 * everything that reads its batches.
 */
export class CompactionGaps implements CompactionGapLimits {
  #below: Offset;
  /**
   * The `gaps below` offset as read from `compaction-checkpoint`: compaction may have removed
   * batches below it. It can exceed the log end offset. It is 0 if the file was damaged.
   */
  statedBelow: number;
  /** The offset up to which the last compaction has cleaned the log. */
  compactedTo: Offset;
  /** Compaction may have removed transaction markers below this offset. */
  markersRemovedBelow: Offset;
  /** Compaction may have removed expired tombstones below this offset. */
  tombstonesRemovedBelow: Offset;

  constructor(state: Partial<CompactionGapLimits & { compactedTo: number }> = {}) {
    this.#below = (state.below ?? 0) as Offset;
    this.statedBelow = this.#below === COMPACTION_GAPS_ANYWHERE ? 0 : this.#below;
    this.compactedTo = (state.compactedTo ?? 0) as Offset;
    this.markersRemovedBelow = (state.markersRemovedBelow ?? 0) as Offset;
    this.tombstonesRemovedBelow = (state.tombstonesRemovedBelow ?? 0) as Offset;
  }

  /** Batches may be missing below this offset. 0: the log was never compacted. */
  get below(): Offset {
    return this.#below;
  }

  /**
   * Whether a batch with offsets `base` to `next - 1` may come next in a log whose end offset is
   * `end`. It must start at `end`, unless compaction may have removed the offsets in between.
   */
  allow(end: number, base: number, next: number): boolean {
    return base === end || (base > end && next <= this.#below);
  }

  /**
   * Whether the current limits are at least as high as `limits`, so that `raise` would change
   * nothing.
   */
  covers(limits: Partial<CompactionGapLimits>): boolean {
    return (
      (limits.below ?? 0) <= this.#below &&
      (limits.markersRemovedBelow ?? 0) <= this.markersRemovedBelow &&
      (limits.tombstonesRemovedBelow ?? 0) <= this.tombstonesRemovedBelow
    );
  }

  raise(limits: CompactionGapLimits): void {
    const { below, markersRemovedBelow, tombstonesRemovedBelow } = maxCompactionGapLimits(
      this,
      limits,
    );
    this.#below = below as Offset;
    this.markersRemovedBelow = markersRemovedBelow as Offset;
    this.tombstonesRemovedBelow = tombstonesRemovedBelow as Offset;
  }

  /** Caps the offsets below which compaction may have removed data, so that none exceeds the log end offset. */
  limitTo(logEnd: Offset): void {
    if (logEnd < this.#below) this.#below = logEnd;
    if (logEnd < this.markersRemovedBelow) this.markersRemovedBelow = logEnd;
    if (logEnd < this.tombstonesRemovedBelow) this.tombstonesRemovedBelow = logEnd;
    if (logEnd < this.compactedTo) this.compactedTo = 0 as Offset;
  }
}

export const encodeCompactionGaps = (
  limits: CompactionGapLimits,
  compactedTo: Offset,
): Uint8Array =>
  encodeCheckpoint([
    `gaps below ${limits.below}`,
    `compacted to ${compactedTo}`,
    `markers removed below ${limits.markersRemovedBelow}`,
    `tombstones removed below ${limits.tombstonesRemovedBelow}`,
  ]);

/**
 * Reads a log's `compaction-checkpoint`, which says where compaction may have left offset gaps. If
 * the file is damaged, the result allows gaps at any offset.
 */
export function readCompactionGaps(disk: Disk, directory: string): CompactionGaps {
  const path = `${directory}/${COMPACTION_GAPS_CHECKPOINT_FILE}`;
  if (!disk.exists(path)) return new CompactionGaps();
  const lines = decodeCheckpoint(readFileIfReadable(disk, path) ?? new Uint8Array(0)) ?? [];
  const numberIn = (line: number, name: string): number | undefined => {
    const digits = new RegExp(`^${name} (\\d+)$`).exec(lines[line] ?? '')?.[1];
    return digits === undefined ? undefined : Number(digits);
  };
  const below = numberIn(0, 'gaps below');
  if (below === undefined) {
    const removed = {
      markersRemovedBelow: COMPACTION_GAPS_ANYWHERE,
      tombstonesRemovedBelow: COMPACTION_GAPS_ANYWHERE,
    };
    return new CompactionGaps({ below: COMPACTION_GAPS_ANYWHERE, ...removed });
  }
  return new CompactionGaps({
    below,
    compactedTo: numberIn(1, 'compacted to') ?? 0,
    markersRemovedBelow: numberIn(2, 'markers removed below') ?? 0,
    tombstonesRemovedBelow: numberIn(3, 'tombstones removed below') ?? below,
  });
}
