/**
 * Recognizes committed offsets that must never expire. A source flags them in the leader epoch
 * field, but only from metadata.version 17 on. So group names and commit metadata are checked too.
 * A false match only keeps an offset until its group commits here, or is deleted.
 */
import { isMarkedPermanent } from '@relevo/coordination/groups/offset-codec';
import { GROUP_SUFFIX } from '@relevo/domain/pipeline-status';

/** The groups of connectors and redrives have these endings. */
const GROUP_SUFFIXES = [GROUP_SUFFIX, '.redrive'];
/** Matches the offset metadata that stream applications commit. Their group names have no fixed pattern. */
const STREAM_METADATA = /^\{"time":[^,]+,("last":[^,]+,"lastRead"|"caughtUp"):/;

export const isPermanentOffset = (group: string, leaderEpoch: number, metadata: string): boolean =>
  isMarkedPermanent(leaderEpoch) ||
  GROUP_SUFFIXES.some((suffix) => group.endsWith(suffix)) ||
  STREAM_METADATA.test(metadata);
