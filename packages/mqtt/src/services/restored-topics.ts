/** Maps an MQTT session's offsets in a deleted topic to the topic that was restored from its backup. */
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import {
  leaderEpochsBeforeLastRestore,
  topicTimelineOf,
} from '@relevo/controller/metadata/topic-image';
import { splitMqttPartitionKey } from '@relevo/coordination/carried/entries';
import type { MqttPartitionOffsets } from '@relevo/coordination/mqtt/session-calls';
import { firstTimeline, timelineForkBetween } from '@relevo/domain/timeline';

/** Returns the name with which the topic was created. */
export const topicNameAtCreation = ({ id, storageName }: LiveOrSoftDeletedTopic): string =>
  storageName.replace(`.${id}`, '');

/** Whether the topic has lost one of `names` by being deleted, and could still be restored under that name. */
export function isDeletedTopicRestorable(
  topic: LiveOrSoftDeletedTopic,
  names: ReadonlySet<string>,
): boolean {
  if (names.has(topic.deletion ? topic.deletion.name : topic.name))
    return topic.deletion !== undefined;
  return (
    leaderEpochsBeforeLastRestore(topic) !== undefined && names.has(topicNameAtCreation(topic))
  );
}

/** Returns the topic of the partition with this key, also a deleted one that can still be restored. */
export const findLiveOrRestorableTopicOfPartition = (
  image: ClusterImage,
  key: string,
): LiveOrSoftDeletedTopic | undefined =>
  // The cast is safe: an invalid id is just not found.
  image.storedTopics.get(splitMqttPartitionKey(key)[0] as Uuid);

/**
 * Returns the offset up to which the deleted partition `deletedKey` and the partition `key` have
 * the same records, because one was restored from a backup of the other. Undefined if they are
 * unrelated.
 */
export function restoredLogCommonEndOffset(
  image: ClusterImage,
  deletedKey: string,
  key: string,
): number | undefined {
  const [id, number] = splitMqttPartitionKey(deletedKey);
  if (number !== splitMqttPartitionKey(key)[1]) return undefined;
  const [deleted, topic] = [
    findLiveOrRestorableTopicOfPartition(image, deletedKey),
    findLiveOrRestorableTopicOfPartition(image, key),
  ];
  if (topic === undefined || (deleted && !deleted.deletion)) return undefined;
  const before = deleted ? topicTimelineOf(deleted) : firstTimeline(id);
  return timelineForkBetween(before, topicTimelineOf(topic))?.ends[number];
}

/** Returns `offsets[key]`. For a partition restored from a backup, it falls back to the offset in the original. */
export function offsetWithRestoreFallback(
  image: ClusterImage,
  offsets: MqttPartitionOffsets,
  key: string,
): number | undefined {
  if (
    key in offsets ||
    !leaderEpochsBeforeLastRestore(findLiveOrRestorableTopicOfPartition(image, key))
  )
    return offsets[key];
  const related = Object.entries(offsets).flatMap(([other, offset]) => {
    const end = restoredLogCommonEndOffset(image, other, key);
    return end === undefined ? [] : Math.min(offset, end);
  });
  return related.length === 0 ? undefined : Math.max(...related);
}
