/**
 * A partition without a working leader must not end the backups of all others. A partial point has
 * such a partition as the point before had it, so it is not of one moment, and never the `latest`.
 */
import { partitionsOf } from '@relevo/archive/backups';
import { isWhole } from '@relevo/archive/catalog';
import type { PointSummary } from '@relevo/archive/catalog';
import { unlessLost } from '@relevo/archive/objects';
import type { ClusterImage } from '@relevo/controller/image';
import type { PointChange } from '@relevo/controller/parts/archive';
import { partitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

const NAMED_MAX = 10;

/** Returns stand-ins for the partitions that the brokers' `lists` lack, by their names. */
export async function stalePartitions(
  { objects, catalog }: ArchiveDeps,
  image: ClusterImage,
  lists: readonly Extent[],
): Promise<Map<string, PartitionBackup>> {
  const byId = async (partitions: readonly Extent[]): Promise<Map<string, PartitionBackup>> =>
    new Map(
      (await partitionsOf(objects, { partitions })).map((one) => [
        `${one.topicId}-${one.partition}`,
        one,
      ]),
    );
  const uploaded = await byId(lists);
  const last = [...image.points.values()].at(-1);
  const earlier =
    last && (await unlessLost(catalog.headAt(last.head).then((head) => byId(head.partitions))));
  const stale = new Map<string, PartitionBackup>();
  for (const { id: topicId, name, partitions } of image.topicsById.values()) {
    for (const partition of partitions.keys()) {
      const id = `${topicId}-${partition}`;
      if (uploaded.has(id)) continue;
      stale.set(
        `${name}-${partition}`,
        earlier?.get(id) ?? partitionBackup({ topicId, partition, manifestEpoch: -1 }),
      );
    }
  }
  return stale;
}

/** This cluster's last point that is not known to be partial. */
export async function lastWholePoint({
  catalog,
  image,
}: ArchiveDeps): Promise<PointChange | undefined> {
  for (const point of [...image().points.values()].reverse()) {
    const head = await unlessLost(catalog.headAt(point.head));
    if (head === undefined || isWhole(head)) return point;
  }
  return undefined;
}

/** A warning if the point is partial. */
export function partialWarnings({ id, stalePartitions: stale }: PointSummary): string[] {
  if (stale.length === 0) return [];
  const more = stale.length > NAMED_MAX ? ` and ${stale.length - NAMED_MAX} more` : '';
  return [
    `the point ${id} is partial: ${stale.slice(0, NAMED_MAX).join(', ')}${more} had no working leader, so it may ` +
      'lack their newest records, and parts of transactions',
  ];
}
