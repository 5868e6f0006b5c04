/**
 * Checks that are shared by the consumer calls and the admin calls for queues (share groups). They
 * throw ApiErrors.
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import { DEAD_LETTER_SETTING } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import type { Refusal } from '@relevo/replicas/partition-io';
import {
  existingTopic,
  type AccessControl,
  type TopicLookupDeps,
} from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';

/** Throws an ApiError unless a share group can read the partition. Returns the topic's id. */
export function checkQueueCanReadPartition(
  deps: TopicLookupDeps,
  caller: Caller,
  topic: string,
  partition = 0,
): Uuid {
  checkTopicNameLength(topic);
  const { id } = existingTopic(deps, caller, topic);
  const refusal = whyQueueCannotRead(deps.image(), topic, partition);
  if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
  return id;
}

/**
 * Returns why a queue cannot read the partition, or undefined if it can. Unlike `checkQueueCanReadPartition`, it
 * does not search for similar topic names, so it suits thousands of entries.
 */
export function whyQueueCannotRead(
  image: ClusterImage,
  topic: string,
  partition = 0,
): Refusal | undefined {
  const known = image.topicsByName.get(topic);
  const code = 'UNKNOWN_TOPIC_OR_PARTITION';
  if (known === undefined) return { code, message: 'the topic does not exist' };
  if (known.internal) {
    const message = `groups cannot read the internal topic ${topic}`;
    return { code: 'INVALID_TOPIC_EXCEPTION', message };
  }
  if (known.partitions[partition] !== undefined) return undefined;
  const message = `topic "${topic}" has the partitions 0 to ${known.partitions.length - 1}, not ${partition}`;
  return { code, message };
}

/** Returns the dead-letter topic in a group's settings, or an empty string if they name none. */
export const deadLetterTopicOfSettings = (settings: ReadonlyMap<string, string>): string =>
  settings.get(DEAD_LETTER_SETTING) ?? '';

/**
 * Throws unless the caller may write to the dead-letter topic in `settings`. Dead letters are
 * written with the rights of whoever chooses their topic.
 */
export function authorizeDeadLetters(
  access: AccessControl,
  caller: Caller,
  settings: ReadonlyMap<string, string>,
): void {
  const topic = deadLetterTopicOfSettings(settings);
  if (topic !== '') access.check(caller, 'produce', 'topic', topic);
}

/**
 * Throws if the dead-letter topic in `settings` is among the `topics` that the share group reads,
 * because failed records would then be redelivered forever.
 */
export function checkNoDeadLetterLoop(
  settings: ReadonlyMap<string, string>,
  topics: readonly string[],
): void {
  const topic = deadLetterTopicOfSettings(settings);
  if (!topics.includes(topic)) return;
  const message = `the queue reads "${topic}", so failed jobs would be redelivered forever: use another dead-letter topic`;
  throw new ApiError('INVALID_CONFIG', message);
}
