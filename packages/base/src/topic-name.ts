/** Kafka's rules for topic names. */

/**
 * In characters. Longer names would make Kafka's directory names exceed the 255 bytes of file
 * systems.
 */
export const TOPIC_NAME_MAX = 249;

/**
 * Regular expression source for a topic name. It also matches `.` and `..`, which are not allowed.
 */
export const TOPIC_NAME_PATTERN: string = `[A-Za-z0-9._-]{1,${TOPIC_NAME_MAX}}`;

/** A name that no topic has. Asking for it makes a broker bring its metadata up to date before it answers. */
export const ABSENT_TOPIC = '__relevo_absent';

const TOPIC_NAME = new RegExp(`^(?!\\.{1,2}$)${TOPIC_NAME_PATTERN}$`);

export const isTopicName = (name: string): boolean => TOPIC_NAME.test(name);
