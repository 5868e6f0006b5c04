/** The names of the topics in which a failover or rejoin saves records: `stranded.[whole.|tail.]TIME-RANDOM.ORIGIN`. */

/** Starts the name of a topic with records saved in a failover. With a suffix, `orders*` would match it too. */
export const STRANDED_PREFIX = 'stranded.';

const SAVED = /^stranded\.(?:whole\.|tail\.)?\d{8}T\d{6}-[\da-f]{1,4}\.(.+)/;

/** Returns the topic whose records this one has saved: its name or, if that is too long, its id. */
export const originOfSaved = (topic: string): string | undefined => SAVED.exec(topic)?.[1];
