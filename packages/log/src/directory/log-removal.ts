/**
 * Deletes logs from a data directory, or renames their directories for an operator to inspect. Also
 * finds the directories that no open log uses.
 */
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import {
  DELETED_SUFFIX,
  SET_ASIDE_SUFFIX,
  isLogDirectoryFileName,
  parsePartitionName,
} from '../files/file-names.ts';
import {
  deletedLogDirectoryName,
  partitionOfDirectory,
  readPartitionMetadataOrMissing,
  setAsideTopicId,
  setAsideDirectoryName,
} from '../files/partition-directory.ts';
import type { LeftoverDirectory, PartitionDirectory } from '../files/partition-directory.ts';
import type { JournalCheckpoints } from './journal-checkpoints.ts';
import { runStepsBlocking } from '../files/steps.ts';
import { readTopicIdOfDirectory } from '../files/partition-metadata.ts';
import type { LogDirectorySharedState } from './directory-parts.ts';
import { removeTreeRetrying } from '../files/descriptor-reserve.ts';

/**
 * The search for unused logs sees only directories, but a new log may exist only in the shared
 * journal. So each search first creates the directories of up to this many unwanted new logs.
 */
const REPLAYED_PER_LISTING = 20;

export class LogRemoval {
  readonly #parts: LogDirectorySharedState;
  readonly #checkpoints: JournalCheckpoints;
  readonly #deleting: Set<Promise<void>> = new Set();

  constructor(parts: LogDirectorySharedState, checkpoints: JournalCheckpoints) {
    this.#parts = parts;
    this.#checkpoints = checkpoints;
  }

  /** Resolves when the running deletions have ended. */
  idle(): Promise<unknown> {
    return Promise.allSettled(this.#deleting);
  }

  async delete(name: string, topicId: Uuid): Promise<void> {
    const deleting = this.#deleteIfOfTopic(name, topicId);
    this.#deleting.add(deleting);
    try {
      await deleting;
    } finally {
      this.#deleting.delete(deleting);
    }
  }

  async forget(name: string): Promise<void> {
    const { logs, unclean, durableLogs, failedLogs, journal, disk, pathOf, offsets } = this.#parts;
    if (logs.has(name)) throw new RangeError(`the log of ${name} is open`);
    unclean.delete(name);
    const isGone = !disk.exists(pathOf(name));
    if (isGone) offsets.discard(name);
    await Promise.all([
      durableLogs.remove(name),
      failedLogs.remove(name),
      journal.drop(name),
      isGone ? offsets.write() : undefined,
    ]);
  }

  setAside(name: string, topicId: Uuid, nowMs: number): { from: string; to: string } | undefined {
    const { disk, durableLogs, journal, pathOf, root } = this.#parts;
    // Do not move a directory that belongs to another topic of the same name. It is this topic's if
    // either the file `durable-logs` or the log's own metadata says so, because the latter may be
    // corrupt.
    if (!durableLogs.has(name, topicId) && !this.#belongsToTopic(name, topicId)) return undefined;
    if (journal.found.get(name)?.isDamaged === false)
      runStepsBlocking(this.#checkpoints.replay(name));
    const from = pathOf(name);
    if (!disk.exists(from)) return undefined;
    runStepsBlocking(journal.salvage(name));
    const to = setAsideDirectoryName(from, topicId, nowMs);
    disk.rename(from, to);
    disk.syncDirectoryNow(root);
    return { from, to };
  }

  leftovers(isWanted: (topicId: Uuid) => boolean): LeftoverDirectory[] {
    const { disk, root, logs, durableLogs } = this.#parts;
    this.#checkpoints.replayUnopened(REPLAYED_PER_LISTING, ({ topicId }) => !isWanted(topicId));
    const found: LeftoverDirectory[] = [];
    for (const { name: directory, directory: isDirectory } of disk.list(root)) {
      if (!isDirectory || logs.has(directory)) continue;
      const listedId = durableLogs.topicIdOf(directory);
      if (listedId !== undefined && isWanted(listedId)) continue;
      if (directory.endsWith(SET_ASIDE_SUFFIX)) {
        const topicId = setAsideTopicId(disk, root, directory);
        found.push({ directory, topicId, name: undefined, isIncomplete: false });
        continue;
      }
      const partition = partitionOfDirectory(disk, root, directory);
      if (partition === undefined || logs.has(partition.name)) continue;
      const { topicId, name } = partition;
      found.push({ directory, topicId, name, isIncomplete: this.#isIncomplete(partition) });
    }
    return found;
  }

  async removeLeftover({ directory, topicId, name }: LeftoverDirectory): Promise<boolean> {
    const { disk, root, logs, unclean, durableLogs, journal } = this.#parts;
    const path = `${root}/${directory}`;
    if ((name !== undefined && logs.has(name)) || !disk.exists(path)) return false;
    // Check the topic id again: the topic may have been re-created since the directory was listed.
    if (name !== undefined && readTopicIdOfDirectory(disk, path) !== topicId) return false;
    const deleted =
      name === undefined
        ? path.slice(0, -SET_ASIDE_SUFFIX.length) + DELETED_SUFFIX
        : deletedLogDirectoryName(path, topicId);
    disk.removeTree(deleted);
    disk.rename(path, deleted);
    // Drop the state for this partition name before any await, during which a new log may reuse it.
    if (name !== undefined) unclean.delete(name);
    const removed =
      name === undefined ? [] : [durableLogs.remove(name), journal.drop(name, topicId)];
    await Promise.all([...removed, disk.syncDirectory(root)]);
    if (name !== undefined) this.#release(name, directory);
    await removeTreeRetrying(disk, deleted);
    return true;
  }

  async #deleteIfOfTopic(name: string, topicId: Uuid): Promise<void> {
    const { opening, names } = this.#parts;
    // Wait until the log has been opened. If that fails, the caller that opens it gets the error.
    if (opening.has(name)) await opening.get(name)?.catch(() => undefined);
    const parsed = parsePartitionName(name);
    if (parsed === undefined || !this.#belongsToTopic(name, topicId)) return;
    const directory = names.of(parsed);
    await this.#delete(name, topicId);
    this.#release(name, directory);
  }

  async #delete(name: string, topicId: Uuid): Promise<void> {
    const { disk, logs, unclean, durableLogs, failedLogs, pathOf, root, journal } = this.#parts;
    const forget = async (): Promise<void> => {
      await journal.drop(name, topicId);
      await durableLogs.remove(name);
    };
    const log = logs.get(name);
    unclean.delete(name);
    if (log !== undefined) {
      logs.delete(name);
      // The log must also be removed from the file `durable-logs`, or the next start would report
      // it as lost. `log.delete` does that by calling `forget`. It first waits for running syncs,
      // because a sync can add the log to that file again.
      try {
        await log.delete(forget);
      } finally {
        await durableLogs.remove(name);
        await failedLogs.remove(name);
      }
      return;
    }
    const directory = pathOf(name);
    if (disk.exists(directory)) {
      const deleted = deletedLogDirectoryName(directory, topicId);
      disk.removeTree(deleted);
      disk.rename(directory, deleted);
      await disk.syncDirectory(root);
      try {
        await forget();
      } finally {
        await removeTreeRetrying(disk, deleted);
      }
    }
    await journal.drop(name, topicId);
    await durableLogs.remove(name);
    await failedLogs.remove(name);
  }

  /** False if what is stored under this partition name has another topic id. */
  #belongsToTopic(name: string, topicId: Uuid): boolean {
    const { logs, journal, disk, pathOf } = this.#parts;
    const found =
      logs.get(name)?.topicId ??
      journal.journalBackedId(name) ??
      readPartitionMetadataOrMissing(disk, pathOf(name)).topicId;
    return found === undefined || found === topicId;
  }

  /**
   * Makes a directory name available again once the directory's deletion is durable. Does nothing
   * if a new log already uses the name.
   */
  #release(name: string, directory: string): void {
    const { logs, opening, disk, root, names, offsets, durableLogs } = this.#parts;
    const isUsed = logs.has(name) || opening.has(name);
    if (!isUsed && !disk.exists(`${root}/${directory}`)) {
      names.release(directory);
      if (!durableLogs.hasName(name)) offsets.discard(name);
    }
  }

  #isIncomplete({ name, directory, topicId }: PartitionDirectory): boolean {
    const { disk, root, durableLogs, offsets } = this.#parts;
    const path = `${root}/${directory}`;
    if (topicId !== undefined || !durableLogs.fileExists) return false;
    if (durableLogs.hasName(name) || (offsets.recoveryPoints.get(name) ?? 0) > 0) return false;
    // Keep the directory if it has files that a log would not create: a person has put them there.
    if (!disk.list(path).every((entry) => isLogDirectoryFileName(entry.name))) return false;
    try {
      return readTopicIdOfDirectory(disk, path) === undefined;
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
  }
}
