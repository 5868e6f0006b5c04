/**
 * A queue or group stores which of its dead letters were retried or discarded as committed offsets,
 * under the id `NAME.redrive`. A user's group can have such a name too, so the name alone proves
 * nothing. But only a redrive commits metadata that starts with the id of a topic.
 */

export const REDRIVE_SUFFIX = '.redrive';

/** See `RedrivePosition` in `client-core` for the whole format. */
const POSITION_METADATA = /^[\w-]{22}(?:;|$)/;

/** Whether an offset of `group` with this metadata is the position of a redrive, and so no reader's. */
export const isRedrivePosition = (group: string, metadata: string): boolean =>
  group.endsWith(REDRIVE_SUFFIX) && POSITION_METADATA.test(metadata);
