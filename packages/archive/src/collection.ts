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
 */
import { isMutated } from '@relevo/base/mutations';
import type { Extent, TailBlock } from '@relevo/rpc/gen/cluster/archive-objects';
import { Catalog } from './catalog.ts';
import type { Head } from './catalog.ts';
import { idOf } from './extent-cache.ts';
import { PINS, metadataFolder, rangesFolder, stampOf, tailsFolder, topicKey } from './keys.ts';
import type { Scope } from './keys.ts';
import { inParallel, unlessMissing } from './objects.ts';
import type { Objects } from './objects.ts';
import { Reachable } from './reachable.ts';
import type { Pointer } from './reachable.ts';
import { eraseBlocks } from './tails.ts';

/**
 * The starting points from which garbage collection finds the objects that are still in use in the
 * object store. They must be read from the metadata after the collection has begun.
 */
export interface Roots extends Scope {
  /**
   * The id of the restore point that this cluster was restored from, or empty. If the cluster has
   * pinned (protected from collection) other restore points, those pins are left from failed
   * restores.
   */
  readonly restoredFrom: string;
  readonly pointers: readonly Pointer[];
  /** Where the root of each restore point in the cluster metadata is stored, oldest first. */
  readonly points: readonly (Extent | undefined)[];
  /** Restore points that are published in the object store, but are not in the cluster metadata. */
  readonly strays: readonly Head[];
  /** The ids of topics that are permanently deleted from the cluster. */
  readonly purged: Iterable<string>;
}

export interface Collected {
  readonly deleted: number;
  /**
   * Whether some records of the erased topics had to stay in the object store, because a restored
   * topic or cluster still uses them.
   */
  readonly keepsErased: boolean;
  /**
   * The error of a manifest page that could not be read, if any. Some garbage may then have been
   * kept. See `Reachable.problem`.
   */
  readonly problem: string | undefined;
}

/**
 * Deletes the objects that nothing refers to. `erased` lists the topics that were just marked for
 * erasure from all backups. Their records are removed at once, even from objects that they share
 * with other topics. An erasure also covers all permanently deleted topics that no restore point
 * holds, because they can no longer be identified by name.
 */
export async function collectGarbage(
  objects: Objects,
  roots: Roots,
  erased?: readonly string[],
): Promise<Collected> {
  const { generation, round } = roots;
  const { reachable, isErased, unusedPins } = await mark(objects, roots);
  const unnamed = [...roots.purged].filter((topicId) => !reachable.topics.has(topicId));
  const gone = new Set(erased && [...erased, ...unnamed]);
  const goneByKey = new Map([...gone].map((topicId) => [topicKey(topicId), topicId]));
  const isOld = (key: string): boolean =>
    (stampOf(key)?.round ?? Infinity) < round + (isMutated('young-objects-collected') ? 1 : -1);
  let deleted = 0;
  let keepsErased = false;

  const sweep = async (key: string): Promise<void> => {
    const goneTopic = goneByKey.get(key.split('/')[2] ?? '');
    if ((isOld(key) || goneTopic !== undefined) && !reachable.has(key)) {
      deleted++;
      return objects.delete(key);
    }
    if (erased === undefined) return;
    keepsErased ||= erased.includes(goneTopic ?? '');
    if (!key.startsWith(tailsFolder(generation))) return;
    await eraseBlocks(objects, key, ({ topicId, position }: TailBlock) => {
      const isBorrowed = reachable.borrowed.has(idOf({ key, position }));
      keepsErased ||= isBorrowed && erased.includes(topicId);
      return (isErased(topicId) || gone.has(topicId)) && !isBorrowed;
    });
  };
  for (const folderOf of [rangesFolder, tailsFolder, metadataFolder]) {
    // Erasing a topic from the backups loads whole objects into memory, so fewer objects are then
    // processed at a time.
    for await (const keys of objects.list(folderOf(generation)))
      await inParallel(keys, sweep, erased ? 4 : undefined);
  }
  for (const key of unusedPins.filter(isOld)) await objects.delete(key);
  return { deleted, keepsErased, problem: reachable.problem };
}

async function mark(
  objects: Objects,
  { generation, restoredFrom, pointers, points, strays }: Roots,
): Promise<{ reachable: Reachable; isErased: (topicId: string) => boolean; unusedPins: string[] }> {
  const catalog = new Catalog(objects);
  const reachable = new Reachable(objects);
  const isErased = await catalog.erasures(generation);
  for (const extent of isMutated('points-keep-nothing') ? [] : points) {
    reachable.add(extent);
    // This throws if a restore point's lists of partitions cannot be read. Garbage collection then
    // deletes nothing until the unreadable object is replaced or the restore point has expired.
    await reachable.addPoint(await catalog.headAt(extent), isErased);
  }
  for (const head of strays) await unlessMissing(reachable.addPoint(head, isErased));
  await inParallel(pointers, (pointer) => reachable.addPointer(pointer));

  const borrows =
    reachable.problem !== undefined ||
    [...reachable.generations].some((other) => other !== generation);
  const unusedPins: string[] = [];
  for (const [key, head] of isMutated('pins-ignored') ? [] : await catalog.pins()) {
    if (!key.startsWith(PINS + generation)) await unlessMissing(reachable.addPoint(head));
    else if (!borrows || head.point.id !== restoredFrom) unusedPins.push(key);
  }
  return { reachable, isErased, unusedPins };
}
