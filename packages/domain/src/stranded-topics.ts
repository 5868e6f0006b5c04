/**
 * When a mirror failover or rejoin truncates a topic, the removed records are saved in a new topic.
 * Such topics are named `stranded.[whole.|tail.]TIME-RANDOM.ORIGINAL_TOPIC`.
 */

/**
 * The name prefix of topics that hold records truncated in a failover. It is a prefix and not a
 * suffix, so that a pattern for the original topic, such as `orders*`, does not match them.
 */
export const STRANDED_TOPIC_PREFIX = 'stranded.';

const SAVED = /^stranded\.(?:whole\.|tail\.)?\d{8}T\d{6}-[\da-f]{1,4}\.(.+)/;

/**
 * A failover saves truncated records in a topic named `stranded.TIME-RANDOM.ORIGIN`. This returns
 * ORIGIN: the name of the truncated topic, or its id if the name was too long.
 */
export const originOfStrandedTopic = (topic: string): string | undefined => SAVED.exec(topic)?.[1];
