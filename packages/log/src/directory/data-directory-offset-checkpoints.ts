/** The offsets that a data directory keeps for all its logs, in three checkpoint files. */
import type { Offset } from '@relevo/base/ids';
import type { Disk, Logger } from '@relevo/base/ports';
import {
  HIGH_WATERMARKS_FILE,
  LOG_STARTS_FILE,
  RECOVERY_POINTS_FILE,
} from '../files/file-names.ts';
import type { LogCheckpoint } from '../segment/log-types.ts';
import { OffsetCheckpoint } from './offset-checkpoint.ts';
import type { PartitionLog } from '../partition/partition-log.ts';

const ZERO = 0 as Offset;

export class DataDirectoryOffsetCheckpoints {
  readonly recoveryPoints: OffsetCheckpoint;
  readonly highWatermarks: OffsetCheckpoint;
  readonly logStarts: OffsetCheckpoint;

  constructor(disk: Disk, root: string, logger: Logger) {
    const stored = (file: string): OffsetCheckpoint =>
      new OffsetCheckpoint(disk, `${root}/${file}`, logger);
    this.recoveryPoints = stored(RECOVERY_POINTS_FILE);
    this.highWatermarks = stored(HIGH_WATERMARKS_FILE);
    this.logStarts = stored(LOG_STARTS_FILE);
  }

  /**
   * Sets the log's recovery point, start offset and high watermark at once, because a truncation
   * changes all of them.
   */
  note(name: string, log: PartitionLog, highWatermark: Offset | undefined): LogCheckpoint {
    const noted = log.checkpoint();
    this.recoveryPoints.set(name, noted.recoveryPoint);
    this.logStarts.set(name, noted.localLogStartOffset);
    // Cap the saved high watermark at the recovery point. After a crash, recovery reports data loss
    // if a record below the saved high watermark is missing, so all those records must be synced.
    const reported = highWatermark ?? this.highWatermarks.get(name) ?? ZERO;
    this.highWatermarks.set(name, Math.min(reported, noted.recoveryPoint) as Offset);
    return noted;
  }

  /** Discards the checkpointed offsets of every log for which `isKnown` returns false. */
  keepOnly(isKnown: (name: string) => boolean): void {
    for (const file of [this.recoveryPoints, this.highWatermarks, this.logStarts])
      for (const name of file.names()) if (!isKnown(name)) file.discard(name);
  }

  /** Removes a log's checkpointed offsets in memory. The files change when they are next written. */
  discard(name: string): void {
    this.recoveryPoints.discard(name);
    this.highWatermarks.discard(name);
    this.logStarts.discard(name);
  }

  /**
   * Durably removes a log from the three checkpoints. A new log must not inherit the offsets of a
   * deleted one with the same name.
   */
  forget(name: string): void {
    this.recoveryPoints.forget(name);
    this.highWatermarks.forget(name);
    this.logStarts.forget(name);
  }

  /** Writes damaged files again, and returns their paths. Rejects like `write`. */
  async repair(): Promise<string[]> {
    const files = [this.recoveryPoints, this.highWatermarks, this.logStarts];
    const paths = files.flatMap((file) => file.check() ?? []);
    if (paths.length > 0) await this.write();
    return paths;
  }

  /** Writes the three checkpoint files, continuing after a failure. Rejects with the first error. */
  async write(): Promise<void> {
    const failures: unknown[] = [];
    for (const file of [this.recoveryPoints, this.highWatermarks, this.logStarts]) {
      await file.write().catch((error: unknown) => failures.push(error));
    }
    if (failures.length > 0) throw failures[0];
  }
}
