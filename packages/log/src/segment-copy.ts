/** Step 2 of a repair (`log-repair.ts`): fills the new file with intact batches, from here and from peers. */
import { SIZE_MAX } from './compacted-file.ts';
import type { CompactedFile } from './compacted-file.ts';
import type { FreeSpace } from './free-space.ts';
import { IntactBatches, after } from './intact-batches.ts';
import type { Boundary } from './intact-batches.ts';
import { addRange } from './offset-ranges.ts';
import type { OffsetRange } from './offset-ranges.ts';
import { PeerBatches } from './peer-batches.ts';
import type { RepairPeer } from './peer-batches.ts';
import { PeerRange } from './peer-range.ts';
import type { Segment } from './segment.ts';
import type { BatchCheck } from './stored-batch.ts';

export interface SegmentCopyOptions {
  readonly segment: Segment;
  readonly peers: readonly RepairPeer[];
  readonly file: CompactedFile;
  readonly check: BatchCheck;
  readonly space: FreeSpace | undefined;
  /** False: the log has changed since the repair began. */
  readonly isCurrent: () => boolean;
  /** Whether the segment may get other batches than it had. */
  readonly isChangeable: () => boolean;
}

export type CopyEnd = 'done' | 'incomplete' | 'interrupted' | 'differs' | 'tooLarge';

export class SegmentCopy {
  /** The offsets that came from peers, and their size. */
  readonly fetched: OffsetRange[] = [];
  fetchedBytes = 0;
  /** The first batch that no peer has returned. */
  firstMissing: Boundary | undefined;
  readonly missing: OffsetRange[] = [];
  /** Set if the file ends with other batches than the segment had. */
  range: PeerRange | undefined;
  readonly #options: SegmentCopyOptions;
  readonly #own: IntactBatches;
  readonly #others: PeerBatches;

  constructor(options: SegmentCopyOptions) {
    const { segment, peers, check } = options;
    this.#options = options;
    this.#own = new IntactBatches(segment, check);
    this.#others = new PeerBatches(peers, this.#own, segment.gaps, check);
  }

  /** After a batch that nobody has, it only looks for what else is missing. */
  async run(): Promise<CopyEnd> {
    const { segment, file, isCurrent } = this.#options;
    const { end } = this.#own;
    let place: Boundary = { position: 0, offset: segment.baseOffset };
    while (place.offset < end.offset) {
      const intact = await this.#own.at(place);
      const batch = intact ?? (await this.#others.at(place));
      if (!isCurrent()) return 'interrupted';
      if (batch === 'differs' && this.firstMissing === undefined) {
        const ending = await this.#copyRange({ from: place.offset, to: end.offset });
        if (ending !== 'incomplete') return ending;
      }
      if (batch === 'differs' || batch === 'none') {
        place = await this.#skip(place);
        continue;
      }
      const next = after(place, batch);
      if (intact === undefined) {
        addRange(this.fetched, place.offset, next.offset);
        this.fetchedBytes += batch.length;
      }
      if (this.firstMissing === undefined) file.add(batch);
      await file.syncSome();
      place = next;
    }
    if (this.firstMissing !== undefined) return 'incomplete';
    return place.position === end.position ? 'done' : 'differs';
  }

  /**
   * Takes the rest of the segment from peers. In a compacted log nothing confirms the base offset of
   * the first batch behind the damage, so the intact batches there are not used.
   */
  async #copyRange(offsets: OffsetRange): Promise<CopyEnd> {
    const { segment, peers, file, check, space, isCurrent, isChangeable } = this.#options;
    const range = new PeerRange(offsets, peers, segment.gaps, check);
    while (range.offset < offsets.to) {
      const batches = await range.next();
      if (!isCurrent()) return 'interrupted';
      if (batches === 'differs') return 'differs';
      if (batches === 'none') return 'incomplete';
      if (!isChangeable()) return 'interrupted';
      const bytes = batches.reduce((sum, { length }) => sum + length, 0);
      if (file.sizeBytes + bytes > SIZE_MAX || space?.hasRoomFor(bytes) === false) {
        return 'tooLarge';
      }
      for (const batch of batches) file.add(batch);
      this.fetchedBytes += bytes;
      await file.syncSome();
    }
    addRange(this.fetched, offsets.from, offsets.to);
    this.range = range;
    return 'done';
  }

  /** Notes what is missing. Returns the place of the next intact batch. */
  async #skip(place: Boundary): Promise<Boundary> {
    this.firstMissing ??= place;
    const next = await this.#own.search({ ...place, position: place.position + 1 });
    const missing = await this.#others.missing({ from: place.offset, to: next.offset });
    for (const { from, to } of missing) addRange(this.missing, from, to);
    return next;
  }
}
