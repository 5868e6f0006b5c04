/** The names of the topics in which a failover or rejoin saves records: `stranded.[whole.|tail.]TIME-RANDOM.ORIGIN`. */

/** It comes first in the name, so that no prefix of the original topic selects the saved one. */
export const STRANDED_PREFIX = 'stranded.';

const SAVED = /^stranded\.(?:whole\.|tail\.)?\d{8}T\d{6}-[\da-f]{1,4}\.(.+)/;

/** Returns the topic whose records this one has saved: its name or, if that is too long, its id. */
export const originOfSaved = (topic: string): string | undefined => SAVED.exec(topic)?.[1];
