/**
 * Recognizes the source's committed offsets that must never expire, such as those of connectors.
 * Sources before metadata.version 17 do not mark them, so group names and commit metadata serve as
 * hints. A false match only keeps an offset until its group commits in this cluster or is deleted.
 */
import { isOffsetMarkedPermanent } from '@relevo/coordination/groups/offset-codec';
import { PIPELINE_GROUP_SUFFIX } from '@relevo/domain/pipeline-status';
import { isRedrivePosition } from '@relevo/domain/redrive-position';

/** Matches the offset metadata that stream applications commit. Their group names have no fixed pattern. */
const STREAM_METADATA = /^\{"time":[^,]+,("last":[^,]+,"lastRead"|"caughtUp"):/;

export const isNonExpiringCommittedOffset = (
  group: string,
  leaderEpoch: number,
  metadata: string,
): boolean =>
  isOffsetMarkedPermanent(leaderEpoch) ||
  group.endsWith(PIPELINE_GROUP_SUFFIX) ||
  isRedrivePosition(group, metadata) ||
  STREAM_METADATA.test(metadata);
