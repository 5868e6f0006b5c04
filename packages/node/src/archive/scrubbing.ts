/**
 * Reads the cluster's data back from the object store to detect damage: each partition's uploads,
 * and then the last restore point. It yields after each read, so that the caller can limit the
 * rate.
 */
import { partitionBackupsOf } from '@relevo/archive/backups';
import { randomHex, spareIndexPagesFolder } from '@relevo/archive/keys';
import { manifestEntryObjectByteRangeOf } from '@relevo/archive/manifest';
import { undefinedIfObjectLost } from '@relevo/archive/archive-object-store-client';
import {
  firstUploadDamage,
  verifyObjectExtent,
  verifyUploadedRange,
} from '@relevo/archive/verify-upload';
import type { VerifiedUploadSpan } from '@relevo/archive/verify-upload';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { ArchivePointer, RestorePointChange } from '@relevo/controller/parts/archive';
import type {
  Extent,
  PartitionBackup,
  PartitionPlace,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

/** The result of checking one offset range of a partition in the object store for damage. */
export type ArchiveScrubResult = VerifiedUploadSpan & Pick<PartitionPlace, 'topicId' | 'partition'>;

/** Checks all partitions' uploaded records for damage, ordered by topic id and partition, from `cursor` on. */
export async function* scrubArchivedRecords(
  deps: ArchiveDeps,
  cursor: PartitionPlace,
): AsyncGenerator<ArchiveScrubResult> {
  const { image } = deps;
  const topicIds = [...image().pointers.keys()].filter((id) => id >= cursor.topicId).sort();
  for (const topicId of topicIds) {
    const first = topicId === cursor.topicId ? cursor : { partition: 0, offset: 0 };
    const count = image().storedTopics.get(topicId)?.partitions.length ?? 0;
    for (let { partition, offset } = first; partition < count; partition++, offset = 0) {
      const pointer = (): ArchivePointer => archivePointerOf(image(), topicId, partition);
      for await (const checked of scrubPartition(deps, pointer, offset))
        yield { ...checked, topicId, partition };
    }
  }
}

async function* scrubPartition(
  deps: ArchiveDeps,
  pointer: () => ArchivePointer,
  from: number,
): AsyncGenerator<VerifiedUploadSpan> {
  const { manifest, startOffset, endOffset } = pointer();
  const span = { startOffset: Math.max(from, startOffset), endOffset };
  const { objects } = deps;
  const onIndex = (page: Extent): Promise<void> => keepTwoCopies(deps, page);
  for await (const checked of verifyUploadedRange({ objects, onIndex }, manifest, span)) {
    const now = pointer();
    if (checked.endOffset <= now.startOffset) continue;
    // Confirm the damage with the partition's current manifest (its index of uploads). During a
    // slow scan, objects of the old manifest may simply have been garbage-collected.
    const damage = checked.problem
      ? await firstUploadDamage({ objects }, now.manifest, checked)
      : undefined;
    yield { ...checked, problem: damage?.problem ?? '' };
  }
}

/** The object store has two copies of each index of uploaded records. If one is lost, this replaces it. */
async function keepTwoCopies(
  { objects, random, logger }: ArchiveDeps,
  page: Extent,
): Promise<void> {
  const bytes = await objects.onlyCopyOf(page);
  if (bytes === undefined) return;
  await objects.put({
    key: spareIndexPagesFolder(page.key, page.position) + randomHex(random, 4),
    parts: [bytes],
  });
  logger.warn('scrubbing has replaced a lost copy of an index', { object: page.key });
}

/** Returns the partition backups in a restore point, or undefined if its metadata objects are damaged. */
export function readPartitionBackups(
  { objects, catalog }: ArchiveDeps,
  point: RestorePointChange,
): Promise<PartitionBackup[] | undefined> {
  const read = async (): Promise<PartitionBackup[]> => {
    const head = await catalog.headAt(point.head);
    await Promise.all([objects.read(head.metadata), objects.read(head.topics)]);
    return partitionBackupsOf(objects, head);
  };
  return undefinedIfObjectLost(read());
}

/** Checks each partition backup's tail for damage: the newest records, which were uploaded just for that backup. */
export async function* scrubBackupTails(
  { objects }: ArchiveDeps,
  backups: readonly PartitionBackup[],
): AsyncGenerator<ArchiveScrubResult> {
  for (const { topicId, partition, tail } of backups) {
    for (const block of tail)
      yield {
        ...block,
        topicId,
        partition,
        problem: await verifyObjectExtent({ objects }, manifestEntryObjectByteRangeOf(block)),
      };
  }
}
