/**
 * The mark phase of the object store's garbage collection. Finds the objects that are still in use,
 * as tiered data of a partition or as part of a restore point.
 *
 * An object that cannot be read may be put back, so everything stays that it could refer to: the
 * objects that are not younger than itself. Younger garbage is still collected.
 */
import { StoreError } from '@relevo/base/object-store';
import type { Codec } from '@relevo/base/ports';
import {
  ManifestPageCodec,
  PartitionBackupsCodec,
  PartitionSeedCodec,
  PointHeadCodec,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, PartitionBackup, PointHead } from '@relevo/rpc/gen/cluster/archive-objects';
import { Catalog } from './catalog.ts';
import type { Head, TopicMarks } from './catalog.ts';
import { idOf } from './extent-cache.ts';
import { PINS, generationOf, stampOf } from './keys.ts';
import { RANGE } from './manifest.ts';
import { inParallel, isLost, unlessLost } from './objects.ts';
import type { Objects } from './objects.ts';
import type { RemoteLog } from './remote-logs.ts';

export interface Pointer extends RemoteLog {
  readonly seed: Extent | undefined;
}

/** The objects that an unreadable one may refer to. */
interface Doubt {
  readonly generation: string;
  readonly round: number;
  /**
   * For a manifest page, the number of its partition. The topic is not known, because a restored
   * topic refers to the objects of another.
   */
  readonly partition: string | undefined;
  readonly owner: Owner;
}

/** What leads to an object: a partition or a point of this cluster, or a pin. */
type Owner = 'pointer' | 'point' | 'pin';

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
  /** The ids of the erased topics that a pin no longer holds. Another pin still may. */
  readonly unpinned: Set<string> = new Set();
  /**
   * The error of an object that could not be read. If it is set, some objects count as
   * reachable that may not be.
   */
  problem: string | undefined;
  /** If set, it collects the parts in use of each object in `tails/`, as lengths by position. */
  tailParts: Map<string, Map<number, number>> | undefined;
  readonly #objects: Objects;
  readonly #catalog: Catalog;
  readonly #generation: string;
  /**
   * The reachable objects, by folder. Only the random part of each key is kept, because 100 TB are
   * 6 million objects.
   */
  readonly #found = new Map<string, Set<number>>();
  /** What the unreadable objects may refer to, by their keys. */
  readonly #doubts = new Map<string, Doubt>();
  /**
   * For each manifest page that was already traversed, the lowest offset from which its entries
   * were marked as reachable.
   */
  readonly #visited = new Map<string, number>();

  constructor(objects: Objects, generation: string) {
    this.#objects = objects;
    this.#catalog = new Catalog(objects);
    this.#generation = generation;
  }

  has(key: string): boolean {
    return this.#found.get(folderOf(key))?.has(randomOf(key)) === true;
  }

  /**
   * Whether an unreadable object may refer to this one. This cluster's points hold no erased
   * topics, so they do not count for an object that `isErased`.
   */
  mayHave(key: string, isErased: boolean): boolean {
    const folder = generationOf(key);
    for (const { generation, round, partition, owner } of this.#doubts.values()) {
      if (isErased && owner === 'point' && partition === undefined) continue;
      if (partition !== undefined && partition !== partitionOf(key)) continue;
      // Objects in other folders refer to this cluster's only if their cluster was restored from
      // it. A lost list of partitions there must not end the collections of unrelated clusters.
      const isList = partition === undefined && `${generation}/` !== PINS;
      const mayCross = folder !== this.#generation || (owner === 'pin' && !isList);
      if (folder === generation ? roundOf(key) <= round : mayCross) return true;
    }
    return false;
  }

  add(extent: Extent | undefined): void {
    if (extent === undefined) return;
    const folder = folderOf(extent.key);
    const found = this.#found.get(folder) ?? new Set();
    this.#found.set(folder, found.add(randomOf(extent.key)));
    this.generations.add(generationOf(extent.key));
    if (this.tailParts === undefined || !folder.endsWith('/tails')) return;
    const parts = this.tailParts.get(extent.key) ?? new Map<number, number>();
    this.tailParts.set(extent.key, parts.set(extent.position, extent.length));
  }

  async addPointer({ manifest, startOffset, seed }: Pointer): Promise<void> {
    await this.#addPage(manifest, startOffset, 'pointer');
    const { backup } = (await this.#decode(seed, PartitionSeedCodec, 'pointer')) ?? {};
    if (backup !== undefined) await this.#addBackup(backup, 'pointer');
  }

  /** Marks the objects of a restore point of this cluster, except those of erased topics. */
  async addPoint(head: PointHead, isErased: (topicId: string) => boolean): Promise<void> {
    await inParallel(await this.#partitionsOf(head, 'point'), async (backup) => {
      if (isErased(backup.topicId)) return;
      this.topics.add(backup.topicId);
      await this.#addBackup(backup, 'point');
    });
  }

  /** Like `addPoint`, for the head that is stored at `extent`. */
  async addPointAt(
    extent: Extent | undefined,
    isErased: (topicId: string) => boolean,
  ): Promise<void> {
    const head = await this.#decode(extent, PointHeadCodec, 'point');
    if (head !== undefined) await this.addPoint(head, isErased);
  }

  /** Whether any records of these partitions of another cluster may be among those marked so far. */
  async usesAnyOf(backups: readonly PartitionBackup[]): Promise<boolean> {
    const theirs = new Reachable(this.#objects, this.#generation);
    await inParallel(backups, (backup) => theirs.#addBackup(backup, 'pin'));
    if ((this.problem ?? theirs.problem) !== undefined) return true;
    // Topics share the objects in `tails/`, so there only the blocks count.
    const ranges = [...theirs.#found].filter(([folder]) => !folder.endsWith('/tails'));
    return (
      [...theirs.borrowed].some((id) => this.borrowed.has(id)) ||
      ranges.some(([folder, found]) => [...found].some((one) => this.#found.get(folder)?.has(one)))
    );
  }

  /**
   * Marks the objects of a pinned point. A topic that was erased after the pin stays in use, until
   * the pin's owner has unpinned it.
   */
  async addPin(key: string, head: Head | StoreError, isUnpinned?: TopicMarks): Promise<void> {
    if (head instanceof StoreError) return this.#doubt(key, head, 'pin');
    const isErased = await this.#catalog.erasures(head.point.generation);
    await inParallel(await this.#partitionsOf(head, 'pin'), async (backup) => {
      if (isErased(backup.topicId) && isUnpinned?.(backup.topicId) === true) {
        this.unpinned.add(backup.topicId);
        return;
      }
      const isGone =
        isErased(backup.topicId) && !(await unlessLost(this.#objects.read(backup.manifest)));
      if (isGone) return;
      this.topics.add(backup.topicId);
      await this.#addBackup(backup, 'pin');
    });
  }

  async #partitionsOf(head: PointHead, owner: Owner): Promise<PartitionBackup[]> {
    for (const extent of [head.metadata, head.topics]) this.add(extent);
    const lists = head.partitions.map((list) => this.#decode(list, PartitionBackupsCodec, owner));
    return (await Promise.all(lists)).flatMap((list) => list?.partitions ?? []);
  }

  async #addBackup(backup: PartitionBackup, owner: Owner): Promise<void> {
    for (const { extent } of backup.tail) {
      this.add(extent);
      if (extent && (owner !== 'point' || generationOf(extent.key) !== this.#generation))
        this.borrowed.add(idOf(extent));
    }
    await this.#addPage(backup.manifest, backup.startOffset, owner);
  }

  async #addPage(page: Extent | undefined, from: number, owner: Owner): Promise<void> {
    if (page === undefined || (this.#visited.get(idOf(page)) ?? Infinity) <= from) return;
    this.#visited.set(idOf(page), from);
    for (const entry of (await this.#decode(page, ManifestPageCodec, owner))?.entries ?? []) {
      if (entry.endOffset <= from) continue;
      // A range is a run of records that was uploaded at once. Its data is in the same object as
      // its manifest page, so it is enough to mark that object, without reading the page.
      if (entry.height === RANGE) this.add(entry.extent);
      else await this.#addPage(entry.extent, Math.max(from, entry.startOffset), owner);
    }
  }

  /** Marks and reads an extent. Returns undefined if it is lost. */
  async #decode<Message>(
    extent: Extent | undefined,
    codec: Codec<Message>,
    owner: Owner,
  ): Promise<Message | undefined> {
    if (extent === undefined) return undefined;
    this.add(extent);
    try {
      return await this.#objects.decode(extent, codec);
    } catch (error) {
      if (!isLost(error)) throw error;
      this.#doubt(extent.key, error, owner);
      return undefined;
    }
  }

  #doubt(key: string, { message }: StoreError, owner: Owner): void {
    const doubt = {
      generation: generationOf(key),
      round: roundOf(key),
      partition: partitionOf(key),
      owner,
    };
    this.#doubts.set(key, doubt);
    const ofPin = '. A pin needs it: if its cluster is gone, see "relevo backup folders"';
    this.problem = owner === 'pin' ? message + ofPin : message;
  }
}

const roundOf = (key: string): number => stampOf(key)?.round ?? Infinity;
const folderOf = (key: string): string => key.slice(0, key.lastIndexOf('/'));
const partitionOf = (key: string): string | undefined => key.split('/')[3];
const randomOf = (key: string): number => stampOf(key)?.random ?? -1;
