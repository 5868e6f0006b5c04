/**
 * One round of mark-and-sweep garbage collection in the object store. It needs no clock and no
 * lock, even if a former controller is still collecting, because an object that it deletes can
 * never be referred to again (invariant B3):
 *
 *   - The round begins with a record in the metadata, and only then reads its roots: the restore
 *     points, and the pointers (metadata entries that name each partition's uploaded objects).
 *   - An object's key names the round in which its upload began. Objects of this round and the
 *     previous round stay, and the controller refuses a pointer that adds an older object.
 *   - A partition's new pointer inherits objects only from its current pointer.
 *   - Making a restore point, or restoring from one, must end in the round in which it began.
 *
 * A round also empties the folders of clusters that an operator has declared gone (released), except
 * for objects that restored clusters still use.
 */
import { StoreError } from '@relevo/base/object-store';
import type { Random } from '@relevo/base/ports';
import type { Extent, TailBlock } from '@relevo/rpc/gen/cluster/archive-objects';
import { partitionBackupsOf } from './backups.ts';
import { RestorePointCatalog } from './restore-point-catalog.ts';
import type { RestorePointHead, TopicBackupMarkerLookup } from './restore-point-catalog.ts';
import { objectByteRangeCacheKey } from './object-byte-range-cache.ts';
import {
  ARCHIVE_CLUSTERS_FOLDER,
  ARCHIVE_PINS_FOLDER,
  ARCHIVE_RELEASED_CLUSTERS_PREFIX,
  erasedTopicMarkersFolder,
  originalObjectKeyOfCopy,
  clusterFolderOfPin,
  restorePointsFolder,
  redactedObjectsFolder,
  parseObjectKeySuffix,
  backupTailsFolder,
  topicIdInObjectKey,
} from './keys.ts';
import type { ClusterFolderAndGcRound } from './keys.ts';
import {
  runWithConcurrencyLimit,
  archiveUnavailableError,
  undefinedIfObjectLost,
} from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import { ReachableArchiveObjects } from './reachable-archive-objects.ts';
import type { ManifestPointer } from './reachable-archive-objects.ts';
import { zeroErasedTopicsInArchiveObject } from './tails.ts';

/** Garbage collection gives up after this many consecutive operations find the object store unavailable. */
const UNANSWERED_MAX = 50;
/** How many objects are processed concurrently when topics are erased. Each is loaded fully into memory. */
const ERASED_AT_ONCE = 4;

/**
 * The starting points from which garbage collection finds the objects that are still in use in the
 * object store. They must be read from the metadata after the collection has begun.
 */
export interface GarbageCollectionRoots extends ClusterFolderAndGcRound {
  /** The id of the restore point that this cluster was restored from; empty if there is none. */
  readonly restoredFrom: string;
  readonly pointers: readonly ManifestPointer[];
  /** The location in the object store of each of this cluster's restore points, oldest first. */
  readonly points: readonly (Extent | undefined)[];
  /** Restore points that are published in the object store, but are not in the cluster metadata. */
  readonly strays: readonly RestorePointHead[];
  /** The ids of topics that are permanently deleted from the cluster. */
  readonly purged: Iterable<string>;
  /** Whether the cluster has this topic. A deleted topic counts while it can still be restored. */
  readonly hasTopic: (topicId: string) => boolean;
}

export interface GarbageCollectionDeps {
  readonly objects: ArchiveObjectStoreClient;
  readonly random: Random;
}

export interface GarbageCollectionResult {
  readonly deleted: number;
  /**
   * Whether some records of the erased topics had to stay in the object store, because a restored
   * topic or cluster still uses them.
   */
  readonly keepsErased: boolean;
  /** Why some garbage may have stayed: an object could not be read or deleted. */
  readonly problem: string | undefined;
  /** Why an object with records of the erased topics could not be changed or deleted. */
  readonly erasureFailure: string | undefined;
  /** False if the listing had every object that this cluster uses. Other clusters' folders are not listed. */
  readonly mayLackObjects: boolean;
}

/**
 * Deletes the objects in the object store that nothing refers to.
 *
 * `erased` lists topics that must disappear from all backups now. In objects that also hold other
 * topics, their records are overwritten with zeros. If `erased` is given, this also erases the
 * leftover records of permanently deleted topics that no backup lists any more.
 */
export const collectArchiveGarbage = (
  deps: GarbageCollectionDeps,
  roots: GarbageCollectionRoots,
  erased?: readonly string[],
): Promise<GarbageCollectionResult> => new GarbageCollection(deps, roots).run(erased);

class GarbageCollection {
  readonly #objects: ArchiveObjectStoreClient;
  readonly #random: Random;
  readonly #catalog: RestorePointCatalog;
  readonly #roots: GarbageCollectionRoots;
  readonly #reachable: ReachableArchiveObjects;
  #deleted = 0;
  #unanswered = 0;
  /** The number of objects in use that the listing of this cluster's folder has had. */
  #listed = 0;
  /** Whether this cluster may use objects in the folders of others. */
  #borrows = false;
  #keepsErased = false;
  #failure: string | undefined;
  #erasureFailure: string | undefined;

  constructor({ objects, random }: GarbageCollectionDeps, roots: GarbageCollectionRoots) {
    this.#random = random;
    this.#objects = objects;
    this.#catalog = new RestorePointCatalog(objects);
    this.#roots = roots;
    this.#reachable = new ReachableArchiveObjects(objects, roots.generation);
  }

  async run(erased: readonly string[] | undefined): Promise<GarbageCollectionResult> {
    const { generation } = this.#roots;
    const released: string[] = [];
    for (const folder of await this.#objects.names(ARCHIVE_RELEASED_CLUSTERS_PREFIX)) {
      if (folder === generation)
        throw archiveUnavailableError(`the folder ${generation} was released`);
      if (await this.#attempt(this.#unregister(folder))) released.push(folder);
    }
    const isErased = await this.#catalog.loadErasedTopicLookup(generation);
    if (erased !== undefined || released.length > 0) this.#reachable.tailParts = new Map();
    const unusedPins = await this.#mark(isErased, released);
    await this.#sweep(isErased, erased);
    for (const folder of released) await this.#sweepReleased(folder);
    if (released.some((folder) => this.#reachable.generations.has(folder)))
      this.#keepsErased ||= erased?.some((topicId) => this.#reachable.topics.has(topicId)) === true;
    for (const key of unusedPins) if (this.#isOld(key)) await this.#attempt(this.#delete(key));
    return {
      deleted: this.#deleted,
      keepsErased: this.#keepsErased,
      problem: this.#reachable.problem ?? this.#failure,
      erasureFailure: this.#erasureFailure,
      mayLackObjects: this.#borrows || this.#listed < this.#reachable.ownCount,
    };
  }

  /**
   * Deletes a decommissioned cluster's restore points, and then its pins (its claims on other
   * clusters' backups). Call it before garbage collection determines which objects are in use. A
   * concurrent restore then either fails, or is noticed and keeps its objects; see `RestorePointCatalog.pin`.
   */
  async #unregister(folder: string): Promise<void> {
    const objects = this.#objects;
    await objects.delete(ARCHIVE_CLUSTERS_FOLDER + folder);
    const ids = await objects.names(restorePointsFolder(folder));
    await runWithConcurrencyLimit(ids, (id) => this.#catalog.unpublish(folder, id));
    for (const name of await objects.names(ARCHIVE_PINS_FOLDER))
      if (clusterFolderOfPin(ARCHIVE_PINS_FOLDER + name) === folder)
        await objects.delete(ARCHIVE_PINS_FOLDER + name);
  }

  /**
   * The mark phase of garbage collection: finds all objects in use. `released` lists the folders of
   * decommissioned clusters, which will be swept too. Returns the keys of the pins (claims on other
   * clusters' backups) that this cluster no longer needs.
   */
  async #mark(
    isErased: (topicId: string) => boolean,
    released: readonly string[],
  ): Promise<string[]> {
    const reachable = this.#reachable;
    const { generation, pointers, points, strays } = this.#roots;
    for (const extent of points) await reachable.addPointAt(extent, isErased);
    for (const head of strays) await reachable.addPoint(head, isErased);
    await runWithConcurrencyLimit(pointers, (pointer) => reachable.addPointer(pointer));

    this.#borrows =
      reachable.problem !== undefined ||
      [...reachable.generations].some((other) => other !== generation);
    const own = new Map<string, RestorePointHead | StoreError>();
    let pins = await this.#catalog.pins();
    const [, source] =
      [...pins].find(
        ([key, pin]) => clusterFolderOfPin(key) === generation && this.#isSource(pin),
      ) ?? [];
    if (source !== undefined && this.#isSource(source))
      await this.#attempt(this.#unpinTopics(source, isErased, released));
    const unpinned = new Map<string, TopicBackupMarkerLookup>();
    for (const owner of new Set([...pins.keys()].map(clusterFolderOfPin)))
      unpinned.set(owner, await this.#catalog.loadUnpinnedTopicLookup(owner));
    // A restored cluster writes a pin object to keep its source backup from being deleted. List the
    // pins again: since the first listing, a new cluster may have pinned a topic that all other
    // clusters have now given up. Missing that pin would delete records that the new cluster needs.
    if (pins.size > 0) pins = await this.#catalog.pins();
    for (const [key, head] of pins) {
      const isOwn = clusterFolderOfPin(key) === generation;
      if (isOwn) own.set(key, head);
      if (!isOwn || released.length > 0)
        await reachable.addPin(key, head, unpinned.get(clusterFolderOfPin(key)));
    }
    return this.#borrows ? this.#renewPins(own) : [...own.keys()];
  }

  /** Whether `pin` is readable and names the restore point that this cluster was restored from. */
  #isSource(pin: RestorePointHead | StoreError): pin is RestorePointHead {
    return !(pin instanceof StoreError) && pin.point.id === this.#roots.restoredFrom;
  }

  /**
   * Records in the object store which topics this cluster no longer needs from `source`, the backup
   * that it was restored from. These are the topics that were deleted here and whose records are no
   * longer in use. Call it before `ReachableArchiveObjects.addPin`, which counts all of `source` as in use.
   */
  async #unpinTopics(
    source: RestorePointHead,
    isErased: TopicBackupMarkerLookup,
    released: readonly string[],
  ): Promise<void> {
    const { generation, hasTopic } = this.#roots;
    const folder = source.point.generation;
    const isUnpinned = await this.#catalog.loadUnpinnedTopicLookup(generation);
    const backups = (await undefinedIfObjectLost(partitionBackupsOf(this.#objects, source))) ?? [];
    for (const topicId of new Set(backups.map((backup) => backup.topicId))) {
      if (hasTopic(topicId) || (released.length === 0 && !isErased(topicId))) continue;
      if (!isUnpinned(topicId)) {
        if (await this.#reachable.usesAnyOf(backups.filter((one) => one.topicId === topicId)))
          continue;
        await this.#catalog.markUnpinned(generation, topicId);
      }
      // A decommissioned cluster cannot mark the topic as erased from its backups, so do that here.
      // Without the mark, older Relevo versions would report the topic's missing objects as damage.
      if (released.includes(folder)) await this.#catalog.markErased(folder, topicId);
    }
  }

  /**
   * A pin is an object that protects a restore point from garbage collection. Makes sure that the
   * restore point which this cluster was restored from has two pins. Returns the keys of this
   * cluster's other pins, which can be deleted.
   */
  async #renewPins(own: ReadonlyMap<string, RestorePointHead | StoreError>): Promise<string[]> {
    const [head, ...copies] = [...own.values()].filter((pin) => this.#isSource(pin));
    // Pins are objects that protect backups from deletion. No readable pin protects the backup that
    // this cluster was restored from, so delete only the readable pins. A damaged pin still gives
    // protection, because garbage collection keeps every object that it might refer to.
    if (head === undefined)
      return [...own].flatMap(([key, pin]) => (pin instanceof StoreError ? [] : key));
    if (copies.length === 0)
      await this.#attempt(this.#catalog.putPin(this.#roots, head, this.#random));
    return [...own].flatMap(([key, pin]) => (this.#isSource(pin) ? [] : key));
  }

  async #sweep(isErased: (topicId: string) => boolean, erased?: readonly string[]): Promise<void> {
    const reachable = this.#reachable;
    const { generation, purged } = this.#roots;
    const unnamed = [...purged].filter((topicId) => !reachable.topics.has(topicId));
    const gone = new Set(erased && [...erased, ...unnamed]);
    const goneByKey = new Map([...gone].map((topicId) => [topicIdInObjectKey(topicId), topicId]));
    const [lastHeartbeat] = await this.#catalog.heartbeatKeys(generation);

    const redact = (key: string): Promise<void> =>
      zeroErasedTopicsInArchiveObject(
        this.#objects,
        key,
        this.#roots.round,
        ({ topicId, position }: TailBlock) => {
          const isBorrowed = reachable.borrowed.has(
            objectByteRangeCacheKey({ key: originalObjectKeyOfCopy(key), position }),
          );
          this.#keepsErased ||= isBorrowed && erased?.includes(topicId) === true;
          return (isErased(topicId) || gone.has(topicId)) && !isBorrowed;
        },
        this.#partsInUse(originalObjectKeyOfCopy(key)),
      );
    const sweep = async ({ key }: { readonly key: string }): Promise<void> => {
      if (reachable.has(key)) this.#listed++;
      const original = originalObjectKeyOfCopy(key);
      // Keep the cluster's newest heartbeat object. Also keep objects with fixed keys (no random
      // suffix), such as the root objects of restore points.
      if (key === lastHeartbeat || parseObjectKeySuffix(original) === undefined) return;
      const goneTopic = goneByKey.get(key.split('/')[2] ?? '');
      const isGone = goneTopic !== undefined;
      const mayHoldErased =
        erased !== undefined && original.startsWith(backupTailsFolder(generation));
      let change: Promise<void> | undefined;
      if ((isGone || this.#isOld(original)) && !this.#isNeeded(key, isGone))
        change = this.#delete(key);
      else if (mayHoldErased) change = redact(key);
      else this.#keepsErased ||= isGone && erased?.includes(goneTopic) === true;
      if (change && !(await this.#attempt(change)) && (isGone || mayHoldErased))
        this.#erasureFailure = this.#failure;
    };
    for await (const page of this.#objects.list(`${generation}/`))
      await runWithConcurrencyLimit(page, sweep, erased && ERASED_AT_ONCE);
  }

  async #sweepReleased(folder: string): Promise<void> {
    // The folder `erased/` lists the topics that were deliberately removed from this cluster's
    // backups. Keep it while any of those backups is in use, or the topics would be reported as
    // lost.
    const isPinned = this.#reachable.generations.has(folder);
    let isEmpty = true;
    for await (const page of this.#objects.list(`${folder}/`)) {
      await runWithConcurrencyLimit(page, async ({ key }) => {
        const stays =
          this.#isNeeded(key) || (isPinned && key.startsWith(erasedTopicMarkersFolder(folder)));
        if (stays || !(await this.#attempt(this.#delete(key)))) isEmpty = false;
      });
      const tails = page.filter(({ key }) =>
        originalObjectKeyOfCopy(key).startsWith(backupTailsFolder(folder)),
      );
      await runWithConcurrencyLimit(tails, ({ key }) => this.#redactReleased(key), ERASED_AT_ONCE);
    }
    if (isEmpty) await this.#attempt(this.#delete(ARCHIVE_RELEASED_CLUSTERS_PREFIX + folder));
  }

  /** Overwrites the records of erased topics with zeros, in an object of a decommissioned cluster. */
  async #redactReleased(key: string): Promise<void> {
    const reachable = this.#reachable;
    const original = originalObjectKeyOfCopy(key);
    if (reachable.unpinned.size === 0 || !reachable.has(original)) return;
    if (reachable.mayHave(original, false)) return;
    // A rewritten object is stored under a key that ends in a version number, which must increase.
    // Normally this cluster's garbage collection counter supplies it. But any cluster may rewrite
    // the objects of a decommissioned one, and their counters differ. So use the last version + 1.
    const round =
      key === original ? 0 : Number(key.slice(redactedObjectsFolder(original).length)) + 1;
    const isErased = ({ topicId, position }: TailBlock): boolean =>
      reachable.unpinned.has(topicId) &&
      !reachable.borrowed.has(objectByteRangeCacheKey({ key: original, position }));
    await this.#attempt(
      zeroErasedTopicsInArchiveObject(
        this.#objects,
        key,
        round,
        isErased,
        this.#reachable.tailParts?.get(original),
      ),
    );
  }

  #isNeeded(key: string, isErased = false): boolean {
    const original = originalObjectKeyOfCopy(key);
    return this.#reachable.has(original) || this.#reachable.mayHave(original, isErased);
  }

  /**
   * Returns the byte ranges of an object that are in use, as a map from position to length. Returns
   * undefined if that is uncertain, because the object is new or an unreadable index may refer to
   * it.
   */
  #partsInUse(key: string): ReadonlyMap<number, number> | undefined {
    const isNew = (parseObjectKeySuffix(key)?.round ?? Infinity) >= this.#roots.round;
    if (isNew || this.#reachable.mayHave(key, false)) return undefined;
    return this.#reachable.tailParts?.get(key) ?? new Map();
  }

  #isOld(key: string): boolean {
    const limit = this.#roots.round - 1;
    return (parseObjectKeySuffix(key)?.round ?? Infinity) < limit;
  }

  async #delete(key: string): Promise<void> {
    await this.#objects.delete(key);
    this.#deleted++;
  }

  /** Awaits a write or delete, and returns whether it succeeded. The next garbage collection retries failures. */
  async #attempt(change: Promise<void>): Promise<boolean> {
    try {
      await change;
      this.#unanswered = 0;
      return true;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.code === 'UNAVAILABLE' && ++this.#unanswered >= UNANSWERED_MAX) throw error;
      this.#failure = error.message;
      return false;
    }
  }
}
