/**
 * Decides which of its two possible directories (`partition-directory.ts`) a partition uses. An
 * existing directory keeps its name. A new one gets the usual name, `TOPIC-N`, unless that name
 * could mean something else on macOS or Windows: the directory of a topic that differs only in
 * case, or a device.
 *
 * The disk is never asked whether a name exists: if it ignores case, it says yes to `Orders-0` when
 * it has `orders-0`. Names are compared with the listing of the data directory instead.
 */
import type { DirectoryEntry, Disk } from '@relevo/base/ports';
import {
  hashedDirectoryName,
  isHashedDirectoryName,
  isWindowsDeviceName,
  partitionDirectoryName,
} from './partition-directory.ts';

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export class PartitionDirectoryNamer {
  /** The directory names that exist or are reserved by `claim`. */
  readonly #taken: Set<string> = new Set();
  /** Counts the directory names with capital letters, keyed by lower-case name, to detect case collisions. */
  readonly #withCapitals: Map<string, number> = new Map();
  /** Whether any directory name contains a hash of its topic name. If none does, most look-ups can skip hashing. */
  #hasDigests = false;

  /** `root`: the data directory. `listing`: its content. */
  constructor(disk: Disk, root: string, listing: readonly DirectoryEntry[] = disk.list(root)) {
    for (const { name } of listing) this.#take(name);
  }

  /** Returns the name of the partition's directory. If none exists yet, returns the name to create it under. */
  of({ topic, partition }: TopicPartition): string {
    const usual = partitionDirectoryName(topic, partition);
    if (this.#taken.has(usual)) return usual;
    if (!this.#hasDigests && this.#isPortable(usual)) return usual;
    const other = hashedDirectoryName(topic, partition);
    if (this.#taken.has(other)) return other;
    return this.#isPortable(usual) ? usual : other;
  }

  /** Reserves and returns the name of the partition's directory. Call it before creating the directory. */
  claim(log: TopicPartition): string {
    const directory = this.of(log);
    this.#take(directory);
    return directory;
  }

  /**
   * Frees a directory name. Call it when the directory is durably gone, and no open log will create
   * it.
   */
  release(directory: string): void {
    if (this.#taken.delete(directory)) this.#count(directory, -1);
  }

  #isPortable(directory: string): boolean {
    const key = directory.toLowerCase();
    return !this.#taken.has(key) && !this.#withCapitals.has(key) && !isWindowsDeviceName(directory);
  }

  #take(directory: string): void {
    if (this.#taken.has(directory)) return;
    this.#taken.add(directory);
    this.#count(directory, 1);
    this.#hasDigests ||= isHashedDirectoryName(directory);
  }

  #count(directory: string, step: 1 | -1): void {
    const key = directory.toLowerCase();
    if (key === directory) return;
    const count = (this.#withCapitals.get(key) ?? 0) + step;
    if (count === 0) this.#withCapitals.delete(key);
    else this.#withCapitals.set(key, count);
  }
}
