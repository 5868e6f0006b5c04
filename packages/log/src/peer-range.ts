/**
 * Gets a range of offsets from replicas that have compacted it differently. The result is a mix of
 * two logs, and each may rely on what it has removed elsewhere. So a peer's batches are refused if:
 *
 *     this log has removed a tombstone that the peer has not applied    the deleted key would come back
 *     the peer has removed a tombstone that this log has not applied    the same
 *     either log has removed markers                                    a transaction would never end
 *     they may be aborted, and this log has forgotten the abort         readers would see them
 *
 * A log has applied a tombstone when it has removed the older records of the key. Tombstones stay for
 * `delete.retention.ms` after that, so a refusal is rare unless the topic has old transactions.
 */
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import { withoutRecords } from './compacted-batch.ts';
import { Gaps } from './gaps.ts';
import type { OffsetRange } from './offset-ranges.ts';
import { agreeingBatches } from './peer-batches.ts';
import type { CompactionState, RepairPeer, ReplicaBatches } from './peer-batches.ts';
import type { BatchCheck } from './stored-batch.ts';

export class PeerRange {
  /** The batches up to this offset have been returned. */
  offset: Offset;
  /** What the log's `compaction-checkpoint` must allow before it gets these batches. */
  gapsBelow: Offset = 0 as Offset;
  tombstonesRemovedBelow: Offset = 0 as Offset;
  /** The next compaction must begin here or earlier: the batches may have outdated records. */
  compactedToMax: number = Infinity;
  readonly #end: Offset;
  readonly #peers: readonly RepairPeer[];
  readonly #own: Gaps;
  readonly #check: BatchCheck;

  constructor(
    { from, to }: OffsetRange,
    peers: readonly RepairPeer[],
    own: Gaps,
    check: BatchCheck,
  ) {
    this.offset = from;
    this.#end = to;
    this.#peers = peers;
    this.#own = own;
    this.#check = check;
  }

  /** The next batches. `differs`: an in-sync peer has some, but they are refused. */
  async next(): Promise<Uint8Array[] | 'differs' | 'none'> {
    let differs = false;
    for (const peer of this.#peers) {
      const answer = await peer.read(this.offset);
      if (answer === undefined || answer.batches.length === 0) continue;
      const batches = this.#take(answer);
      if (batches !== undefined) return batches;
      differs ||= peer.isInSync;
    }
    return differs ? 'differs' : 'none';
  }

  #take({ batches: bytes, gapsBelow, compaction }: ReplicaBatches): Uint8Array[] | undefined {
    if (compaction === undefined) return undefined;
    const from = this.offset;
    const batches: Uint8Array[] = [];
    const gaps = new Gaps({ below: gapsBelow });
    let to = from;
    for (const { batch } of agreeingBatches(bytes, this.#check)) {
      const { baseOffset, nextOffset, maxTimestamp } = readBatchHeader(batch);
      if (to === this.#end || !gaps.allow(to, baseOffset, nextOffset)) break;
      if (baseOffset < this.#end && nextOffset > this.#end) return undefined;
      batches.push(nextOffset <= this.#end ? batch : this.#emptyLastBatch(maxTimestamp));
      to = Math.min(nextOffset, this.#end) as Offset;
    }
    if (to === from) return undefined;
    if (!this.#fits(compaction, to, batches) && !isMutated('repair-mixes-any-logs')) {
      return undefined;
    }
    const raised = (known: Offset, below: number): Offset =>
      below > from ? (Math.max(known, Math.min(below, to)) as Offset) : known;
    this.gapsBelow = raised(this.gapsBelow, gapsBelow);
    this.tombstonesRemovedBelow = raised(
      this.tombstonesRemovedBelow,
      compaction.tombstonesRemovedBelow,
    );
    this.compactedToMax = Math.min(this.compactedToMax, Math.max(compaction.compactedTo, from));
    this.offset = to;
    return batches;
  }

  /** The rules above, for a peer's batches from `offset` up to `to`. */
  #fits(peer: CompactionState, to: Offset, batches: readonly Uint8Array[]): boolean {
    const own = this.#own;
    const from = this.offset;
    const ownCompactedTo = Math.min(own.compactedTo, this.compactedToMax);
    if (peer.logStartOffset > from) return false;
    if (own.tombstonesRemovedBelow > Math.max(from, peer.compactedTo)) return false;
    if (Math.min(peer.tombstonesRemovedBelow, to) > Math.max(from, ownCompactedTo)) return false;
    if (Math.max(own.markersRemovedBelow, peer.markersRemovedBelow) > from) return false;
    return !batches.some((batch) => {
      const { isTransactional, isControl, recordCount, nextOffset } = readBatchHeader(batch);
      const hasRecords = isTransactional && !isControl && recordCount > 0;
      return hasRecords && nextOffset > peer.compactedTo && nextOffset <= own.below;
    });
  }

  /** A segment must end where the next one starts (`gaps.ts`), but the peer has a gap there. */
  #emptyLastBatch(timestampMs: number): Uint8Array {
    const { crc32c, epochAt } = this.#check;
    const baseOffset = (this.#end - 1) as Offset;
    const builder = new BatchBuilder();
    builder.append(null, null, NO_HEADERS, 0);
    const leaderEpoch = epochAt(baseOffset) as LeaderEpoch;
    const batch = builder.build({ baseOffset, leaderEpoch }, crc32c);
    return withoutRecords(batch, { ...readBatchHeader(batch), maxTimestamp: timestampMs }, crc32c);
  }
}
