import type { ClusterImage, PartitionImage, LiveOrSoftDeletedTopic } from '../image.ts';
import type { ReplicaMove } from '../parts/assignment.ts';

export interface MovingPartition {
  readonly topic: LiveOrSoftDeletedTopic;
  readonly partition: number;
  readonly placement: PartitionImage;
  readonly move: ReplicaMove;
}

/**
 * Caches, for each topic, the partitions that are being reassigned. Successive metadata images
 * share unchanged topic objects, so only changed topics are searched again.
 */
const found = new WeakMap<LiveOrSoftDeletedTopic, readonly MovingPartition[]>();

export function* movingPartitions(image: ClusterImage): Iterable<MovingPartition> {
  for (const topic of image.storedTopics.values()) {
    const moving = found.getOrInsertComputed(topic, () => movingIn(topic));
    yield* moving;
  }
}

function movingIn(topic: LiveOrSoftDeletedTopic): readonly MovingPartition[] {
  const moving: MovingPartition[] = [];
  topic.partitions.forEach((placement, partition) => {
    const { move } = placement;
    if (move !== undefined) moving.push({ topic, partition, placement, move });
  });
  return moving;
}
