/**
 * Writes the checkpoints that make recovery after a crash fast: the recovery point, and the files
 * that describe the log below it. These are the leader epochs, the producer snapshots, and the
 * `.recovery` files, which let recovery start in the middle of a segment. The recovery point is
 * raised only after these files are durable.
 */
import type { Offset } from '@relevo/base/ids';
import { OFFSET_INDEX_SUFFIX } from '../files/file-names.ts';
import { isDiskError, isOutOfFileDescriptors } from '../files/log-error.ts';
import type { FilesSavedOnLogClose, LogCheckpoint } from '../segment/log-types.ts';
import { highestTrustedProducerSnapshotOffset } from '../recovery/recovery.ts';
import { runStepsBlocking } from '../files/steps.ts';
import type { LogSharedStateView } from './log-parts.ts';
import { hasSpareDescriptors } from '../files/descriptor-reserve.ts';

const ZERO = 0 as Offset;
/**
 * A `.recovery` file lets crash recovery start in the middle of a segment. The active segment must
 * grow by at least this many bytes (or an eighth of `segment.bytes`, if that is less) before the
 * next such file is written.
 */
const START_BYTES = 8 * 2 ** 20;
const START_SHARE = 1 / 8;
/** An active segment up to this size may be closed without index files, because rebuilding them is cheap. */
const SMALL_SEGMENT_BYTES = 64 * 2 ** 10;

export class LogRecoveryCheckpointWriter {
  readonly #log: LogSharedStateView;
  /** The partition's high watermark, as far as this log has been told. */
  #highWatermark: Offset = ZERO;
  /** The segment and byte position that were last chosen as a starting point for crash recovery. */
  #start: { readonly baseOffset: Offset; readonly position: number } | undefined;
  #isWritingStart = false;

  constructor(log: LogSharedStateView) {
    this.#log = log;
  }

  /**
   * Raises the recovery point, at most to the high watermark; see
   * `PartitionLog.advanceRecoveryPoint`.
   */
  async advance(highWatermark: Offset): Promise<void> {
    const { health, recoveryPoint, durability, commit, segments } = this.#log;
    health.assertOnline();
    this.noteHighWatermark(highWatermark);
    // Choose the new recovery point before any await. Records appended during the awaits must stay
    // above it, because their leader epochs may not get into `leader-epoch-checkpoint`.
    const upTo = Math.min(highWatermark, this.#log.endOffset) as Offset;
    const generation = this.#log.generation;
    if (upTo <= recoveryPoint.offset) return;
    if (durability.end < upTo) await commit.request();
    // A log with one segment needs no `leader-epoch-checkpoint`: crash recovery finds all its
    // leader epochs when it loads that segment.
    if (segments.all.length > 1) await this.#log.epochFile.write();
    // Do not raise the recovery point if the log was truncated in the meantime: records appended
    // since then are not synced, and their epochs are not in the epoch file.
    if (generation !== this.#log.generation) return;
    recoveryPoint.raise(Math.min(upTo, durability.end) as Offset);
    if (this.#isStartDue() && hasSpareDescriptors(this.#log.disk))
      await this.#writeRecoveryStartFile();
  }

  noteHighWatermark(highWatermark: Offset): void {
    if (highWatermark > this.#highWatermark) this.#highWatermark = highWatermark;
  }

  /**
   * Returns this log's recovery point and local start offset, for the checkpoint files that all
   * logs of the data directory share.
   */
  checkpoint(): LogCheckpoint {
    const { health, startOffset: localLogStartOffset } = this.#log;
    const { offset, lowerings } = this.#log.recoveryPoint;
    const written = (): void => {
      if (health.state === 'offline') return;
      try {
        this.#log.recoveryPoint.written(offset, lowerings);
      } catch (error) {
        // The file only makes recovery expect less, so it may stay until a later checkpoint.
        if (!isOutOfFileDescriptors(error)) health.fail('could not remove a checkpoint', error);
      }
    };
    return { recoveryPoint: offset, localLogStartOffset, written };
  }

  /** Writes a producer snapshot for the log end offset. Throws a DiskError. */
  writeSnapshot(): void {
    const { snapshots, producers, durability } = this.#log;
    for (const path of snapshots.write(this.#log.endOffset, producers)) durability.replaced(path);
    this.prune();
  }

  /** For closing the log: syncs it, and writes its indexes, producer snapshot and leader epochs. Throws a LogError. */
  async writeAll(writes: FilesSavedOnLogClose): Promise<void> {
    const { segments, health, durability, commit, epochFile } = this.#log;
    const segment = segments.active;
    const isLeftToRecovery = writes === 'none' || (writes === 'needed' && this.#isScannedAnyway());
    if (segment.indexesChanged && !isLeftToRecovery) {
      try {
        segment.writeIndexes();
        segments.indexesWritten(segment);
        this.writeSnapshot();
      } catch (error) {
        if (!isDiskError(error, 'FULL')) throw health.fail('could not write the indexes', error);
      }
    }
    durability.flushJournaled();
    if (durability.needsFileSync) await commit.request();
    await commit.idle();
    // Closing raises the recovery point to the log end, so a later recovery reads only the last
    // segment. The leader epochs of earlier segments must then be in `leader-epoch-checkpoint`.
    const rises = this.#log.recoveryPoint.offset < this.#log.endOffset;
    if (!isLeftToRecovery || (rises && segments.all.length > 1)) await epochFile.write();
  }

  /**
   * Whether the active segment will be scanned when the log is next opened, because it is small and
   * has no index file. The scan rebuilds its leader epochs, so they need not be saved at shutdown.
   */
  #isScannedAnyway(): boolean {
    const { active } = this.#log.segments;
    if (active.sizeBytes === 0 || active.sizeBytes > SMALL_SEGMENT_BYTES) return false;
    return !this.#log.deps.disk.exists(active.path(OFFSET_INDEX_SUFFIX));
  }

  /**
   * Deletes old producer snapshots, `.recovery` files and transaction indexes. Keeps what is needed
   * for a truncation to the high watermark or a recovery from the recovery point.
   */
  prune(): void {
    const { recoveryPoint, segments, snapshots, starts } = this.#log;
    const point = Math.min(recoveryPoint.durableOffset, this.#highWatermark) as Offset;
    snapshots.prune(highestTrustedProducerSnapshotOffset(point, segments.first.baseOffset));
    starts.prune(point);
    this.dropAbortedBelow(segments.first.baseOffset);
  }

  /**
   * Forgets the aborted transactions below `offset`, and deletes their index files. Call it when
   * their records are durably gone. Throws a DiskError.
   */
  dropAbortedBelow(offset: Offset): void {
    const { aborted } = this.#log.producers.transactions;
    aborted.dropBelow(offset);
    this.#log.snapshots.indexFiles.removeUnused(aborted);
  }

  /** Loads the producer state for the end of a log that was truncated. Blocking. */
  reloadProducers(): void {
    const { snapshots, producers, segments, endOffset } = this.#log;
    runStepsBlocking(snapshots.load(producers, segments.first, segments.all, endOffset));
    this.dropAbortedBelow(segments.first.baseOffset);
  }

  /** Call it when the log is truncated to `end`. Drops the `.recovery` files above that offset. */
  truncatedTo(end: Offset): void {
    this.#highWatermark = Math.min(this.#highWatermark, end) as Offset;
    this.#start = undefined;
    this.#log.starts.truncateTo(end);
    this.#log.producers.endsAt(end);
  }

  /**
   * Call it when the log is emptied. Drops the producer state, its snapshots and the `.recovery`
   * files.
   */
  emptied(): void {
    this.#log.snapshots.clear();
    this.#log.producers.clear();
    this.#log.producers.endsAt(ZERO);
    this.dropAbortedBelow(ZERO);
    this.#log.starts.clear();
    this.#highWatermark = ZERO;
    this.#start = undefined;
  }

  #isStartDue(): boolean {
    const { active } = this.#log.segments;
    if (this.#isWritingStart || active.sizeBytes === 0 || !this.#log.files.isCreated) return false;
    const { baseOffset, position } = this.#start ?? { baseOffset: -1, position: 0 };
    const from = baseOffset === active.baseOffset ? position : 0;
    const share = Math.max(active.sizeBytes * START_SHARE, this.#smallestStep);
    return active.sizeBytes - from >= share;
  }

  get #smallestStep(): number {
    return Math.min(START_BYTES, this.#log.config.segmentBytes * START_SHARE);
  }

  /**
   * Writes a `.recovery` file, which lets crash recovery start at the current log end instead of
   * the segment's start. The file is used once the recovery point has reached that offset.
   */
  async #writeRecoveryStartFile(): Promise<void> {
    const { segments, epochs, starts, health } = this.#log;
    const { active } = segments;
    const generation = this.#log.generation;
    const start = active.recoveryStart();
    this.#start = { baseOffset: active.baseOffset, position: active.sizeBytes };
    this.#isWritingStart = true;
    try {
      this.writeSnapshot();
    } catch (error) {
      this.#isWritingStart = false;
      throw health.fail('could not write a producer snapshot', error);
    }
    try {
      const isCurrent = (): boolean =>
        health.state === 'online' && generation === this.#log.generation;
      const known = epochs.entries.filter(({ startOffset }) => startOffset < start.offset);
      await starts.write({ ...start, epochs: known }, isCurrent);
      this.prune();
    } finally {
      this.#isWritingStart = false;
    }
  }
}
