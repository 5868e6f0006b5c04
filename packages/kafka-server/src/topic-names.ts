/** Helpers for requests that identify topics by name. Newer request versions use topic ids. */
import type { ErrorCode } from '@relevo/base/errors';
import { isTopicName } from '@relevo/base/topic-name';

/**
 * Drops invalid topic names from a subscription. As in Kafka, the member reads its other topics.
 */
export const validTopicNames = (names: readonly string[] | null): readonly string[] | undefined =>
  names?.filter(isTopicName);

/** Adapts an error code for a request that identified the topic by name instead of by id. */
export const errorCodeForRequestByTopicName = (code: ErrorCode): ErrorCode =>
  code === 'UNKNOWN_TOPIC_ID' ? 'UNKNOWN_TOPIC_OR_PARTITION' : code;
