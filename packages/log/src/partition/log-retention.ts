/**
 * Moves the start of a log forward, and deletes the segments below it. First the new log start is
 * recorded durably, because a log that starts later than recorded has lost data. Then the segments
 * are renamed, and their files deleted after the next sync. A power cut may bring some of them back.
 * They are below the log start, so they are deleted when the log is opened.
 */
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { LogError } from '../files/log-error.ts';
import type { LogBounds } from './log-bounds.ts';
import type { LogSharedStateView } from './log-parts.ts';
import {
  isRetentionDueBySizeOrStart,
  isSegmentDueToRoll,
  countDeletableSegments,
} from './retention.ts';
import type { RetentionConfig, RetentionHold } from './retention.ts';
import type { LogRecoveryCheckpointWriter } from './log-recovery-checkpoint-writer.ts';
import type { SegmentWriter } from './segment-writer.ts';
import { assertSpareDescriptors } from '../files/descriptor-reserve.ts';

const ZERO = 0 as Offset;

type RetentionBounds = Pick<LogBounds, 'advanceStart'>;

export class LogRetention {
  readonly #log: LogSharedStateView;
  readonly #bounds: RetentionBounds;
  readonly #checkpoints: LogRecoveryCheckpointWriter;
  readonly #writer: SegmentWriter;
  #isWaiting = false;

  constructor(
    log: LogSharedStateView,
    bounds: RetentionBounds,
    checkpoints: LogRecoveryCheckpointWriter,
    writer: SegmentWriter,
  ) {
    this.#log = log;
    this.#bounds = bounds;
    this.#checkpoints = checkpoints;
    this.#writer = writer;
  }

  deleteRecordsBefore(offset: Offset): void {
    const log = this.#log;
    log.health.assertOnline();
    const { directory, endOffset: end } = log;
    if (offset > end)
      throw new LogError(
        'outOfRange',
        `${directory} ends at offset ${end}, which is below ${offset}`,
      );
    this.#advanceStart(offset);
  }

  apply(
    nowMs: number,
    highWatermark: Offset,
    holds: readonly RetentionHold[],
    local?: RetentionConfig,
  ): number {
    const log = this.#log;
    log.health.assertOnline();
    this.#checkpoints.noteHighWatermark(highWatermark);
    log.producers.removeExpired();
    const count = log.health.reading(() => {
      const config = local ? { ...log.config, ...local } : log.config;
      const limits = {
        config,
        nowMs,
        arrivals: log.arrivals,
        highWatermark,
        localLogStartOffset: log.startOffset,
        holds,
        isLocal: local !== undefined,
      };
      if (isSegmentDueToRoll(log.segments.active, limits)) this.#roll();
      return countDeletableSegments(log.segments.all, limits);
    });
    if (count > 0) this.#dropOldest(count);
    return count;
  }

  dueInMs(nowMs: number, local?: RetentionConfig): number {
    const { config, segments, startOffset, health, producers, arrivals } = this.#log;
    const { retentionMs, retentionBytes } = local ?? config;
    const isOver = isRetentionDueBySizeOrStart(segments.all, {
      config: { ...config, retentionBytes },
      nowMs,
      arrivals,
      highWatermark: this.#log.endOffset,
      localLogStartOffset: startOffset,
      holds: [],
    });
    if (isOver) return 0;
    let dueInMs = producers.expiresInMs();
    for (const segment of [segments.first, segments.active]) {
      if (retentionMs < 0 || segment.sizeBytes === 0) continue;
      const endsMs = health.reading(() =>
        local
          ? Math.min(segment.maxTimestampMs(nowMs), segment.writtenMs(nowMs))
          : Math.max(
              segment.maxTimestampMs(nowMs),
              arrivals.latestMs(segment.baseOffset, segment.nextOffset),
            ),
      );
      dueInMs = Math.min(dueInMs, endsMs + retentionMs - nowMs);
    }
    return dueInMs;
  }

  /**
   * Starts a new segment. A full disk is ignored, so that retention still deletes the old segments.
   */
  #roll(): void {
    try {
      this.#writer.roll();
    } catch (error) {
      if (!(error instanceof LogError) || error.kind !== 'diskFull') throw error;
    }
  }

  #advanceStart(offset: Offset): void {
    const log = this.#log;
    if (offset <= log.startOffset) return;
    this.#bounds.advanceStart(offset);
    log.epochs.advanceStart(offset);
  }

  #dropOldest(count: number): void {
    const log = this.#log;
    assertSpareDescriptors(log.disk);
    try {
      // Before deleting segments, make sure that a producer snapshot covers their batches: their
      // producer state cannot be rebuilt afterwards.
      const start = defined(log.segments.all[count], 'a remaining segment').baseOffset;
      if ((log.snapshots.latest ?? ZERO) < start) this.#checkpoints.writeSnapshot();
      this.#advanceStart(start);
    } catch (error) {
      throw log.health.fail('could not delete old segments', error);
    }
    this.#removeBelow(log.startOffset);
  }

  /**
   * Deletes the segments below `start`, the new log start. Throws a LogError if the log goes
   * offline.
   */
  #removeBelow(start: Offset): void {
    if (this.#log.deps.beginsAt === undefined) this.#remove(start);
    else if (!this.#isWaiting) void this.#removeWhenKnown(start);
  }

  async #removeWhenKnown(start: Offset): Promise<void> {
    const { directory, deps, health, generation } = this.#log;
    // Delete only segments before the one that is active now. A segment that is rolled during the
    // awaits below may not be durable yet. If all older segments were deleted, a power cut could
    // then leave the log with none.
    const durable = this.#log.segments.active.baseOffset;
    this.#isWaiting = true;
    try {
      await this.#log.commit.request();
      // Read the log start offset again before saving it. A DeleteRecords request may have raised
      // it during the await, and the saved offset must not go back.
      await deps.beginsAt?.(this.#log.startOffset);
      if (health.state === 'online' && generation === this.#log.generation) {
        this.#remove(Math.min(start, durable) as Offset);
      }
    } catch (error) {
      // The next retention run will retry. Do not warn of a LogError, which was already reported.
      const facts = { directory, why: errorMessageOf(error) };
      if (!(error instanceof LogError))
        deps.logger.warn('could not delete old segments yet; will retry', facts);
    } finally {
      this.#isWaiting = false;
    }
  }

  #remove(start: Offset): void {
    const { segments, syncedSegment, directory, health } = this.#log;
    const { logger } = this.#log.deps;
    const { all, active, first } = segments;
    const count = all.filter((one) => one !== active && one.nextOffset <= start).length;
    if (count === 0) return;
    assertSpareDescriptors(this.#log.disk);
    const facts = { directory, from: first.baseOffset, to: start, segments: count };
    try {
      syncedSegment.beforeDeletingBelow(defined(all[count], 'a remaining segment').baseOffset);
      segments.dropOldest(count, this.#log.deps.beginsAt === undefined);
      this.#checkpoints.prune();
      this.#log.syncLater();
    } catch (error) {
      throw health.fail('could not delete old segments', error);
    }
    logger.info('deleted old segments', facts);
  }
}
