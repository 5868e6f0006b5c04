/**
 * Writes a log's `compaction-checkpoint`, which says where compaction may have left gaps in the
 * offsets. The file is durable before such a gap exists; see `gaps.ts`.
 */
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { replaceFileDurably, replaceFileDurablyBlocking } from '../files/checkpoint-file.ts';
import { COMPACTION_GAPS_CHECKPOINT_FILE } from '../files/file-names.ts';
import { encodeCompactionGaps, maxCompactionGapLimits } from '../files/gaps.ts';
import type { CompactionGapLimits, CompactionGaps } from '../files/gaps.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { isDiskError, diskFullError } from '../files/log-error.ts';
import type { LogFileLifecycle } from '../segment/log-file-lifecycle.ts';
import type { LogOnlineStateTracker } from '../segment/log-online-state-tracker.ts';

export interface CompactionGapsFileHost {
  readonly disk: Disk;
  readonly directory: string;
  readonly gaps: CompactionGaps;
  readonly files: LogFileLifecycle;
  readonly health: LogOnlineStateTracker;
}

export class CompactionGapsFile {
  readonly gaps: CompactionGaps;
  readonly #host: CompactionGapsFileHost;
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => this.#write());
  #wanted: CompactionGapLimits;

  constructor(host: CompactionGapsFileHost) {
    this.gaps = host.gaps;
    this.#host = host;
    this.#wanted = maxCompactionGapLimits(host.gaps, {});
  }

  /** The offset up to which the log may have been compacted, by this replica or by a leader that it copied. */
  get maybeCompactedTo(): number {
    return Math.max(this.#wanted.below, this.gaps.statedBelow);
  }

  /** After a truncation, durably records that the log has no compaction gaps from `offset` on. */
  async limitTo(offset: Offset): Promise<void> {
    if (this.maybeCompactedTo <= offset) return;
    await this.#commit.idle();
    this.#host.health.assertOnline();
    // Remember the offset that is still in the file until the write below has succeeded. Otherwise,
    // after a failed write, a retry would wrongly conclude that the file is up to date.
    this.gaps.statedBelow = this.maybeCompactedTo;
    this.gaps.limitTo(offset);
    this.#wanted = maxCompactionGapLimits(this.gaps, {});
    await this.#commit.request();
    this.gaps.statedBelow = 0;
  }

  /** Durably records that the log is compacted up to offset `to`. Rejects with a LogError. */
  async noteCompacted(to: Offset): Promise<void> {
    this.gaps.compactedTo = to;
    this.#host.health.assertOnline();
    await this.#commit.request();
  }

  /**
   * Call it before the log is truncated to `end`. If `end` is inside the compacted part, marks the
   * whole log as not yet compacted, because the records that are then fetched from the leader may
   * not be compacted. Blocks while it writes the checkpoint file. Throws a DiskError.
   */
  beforeTruncatingTo(end: Offset): void {
    if (end >= this.gaps.compactedTo) return;
    const { disk, directory } = this.#host;
    this.gaps.compactedTo = 0 as Offset;
    replaceFileDurablyBlocking(
      disk,
      `${directory}/${COMPACTION_GAPS_CHECKPOINT_FILE}`,
      encodeCompactionGaps(this.#wanted, 0 as Offset),
    );
  }

  /**
   * Raises the offsets below which the log may lack batches, markers and tombstones. The change is
   * durable when this resolves. Rejects like `PartitionLog.prepareForAppends`.
   */
  async raiseLimits(limits: Partial<CompactionGapLimits>): Promise<void> {
    if (this.gaps.covers(limits)) return;
    const { files, health } = this.#host;
    health.assertOnline();
    await files.create('urgent');
    health.assertOnline();
    // A truncation can cancel the asynchronous creation of the log's directory. The checkpoint file
    // needs that directory, so create it synchronously if it is still missing.
    files.createNow();
    this.#wanted = maxCompactionGapLimits(this.#wanted, limits);
    await this.#commit.request();
  }

  async #write(): Promise<void> {
    const { disk, directory, health } = this.#host;
    const path = `${directory}/${COMPACTION_GAPS_CHECKPOINT_FILE}`;
    const limits = this.#wanted;
    const { compactedTo } = this.gaps;
    const isCurrent = (): boolean => this.gaps.compactedTo === compactedTo;
    try {
      await replaceFileDurably(disk, path, encodeCompactionGaps(limits, compactedTo), isCurrent);
    } catch (error) {
      if (isDiskError(error, 'FULL')) throw diskFullError(path, error);
      throw health.fail('could not write compaction-checkpoint', error);
    }
    // If the log was truncated during the write, the content is outdated, so write the file again.
    if (!isCurrent()) await this.#write();
    this.gaps.raise(limits);
  }
}
