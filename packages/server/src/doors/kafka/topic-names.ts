/** Older versions of requests name topics, newer ones have their ids. */
import type { ErrorCode } from '@relevo/base/errors';
import { isTopicName } from '@relevo/base/topic-name';

/** A subscription may have names that no topic can have. As in Kafka, the member reads its other topics. */
export const possibleTopics = (names: readonly string[] | null): readonly string[] | undefined =>
  names?.filter(isTopicName);

/** The code for a client that has named the topic. */
export const codeForName = (code: ErrorCode): ErrorCode =>
  code === 'UNKNOWN_TOPIC_ID' ? 'UNKNOWN_TOPIC_OR_PARTITION' : code;
