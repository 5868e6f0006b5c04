/**
 * Deletes the oldest segments of a log. First the new log start is recorded durably, because a log
 * that starts later than recorded has lost data. Then the segments are renamed, and their files
 * deleted after the next sync. A power cut may bring some of them back. They are below the log
 * start, so they are deleted when the log is opened.
 */
import { defined } from '@relevo/base/assert';
import { messageOf } from '@relevo/base/errors';
import { isMutated } from '@relevo/base/mutations';
import type { Offset } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { LogError } from '../files/log-error.ts';
import type { LogHealth } from '../segment/log-health.ts';
import type { SegmentList } from '../segment/segment-list.ts';
import type { SyncedSegment } from '../files/synced-segment.ts';

export interface OldSegmentsDeps {
  readonly directory: string;
  readonly logger: Logger;
  readonly segments: SegmentList;
  readonly syncedSegment: SyncedSegment;
  readonly health: LogHealth;
  /** See `PartitionLogDeps`. */
  readonly beginsAt: ((start: Offset) => Promise<void>) | undefined;
  /** Syncs everything written so far, also the producer state of what is deleted. */
  readonly makeDurable: () => Promise<void>;
  /** Changes with every truncation. */
  readonly generation: () => number;
  /** Called after the renames, before they are synced. */
  readonly removed: () => void;
}

export class OldSegments {
  readonly #deps: OldSegmentsDeps;
  #isWaiting = false;

  constructor(deps: OldSegmentsDeps) {
    this.#deps = deps;
  }

  /**
   * The log start must be recorded as soon as there are two segments: then the loss of the first
   * one could go unnoticed.
   */
  noteStart(start: Offset): void {
    const { beginsAt, logger } = this.#deps;
    beginsAt?.(start).catch((error: unknown) => {
      const facts = { start, why: messageOf(error) };
      logger.warn('could not save the log start offset; the next checkpoint will save it', facts);
    });
  }

  /**
   * Deletes the segments below `start`, the new log start. Throws a LogError if the log goes
   * offline.
   */
  removeBelow(start: Offset): void {
    const { beginsAt } = this.#deps;
    if (beginsAt === undefined || isMutated('segments-go-before-known')) this.#remove(start);
    else if (!this.#isWaiting) void this.#removeWhenKnown(start, beginsAt);
  }

  async #removeWhenKnown(start: Offset, beginsAt: (start: Offset) => Promise<void>): Promise<void> {
    const { directory, logger, health, generation } = this.#deps;
    const before = generation();
    // A later segment may not be durable yet. Without the ones before it, a power cut could leave none.
    const durable = this.#deps.segments.active.baseOffset;
    this.#isWaiting = true;
    try {
      if (!isMutated('segments-go-before-successor')) await this.#deps.makeDurable();
      await beginsAt(start);
      if (health.state === 'online' && generation() === before) {
        this.#remove(Math.min(start, durable) as Offset);
      }
    } catch (error) {
      // The next pass tries again. A LogError was already reported.
      const facts = { directory, why: messageOf(error) };
      if (!(error instanceof LogError))
        logger.warn('could not delete old segments yet; will retry', facts);
    } finally {
      this.#isWaiting = false;
    }
  }

  #remove(start: Offset): void {
    const { segments, syncedSegment, directory, logger, health, beginsAt } = this.#deps;
    const { all, active, first } = segments;
    const count = all.filter((one) => one !== active && one.nextOffset <= start).length;
    if (count === 0) return;
    const facts = { directory, from: first.baseOffset, to: start, segments: count };
    try {
      syncedSegment.beforeDeletingBelow(defined(all[count], 'a remaining segment').baseOffset);
      segments.dropOldest(count, beginsAt === undefined);
      this.#deps.removed();
    } catch (error) {
      throw health.fail('could not delete old segments', error);
    }
    logger.info('deleted old segments', facts);
  }
}
