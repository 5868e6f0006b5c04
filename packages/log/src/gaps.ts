/**
 * Which gaps a log may have between its batches. Appends of a leader leave none, so a gap is damage
 * (L6). But compaction removes batches from inside a log, and the others keep their offsets. The
 * file `compaction-checkpoint` in the log's directory says below which offset that may have
 * happened:
 *
 *     gaps below 300
 *     compacted to 280
 *     markers removed below 120
 *
 * The second line is for compaction itself: what follows from that offset on is new. It may be missing.
 * The third one is only there if markers of transactions were removed.
 *
 * From the first offset on, and in all logs without this file, a gap is still damage. The file is durable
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
import { decodeCheckpoint, encodeCheckpoint, readHint } from './checkpoint-file.ts';
import { COMPACTION_FILE } from './file-names.ts';

/** `Gaps.below` if the file is damaged. */
export const ANYWHERE: Offset = Number.MAX_SAFE_INTEGER as Offset;

/** One per log, shared by everything that reads its batches. */
export class Gaps {
  #below: Offset;
  /** The end of the last pass of compaction. */
  compactedTo: Offset;
  /** Markers may be missing below this offset. Never above `below`. */
  markersRemovedBelow: Offset;

  constructor(below = 0, compactedTo = 0, markersRemovedBelow = 0) {
    this.markersRemovedBelow = markersRemovedBelow as Offset;
    this.#below = below as Offset;
    this.compactedTo = compactedTo as Offset;
  }

  /** Batches may be missing below this offset. 0: the log was never compacted. */
  get below(): Offset {
    return this.#below;
  }

  /** Whether a batch with the offsets `base` to `next - 1` may follow one that ends at `end`. */
  allow(end: number, base: number, next: number): boolean {
    return base === end || (base > end && next <= this.#below);
  }

  raise(below: Offset): void {
    if (below > this.#below) this.#below = below;
  }

  /** There are no gaps above the end of the log. */
  limitTo(logEnd: Offset): void {
    if (logEnd < this.#below) this.#below = logEnd;
    if (logEnd < this.markersRemovedBelow) this.markersRemovedBelow = logEnd;
    if (logEnd < this.compactedTo) this.compactedTo = 0 as Offset;
  }
}

export const encodeGaps = (
  below: Offset,
  compactedTo: Offset,
  markersRemovedBelow = 0,
): Uint8Array =>
  encodeCheckpoint([
    `gaps below ${below}`,
    `compacted to ${compactedTo}`,
    ...(markersRemovedBelow > 0 ? [`markers removed below ${markersRemovedBelow}`] : []),
  ]);

/** If the file is damaged, gaps may be anywhere. */
export function readGaps(disk: Disk, directory: string): Gaps {
  const path = `${directory}/${COMPACTION_FILE}`;
  if (!disk.exists(path)) return new Gaps();
  const [first = '', second = '', third = ''] =
    decodeCheckpoint(readHint(disk, path) ?? new Uint8Array(0)) ?? [];
  const below = /^gaps below (\d+)$/.exec(first)?.[1];
  const compactedTo = /^compacted to (\d+)$/.exec(second)?.[1];
  const markers = /^markers removed below (\d+)$/.exec(third)?.[1];
  if (below === undefined) return new Gaps(ANYWHERE, 0, ANYWHERE);
  return new Gaps(Number(below), Number(compactedTo ?? 0), Number(markers ?? 0));
}
