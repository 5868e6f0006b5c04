/**
 * The mark phase of the object store's garbage collection. Finds the objects that are still in use,
 * as tiered data of a partition or as part of a restore point.
 *
 * An operator may later recover an unreadable object, so everything that it could refer to is kept.
 * It cannot refer to objects that were written after it, so those are still collected.
 */
import { StoreError } from '@relevo/base/object-store';
import type { RpcMessageCodec } from '@relevo/base/ports';
import {
  ManifestPageCodec,
  PartitionBackupsCodec,
  PartitionSeedCodec,
  PointHeadCodec,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, PartitionBackup, PointHead } from '@relevo/rpc/gen/cluster/archive-objects';
import { RestorePointCatalog } from './restore-point-catalog.ts';
import type { RestorePointHead, TopicBackupMarkerLookup } from './restore-point-catalog.ts';
import { objectByteRangeCacheKey } from './object-byte-range-cache.ts';
import { ARCHIVE_PINS_FOLDER, clusterFolderOfObjectKey, parseObjectKeySuffix } from './keys.ts';
import { MANIFEST_RANGE_LEVEL } from './manifest.ts';
import {
  runWithConcurrencyLimit,
  isObjectMissingOrDamaged,
  undefinedIfObjectLost,
} from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import type { RemoteLog } from './archived-log-reader.ts';

export interface ManifestPointer extends RemoteLog {
  readonly seed: Extent | undefined;
}

/** Describes an unreadable object, so that garbage collection can keep everything that it might refer to. */
interface Doubt {
  readonly generation: string;
  readonly round: number;
  /** If the unreadable object belongs to a partition's index, the number of that partition. */
  readonly partition: string | undefined;
  readonly owner: Owner;
}

/** Why an object is in use: by a live partition, by a restore point, or by a restored cluster (`pin`). */
type Owner = 'pointer' | 'point' | 'pin';

export class ReachableArchiveObjects {
  /** The generations (top-level folders, one for each cluster) that have reachable objects. */
  readonly generations: Set<string> = new Set();
  /**
   * The ids of the record blocks in multi-topic objects that a restored topic or cluster still
   * reads. These blocks must be kept even if their original topic is erased from the backups.
   */
  readonly borrowed: Set<string> = new Set();
  /** The ids of the topics that appear in any restore point. */
  readonly topics: Set<string> = new Set();
  /** The ids of topics that were erased from a backup and are no longer needed by a cluster restored from it. */
  readonly unpinned: Set<string> = new Set();
  /** The error message if an object was unreadable. To be safe, some unused objects may then be kept. */
  problem: string | undefined;
  /** If set, collects the byte ranges in use in multi-topic objects: object key → byte position → length. */
  tailParts: Map<string, Map<number, number>> | undefined;
  readonly #objects: ArchiveObjectStoreClient;
  readonly #catalog: RestorePointCatalog;
  readonly #generation: string;
  /** The objects in use, by folder. To save memory, each is represented by the random number in its key. */
  readonly #found = new Map<string, Set<number>>();
  /** The objects that could not be read, by key. Anything that they might refer to must not be deleted. */
  readonly #unreadable = new Map<string, Doubt>();
  /** For each visited index page, the record offset from which its entries are already marked as in use. */
  readonly #visited = new Map<string, number>();

  constructor(objects: ArchiveObjectStoreClient, generation: string) {
    this.#objects = objects;
    this.#catalog = new RestorePointCatalog(objects);
    this.#generation = generation;
  }

  has(key: string): boolean {
    return this.#found.get(folderOf(key))?.has(randomOf(key)) === true;
  }

  /** The number of objects in use in this cluster's own folder. */
  get ownCount(): number {
    const own = [...this.#found].filter(([folder]) => folder.startsWith(`${this.#generation}/`));
    return own.reduce((sum, [, found]) => sum + found.size, 0);
  }

  /**
   * Whether garbage collection must keep the object `key`, because a damaged or missing index might
   * refer to it. If the object's topic was erased from the backups (`isErased`), a possible
   * reference from one of this cluster's backups is no reason to keep it.
   */
  mayHave(key: string, isErased: boolean): boolean {
    const folder = clusterFolderOfObjectKey(key);
    for (const { generation, round, partition, owner } of this.#unreadable.values()) {
      if (isErased && owner === 'point' && partition === undefined) continue;
      if (partition !== undefined && partition !== partitionOf(key)) continue;
      // Each backup has a list of its partitions. If that list is unreadable in another cluster's
      // backup, assume that it does not refer to this cluster's objects. Otherwise one damaged list
      // would stop garbage collection in all clusters that share the object store.
      const isList = partition === undefined && `${generation}/` !== ARCHIVE_PINS_FOLDER;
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
    this.generations.add(clusterFolderOfObjectKey(extent.key));
    if (this.tailParts === undefined || !folder.endsWith('/tails')) return;
    const parts = this.tailParts.get(extent.key) ?? new Map<number, number>();
    this.tailParts.set(extent.key, parts.set(extent.position, extent.length));
  }

  async addPointer({ manifest, startOffset, seed }: ManifestPointer): Promise<void> {
    await this.#addPage(manifest, startOffset, 'pointer');
    const { backup } = (await this.#decode(seed, PartitionSeedCodec, 'pointer')) ?? {};
    if (backup !== undefined) await this.#addBackup(backup, 'pointer');
  }

  /** Marks the objects of one of this cluster's backups as in use, except for topics that were erased from it. */
  async addPoint(head: PointHead, isErased: (topicId: string) => boolean): Promise<void> {
    await runWithConcurrencyLimit(await this.#partitionsOf(head, 'point'), async (backup) => {
      if (isErased(backup.topicId)) return;
      this.topics.add(backup.topicId);
      await this.#addBackup(backup, 'point');
    });
  }

  /** Reads the restore point stored at `extent`, and marks its objects as in use, except for erased topics. */
  async addPointAt(
    extent: Extent | undefined,
    isErased: (topicId: string) => boolean,
  ): Promise<void> {
    const head = await this.#decode(extent, PointHeadCodec, 'point');
    if (head !== undefined) await this.addPoint(head, isErased);
  }

  /** Whether another cluster's `backups` may contain stored records that this cluster still uses. */
  async usesAnyOf(backups: readonly PartitionBackup[]): Promise<boolean> {
    const theirs = new ReachableArchiveObjects(this.#objects, this.#generation);
    await runWithConcurrencyLimit(backups, (backup) => theirs.#addBackup(backup, 'pin'));
    if ((this.problem ?? theirs.problem) !== undefined) return true;
    // Leave out the objects in `tails/`. Each of them holds several topics, so both clusters can
    // use one without sharing any records. Their record blocks are compared individually below.
    const ranges = [...theirs.#found].filter(([folder]) => !folder.endsWith('/tails'));
    return (
      [...theirs.borrowed].some((id) => this.borrowed.has(id)) ||
      ranges.some(([folder, found]) => [...found].some((one) => this.#found.get(folder)?.has(one)))
    );
  }

  /**
   * Marks as in use the objects of a restore point from which a cluster was restored. Skips a topic
   * if it was erased from the backup and the restored cluster no longer needs it (`isUnpinned`).
   */
  async addPin(
    key: string,
    head: RestorePointHead | StoreError,
    isUnpinned?: TopicBackupMarkerLookup,
  ): Promise<void> {
    if (head instanceof StoreError) return this.#markUnreadable(key, head, 'pin');
    const isErased = await this.#catalog.loadErasedTopicLookup(head.point.generation);
    await runWithConcurrencyLimit(await this.#partitionsOf(head, 'pin'), async (backup) => {
      if (isErased(backup.topicId) && isUnpinned?.(backup.topicId) === true) {
        this.unpinned.add(backup.topicId);
        return;
      }
      const isGone =
        isErased(backup.topicId) &&
        !(await undefinedIfObjectLost(this.#objects.read(backup.manifest)));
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
      if (
        extent &&
        (owner !== 'point' || clusterFolderOfObjectKey(extent.key) !== this.#generation)
      )
        this.borrowed.add(objectByteRangeCacheKey(extent));
    }
    await this.#addPage(backup.manifest, backup.startOffset, owner);
  }

  async #addPage(page: Extent | undefined, from: number, owner: Owner): Promise<void> {
    if (
      page === undefined ||
      (this.#visited.get(objectByteRangeCacheKey(page)) ?? Infinity) <= from
    )
      return;
    this.#visited.set(objectByteRangeCacheKey(page), from);
    for (const entry of (await this.#decode(page, ManifestPageCodec, owner))?.entries ?? []) {
      if (entry.endOffset <= from) continue;
      // A `MANIFEST_RANGE_LEVEL` entry points to the index page of a single upload. That page and the upload's
      // records are in the same object, so mark the object as in use without reading the page.
      if (entry.height === MANIFEST_RANGE_LEVEL) this.add(entry.extent);
      else await this.#addPage(entry.extent, Math.max(from, entry.startOffset), owner);
    }
  }

  /** Marks an object as in use, and decodes a byte range of it. Undefined if it is missing or damaged. */
  async #decode<Message>(
    extent: Extent | undefined,
    codec: RpcMessageCodec<Message>,
    owner: Owner,
  ): Promise<Message | undefined> {
    if (extent === undefined) return undefined;
    this.add(extent);
    try {
      return await this.#objects.decode(extent, codec);
    } catch (error) {
      if (!isObjectMissingOrDamaged(error)) throw error;
      this.#markUnreadable(extent.key, error, owner);
      return undefined;
    }
  }

  #markUnreadable(key: string, { message }: StoreError, owner: Owner): void {
    const doubt = {
      generation: clusterFolderOfObjectKey(key),
      round: roundOf(key),
      partition: partitionOf(key),
      owner,
    };
    this.#unreadable.set(key, doubt);
    const ofPin = '. A pin needs it: if its cluster is gone, see "relevo backup folders"';
    this.problem = owner === 'pin' ? message + ofPin : message;
  }
}

const roundOf = (key: string): number => parseObjectKeySuffix(key)?.round ?? Infinity;
const folderOf = (key: string): string => key.slice(0, key.lastIndexOf('/'));
const partitionOf = (key: string): string | undefined => key.split('/')[3];
const randomOf = (key: string): number => parseObjectKeySuffix(key)?.random ?? -1;
