/**
 * Repairs a damaged offset range with batches from another replica (the peer), whose compaction may
 * be ahead of or behind this log's. Mixing two such logs can be unsafe, so a batch is refused in
 * these cases (left), because of what would happen (right):
 *
 *     this log has removed a tombstone that the peer has not applied    the deleted key would come back
 *     the peer has removed a tombstone that this log has not applied    the same
 *     the peer may have removed the marker of an open transaction       the transaction would never end
 *     the batch may be aborted, and this log has forgotten its aborts   readers would see the records
 *
 * A log has applied a tombstone when it has removed the older records of the key. A log keeps a marker
 * as long as it has a batch of the transaction. Replicas that have compacted equally far accept each
 * other's batches.
 */
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD, baseOffsetAt, readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { batchWithHeaderOnly } from '../compaction/compacted-batch.ts';
import { CompactionGaps, maxCompactionGapLimits } from '../files/gaps.ts';
import type { CompactionGapLimits } from '../files/gaps.ts';
import type { RepairOpenTransactionTracker } from './repair-open-transaction-tracker.ts';
import { validatedRepairPeerBatches } from './peer-batches.ts';
import type { ReplicaRemovedOffsetsInfo, RepairPeer } from './peer-batches.ts';
import type { Segment } from '../segment/segment.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

/**
 * Another replica's reply to a request for its batches from offset `start` on. The repair has
 * processed the reply up to `offset`, and `rest` holds the remaining batches.
 */
interface Answer {
  readonly peer: RepairPeer;
  readonly gaps: CompactionGaps;
  readonly compaction: ReplicaRemovedOffsetsInfo;
  readonly start: Offset;
  offset: Offset;
  rest: Uint8Array;
  /** The base offsets of transactional batches that this peer is known to have, cached to save requests. */
  readonly kept: Set<Offset>;
}

export class CompactedRangePeerRepair {
  /**
   * The offsets below which the fetched data may lack batches, transaction markers or tombstones,
   * because another replica has compacted it. They must be saved before the repaired segment is
   * used.
   */
  limits: CompactionGapLimits = maxCompactionGapLimits(new CompactionGaps(), {});
  /**
   * After the repair, compaction must resume at this offset or earlier. The batches copied from
   * other replicas may still contain records that this log had already compacted away.
   */
  compactedToMax: number = Infinity;
  readonly #end: Offset;
  readonly #own: CompactionGaps;
  readonly #open: RepairOpenTransactionTracker;
  readonly #check: StoredBatchValidationContext;
  #answer: Answer | undefined;

  constructor(
    segment: Segment,
    open: RepairOpenTransactionTracker,
    check: StoredBatchValidationContext,
  ) {
    this.#end = segment.nextOffset;
    this.#own = segment.gaps;
    this.#open = open;
    this.#check = check;
  }

  /**
   * Fetches from another replica the batch that continues this log at offset `from`. On failure,
   * returns `differs` if an in-sync replica has sent an incompatible batch, and `none` otherwise.
   */
  async at(from: Offset, peers: readonly RepairPeer[]): Promise<Uint8Array | 'differs' | 'none'> {
    const known = this.#answer?.offset === from ? await this.#take(this.#answer) : undefined;
    if (known !== undefined) return known;
    let differs = false;
    for (const peer of peers) {
      const found = await peer.read(from);
      if (found === undefined || found.batches.length === 0) continue;
      const { compaction, batches: rest, gapsBelow: below } = found;
      const place = { start: from, offset: from, kept: new Set<Offset>() };
      this.#answer = compaction && {
        peer,
        gaps: new CompactionGaps({ below }),
        compaction,
        rest,
        ...place,
      };
      const batch = this.#answer && (await this.#take(this.#answer));
      if (batch !== undefined) return batch;
      differs ||= peer.isInSync;
    }
    this.#answer = undefined;
    return differs ? 'differs' : 'none';
  }

  async #take(answer: Answer): Promise<Uint8Array | undefined> {
    const { offset: from, compaction: peer, gaps } = answer;
    const [first] = validatedRepairPeerBatches(answer.rest, this.#check);
    if (first === undefined) return undefined;
    const { baseOffset, nextOffset, maxTimestamp } = readBatchHeader(first.batch);
    if (!gaps.allow(from, baseOffset, nextOffset)) return undefined;
    if (baseOffset < this.#end && nextOffset > this.#end) return undefined;
    const batch = nextOffset <= this.#end ? first.batch : this.#emptyLastBatch(maxTimestamp);
    const header = readBatchHeader(batch);
    const to = header.nextOffset;
    const mayLackMarkers = baseOffset > from && peer.markersRemovedBelow > from;
    const fits =
      this.#fits(peer, from, header) && (!mayLackMarkers || (await this.#hasMarkers(answer)));
    if (!fits) return undefined;
    const within = (below: number): number => (below > from ? Math.min(below, to) : 0);
    this.limits = maxCompactionGapLimits(this.limits, {
      below: within(gaps.below),
      markersRemovedBelow: within(peer.markersRemovedBelow),
      tombstonesRemovedBelow: within(peer.tombstonesRemovedBelow),
    });
    this.compactedToMax = Math.min(this.compactedToMax, Math.max(peer.compactedTo, from));
    answer.offset = to;
    answer.rest = first.rest;
    return batch;
  }

  /**
   * Whether the peer's batch can enter this log without bringing back a deleted key or exposing
   * aborted records. The rules are at the top of this file.
   */
  #fits(peer: ReplicaRemovedOffsetsInfo, from: Offset, header: BatchHeader): boolean {
    const own = this.#own;
    const { isTransactional, isControl, recordCount, nextOffset: to } = header;
    const ownCompactedTo = Math.min(own.compactedTo, this.compactedToMax);
    if (peer.logStartOffset > from) return false;
    if (own.tombstonesRemovedBelow > Math.max(from, peer.compactedTo)) return false;
    if (Math.min(peer.tombstonesRemovedBelow, to) > Math.max(from, ownCompactedTo)) return false;
    const mayBeAborted = isTransactional && !isControl && recordCount > 0 && to > peer.compactedTo;
    return !mayBeAborted || to > own.below;
  }

  /**
   * Whether the other replica is sure to still have the commit or abort marker of each transaction
   * that is open in the part of the log repaired so far. Compaction keeps a marker while any batch
   * of its transaction remains, so it is enough to find one such batch on that replica.
   */
  async #hasMarkers({ peer, start, kept }: Answer): Promise<boolean> {
    const offsets = await this.#open.latestBatches();
    if (offsets === undefined) return false;
    for (const offset of offsets) {
      if (offset >= start || kept.has(offset)) continue;
      const batches = (await peer.read(offset))?.batches;
      if (batches === undefined || batches.length < BATCH_OVERHEAD) return false;
      if (baseOffsetAt(batches, 0) !== offset) return false;
      kept.add(offset);
    }
    return true;
  }

  /**
   * Builds a batch without records for the segment's last offset. It is needed if the other replica
   * has compacted that offset away, because a segment must end exactly where the next one starts.
   */
  #emptyLastBatch(timestampMs: number): Uint8Array {
    const { crc32c, epochAt } = this.#check;
    const baseOffset = (this.#end - 1) as Offset;
    const builder = new BatchBuilder();
    builder.append(null, null, NO_HEADERS, 0);
    const leaderEpoch = epochAt(baseOffset) as LeaderEpoch;
    const batch = builder.build({ baseOffset, leaderEpoch }, crc32c);
    return batchWithHeaderOnly(
      batch,
      { ...readBatchHeader(batch), maxTimestamp: timestampMs },
      crc32c,
    );
  }
}
