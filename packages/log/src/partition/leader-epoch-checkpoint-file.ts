/**
 * Keeps the file `leader-epoch-checkpoint` up to date. Crash recovery starts at the segment with
 * the last record below the recovery point, so it learns the leader epochs of earlier segments only
 * from this file. The file must therefore be written before the recovery point is raised. While a
 * log has only one segment, the file may be missing or outdated.
 */
import type { Disk } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
} from '../files/checkpoint-file.ts';
import { EPOCH_FILE } from '../files/file-names.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import type { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import { isDiskError, diskFullError } from '../files/log-error.ts';
import type { LogOnlineStateTracker } from '../segment/log-online-state-tracker.ts';

export class LeaderEpochCheckpointFile {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #epochs: LeaderEpochCache;
  readonly #health: LogOnlineStateTracker;
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => this.#write());
  /**
   * The `version` that the leader epoch cache had when it was last written to this file. A cache
   * that was just read from the file has version 0.
   */
  #version = 0;

  constructor(
    disk: Disk,
    directory: string,
    epochs: LeaderEpochCache,
    health: LogOnlineStateTracker,
  ) {
    this.#disk = disk;
    this.#path = `${directory}/${EPOCH_FILE}`;
    this.#epochs = epochs;
    this.#health = health;
  }

  /**
   * Resolves when the file durably contains all current epochs. Rejects with a LogError: after
   * `diskFull` it can be called again, after any other the log is offline.
   */
  async write(): Promise<void> {
    if (this.#epochs.version !== this.#version) await this.#commit.request();
  }

  /** Writes the file again if it is damaged or lost, and returns true then. Rejects like `write`. */
  async repair(): Promise<boolean> {
    const bytes = readFileIfReadable(this.#disk, this.#path);
    const isFine =
      bytes === undefined ? this.#version === 0 : decodeCheckpoint(bytes) !== undefined;
    if (!isFine) await this.#commit.request();
    return !isFine;
  }

  async #write(): Promise<void> {
    const { version } = this.#epochs;
    try {
      await replaceFileDurably(this.#disk, this.#path, this.#epochs.encoded());
    } catch (error) {
      if (isDiskError(error, 'FULL')) throw diskFullError(this.#path, error);
      throw this.#health.fail('could not write the leader epochs', error);
    }
    this.#version = version;
  }
}
