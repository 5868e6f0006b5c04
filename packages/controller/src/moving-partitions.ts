import type { ClusterImage, PartitionImage, TopicImage } from './image.ts';
import type { Move } from './parts/assignment.ts';

export interface MovingPartition {
  readonly topic: TopicImage;
  readonly partition: number;
  readonly placement: PartitionImage;
  readonly move: Move;
}

/** Images share the topics that have not changed, so only the others are searched again. */
const found = new WeakMap<TopicImage, readonly MovingPartition[]>();

export function* movingPartitions(image: ClusterImage): Iterable<MovingPartition> {
  for (const topic of image.topicsById.values()) {
    let moving = found.get(topic);
    if (moving === undefined) {
      moving = topic.partitions.flatMap((placement, partition) =>
        placement.move === undefined ? [] : { topic, partition, placement, move: placement.move },
      );
      found.set(topic, moving);
    }
    yield* moving;
  }
}
