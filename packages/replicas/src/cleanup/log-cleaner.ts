/**
 * Compacts the logs of topics with `cleanup.policy=compact` in the background. Each replica
 * compacts its own log (`log/src/compaction/log-compaction.ts`). One log is compacted at a time:
 * first those that have exceeded `max.compaction.lag.ms`, then the one with the highest dirty
 * ratio.
 *
 * Compaction yields to the event loop every few milliseconds.
 */
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { Offset } from '@relevo/base/ids';
import type { Clock, Logger, Random, TimerHandle, Timers } from '@relevo/base/ports';
import { KEY_DIGEST_SECRET_BYTES } from '@relevo/log/compaction/key-digest';
import { LogError } from '@relevo/log/files/log-error';
import type { CompactionPassOutcome } from '@relevo/log/compaction/compaction-pass';
import type { DirtyRange } from '@relevo/log/compaction/compaction-plan';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';
import type { CleanerMetrics } from './cleaner-metrics.ts';
import type { Partition } from '../partition.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import { TimeSlicer } from '../time-slicer.ts';

/** Delay before a log is compacted again after a failed or interrupted pass. */
const RETRY_MS = 60_000;
/** The delay between a request for compaction and the scan of all logs, so that requests share one scan. */
const DEMAND_DELAY_MS = 100;
/** How long compaction may compute in one event-loop turn. */
export const CLEANER_SLICE_MS = 3;
/**
 * The shortest sleep with which compaction is throttled. A shorter one is not worth its overhead.
 */
const PAUSE_MIN_MS = 2;

export interface LogCleanerOptions {
  /** `log.cleaner.backoff.ms`. */
  readonly intervalMs: number;
  /** `log.cleaner.dedupe.buffer.size`. */
  readonly mapBytes: number;
  /** `log.cleaner.io.max.bytes.per.second`, of reads and writes together. */
  readonly bytesPerSecond: number;
}

export interface LogCleanerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly codecs: CompressionCodecs;
  readonly cleanerMetrics: CleanerMetrics;
  readonly expiry: ExpiryClock;
  readonly table: LocalReplicaRegistry;
  readonly archive: Pick<BrokerTieredStorageManager, 'readsUpTo' | 'startsInPointer'>;
  /** The time of the partition's leader, if it is known. Infinity if this broker's own time decides. */
  readonly leaderWallMs: (partition: Partition) => number | undefined;
  /** Whether all replicas of the partition are in sync. */
  readonly isComplete: (partition: Partition) => boolean;
  /**
   * Whether the broker is still opening its logs after a start. Compaction waits until that is
   * done.
   */
  readonly isRecovering: () => boolean;
}

interface Candidate {
  readonly partition: Partition;
  readonly dirt: DirtyRange;
}

export class LogCleaner implements ReplicaBackgroundWork {
  readonly #deps: LogCleanerDeps;
  readonly #options: LogCleanerOptions;
  /** When to compact a log again whose last compaction has failed, on the monotonic clock. */
  readonly #retries = new WeakMap<PartitionLog, number>();
  /** For each log, the offset up to which compaction was explicitly requested, regardless of the dirty ratio. */
  readonly #requestedUpTo = new WeakMap<PartitionLog, Offset>();
  /** The share of each log that was not compacted when the cleaner last looked at it. */
  readonly #dirtyRatios = new WeakMap<PartitionLog, number>();
  #isCompacting = false;
  #timer: TimerHandle | undefined;
  /** Wakes the running compaction if it is sleeping because of its rate limit. */
  #resume: () => void = () => undefined;
  #closed = false;

  constructor(deps: LogCleanerDeps, options: LogCleanerOptions) {
    this.#deps = deps;
    this.#options = options;
    deps.cleanerMetrics.measureDirtyShare(() => this.#highestDirtyRatio());
  }

  start(): void {
    this.#schedule(this.#options.intervalMs);
  }

  /** Requests compaction up to the offset `upTo` soon. Shortens any backoff after a failure to `retryMs`. */
  demand(log: PartitionLog, upTo: Offset, retryMs: number): void {
    this.#requestedUpTo.set(log, upTo);
    const latestMs = this.#deps.clock.monotonicMs() + retryMs;
    this.#retries.set(log, Math.min(this.#retries.get(log) ?? 0, latestMs));
    if (this.#isCompacting) return;
    this.#timer?.cancel();
    this.#schedule(DEMAND_DELAY_MS);
  }

  dueInMs(partition: Partition): number {
    const { log } = partition;
    if (!log.config.isCompacted) return Infinity;
    const nowMs = this.#expiryMsOf(partition);
    return this.#measureDirty(partition, nowMs)?.isDue === false
      ? log.compaction.dueInMs(nowMs)
      : 0;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#resume();
  }

  #schedule(delayMs: number): void {
    if (!this.#closed) this.#timer = this.#deps.timers.after(delayMs, this.#scanLogs);
  }

  readonly #scanLogs = (): void => {
    if (this.#closed) return;
    const next = this.#deps.isRecovering() ? undefined : this.#next();
    if (next === undefined) this.#schedule(this.#options.intervalMs);
    else void this.#compact(next);
  };

  #highestDirtyRatio(): number {
    let highest = 0;
    for (const partition of this.#deps.table.values())
      if (partition.isOpen && partition.failure === undefined && partition.log.config.isCompacted)
        highest = Math.max(highest, this.#dirtyRatios.get(partition.log) ?? 0);
    return highest;
  }

  #next(): Candidate | undefined {
    const { table, clock, cleanerMetrics } = this.#deps;
    let next: Candidate | undefined;
    const totals = { uncleanable: 0, uncleanableBytes: 0, delayMs: 0 };
    for (const partition of table.awake()) {
      const nowMs = this.#expiryMsOf(partition);
      const dirt = this.#measureDirty(partition, nowMs);
      if (dirt === undefined) continue;
      totals.delayMs = Math.max(totals.delayMs, overdueMs(partition.log, dirt, nowMs));
      const isDue = dirt.isDue || (dirt.areTombstonesDue && this.#dropsTombstones(partition));
      if (clock.monotonicMs() < (this.#retries.get(partition.log) ?? 0)) {
        totals.uncleanable += 1;
        totals.uncleanableBytes += dirt.dirtyBytes;
      } else if (isDue && (next === undefined || isMoreUrgent(dirt, next.dirt))) {
        next = { partition, dirt };
      }
    }
    cleanerMetrics.recordScan(totals);
    return next;
  }

  /** A follower whose clock is ahead goes by its leader's, so that it drops no tombstone early. */
  #expiryMsOf(partition: Partition): number {
    const { expiry, leaderWallMs } = this.#deps;
    return Math.min(expiry.nowMs(), leaderWallMs(partition) ?? Infinity);
  }

  /**
   * Whether compaction may remove tombstones. It must keep them while another replica or the object
   * store may still hold the deleted values without the tombstones, because the deleted keys would
   * live on there.
   */
  #dropsTombstones(partition: Partition): boolean {
    const { isComplete, archive, leaderWallMs } = this.#deps;
    return (
      leaderWallMs(partition) !== undefined &&
      isComplete(partition) &&
      archive.readsUpTo(partition) === Infinity &&
      !archive.startsInPointer(partition)
    );
  }

  /**
   * Returns how much of the log awaits compaction. Undefined if its topic is not compacted, or the
   * log cannot be compacted now.
   */
  #measureDirty(partition: Partition, nowMs: number): DirtyRange | undefined {
    if (!partition.isOpen || partition.failure !== undefined) return undefined;
    const { log, highWatermark } = partition;
    if (!log.config.isCompacted || log.state !== 'online') return undefined;
    try {
      log.compaction.rollIfOld(nowMs);
      const end = Math.min(
        highWatermark,
        partition.rewindFloor,
        this.#deps.archive.readsUpTo(partition),
      );
      const dirt = log.compaction.dirtyRange(end as Offset, nowMs, this.#requestedUpTo.get(log));
      this.#dirtyRatios.set(log, dirt.dirtyShare);
      return dirt;
    } catch (error) {
      // Skip this log. If the error took it offline, the log has reported that itself.
      if (error instanceof LogError) return undefined;
      throw error;
    }
  }

  async #compact({ partition, dirt }: Candidate): Promise<void> {
    const { clock, random, codecs, cleanerMetrics } = this.#deps;
    const { log } = partition;
    this.#isCompacting = true;
    const startedMs = clock.monotonicMs();
    const pass = log.compaction.begin(dirt, {
      codecs,
      secret: random.bytes(KEY_DIGEST_SECRET_BYTES),
      mapBytes: this.#options.mapBytes,
      nowMs: clock.wallMs(),
      expiryMs: this.#expiryMsOf(partition),
      dropsTombstones: this.#dropsTombstones(partition),
    });
    const pace = new TimeSlicer(this.#deps, CLEANER_SLICE_MS);
    const pieces = pass.run();
    let dueMs = startedMs;
    for (;;) {
      const next = await pieces.next();
      if (next.done === true) {
        const seconds = (clock.monotonicMs() - startedMs) / 1000;
        cleanerMetrics.recordPass(next.value, { seconds, mapShare: pass.mapUtilization });
        this.#logOutcome({ name: partition.name, log }, next.value, seconds);
        break;
      }
      const { bytesRead, bytesWritten } = next.value;
      cleanerMetrics.readBytes.add(bytesRead);
      cleanerMetrics.writtenBytes.add(bytesWritten);
      dueMs += ((bytesRead + bytesWritten) / this.#options.bytesPerSecond) * 1000;
      await this.#pause(dueMs - clock.monotonicMs(), pace);
      if (this.#closed) {
        // Close the compaction's generator, so that it removes its temporary file.
        await pieces.return({ kind: 'interrupted' });
        return;
      }
    }
    // Compaction changes when the log's tombstones expire, so its next cleanup must be rescheduled.
    partition.wake();
    this.#isCompacting = false;
    this.#schedule(0);
  }

  #pause(delayMs: number, pace: TimeSlicer): Promise<void> | undefined {
    if (delayMs < PAUSE_MIN_MS) return pace.yieldIfDue();
    return new Promise((resume) => {
      this.#resume = resume;
      this.#timer = this.#deps.timers.after(delayMs, resume);
    });
  }

  /** Logs the outcome of a compaction. If it did not complete, delays the next attempt for that log. */
  #logOutcome(
    { name, log }: { readonly name: string; readonly log: PartitionLog },
    end: CompactionPassOutcome,
    seconds: number,
  ): void {
    const { clock, logger } = this.#deps;
    if (end.kind === 'done') {
      const { bytes: fromBytes, left: toBytes, upTo } = end;
      logger.debug('compacted a log', { partition: name, upTo, fromBytes, toBytes, seconds });
      return;
    }
    // Back off after an interrupted compaction as after a failed one: interruptions are rare too,
    // and their cause may persist.
    this.#retries.set(log, clock.monotonicMs() + RETRY_MS);
    if (end.kind === 'interrupted') return;
    logger.warn('could not compact a log; will retry', { partition: name, why: end.why });
  }
}

/** How long the oldest record has waited beyond `max.compaction.lag.ms`. */
function overdueMs({ config }: PartitionLog, { oldestMs }: DirtyRange, nowMs: number): number {
  return oldestMs === undefined ? 0 : Math.max(0, nowMs - oldestMs - config.maxCompactionLagMs);
}

const isMoreUrgent = (one: DirtyRange, other: DirtyRange): boolean =>
  one.isOverdue === other.isOverdue ? one.dirtyShare > other.dirtyShare : one.isOverdue;
