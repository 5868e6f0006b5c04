/**
 * Rewinds a log: removes committed records from its end. The caller calls `truncateTo`, writes the data
 * directory's checkpoints, and calls `finish`, which records the completion in a file. The caller
 * must not append in between, so that it can safely repeat these steps after a crash.
 */
import { setInt32 } from '@relevo/record/ints';
import type { Offset } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import {
  BATCH_OVERHEAD,
  LAST_OFFSET_DELTA_AT,
  baseOffsetAt,
  batchSizeAt,
  writeCrc,
} from '@relevo/record/batch-header';
import { replaceFileDurably } from '../files/checkpoint-file.ts';
import { LOG_REWIND_CHECKPOINT_FILE } from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import { encodeLogRewindFile } from '../files/rewind-file.ts';
import type { LogRewindProgress } from '../files/rewind-file.ts';
import type { LogSharedStateView } from './log-parts.ts';

interface Owner {
  readonly acceptsLoss: boolean;
  read(
    from: Offset,
    maxBytes: number,
    upTo: Offset,
    atLeastOne: boolean,
  ): Uint8Array | Promise<Uint8Array>;
  appendAsFollower(batches: Uint8Array, nowMs: number): unknown;
  truncateTo(offset: Offset): unknown;
  truncateFullyAndStartAt(offset: Offset): void;
}

export class CommittedLogTruncation {
  readonly #log: LogSharedStateView;
  readonly #owner: Owner;
  #stored: LogRewindProgress | undefined;

  constructor(log: LogSharedStateView, owner: Owner) {
    this.#log = log;
    this.#owner = owner;
  }

  /**
   * A rewind deliberately removes committed records, and starts a new leader epoch. This is the
   * last leader epoch before the most recent rewind that this log has completed; -1 if there was
   * none.
   */
  get obeyedEpoch(): number {
    return this.#progress.obeyedEpoch;
  }

  /**
   * Durably removes the records from `offset` on. Rejects with a DiskError or a LogError. Fails as
   * `corrupt` if the log was compacted beyond `offset`: removing a key's newest value must bring
   * back its previous value, which compaction may have deleted.
   */
  async truncateTo(offset: Offset, nowMs: number): Promise<void> {
    const [log, owner] = [this.#log, this.#owner];
    this.#appendFiller(nowMs);
    const isInside = log.startOffset < offset && offset < log.endOffset;
    const batch = isInside ? await owner.read(offset, 1, log.endOffset, true) : undefined;
    const keepsNothing = batch ? baseOffsetAt(batch) < log.startOffset : offset <= log.startOffset;
    const isEmptying = keepsNothing || this.#progress.isEmptying === true;
    const filler =
      batch && !isEmptying ? shortenGapFillerBatch(batch, offset, log.deps.crc32c) : undefined;
    // Before emptying the log, mark its journal entries as obsolete. Otherwise recovery after a
    // crash could replay the removed records into the new, empty segment.
    if (isEmptying) log.durability.releaseJournaledNow();
    if (isEmptying || filler) await this.#store({ ...this.#progress, isEmptying, filler });
    if (isEmptying) owner.truncateFullyAndStartAt(offset);
    else {
      this.#checkNoHoles(offset);
      owner.truncateTo(offset);
    }
    await log.commit.request();
    this.#appendFiller(nowMs);
    await log.commit.request();
    await log.gapsFile.limitTo(isEmptying ? (0 as Offset) : offset);
  }

  /** Durably records that the rewind is complete. `obeyedEpoch` is the last leader epoch before the rewind. */
  finish(obeyedEpoch: number): Promise<void> {
    return this.#store({ obeyedEpoch });
  }

  get #progress(): LogRewindProgress {
    return this.#stored ?? this.#log.foundRewind;
  }

  #checkNoHoles(offset: Offset): void {
    const { gapsFile, directory } = this.#log;
    if (gapsFile.maybeCompactedTo <= offset || this.#owner.acceptsLoss) return;
    throw new LogError(
      'corrupt',
      `${directory} must be rewound to offset ${offset}, but was compacted up to ${gapsFile.maybeCompactedTo}, so it may lack the values that keys had there`,
    );
  }

  #appendFiller(nowMs: number): void {
    const { filler } = this.#progress;
    if (filler && baseOffsetAt(filler) === this.#log.endOffset)
      this.#owner.appendAsFollower(filler, nowMs);
  }

  async #store(progress: LogRewindProgress): Promise<void> {
    const { files, health, commit, deps, directory } = this.#log;
    health.assertOnline();
    await files.create('urgent');
    health.assertOnline();
    files.createNow();
    await commit.request();
    health.assertOnline();
    const isOnline = (): boolean => health.state === 'online';
    await replaceFileDurably(
      deps.disk,
      `${directory}/${LOG_REWIND_CHECKPOINT_FILE}`,
      encodeLogRewindFile(progress),
      isOnline,
    );
    health.assertOnline();
    this.#stored = progress;
  }
}

/**
 * Shortens an empty batch, such as a mirrored topic uses to fill a gap in its offsets. If `batches`
 * begins with an empty batch for offsets 10 to 19 and `offset` is 15, returns one for 10 to 14.
 * Returns undefined if the first batch has records, or starts at or after `offset`.
 */
export function shortenGapFillerBatch(
  batches: Uint8Array,
  offset: number,
  crc32c: Crc32c,
): Uint8Array | undefined {
  if (batches.length === 0 || batchSizeAt(batches, 0) > BATCH_OVERHEAD) return undefined;
  if (baseOffsetAt(batches) >= offset) return undefined;
  const filler = Uint8Array.from(batches.subarray(0, BATCH_OVERHEAD));
  setInt32(filler, LAST_OFFSET_DELTA_AT, offset - 1 - baseOffsetAt(filler));
  writeCrc(filler, 0, filler.length, crc32c);
  return filler;
}
