/**
 * Applies `retention.ms` batch by batch, to meet `erasure.deadline.ms`. Ordinary retention waits
 * until a whole segment has expired. Here the leader moves the log start past each expired batch,
 * and reports expired records that it cannot delete because unexpired ones precede them.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import type { Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { ARRIVAL_TOLERANCE_MAX_MS } from '@relevo/log/segment/arrivals';
import { readBatchHeader, batchSizeAt } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import type { RecordDeletionOutcome } from '../partition-io.ts';
import type { Partition } from '../partition.ts';
import type { RecordDeletions } from './record-deletions.ts';
import type { Retention } from './retention.ts';

const READ_BYTES = 2 ** 18;
const DELETION_TIMEOUT_MS = 1000;
/** The most ranges of out-of-order timestamps that are tracked per log. Further ones extend the last range. */
const LATE_RUNS_MAX = 1000;

/** What keeps records from being erased, and what the operator can do about it. */
export interface ErasureBlocker {
  readonly why: string;
  /** Whether to warn the operator at once, because the deadline for erasing the records may have passed. */
  readonly isUrgent?: boolean;
}

export interface PerBatchRetentionEnforcerDeps {
  readonly clock: Clock;
  readonly archive: Pick<BrokerTieredStorageManager, 'batchesFrom'>;
  readonly retention: Retention;
  readonly deletions: RecordDeletions;
  readonly pace: (bytes: number) => Promise<void>;
}

export class PerBatchRetentionEnforcer {
  readonly #partition: Partition;
  readonly #deps: PerBatchRetentionEnforcerDeps;
  #scannedTo = 0;
  #newestMs = 0;
  /** Whether the search for expired records with out-of-order timestamps has covered the whole log at least once. */
  #hasCaughtUp = false;
  /**
   * The offset ranges whose timestamps are much older than those of earlier offsets. A log is
   * deleted from its start, so these records outlive `retention.ms`. Both fields ascend along the
   * array.
   */
  #outOfOrderRanges: { endOffset: number; readonly oldestMs: number }[] = [];

  constructor(partition: Partition, deps: PerBatchRetentionEnforcerDeps) {
    this.#partition = partition;
    this.#deps = deps;
  }

  /** Deletes the expired batches at the start of the log. Returns the reason if some must stay. */
  async expire(graceMs: number): Promise<ErasureBlocker | undefined> {
    const partition = this.#partition;
    const { clock, retention } = this.#deps;
    const { leader, log, logStartOffset: start } = partition;
    const { retentionMs } = log.config;
    if (leader === undefined || (retentionMs < 0 && start === 0)) return undefined;
    if (retentionMs >= 0) await retention.searchDeadLetters(partition);
    const expiredBeforeMs = retentionMs < 0 ? -Infinity : clock.wallMs() - retentionMs;
    const dueBeforeMs = retention.expiryMs(partition) - retentionMs;
    const whyPaused = retention.whyPaused(partition);
    const isHeld = retention.holdTest(partition);
    let end = start;
    let newestMs = -Infinity;
    let obstacle: ErasureBlocker | undefined;
    for await (const header of this.#batches(start)) {
      const { baseOffset, nextOffset } = header;
      const datedMs = this.#datedMs(header);
      const isExpired = datedMs >= 0 && datedMs < expiredBeforeMs;
      const isDue = isExpired && datedMs < dueBeforeMs && whyPaused === undefined;
      // A reader's hold is no obstacle, because it ends in time for the deadline.
      if (isDue && !isHeld(nextOffset, datedMs)) {
        end = nextOffset;
        newestMs = Math.max(newestMs, datedMs);
        continue;
      }
      if (baseOffset < start) {
        const why = `the deleted offsets ${baseOffset} to ${start - 1} share a batch with later records: delete the records before offset ${nextOffset}`;
        obstacle = { why, isUrgent: true };
      } else if (isExpired && !isDue) {
        const why = whyPaused ?? 'deletion by age is paused: see "relevo doctor"';
        obstacle = { why, isUrgent: datedMs < expiredBeforeMs - graceMs };
      }
      break;
    }
    if (partition.leader !== leader || log.config.retentionMs !== retentionMs)
      return { why: 'its leader or its retention has just changed' };
    if (end <= partition.logStartOffset) return obstacle;
    const why = retention.whyPaused(partition);
    if (why !== undefined) return { why };
    if (retention.holdTest(partition)(end, newestMs)) return { why: 'a group has just gone back' };
    const at = { topicId: partition.topicId, partition: partition.number };
    const { logStartOffset: before } = partition;
    const outcome = await new Promise<RecordDeletionOutcome>((done) =>
      this.#deps.deletions.delete(at, end, DELETION_TIMEOUT_MS, done, 'expiry'),
    );
    retention.noteDeletion(partition, before);
    return outcome.kind === 'refused' ? { why: outcome.message } : obstacle;
  }

  /**
   * Looks for records that expired over `graceMs` ago, but cannot be deleted because unexpired
   * records precede them. That takes a scan of the whole log. Each call continues the scan until
   * the monotonic time `untilMs`.
   */
  async findOverdueRecords(graceMs: number, untilMs: number): Promise<ErasureBlocker | undefined> {
    const { clock } = this.#deps;
    const { leader, log, logStartOffset } = this.#partition;
    if (leader === undefined || log.config.retentionMs < 0) return undefined;
    for await (const header of this.#batches(this.#scannedTo)) {
      this.#trackBatchTimestamps(header, graceMs / 4);
      if (clock.monotonicMs() > untilMs)
        return { why: 'its timestamps are still being read', isUrgent: !this.#hasCaughtUp };
    }
    this.#hasCaughtUp = true;
    this.#outOfOrderRanges = this.#outOfOrderRanges.filter(
      ({ endOffset }) => endOffset > logStartOffset,
    );
    const overdueBeforeMs = clock.wallMs() - log.config.retentionMs - graceMs;
    const last = this.#outOfOrderRanges.findLast(({ oldestMs }) => oldestMs < overdueBeforeMs);
    if (last === undefined) return undefined;
    const why = `expired records lie behind younger ones, or have no timestamp: delete the records before offset ${last.endOffset}, and consider message.timestamp.type=LogAppendTime`;
    return { why, isUrgent: true };
  }

  /** The time from which a batch's retention counts, or -1. A wrong clock's arrival must not delay erasure. */
  #datedMs({ baseOffset, nextOffset, maxTimestamp }: BatchHeader): number {
    const arrivedMs = this.#partition.log.arrivals.latestMs(baseOffset, nextOffset);
    const isWrong = isFutureDate(arrivedMs, this.#deps.clock.wallMs() + ARRIVAL_TOLERANCE_MAX_MS);
    return isWrong ? maxTimestamp : Math.max(maxTimestamp, arrivedMs);
  }

  #trackBatchTimestamps(header: BatchHeader, slackMs: number): void {
    const { nextOffset } = header;
    const datedMs = this.#datedMs(header);
    this.#scannedTo = nextOffset;
    this.#newestMs = Math.max(this.#newestMs, datedMs);
    if (datedMs >= 0 && datedMs >= this.#newestMs - slackMs) return;
    // A batch without a date is deleted only with its whole segment. Count its age from now.
    const oldestMs = datedMs < 0 ? this.#deps.clock.wallMs() : datedMs;
    const late = this.#outOfOrderRanges;
    while ((late.at(-1)?.oldestMs ?? -1) >= oldestMs) late.pop();
    const last = late.at(-1);
    if (last && (oldestMs - last.oldestMs < slackMs || late.length === LATE_RUNS_MAX))
      last.endOffset = nextOffset;
    else late.push({ endOffset: nextOffset, oldestMs });
  }

  /** Yields the headers of the non-empty data batches from offset `from` to the high watermark. Stops if the leader changes. */
  async *#batches(from: number): AsyncGenerator<BatchHeader> {
    const partition = this.#partition;
    const { leader, highWatermark } = partition;
    for (let offset = from; partition.leader === leader;) {
      offset = Math.max(offset, partition.logStartOffset);
      if (offset >= highWatermark) return;
      const bytes = await this.#read(offset as Offset, highWatermark);
      if (bytes.length === 0) return;
      await this.#deps.pace(bytes.length);
      for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) {
        const header = readBatchHeader(bytes, at);
        offset = header.nextOffset;
        if (!header.isControl && header.recordCount > 0) yield header;
      }
    }
  }

  async #read(offset: Offset, upTo: Offset): Promise<Uint8Array> {
    const partition = this.#partition;
    if (offset >= partition.localLogStartOffset)
      return partition.log.read(offset, READ_BYTES, upTo, true);
    return this.#deps.archive.batchesFrom(partition, offset);
  }
}
