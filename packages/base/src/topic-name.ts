/** Kafka's rules for topic names. */

/**
 * In characters. Longer names would make Kafka's directory names exceed the 255 bytes of file
 * systems.
 */
export const TOPIC_NAME_LENGTH_MAX = 249;

/**
 * Regular expression source for a topic name. It also matches `.` and `..`, which are not allowed.
 */
export const TOPIC_NAME_PATTERN: string = `[A-Za-z0-9._-]{1,${TOPIC_NAME_LENGTH_MAX}}`;

/**
 * The name of a topic that never exists. A broker refreshes its metadata before it reports an
 * unknown topic, so a client can ask for this one to get up-to-date metadata.
 */
export const NONEXISTENT_TOPIC = '__relevo_absent';

const TOPIC_NAME = new RegExp(`^(?!\\.{1,2}$)${TOPIC_NAME_PATTERN}$`);

export const isTopicName = (name: string): boolean => TOPIC_NAME.test(name);
