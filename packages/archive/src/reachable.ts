/**
 * The mark phase of the object store's garbage collection. Finds the objects that are still in use,
 * as tiered data of a partition or as part of a restore point.
 */
import { ManifestPageCodec, PartitionSeedCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { partitionsOf } from './backups.ts';
import type { Head } from './catalog.ts';
import { idOf } from './extent-cache.ts';
import { stampOf } from './keys.ts';
import { RANGE } from './manifest.ts';
import { inParallel, isLost } from './objects.ts';
import type { Objects } from './objects.ts';
import type { RemoteLog } from './remote-logs.ts';

export interface Pointer extends RemoteLog {
  readonly seed: Extent | undefined;
}

export class Reachable {
  /** The generations (top-level folders, one for each cluster) that have reachable objects. */
  readonly generations: Set<string> = new Set();
  /**
   * The ids (`idOf`) of record blocks that a restored partition or another cluster still needs, and
   * that must stay even if their topic is erased from the archive. Lists only blocks in objects
   * that hold the records of several topics (`tails.ts`).
   */
  readonly borrowed: Set<string> = new Set();
  /** The ids of the topics that restore points hold. */
  readonly topics: Set<string> = new Set();
  /**
   * The error of a manifest page that could not be read. If it is set, some objects count as
   * reachable that may not be.
   */
  problem: string | undefined;
  readonly #objects: Objects;
  /**
   * The reachable objects, by folder. Only the random part of each key is kept, because 100 TB are
   * 6 million objects.
   */
  readonly #found = new Map<string, Set<number>>();
  /**
   * The numbers of the partitions that have an unreadable manifest page. Objects of these partition
   * numbers are kept in all topics, because the page may be recovered, and after a restore it may
   * refer to objects in any topic's folder.
   */
  readonly #unknown = new Set<string | undefined>();
  /**
   * For each manifest page that was already traversed, the lowest offset from which its entries
   * were marked as reachable.
   */
  readonly #visited = new Map<string, number>();

  constructor(objects: Objects) {
    this.#objects = objects;
  }

  has(key: string): boolean {
    const folder = folderOf(key);
    return (
      this.#unknown.has(partitionOf(key)) || this.#found.get(folder)?.has(randomOf(key)) === true
    );
  }

  add(extent: Extent | undefined): void {
    if (extent === undefined) return;
    const folder = folderOf(extent.key);
    const found = this.#found.get(folder) ?? new Set();
    this.#found.set(folder, found.add(randomOf(extent.key)));
    this.generations.add(folder.slice(0, folder.indexOf('/')));
  }

  async addPointer({ manifest, startOffset, seed }: Pointer): Promise<void> {
    await this.#addPage(manifest, startOffset);
    this.add(seed);
    const { backup } = await this.#objects.decode(seed, PartitionSeedCodec);
    if (backup !== undefined) await this.#addBackup(backup, true);
  }

  /**
   * Marks the objects of a restore point as reachable, except those of topics that were erased from
   * the archive. Omit `isErased` if another cluster has pinned the restore point: all its objects
   * are then kept.
   */
  async addPoint(head: Head, isErased?: (topicId: string) => boolean): Promise<void> {
    for (const extent of [head.metadata, head.topics, ...head.partitions]) this.add(extent);
    await inParallel(await partitionsOf(this.#objects, head), async (backup) => {
      if (isErased?.(backup.topicId) === true) return;
      this.topics.add(backup.topicId);
      await this.#addBackup(backup, !isErased);
    });
  }

  async #addBackup(backup: PartitionBackup, isBorrowed: boolean): Promise<void> {
    for (const { extent } of backup.tail) {
      this.add(extent);
      if (isBorrowed && extent) this.borrowed.add(idOf(extent));
    }
    await this.#addPage(backup.manifest, backup.startOffset);
  }

  async #addPage(page: Extent | undefined, from: number): Promise<void> {
    if (page === undefined || (this.#visited.get(idOf(page)) ?? Infinity) <= from) return;
    this.#visited.set(idOf(page), from);
    this.add(page);
    try {
      for (const entry of (await this.#objects.decode(page, ManifestPageCodec)).entries) {
        if (entry.endOffset <= from) continue;
        // A range is a run of records that was uploaded at once. Its data is in the same object as
        // its manifest page, so it is enough to mark that object, without reading the page.
        if (entry.height === RANGE) this.add(entry.extent);
        else await this.#addPage(entry.extent, Math.max(from, entry.startOffset));
      }
    } catch (error) {
      if (!isLost(error)) throw error;
      this.#unknown.add(partitionOf(page.key));
      this.problem = error.message;
    }
  }
}

const folderOf = (key: string): string => key.slice(0, key.lastIndexOf('/'));
const partitionOf = (key: string): string | undefined => key.split('/')[3];
const randomOf = (key: string): number => stampOf(key)?.random ?? -1;
