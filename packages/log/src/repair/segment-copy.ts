/**
 * The copying step of a segment's repair (`log-repair.ts`): fills the replacement file with the
 * segment's intact batches, and with batches from peers in place of the damaged ones.
 */
import type { Offset } from '@relevo/base/ids';
import { baseOffsetAt, offsetAfterBatchAt } from '@relevo/record/batch-header';
import { SEGMENT_BYTES_MAX } from '../segment/compacted-segment-writer.ts';
import type { CompactedSegmentWriter } from '../segment/compacted-segment-writer.ts';
import type { DiskSpaceReserveGuard } from '../files/disk-space-reserve-guard.ts';
import { IntactBatchScanner, batchBoundaryAfter } from './intact-batch-scanner.ts';
import type { BatchBoundary } from './intact-batch-scanner.ts';
import { appendMergedOffsetRange } from './offset-ranges.ts';
import type { OffsetRange } from './offset-ranges.ts';
import { RepairOpenTransactionTracker } from './repair-open-transaction-tracker.ts';
import { RepairPeerBatchFetcher, isDamagedCopyOf } from './peer-batches.ts';
import type { RepairPeer } from './peer-batches.ts';
import { CompactedRangePeerRepair } from './peer-range.ts';
import type { Segment } from '../segment/segment.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

export interface SegmentRepairCopyOptions {
  readonly segment: Segment;
  /** The segments before the damaged one. */
  readonly earlier: readonly Segment[];
  readonly peers: readonly RepairPeer[];
  readonly file: CompactedSegmentWriter;
  readonly check: StoredBatchValidationContext;
  readonly space: DiskSpaceReserveGuard | undefined;
  /** Returns false if the log has changed since the repair began. */
  readonly isCurrent: () => boolean;
  /**
   * Whether the repair may fill the segment with batches that differ from its original ones, from
   * peers that have compacted differently.
   */
  readonly isChangeable: () => boolean;
}

export type SegmentRepairCopyOutcome =
  | 'done'
  | 'incomplete'
  | 'interrupted'
  | 'differs'
  | 'tooLarge';

/** Where the repair of a segment got stuck, because no other replica could supply a damaged batch. */
export interface SegmentRepairStuckPoint {
  /** The file position and offset of the first damaged batch that the repair could not replace. */
  readonly place: BatchBoundary;
  /**
   * Set if the repair stopped while fetching from replicas that are compacted differently than this
   * log. `range` is the state of that fetch, and `offset` is the first offset that no replica could
   * supply.
   */
  readonly inRange?: { readonly range: CompactedRangePeerRepair; readonly offset: Offset };
}

export class SegmentRepairCopy {
  /**
   * The offset ranges that the repair has fetched from other replicas. `fetchedBytes` is their
   * total size.
   */
  readonly fetched: OffsetRange[] = [];
  fetchedBytes = 0;
  stop: SegmentRepairStuckPoint | undefined;
  readonly missing: OffsetRange[] = [];
  /**
   * Fetches replacement batches from replicas that are compacted differently than this log. It is
   * created only if no replica has an identical copy of a damaged batch.
   */
  range: CompactedRangePeerRepair | undefined;
  readonly #options: SegmentRepairCopyOptions;
  readonly #own: IntactBatchScanner;
  readonly #others: RepairPeerBatchFetcher;
  readonly #open: RepairOpenTransactionTracker;

  constructor(options: SegmentRepairCopyOptions) {
    const { segment, earlier, peers, check } = options;
    this.#options = options;
    this.#own = new IntactBatchScanner(segment, check);
    this.#others = new RepairPeerBatchFetcher(peers, this.#own, segment.gaps, check);
    this.#open = new RepairOpenTransactionTracker(earlier, check);
  }

  /**
   * Fills the new file with the segment's batches. After a batch that no replica has, it stops
   * writing and only finds out what else is missing.
   */
  async run(): Promise<SegmentRepairCopyOutcome> {
    const { segment, isCurrent } = this.#options;
    const { end } = this.#own;
    let place: BatchBoundary = { position: 0, offset: segment.baseOffset };
    while (place.offset < end.offset) {
      const intact = await this.#own.at(place);
      const batch = intact ?? (await this.#others.at(place));
      if (!isCurrent()) return 'interrupted';
      if (typeof batch !== 'string') {
        if (!this.#hasRoomFor(batch)) return 'tooLarge';
        if (intact === undefined) this.#noteFetched(place.offset, batch);
        if (this.stop === undefined) await this.#add(batch, true);
        place = batchBoundaryAfter(place, batch);
        continue;
      }
      const triesRange = batch === 'differs' && this.stop === undefined;
      const next: BatchBoundary | SegmentRepairCopyOutcome = triesRange
        ? await this.#copyRange(place)
        : 'incomplete';
      if (next === 'incomplete') place = await this.#skip(place);
      else if (typeof next === 'string') return next;
      else place = next;
    }
    if (this.stop !== undefined) return 'incomplete';
    return place.position === end.position ? 'done' : 'differs';
  }

  /**
   * Replaces a damaged part of the segment with batches from other replicas. Stops when a fetched
   * batch equals an intact local batch, which shows that the local file can be trusted again.
   * Returns the position and offset from which to continue copying the local file.
   */
  async #copyRange(damage: BatchBoundary): Promise<BatchBoundary | SegmentRepairCopyOutcome> {
    const { segment, peers, check, isCurrent, isChangeable } = this.#options;
    const range = (this.range ??= new CompactedRangePeerRepair(segment, this.#open, check));
    const intact = this.#own.from(damage);
    let own = (await intact.next()).value;
    const ownAt = async (baseOffset: Offset): Promise<typeof own> => {
      while (own !== undefined && baseOffsetAt(own.batch, 0) < baseOffset)
        own = (await intact.next()).value;
      return own !== undefined && baseOffsetAt(own.batch, 0) === baseOffset ? own : undefined;
    };
    for (let { offset } = damage; offset < this.#own.end.offset;) {
      const batch = await range.at(offset, peers);
      if (!isCurrent()) return 'interrupted';
      if (batch === 'differs') return 'differs';
      if (batch === 'none') {
        // No other replica can supply the batch at `offset`. Go back to copying the local file if
        // it has an intact batch that starts exactly there.
        const next =
          offset === damage.offset || this.#needsMarker(offset) ? undefined : await ownAt(offset);
        if (next !== undefined) return { position: next.end.position - next.batch.length, offset };
        this.stop = { place: damage, inRange: { range, offset } };
        return 'incomplete';
      }
      if (!isChangeable()) return 'interrupted';
      if (!this.#hasRoomFor(batch)) return 'tooLarge';
      const baseOffset = baseOffsetAt(batch, 0);
      const found = await ownAt(baseOffset);
      const isOwn = found !== undefined && isDamagedCopyOf(batch, found.batch);
      if (!isOwn) this.#noteFetched(offset, batch);
      else if (baseOffset > offset) appendMergedOffsetRange(this.fetched, offset, baseOffset);
      await this.#add(batch, isOwn);
      offset = offsetAfterBatchAt(batch, 0);
      if (isOwn && !this.#needsMarker(offset)) return found.end;
    }
    return this.#needsMarker(this.#own.end.offset) ? 'differs' : this.#own.end;
  }

  /**
   * Whether the repair must keep fetching from other replicas, to get a commit or abort marker.
   * That is the case if it has fetched a batch of a transaction that is still open at `offset`, and
   * compaction may have removed that transaction's marker from the local log.
   */
  #needsMarker(offset: Offset): boolean {
    return this.#open.hasOneOfPeers && this.#options.segment.gaps.markersRemovedBelow > offset;
  }

  /**
   * Whether the batch can be added to the repaired file. Free disk space is checked only once that
   * file outgrows the original segment, because that much space was checked before the repair
   * began.
   */
  #hasRoomFor({ length }: Uint8Array): boolean {
    const { segment, file, space } = this.#options;
    const size = file.sizeBytes + length;
    return (
      size <= segment.sizeBytes ||
      (size <= SEGMENT_BYTES_MAX && space?.hasRoomFor(length) !== false)
    );
  }

  async #add(batch: Uint8Array, isOwn: boolean): Promise<void> {
    const { file } = this.#options;
    this.#open.note(batch, isOwn);
    file.add(batch);
    await file.syncSome();
  }

  #noteFetched(from: Offset, batch: Uint8Array): void {
    appendMergedOffsetRange(this.fetched, from, offsetAfterBatchAt(batch, 0));
    this.fetchedBytes += batch.length;
  }

  /**
   * Skips the damaged bytes at `place`, and returns the position and offset of the next intact
   * batch. Adds the skipped offsets that no other replica can supply to `missing`.
   */
  async #skip(place: BatchBoundary): Promise<BatchBoundary> {
    this.stop ??= { place };
    const next = await this.#own.search({ ...place, position: place.position + 1 });
    const missing = await this.#others.missing({ from: place.offset, to: next.offset });
    for (const { from, to } of missing) appendMergedOffsetRange(this.missing, from, to);
    return next;
  }
}
