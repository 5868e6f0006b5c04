import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage, PartitionImage } from '../image.ts';

/** Looks up a partition; `topicId` comes from a client and may be any text. */
export function partitionImage(
  image: ClusterImage,
  topicId: string,
  partition: number,
): PartitionImage | undefined {
  // The topic id need not be validated before the cast: an invalid id matches no topic.
  return image.topicsById.get(topicId as Uuid)?.partitions[partition];
}

/**
 * Like `partitionImage`, but also finds the partitions of deleted topics that can still be
 * restored.
 */
export const liveOrSoftDeletedPartitionOf = (
  image: ClusterImage,
  topicId: string,
  partition: number,
): PartitionImage | undefined => image.storedTopics.get(topicId as Uuid)?.partitions[partition];
