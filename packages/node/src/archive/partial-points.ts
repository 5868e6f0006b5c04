/**
 * Lets backups continue while some partitions have no working leader, by reusing those partitions'
 * older backups. Such a "partial" restore point is inconsistent, so it is used only if chosen by
 * id.
 */
import { partitionBackupsOf } from '@relevo/archive/backups';
import type { RestorePointSummary } from '@relevo/archive/restore-point-catalog';
import { undefinedIfObjectLost } from '@relevo/archive/archive-object-store-client';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { RestorePointChange } from '@relevo/controller/parts/archive';
import {
  manifestListsTruncatedRecords,
  mirrorTruncationsOf,
} from '@relevo/controller/mirrors/rewinds';
import { isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import { partitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

const NAMED_MAX = 10;

/** Finds an older backup of each partition that no broker has uploaded for the current restore point. */
export async function findFallbackPartitionBackups(
  deps: ArchiveDeps,
  image: ClusterImage,
  lists: readonly Extent[],
): Promise<Map<string, PartitionBackup>> {
  const { objects, catalog } = deps;
  const byId = async (partitions: readonly Extent[]): Promise<Map<string, PartitionBackup>> =>
    new Map(
      (await partitionBackupsOf(objects, { partitions })).map((one) => [
        `${one.topicId}-${one.partition}`,
        one,
      ]),
    );
  const uploaded = await byId(lists);
  const last = [...image.points.values()].at(-1);
  const earlier =
    last &&
    (await undefinedIfObjectLost(catalog.headAt(last.head).then((head) => byId(head.partitions))));
  const stale = new Map<string, PartitionBackup>();
  for (const topic of image.topicsById.values()) {
    for (const partition of topic.partitions.keys()) {
      const id = `${topic.id}-${partition}`;
      if (uploaded.has(id)) continue;
      const before = earlier?.get(id);
      const standIn =
        before && !hasRewound(topic, before) ? before : uploadsOf(deps, image, topic, partition);
      stale.set(`${topic.name}-${partition}`, standIn);
    }
  }
  return stale;
}

/** Whether a partition's backup has records that were later truncated from its log, as in a mirror's failover. */
const hasRewound = (
  topic: LiveTopic,
  { partition, leaderEpoch, endOffset }: PartitionBackup,
): boolean =>
  mirrorTruncationsOf(topic, partition).some(
    ({ offset, afterEpoch }) => leaderEpoch <= afterEpoch && offset < endOffset,
  );

/** Builds a partition's backup from whatever records its leaders have already uploaded to the object store. */
function uploadsOf(
  { topicDefaults }: ArchiveDeps,
  image: ClusterImage,
  topic: LiveTopic,
  partition: number,
): PartitionBackup {
  const empty = partitionBackup({ topicId: topic.id, partition, manifestEpoch: -1 });
  const pointer = archivePointerOf(image, topic.id, partition);
  const { manifest, startOffset, endOffset, lastEpoch, bytes, isTiered } = pointer;
  if (manifest === undefined || manifestListsTruncatedRecords(pointer)) return empty;
  return {
    ...empty,
    manifest,
    startOffset,
    endOffset,
    leaderEpoch: lastEpoch,
    manifestEnd: endOffset,
    manifestEpoch: lastEpoch,
    manifestBytes: bytes,
    isCompacted: !isTiered && isCompacted(topicSettings(topic.config, topicDefaults)),
  };
}

export const lastCompleteRestorePoint = ({ image }: ArchiveDeps): RestorePointChange | undefined =>
  [...image().points.values()].findLast(({ isPartial }) => !isPartial);

/** Returns a warning if the restore point may lack records because some partitions had no leader. */
export function partialRestorePointWarnings({
  id,
  stalePartitions: stale,
}: RestorePointSummary): string[] {
  if (stale.length === 0) return [];
  const more = stale.length > NAMED_MAX ? ` and ${stale.length - NAMED_MAX} more` : '';
  return [
    `the point ${id} is partial: ${stale.slice(0, NAMED_MAX).join(', ')}${more} had no working leader, so it may ` +
      'lack their newest records, and parts of transactions',
  ];
}
