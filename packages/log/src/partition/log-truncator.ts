/**
 * Truncates a log to an offset, or empties it. See `PartitionLog.truncateTo` and
 * `PartitionLog.truncateFullyAndStartAt`.
 */
import type { Offset } from '@relevo/base/ids';
import { isSpaceOrDescriptorShortage } from '../files/log-error.ts';
import { decodeProducerSnapshot } from '../producers/producer-snapshot.ts';
import type { LogBounds } from './log-bounds.ts';
import type { LogSharedStateView } from './log-parts.ts';
import type { LogRecoveryCheckpointWriter } from './log-recovery-checkpoint-writer.ts';
import type { LogCompaction } from '../compaction/log-compaction.ts';
import type { LogRepair } from '../repair/log-repair.ts';
import { assertSpareDescriptors } from '../files/descriptor-reserve.ts';

const ZERO = 0 as Offset;

type TruncationBounds = Pick<LogBounds, 'truncateTo' | 'restartAt' | 'nextGeneration'>;

export class LogTruncator {
  readonly #log: LogSharedStateView;
  readonly #bounds: TruncationBounds;
  readonly #checkpoints: LogRecoveryCheckpointWriter;
  readonly #compaction: LogCompaction;
  readonly #repair: LogRepair;

  constructor(
    log: LogSharedStateView,
    bounds: TruncationBounds,
    checkpoints: LogRecoveryCheckpointWriter,
    compaction: LogCompaction,
    repair: LogRepair,
  ) {
    this.#log = log;
    this.#bounds = bounds;
    this.#checkpoints = checkpoints;
    this.#compaction = compaction;
    this.#repair = repair;
  }

  truncateTo(offset: Offset): Offset {
    const log = this.#log;
    if (offset < log.startOffset) {
      this.restartAt(offset);
      return offset;
    }
    const from = log.endOffset;
    log.tryWriteBuffered();
    log.health.assertOnline();
    assertSpareDescriptors(log.disk);
    try {
      this.#repair.beforeTruncatingTo(offset);
      this.#compaction.beforeTruncatingTo(offset);
      const end = log.segments.endBelow(offset, log.deps.crc32c);
      // A truncation below the recovery point writes `truncation-checkpoint`, so the log's
      // directory must exist.
      if (end < log.recoveryPoint.offset) log.files.createNow();
      // The truncation empties or deletes the active segment, and new records may soon go to a file
      // of the same name. Mark the log's journal entries as obsolete first, so that recovery cannot
      // replay the removed records into that file.
      if (end <= log.segments.active.baseOffset) log.durability.releaseJournaledNow();
      log.recoveryPoint.lower(end, log.syncedSegment.requiredEndOffset);
      log.syncedSegment.truncatedTo(end);
      this.#removeFrom(end);
    } catch (error) {
      if (isSpaceOrDescriptorShortage(error)) throw error;
      throw log.health.fail('a truncation failed', error);
    }
    log.deps.logger.info('truncated', { directory: log.directory, from, to: log.endOffset });
    log.syncLater();
    return log.endOffset;
  }

  restartAt(offset: Offset, producers?: Uint8Array): void {
    const log = this.#log;
    log.health.assertOnline();
    assertSpareDescriptors(log.disk);
    const facts = { directory: log.directory, from: log.endOffset, to: offset };
    log.files.createNow();
    log.writeBuffered();
    try {
      log.durability.releaseJournaledNow();
      this.#compaction.beforeTruncatingTo(ZERO);
      log.recoveryPoint.beforeEmptying();
      log.syncedSegment.truncatedTo(ZERO);
      this.#bounds.nextGeneration();
      this.#checkpoints.emptied();
      log.segments.restartAt(offset);
    } catch (error) {
      if (isSpaceOrDescriptorShortage(error)) throw error;
      throw log.health.fail('could not empty the log', error);
    }
    this.#bounds.restartAt(offset);
    log.epochs.clear();
    const known =
      producers === undefined || producers.length === 0
        ? []
        : decodeProducerSnapshot(producers, log.deps.crc32c);
    if (known !== undefined && known.length > 0) {
      log.producers.restore(known);
      try {
        this.#checkpoints.writeSnapshot();
      } catch (error) {
        throw log.health.fail('could not write the producer snapshot', error);
      }
    }
    log.recent.truncateTo(ZERO);
    log.deps.logger.info('emptied a log', facts);
    log.syncLater();
  }

  #removeFrom(offset: Offset): void {
    const log = this.#log;
    this.#bounds.nextGeneration();
    this.#checkpoints.truncatedTo(offset);
    log.segments.truncateTo(offset);
    this.#bounds.truncateTo(offset);
    log.epochs.truncateTo(offset);
    log.recent.truncateTo(offset);
    this.#checkpoints.reloadProducers();
    if (!log.files.isJournalBacked) log.durability.namesChanged();
  }
}
