/**
 * When a mirror failover or rejoin truncates a topic, the removed records are saved in a new topic.
 * Such topics are named `stranded.[whole.|tail.]TIME-RANDOM.ORIGINAL_TOPIC`.
 */

/**
 * The name prefix of topics that hold records truncated in a failover. It is a prefix and not a
 * suffix, so that a pattern for the original topic, such as `orders*`, does not match them.
 */
export const STRANDED_PREFIX = 'stranded.';

const SAVED = /^stranded\.(?:whole\.|tail\.)?\d{8}T\d{6}-[\da-f]{1,4}\.(.+)/;

/**
 * Given the name of a topic with records saved in a failover, returns the name of the topic that
 * they came from, or that topic's id if its name was too long to embed.
 */
export const originOfSaved = (topic: string): string | undefined => SAVED.exec(topic)?.[1];
