/**
 * Recognizes the source's committed offsets that must never expire, such as those of connectors.
 * Sources before metadata.version 17 do not mark them, so group names and commit metadata serve as
 * hints. A false match only keeps an offset until its group commits in this cluster or is deleted.
 */
import { isOffsetMarkedPermanent } from '@relevo/coordination/groups/offset-codec';
import { PIPELINE_GROUP_SUFFIX } from '@relevo/domain/pipeline-status';

/** Name suffixes of the consumer groups that are used by connectors, and for resending dead letters. */
const GROUP_SUFFIXES = [PIPELINE_GROUP_SUFFIX, '.redrive'];
/** Matches the offset metadata that stream applications commit. Their group names have no fixed pattern. */
const STREAM_METADATA = /^\{"time":[^,]+,("last":[^,]+,"lastRead"|"caughtUp"):/;

export const isNonExpiringCommittedOffset = (
  group: string,
  leaderEpoch: number,
  metadata: string,
): boolean =>
  isOffsetMarkedPermanent(leaderEpoch) ||
  GROUP_SUFFIXES.some((suffix) => group.endsWith(suffix)) ||
  STREAM_METADATA.test(metadata);
