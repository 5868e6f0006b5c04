/**
 * Commands that restore or permanently remove a hidden topic, that is, a deleted topic whose data
 * is still kept. Both are safe to retry.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import { emptyPartitionChange } from '../activation.ts';
import { atomicControllerDecisionOf } from '../commands.ts';
import type {
  ControllerDecision,
  TopicDeletionRef,
  EmptyAnswer,
  PurgeSoftDeletedTopicCommand,
  UndeleteTopicCommand,
} from '../commands.ts';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '../image.ts';
import type { MetadataRecord } from '../records.ts';
import { checkTopicNameNotReserved } from './topic-commands.ts';
import { checkTopicName } from './topic-names.ts';
import { checkTopicStateAllows } from './topic-state.ts';

export function decideUndeleteTopic(
  image: ClusterImage,
  command: UndeleteTopicCommand,
): ControllerDecision<EmptyAnswer> {
  const { topicId, name } = command;
  checkTopicName(name);
  checkTopicNameNotReserved(name);
  const namesake = image.topicsByName.get(name);
  if (namesake?.id === topicId) return atomicControllerDecisionOf([]);
  const topic = hiddenTopic(image, command);
  if (name !== topic.deletion?.name) checkTopicStateAllows(image, topicId, 'alter', 'rename it');
  if (namesake !== undefined) {
    const message = `topic "${name}" already exists: restore under another name, or delete that topic first`;
    throw new ApiError('TOPIC_ALREADY_EXISTS', message);
  }
  return atomicControllerDecisionOf(topicUndeleteRecords(topic, name));
}

/**
 * Returns the metadata records that restore a deleted topic under `name`. They start new leader
 * epochs, so every replica can tell whether a batch was written before or after the restore.
 */
export function topicUndeleteRecords(
  { id: topicId, partitions }: LiveOrSoftDeletedTopic,
  name: string,
): MetadataRecord[] {
  const afterEpochs = partitions.map(({ leaderEpoch }) => leaderEpoch);
  const elections = partitions.flatMap(({ leader }, number) =>
    leader === NO_BROKER ? [] : [{ ...emptyPartitionChange(topicId, number), leader }],
  );
  return [{ kind: 'topicRestoration', topicId, name, afterEpochs }, ...elections];
}

export function decidePurgeTopic(
  image: ClusterImage,
  command: PurgeSoftDeletedTopicCommand,
): ControllerDecision<EmptyAnswer> {
  if (image.deletedTopics.has(command.topicId)) return atomicControllerDecisionOf([]);
  return atomicControllerDecisionOf([
    { kind: 'topicRemoval', topicId: hiddenTopic(image, command).id },
  ]);
}

function hiddenTopic(
  image: ClusterImage,
  { topicId, deletedMs }: TopicDeletionRef,
): LiveOrSoftDeletedTopic {
  const topic = image.hiddenTopics.get(topicId);
  if (topic?.deletion.deletedMs === deletedMs) return topic;
  const outcome = image.storedTopics.has(topicId) ? 'restored' : 'purged';
  throw new ApiError(
    'UNKNOWN_TOPIC_ID',
    `the deleted topic with id ${topicId} was ${outcome} meanwhile`,
  );
}
