import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import { notLeaderRefusal } from '@relevo/replicas/refusals';

export function findTopicOfPartition(
  image: ClusterImage,
  at: PartitionAddress,
): LiveTopic | undefined {
  // The cast is safe: an invalid id is just not found.
  return image.topicsById.get(at.topicId as Uuid);
}

/** Throws an ApiError if the partition does not exist or has no leader. */
export function leaderOf(image: ClusterImage, at: PartitionAddress): BrokerId {
  const leader = findTopicOfPartition(image, at)?.partitions[at.partition]?.leader ?? NO_BROKER;
  if (leader !== NO_BROKER) return leader;
  const { code, message } = notLeaderRefusal(image, at, undefined);
  throw new ApiError(code, message);
}
