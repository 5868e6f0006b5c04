/**
 * Fetches copies of this log's damaged batches from other replicas. A copy must be identical to the
 * original. In uncompacted logs, the same offset and leader epoch prove that (invariant P2). If
 * either log was compacted at that offset, the copy is also compared with the damaged batch: the
 * base offset must match, and so must either the CRC field or the content.
 *
 * Replicas compact at different times, so a peer may have other batches: see `peer-range.ts`.
 */
import type { Offset } from '@relevo/base/ids';
import {
  BATCH_OVERHEAD,
  CRC_AT,
  baseOffsetAt,
  leaderEpochAt,
  offsetAfterBatchAt,
  batchSizeAt,
} from '@relevo/record/batch-header';
import { uint32At } from '@relevo/record/ints';
import { CompactionGaps } from '../files/gaps.ts';
import type { BatchBoundary, IntactBatchScanner } from './intact-batch-scanner.ts';
import { appendMergedOffsetRange } from './offset-ranges.ts';
import type { OffsetRange } from './offset-ranges.ts';
import { validateStoredBatch } from '../segment/stored-batch.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

const CRC_END = CRC_AT + 4;

/** What retention and compaction have removed from a replica's log. See `CompactionGaps`. */
export interface ReplicaRemovedOffsetsInfo {
  readonly logStartOffset: number;
  readonly compactedTo: number;
  readonly markersRemovedBelow: number;
  readonly tombstonesRemovedBelow: number;
}

/** A replica's answer when a repair asks for its batches from an offset on. */
export interface RepairFetchResponse {
  /**
   * Whole batches from the requested offset on. Empty if the replica has none there, or if they are
   * damaged.
   */
  readonly batches: Uint8Array;
  /** The replica's log may be compacted below this offset. */
  readonly gapsBelow: number;
  /** If the requested records are damaged on that replica too, the offset at which the damage ends; else 0. */
  readonly damagedTo: number;
  /** How far retention and compaction have progressed on the replica. Older Relevo versions leave it out. */
  readonly compaction: ReplicaRemovedOffsetsInfo | undefined;
}

/** Another replica of the partition. */
export interface RepairPeer {
  /** Whether the peer has all committed records, so that the whole log could be copied from it. */
  readonly isInSync: boolean;
  /** Asks the peer for its batches from `from` on. Undefined if it does not answer. */
  read(from: Offset): Promise<RepairFetchResponse | undefined>;
}

export class RepairPeerBatchFetcher {
  readonly #peers: readonly RepairPeer[];
  readonly #own: IntactBatchScanner;
  readonly #gaps: CompactionGaps;
  readonly #check: StoredBatchValidationContext;
  /** Batches that were already fetched from another replica, and that the repair has not used yet. */
  #rest: RepairFetchResponse | undefined;

  constructor(
    peers: readonly RepairPeer[],
    own: IntactBatchScanner,
    gaps: CompactionGaps,
    check: StoredBatchValidationContext,
  ) {
    this.#peers = peers;
    this.#own = own;
    this.#gaps = gaps;
    this.#check = check;
  }

  /**
   * Fetches an identical copy of the damaged batch at `place` from another replica. Returns
   * `differs` if replicas return batches but none matches, and `none` if no replica returns a
   * batch.
   */
  async at(place: BatchBoundary): Promise<Uint8Array | 'differs' | 'none'> {
    const known = this.#rest && (await this.#take(this.#rest, place));
    if (known !== undefined) return known;
    let differs = false;
    for (const peer of this.#peers) {
      const answer = await peer.read(place.offset);
      if (answer === undefined || answer.batches.length === 0) continue;
      const batch = await this.#take(answer, place);
      if (batch !== undefined) return batch;
      differs = true;
    }
    return differs ? 'differs' : 'none';
  }

  /** Returns the offset ranges within `from` to `to` for which no other replica can supply intact batches. */
  async missing({ from, to }: OffsetRange): Promise<OffsetRange[]> {
    const missing: OffsetRange[] = [];
    for (let at = from; at < to;) {
      let intactTo = at;
      let damagedTo = to;
      for (const peer of this.#peers) {
        const answer = await peer.read(at);
        if (answer === undefined) continue;
        if (answer.damagedTo > at) damagedTo = Math.min(damagedTo, answer.damagedTo) as Offset;
        const gaps = new CompactionGaps({ below: answer.gapsBelow });
        for (const { batch } of validatedRepairPeerBatches(answer.batches, this.#check)) {
          const next = offsetAfterBatchAt(batch, 0);
          if (gaps.allow(intactTo, baseOffsetAt(batch, 0), next)) intactTo = next;
        }
      }
      if (intactTo <= at) appendMergedOffsetRange(missing, at, damagedTo);
      at = intactTo > at ? intactTo : damagedTo;
    }
    return missing;
  }

  async #take(answer: RepairFetchResponse, place: BatchBoundary): Promise<Uint8Array | undefined> {
    const { end } = this.#own;
    const isCompacted = place.offset < Math.max(answer.gapsBelow, this.#gaps.below);
    for (const { batch, rest } of validatedRepairPeerBatches(answer.batches, this.#check)) {
      const next = offsetAfterBatchAt(batch, 0);
      if (!this.#gaps.allow(place.offset, baseOffsetAt(batch, 0), next)) continue;
      if (next > end.offset || place.position + batch.length > end.position) continue;
      if (
        isCompacted &&
        !isDamagedCopyOf(batch, await this.#own.bytes(place.position, batch.length))
      ) {
        continue;
      }
      this.#rest = { ...answer, batches: rest };
      return batch;
    }
    return undefined;
  }
}

/**
 * Yields the batches that another replica has sent. Stops at the first batch that is invalid, or
 * whose leader epoch differs from the local log's epoch at that offset.
 */
export function* validatedRepairPeerBatches(
  bytes: Uint8Array,
  check: StoredBatchValidationContext,
): Generator<{ batch: Uint8Array; rest: Uint8Array }> {
  for (let rest = bytes; rest.length >= BATCH_OVERHEAD;) {
    const size = batchSizeAt(rest, 0);
    if (size < BATCH_OVERHEAD || size > rest.length) return;
    if (validateStoredBatch(rest, 0, size, check) !== undefined) return;
    if (leaderEpochAt(rest) !== check.epochAt(offsetAfterBatchAt(rest, 0) - 1)) return;
    const batch = rest.subarray(0, size);
    rest = rest.subarray(size);
    yield { batch, rest };
  }
}

/**
 * Whether `damaged` is a possibly damaged copy of `batch`: it has the same base offset, and the
 * same CRC or the same content.
 */
export const isDamagedCopyOf = (batch: Uint8Array, damaged: Uint8Array): boolean =>
  baseOffsetAt(batch, 0) === baseOffsetAt(damaged, 0) &&
  (uint32At(batch, CRC_AT) === uint32At(damaged, CRC_AT) ||
    batch.every((byte, at) => at < CRC_END || byte === damaged[at]));
