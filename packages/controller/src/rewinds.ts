/**
 * A rewind removes committed records from the end of a topic's logs, on all replicas. Only a mirror
 * asks for one, after it has saved those records: in a failover, and when an old site rejoins.
 */
import type { ClusterImage } from './image.ts';
import type { MetadataRecord } from './records.ts';
import type { LiveTopic } from './topic-image.ts';
import { restorationOf } from './undo-commands.ts';

/** Returns the records that make each partition end at its offset; -1 leaves a partition as it is. */
export function rewindOf(
  _image: ClusterImage,
  topic: LiveTopic,
  offsets: readonly number[],
): MetadataRecord[] {
  if (offsets.every((offset) => offset < 0)) return [];
  const afterEpochs = topic.partitions.map(({ leaderEpoch }) => leaderEpoch);
  return [
    { kind: 'topicRewind', topicId: topic.id, offsets, afterEpochs },
    ...restorationOf(topic, topic.name),
  ];
}
