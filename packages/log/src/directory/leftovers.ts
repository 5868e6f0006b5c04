/** Finds and removes the directories in a data directory that no open log uses. */
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import type { DirectoryOffsets } from './directory-offsets.ts';
import type { DurableLogs } from './durable-logs.ts';
import { DELETED_SUFFIX, SET_ASIDE_SUFFIX, isLogFile } from '../files/file-names.ts';
import {
  deletedDirectory,
  identifyPartition,
  setAsideTopicId,
} from '../files/partition-directory.ts';
import type { Leftover, PartitionDirectory } from '../files/partition-directory.ts';
import { readTopicId } from '../files/partition-metadata.ts';

export interface LeftoversHost {
  readonly disk: Disk;
  readonly root: string;
  readonly durableLogs: DurableLogs;
  readonly offsets: DirectoryOffsets;
  readonly isOpen: (name: string) => boolean;
  /** The name is free for a new log. */
  readonly onRemoved: (name: string) => void;
  /** The directory of this log is durably gone. */
  readonly onGone: (name: string, directory: string) => void;
}

export class Leftovers {
  readonly #host: LeftoversHost;

  constructor(host: LeftoversHost) {
    this.#host = host;
  }

  list(): Leftover[] {
    const { disk, root, isOpen } = this.#host;
    const found: Leftover[] = [];
    for (const { name: directory, directory: isDirectory } of disk.list(root)) {
      if (!isDirectory) continue;
      if (directory.endsWith(SET_ASIDE_SUFFIX)) {
        const topicId = setAsideTopicId(disk, root, directory);
        found.push({ directory, topicId, name: undefined, isIncomplete: false });
        continue;
      }
      const partition = identifyPartition(disk, root, directory);
      if (partition === undefined || isOpen(partition.name)) continue;
      const { topicId, name } = partition;
      found.push({ directory, topicId, name, isIncomplete: this.#isIncomplete(partition) });
    }
    return found;
  }

  /** See `LogDirectory.removeLeftover`. */
  async remove({ directory, topicId, name }: Leftover): Promise<boolean> {
    const { disk, root, isOpen, onRemoved, onGone, durableLogs } = this.#host;
    const path = `${root}/${directory}`;
    if ((name !== undefined && isOpen(name)) || !disk.exists(path)) return false;
    // A log of another topic may have got the directory since it was listed.
    if (name !== undefined && readTopicId(disk, path) !== topicId) return false;
    const deleted =
      name === undefined
        ? path.slice(0, -SET_ASIDE_SUFFIX.length) + DELETED_SUFFIX
        : deletedDirectory(path, topicId);
    disk.removeTree(deleted);
    disk.rename(path, deleted);
    // Before the first await: a new log may get this name in the meantime.
    if (name !== undefined) onRemoved(name);
    const removed = name === undefined ? Promise.resolve() : durableLogs.remove(name);
    await Promise.all([removed, disk.syncDirectory(root)]);
    if (name !== undefined) onGone(name, directory);
    disk.removeTree(deleted);
    return true;
  }

  #isIncomplete({ name, directory, topicId }: PartitionDirectory): boolean {
    const { disk, root, durableLogs, offsets } = this.#host;
    const path = `${root}/${directory}`;
    if (topicId !== undefined || !durableLogs.isWritten) return false;
    if (durableLogs.isNoted(name) || (offsets.recoveryPoints.get(name) ?? 0) > 0) return false;
    // Other files were put there by a person: leave them alone.
    if (!disk.list(path).every((entry) => isLogFile(entry.name))) return false;
    try {
      return readTopicId(disk, path) === undefined;
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
  }
}
