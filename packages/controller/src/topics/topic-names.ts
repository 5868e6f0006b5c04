/** Refuses invalid topic names. */
import { ApiError } from '@relevo/base/errors';
import { TOPIC_NAME_LENGTH_MAX, isTopicName } from '@relevo/base/topic-name';

/** Throws INVALID_TOPIC_EXCEPTION for names that Kafka does not allow either. */
export function checkTopicName(name: string): void {
  const rule = `use 1 to ${TOPIC_NAME_LENGTH_MAX} characters of A-Z a-z 0-9 . _ - but not just . or ..`;
  if (name.length > TOPIC_NAME_LENGTH_MAX) {
    throw new ApiError(
      'INVALID_TOPIC_EXCEPTION',
      `the topic name "${name.slice(0, 40)}…" is too long (${name.length} characters): ${rule}`,
    );
  }
  if (!isTopicName(name)) {
    throw new ApiError('INVALID_TOPIC_EXCEPTION', `the topic name "${name}" is invalid: ${rule}`);
  }
}

/**
 * Refuses a topic name that is too long, so that later error messages never quote a huge name.
 * Throws INVALID_TOPIC_EXCEPTION.
 */
export function checkTopicNameLength(name: string): void {
  if (name.length > TOPIC_NAME_LENGTH_MAX) checkTopicName(name);
}
