/**
 * A clock that was ahead leaves records with dates in the future. A log is deleted from its start,
 * so `retention.ms` would stop at them, and keep all later records too.
 *
 * When the leader finds such records at the start of its log, it notes where the log ends. All
 * records below that offset were written already, so they expire together, one retention time
 * later. Like the other counts of `@relevo/base/future-dates`, this one runs on the monotonic clock,
 * and so deletes nothing early if the dates are right and this broker's clock is behind.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import type { Offset } from '@relevo/base/ids';
import type { Clock, Logger } from '@relevo/base/ports';
import { TIMESTAMP_AFTER_MAX_MS } from '@relevo/log/files/log-config';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import type { LeaderRole } from '../leader-role.ts';
import type { Partition } from '../partition.ts';
import type { RecordDeletions } from './record-deletions.ts';

const DELETION_TIMEOUT_MS = 1000;

export interface FutureTimestampRetentionDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly archive: Pick<BrokerTieredStorageManager, 'oldestEndsMs'>;
  readonly deletions: Pick<RecordDeletions, 'delete'>;
}

/** When future dates were noticed, on the monotonic clock, and the high watermark at that time. */
interface Notice {
  readonly atMs: number;
  readonly endOffset: Offset;
}

export class FutureTimestampRetention {
  readonly #deps: FutureTimestampRetentionDeps;
  readonly #notices = new WeakMap<LeaderRole, Notice>();

  constructor(deps: FutureTimestampRetentionDeps) {
    this.#deps = deps;
  }

  /** The time until `review` has work to do. Throws a LogError. */
  dueInMs(partition: Partition): number {
    if (partition.leader === undefined || !this.#startsInFuture(partition)) return Infinity;
    const notice = this.#notices.get(partition.leader);
    return notice === undefined ? 0 : this.#leftMs(partition, notice);
  }

  /**
   * Notices future dates at the start of a leader's log, and deletes those records when they are
   * due. `mustKeep` says whether records with that end and date must stay. Throws a LogError.
   */
  review(
    partition: Partition,
    role: LeaderRole,
    mustKeep: (endOffset: number, dateMs: number) => boolean,
  ): void {
    if (!this.#startsInFuture(partition)) {
      this.#notices.delete(role);
      return;
    }
    const notice = this.#notices.get(role);
    if (notice === undefined || notice.endOffset <= partition.logStartOffset) {
      this.#startRetentionFromNow(partition, role);
      return;
    }
    const leftMs = this.#leftMs(partition, notice);
    const dateMs = this.#deps.clock.wallMs() + leftMs - partition.log.config.retentionMs;
    if (leftMs > 0 || mustKeep(notice.endOffset, dateMs)) return;
    const at = { topicId: partition.topicId, partition: partition.number };
    // If the deletion is refused, the next review repeats it.
    this.#deps.deletions.delete(at, notice.endOffset, DELETION_TIMEOUT_MS, ignore, 'expiry');
  }

  #startRetentionFromNow(partition: Partition, role: LeaderRole): void {
    const { clock, logger } = this.#deps;
    const notice = { atMs: clock.monotonicMs(), endOffset: partition.highWatermark };
    this.#notices.set(role, notice);
    if (notice.endOffset <= partition.logStartOffset) return;
    logger.warn('the oldest records are dated in the future: their retention counts from now', {
      partition: partition.name,
      endOffset: notice.endOffset,
      deletedInMs: Math.round(this.#leftMs(partition, notice)),
      do:
        'check the clocks; a new leader begins the count again, and ' +
        '"relevo topic delete-records" deletes the records at once',
    });
  }

  /** Whether the oldest records have a later date than the topic would accept from a producer. */
  #startsInFuture(partition: Partition): boolean {
    const { clock, archive } = this.#deps;
    const { log, isMirrored } = partition;
    if (log.config.retentionMs < 0 || isMirrored) return false;
    const wallMs = clock.wallMs();
    const endsMs = Math.max(log.firstSegmentEndsMs(wallMs), archive.oldestEndsMs(partition));
    return isFutureDate(endsMs, wallMs + acceptedAheadMs(partition));
  }

  /** Records with an accepted date in the future keep the whole retention time after that date. */
  #leftMs(partition: Partition, { atMs }: Notice): number {
    const lifetimeMs = partition.log.config.retentionMs + acceptedAheadMs(partition);
    return atMs + lifetimeMs - this.#deps.clock.monotonicMs();
  }
}

const acceptedAheadMs = ({ log }: Partition): number =>
  log.config.timestampAfterMaxMs ?? TIMESTAMP_AFTER_MAX_MS;

const ignore = (): void => undefined;
