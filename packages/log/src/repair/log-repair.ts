/**
 * Repairs the damaged segments of an open log, one at a time. Appends and reads go on meanwhile.
 *
 *     1  if the segment is the active one, start a new one; sync the log
 *     2  write BASE.log.repaired.tmp: the intact batches from here, the others from peers; sync it
 *     3  replace the segment and its indexes, as compaction does (`log-compaction.ts`)
 *
 * The new file has exactly the bytes that the segment had before the damage (`peer-batches.ts`), so
 * epochs and producer state stay valid. If compaction has made the peers differ, it gets their
 * batches for the damaged range instead (`peer-range.ts`). A power cut leaves the damaged file or the
 * repaired one.
 */
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import { baseOffsetAt } from '@relevo/record/batch-header';
import { CompactedSegmentWriter } from '../segment/compacted-segment-writer.ts';
import type { CompactionHost } from '../compaction/compaction-pass.ts';
import { LOG_SUFFIX, TEMPORARY_SUFFIX } from '../files/file-names.ts';
import { IntactBatchScanner } from './intact-batch-scanner.ts';
import type { LogCompaction } from '../compaction/log-compaction.ts';
import { LogError, isOutOfFileDescriptors } from '../files/log-error.ts';
import type { PartitionLogReader } from '../segment/partition-log-reader.ts';
import type { OffsetRange } from './offset-ranges.ts';
import { RepairPeerBatchFetcher } from './peer-batches.ts';
import type { RepairPeer, RepairFetchResponse } from './peer-batches.ts';
import type { CompactedRangePeerRepair } from './peer-range.ts';
import { SegmentRepairCopy } from './segment-copy.ts';
import type { SegmentRepairCopyOutcome, SegmentRepairStuckPoint } from './segment-copy.ts';
import type { Segment } from '../segment/segment.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';

/** The size limit for an answer to a peer that repairs its log, unless one batch is larger. */
const ANSWER_BYTES = 2 ** 18;
const NO_BYTES: Uint8Array = new Uint8Array(0);

export type LogRepairOutcome =
  /**
   * The segment was replaced. `fetched` has the offsets that came from peers; it is empty if the
   * batches could be read locally after all.
   */
  | { readonly kind: 'repaired'; readonly fetched: readonly OffsetRange[]; readonly bytes: number }
  /** No peer has returned some of the records: see `LogRepair.missing`. Nothing was replaced. */
  | { readonly kind: 'incomplete' }
  /** The log has changed in the meantime. Try again. */
  | { readonly kind: 'interrupted' }
  /** The segment cannot be repaired. The whole log must be copied again from another replica. */
  | { readonly kind: 'impossible'; readonly why: string };

const INTERRUPTED: LogRepairOutcome = { kind: 'interrupted' };
const INCOMPLETE: LogRepairOutcome = { kind: 'incomplete' };
const FAILURES: Readonly<Record<Exclude<SegmentRepairCopyOutcome, 'done'>, LogRepairOutcome>> = {
  interrupted: INTERRUPTED,
  incomplete: INCOMPLETE,
  differs: { kind: 'impossible', why: 'the batches of the other replicas do not fit this log' },
  tooLarge: { kind: 'impossible', why: 'there is no room for the batches of the other replicas' },
};

type Found = Pick<RepairFetchResponse, 'batches' | 'damagedTo'>;

/** The damaged records of a segment that the last repair could not get from any peer. */
interface Missing {
  readonly generation: number;
  readonly stop: SegmentRepairStuckPoint;
  readonly ranges: readonly OffsetRange[];
}

export class LogRepair {
  readonly #host: CompactionHost;
  readonly #compaction: LogCompaction;
  readonly #reads: PartitionLogReader;
  #damaged: Map<Segment, Missing | undefined> | undefined;

  constructor(host: CompactionHost, compaction: LogCompaction, reads: PartitionLogReader) {
    this.#host = host;
    this.#compaction = compaction;
    this.#reads = reads;
  }

  /** Marks a segment as damaged. The log calls this when a read of the segment has failed. */
  markDamaged(segment: Segment): void {
    this.#damaged ??= new Map();
    if (!this.#damaged.has(segment)) this.#damaged.set(segment, undefined);
  }

  /** Returns the offset ranges of the segments that are still damaged. If there are none, marks the log healthy. */
  recheckDamage(): OffsetRange[] {
    for (const segment of this.#damaged?.keys() ?? []) {
      if (segment.isRemoved || segment.sizeBytes === 0) this.#damaged?.delete(segment);
    }
    const left = [...(this.#damaged?.keys() ?? [])];
    if (left.length === 0) this.#host.health.repaired();
    return left.map(({ baseOffset: from, nextOffset: to }) => ({ from, to })).sort(byStart);
  }

  /** The damaged records that no peer has returned, in order. */
  get missing(): OffsetRange[] {
    return [...(this.#damaged ?? [])]
      .flatMap(([segment, missing]) => (segment.isRemoved ? [] : (missing?.ranges ?? [])))
      .sort(byStart);
  }

  /**
   * Refuses a truncation into the middle of a damaged segment. It would derive the new log end
   * offset and the producer state from batch headers that may be corrupt.
   */
  beforeTruncatingTo(offset: Offset): void {
    const segment = this.#host.segments.of(offset);
    if (offset <= segment.baseOffset || this.#damaged?.has(segment) !== true) return;
    throw new LogError('corrupt', `${segment.path(LOG_SUFFIX)} is damaged and not yet repaired`);
  }

  /**
   * The first step of a repair: rolls the active segment if it is damaged, so that it gets no more
   * records, and syncs the log. Rejects with a LogError.
   */
  async seal(): Promise<void> {
    this.#host.health.assertOnline();
    const { active } = this.#host.segments;
    if (this.#damaged?.has(active) === true && active.sizeBytes > 0) this.#host.roll();
    await this.#host.sync();
  }

  /** Repairs the damaged segment with this base offset. One call at a time. */
  async run(baseOffset: Offset, peers: readonly RepairPeer[]): Promise<LogRepairOutcome> {
    const { segments, health } = this.#host;
    const segment = segments.all.find((each) => each.baseOffset === baseOffset);
    if (segment === undefined || this.#damaged?.has(segment) !== true) return INTERRUPTED;
    const generation = this.#host.generation();
    const isCurrent = (): boolean =>
      health.state === 'online' && !segment.isRemoved && this.#host.generation() === generation;
    try {
      if (await this.#isStillMissing(segment, peers)) return INCOMPLETE;
      await this.seal();
      if (!isCurrent() || segment.isActive) return INTERRUPTED;
      return await this.#rewrite(segment, peers, isCurrent);
    } catch (error) {
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      if (isOutOfFileDescriptors(error)) return INTERRUPTED;
      return { kind: 'impossible', why: error.message };
    }
  }

  /** Returns the batches from offset `wanted` on, to a replica that is repairing its log. Rejects with a LogError. */
  async read(wanted: Offset): Promise<RepairFetchResponse> {
    const { start, end: upTo } = this.#host.range();
    const from = Math.min(Math.max(wanted, start), upTo) as Offset;
    const { gaps } = this.#host.gapsFile;
    const compactedBefore = gaps.compactedTo;
    let found: Found;
    try {
      const wish = { from, upTo, maxBytes: ANSWER_BYTES, atLeastOne: true };
      found = { batches: await this.#reads.read(wish), damagedTo: 0 };
    } catch (error) {
      if (!(error instanceof LogError) || error.kind !== 'corrupt') throw error;
      if (from < this.#host.range().start) throw error;
      found = await this.#readPastDamage(from);
    }
    const { below: gapsBelow, markersRemovedBelow, tombstonesRemovedBelow } = gaps;
    // The offset up to which the log is compacted may have changed during the read. Only the lower
    // of the two values is certain to hold for the returned batches.
    const compactedTo = Math.min(compactedBefore, gaps.compactedTo);
    const logStartOffset = this.#host.range().start;
    const compaction = { logStartOffset, compactedTo, markersRemovedBelow, tombstonesRemovedBelow };
    return { ...found, gapsBelow, compaction };
  }

  /**
   * Searches a damaged segment for the batch at offset `from`, skipping invalid bytes that would
   * fail a normal read. If that batch itself is damaged, returns the offset at which intact batches
   * resume.
   */
  async #readPastDamage(from: Offset): Promise<Found> {
    const segment = this.#host.segments.of(from);
    const own = new IntactBatchScanner(segment, this.#check);
    const { position } = this.#host.health.reading(() => segment.locate(from));
    const start = await own.search({ position, offset: segment.baseOffset });
    for await (const { batch, end, followsDamage } of own.from(start)) {
      if (end.offset <= from) continue;
      const baseOffset = baseOffsetAt(batch, 0);
      const isFirst = end.position - batch.length === start.position;
      // If this batch starts after the requested offset, the records in between are missing. That
      // is damage if invalid bytes precede the batch. Otherwise compaction has removed them.
      const isDamaged = baseOffset > from && (isFirst ? start.position > position : followsDamage);
      return isDamaged
        ? { batches: NO_BYTES, damagedTo: baseOffset }
        : { batches: batch, damagedTo: 0 };
    }
    return { batches: NO_BYTES, damagedTo: own.end.offset };
  }

  get #check(): StoredBatchValidationContext {
    return { crc32c: this.#host.deps.crc32c, epochAt: (offset) => this.#host.epochAt(offset) };
  }

  /**
   * Whether no replica can supply the batch at which the previous repair attempt stopped. This
   * cheap check avoids copying the whole segment only to fail at the same batch again.
   */
  async #isStillMissing(segment: Segment, peers: readonly RepairPeer[]): Promise<boolean> {
    const missing = this.#damaged?.get(segment);
    if (missing?.generation !== this.#host.generation()) return false;
    const own = new IntactBatchScanner(segment, this.#check);
    const { place, inRange } = missing.stop;
    if ((await own.at(place)) !== undefined) return false;
    const batch = await new RepairPeerBatchFetcher(peers, own, segment.gaps, this.#check).at(place);
    if (batch !== 'differs' || inRange === undefined) return batch === 'none';
    return (await inRange.range.at(inRange.offset, peers)) === 'none';
  }

  async #rewrite(
    segment: Segment,
    peers: readonly RepairPeer[],
    isCurrent: () => boolean,
  ): Promise<LogRepairOutcome> {
    const { disk, space } = this.#host.deps;
    if (space?.hasRoomFor(segment.sizeBytes) === false) {
      return { kind: 'impossible', why: `there is no room for ${segment.sizeBytes} bytes` };
    }
    const file = new CompactedSegmentWriter({
      disk,
      path: `${segment.path(LOG_SUFFIX)}.repaired${TEMPORARY_SUFFIX}`,
      baseOffset: segment.baseOffset,
      indexIntervalBytes: this.#host.config().indexIntervalBytes,
      replacedBytes: segment.sizeBytes,
    });
    const generation = this.#host.generation();
    const isChangeable = (): boolean => segment.nextOffset <= this.#compaction.changeableBelow;
    const copy = new SegmentRepairCopy({
      segment,
      peers,
      file,
      space,
      isCurrent,
      isChangeable,
      earlier: this.#host.segments.all.filter(({ baseOffset }) => baseOffset < segment.baseOffset),
      check: this.#check,
    });
    try {
      const end = await copy.run();
      if (!isCurrent()) return INTERRUPTED;
      const { stop, missing: ranges, range } = copy;
      this.#damaged?.set(segment, stop && { generation, stop, ranges });
      if (end !== 'done') return FAILURES[end];
      // If the records have no timestamps, retention uses the file's modification time. So give the
      // repaired file the same modification time as the original.
      const writtenMs = file.indexes.latest === undefined ? segment.writtenMsIfKnown() : undefined;
      if (writtenMs !== undefined) file.backdate(writtenMs);
      await file.sync();
      if (range !== undefined && isCurrent()) await this.#makeReadyFor(range);
      // The fetched batches may be uncompacted, so the next compaction must process them. If a
      // compaction has meanwhile marked their offsets as done, it would skip them. So start the
      // repair again.
      const isStale = range !== undefined && segment.gaps.compactedTo > range.compactedToMax;
      if (!isCurrent() || isStale) return INTERRUPTED;
      if ((await this.#compaction.replace([segment], file)) === undefined) return INTERRUPTED;
      return { kind: 'repaired', fetched: copy.fetched, bytes: copy.fetchedBytes };
    } finally {
      file.discard();
    }
  }

  /**
   * Updates `compaction-checkpoint` before the repaired segment is installed, because batches from
   * other replicas may be compacted further, or less far, than this log.
   */
  async #makeReadyFor({ limits, compactedToMax }: CompactedRangePeerRepair): Promise<void> {
    const { gapsFile } = this.#host;
    await gapsFile.raiseLimits(limits);
    await gapsFile.noteCompacted(Math.min(gapsFile.gaps.compactedTo, compactedToMax) as Offset);
  }
}

const byStart = (a: OffsetRange, b: OffsetRange): number => a.from - b.from;
