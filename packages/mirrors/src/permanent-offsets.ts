/**
 * Recognizes the offsets that must never expire. A source marks them in their leader epoch, unless
 * its release is from before metadata.version 17. So they are also known by what applications commit.
 * Taking another offset for one of them only keeps it until its group commits here, or is deleted.
 */
import { isMarkedPermanent } from '@relevo/coordination/groups/offset-codec';
import { GROUP_SUFFIX } from '@relevo/domain/pipeline-status';

/** The groups of connectors and redrives have these endings. */
const GROUP_SUFFIXES = [GROUP_SUFFIX, '.redrive'];
/** A stream's group can have any name, but its metadata is the clock of an input or of a repartition. */
const STREAM_METADATA = /^\{"time":[^,]+,("last":[^,]+,"lastRead"|"caughtUp"):/;

export const isPermanentOffset = (group: string, leaderEpoch: number, metadata: string): boolean =>
  isMarkedPermanent(leaderEpoch) ||
  GROUP_SUFFIXES.some((suffix) => group.endsWith(suffix)) ||
  STREAM_METADATA.test(metadata);
