/**
 * Removes the leftover log directories of deleted topics, for example of a topic that was deleted
 * while this broker was down. Removal is delayed, so that operators can rescue data. The metadata
 * must list the topic id as deleted: an id that is just unknown may mean that the metadata is
 * stale. Directories whose creation was interrupted by a crash hold no synced records, and are
 * removed too.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { Clock, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { DeletedTopicIds } from '@relevo/controller/metadata/deleted-topic-ids';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { LeftoverDirectory } from '@relevo/log/files/partition-directory';
import { isOutOfFileDescriptors } from '@relevo/log/files/log-error';

/** Shortest interval between two scans of the data directory. */
const SCAN_INTERVAL_MS = 1_000;
/** Delay before a failed removal is tried again. */
const RETRY_MS = 60_000;
/** The most directories that one log line names. */
const NAMES_MAX = 5;

export interface DeletedTopicDirectoryRemoverDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
  /** How long a leftover partition directory is kept before removal, from when it is first seen. */
  readonly delayMs: number;
}

export class DeletedTopicDirectoryRemover {
  readonly #deps: DeletedTopicDirectoryRemoverDeps;
  /** When each directory is due for removal, by name. */
  readonly #due = new Map<string, number>();
  #timer: TimerHandle | undefined;
  /** When the next scan is due. */
  #nextMs: number | undefined;
  #scanning = false;
  #seen: DeletedTopicIds | undefined;
  #closed = false;

  constructor(deps: DeletedTopicDirectoryRemoverDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#scanIn(0);
  }

  /** Schedules a search for leftover directories if the metadata's list of deleted topic ids has changed. */
  imageChanged({ deletedTopics }: ClusterImage): void {
    if (deletedTopics === this.#seen) return;
    this.#seen = deletedTopics;
    this.#scanIn(SCAN_INTERVAL_MS);
  }

  /**
   * Schedules a scan for leftover directories. Call it after a log directory was set aside (renamed
   * and taken out of use).
   */
  added(): void {
    this.#scanIn(SCAN_INTERVAL_MS);
  }

  /** Removes the leftover directories of deleted topics now, without the usual grace period. */
  removeNow(): void {
    for (const name of this.#due.keys()) this.#due.set(name, this.#deps.clock.monotonicMs());
    this.#scanIn(0);
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  /** Whether the metadata says that the topic with this id was deleted. */
  isOfDeletedTopic(topicId: Uuid | undefined): boolean {
    if (topicId === undefined) return false;
    const { storedTopics, deletedTopics } = this.#deps.image();
    if (storedTopics.has(topicId)) return false;
    return deletedTopics.has(topicId);
  }

  #scanIn(delayMs: number): void {
    if (this.#closed) return;
    const { clock, timers } = this.#deps;
    const atMs = clock.monotonicMs() + delayMs;
    if (this.#nextMs !== undefined && this.#nextMs <= atMs) return;
    this.#nextMs = atMs;
    this.#timer?.cancel();
    this.#timer = timers.after(delayMs, () => {
      // The running scan schedules the next one.
      if (this.#scanning) return;
      this.#nextMs = undefined;
      void this.#scan();
    });
  }

  async #scan(): Promise<void> {
    const { clock, directory, logger } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#scanning = true;
    try {
      const isRemovable = (each: LeftoverDirectory): boolean =>
        each.isIncomplete || this.isOfDeletedTopic(each.topicId);
      const { storedTopics } = this.#deps.image();
      const strays = directory.leftovers((id) => storedTopics.has(id)).filter(isRemovable);
      this.#scheduleRemovals(strays, nowMs);
      for (const stray of strays) {
        if (this.#closed) return;
        if ((this.#due.get(stray.directory) ?? Infinity) > nowMs) continue;
        await this.#remove(stray);
      }
    } catch (error) {
      if (isOutOfFileDescriptors(error)) this.#nextMs = nowMs;
      else
        logger.error('could not look for directories of deleted topics', {
          why: errorMessageOf(error),
        });
    } finally {
      this.#scanning = false;
    }
    let nextMs = this.#nextMs ?? Infinity;
    for (const dueMs of this.#due.values()) nextMs = Math.min(nextMs, dueMs);
    this.#nextMs = undefined;
    if (nextMs === Infinity) return;
    this.#scanIn(Math.max(SCAN_INTERVAL_MS, nextMs - clock.monotonicMs()));
  }

  /**
   * Sets the removal time of each new leftover directory. The delay starts when a directory is
   * first seen.
   */
  #scheduleRemovals(strays: readonly LeftoverDirectory[], nowMs: number): void {
    const { logger, delayMs, directory } = this.#deps;
    const names = new Set(strays.map((stray) => stray.directory));
    for (const name of this.#due.keys()) if (!names.has(name)) this.#due.delete(name);
    const fresh = strays.filter((stray) => !this.#due.has(stray.directory));
    for (const stray of fresh) this.#due.set(stray.directory, nowMs + delayMs);
    if (fresh.length === 0 || delayMs === 0) return;
    logger.info('directories of deleted topics, or incomplete ones, will be removed', {
      directory: directory.root,
      count: fresh.length,
      names: fresh.slice(0, NAMES_MAX).map((stray) => stray.directory),
      inMs: delayMs,
    });
  }

  async #remove(stray: LeftoverDirectory): Promise<void> {
    const { directory, logger } = this.#deps;
    const facts = { directory: `${directory.root}/${stray.directory}`, topicId: stray.topicId };
    const what = stray.isIncomplete ? 'that was never completed' : 'of a deleted topic';
    try {
      if (await directory.removeLeftover(stray)) {
        logger.info(`removed a directory ${what}`, facts);
      }
      this.#due.delete(stray.directory);
    } catch (error) {
      this.#due.set(stray.directory, this.#deps.clock.monotonicMs() + RETRY_MS);
      logger.error(`a directory ${what} could not be removed`, {
        ...facts,
        why: errorMessageOf(error),
      });
    }
  }
}
