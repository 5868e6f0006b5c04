/** Asks whether compaction has removed tombstones that a group had not read when it went away. */
import { partitionName } from '@relevo/base/ids';
import { GroupAdminService } from '@relevo/rpc/gen/client/groups';
import type { CommittedOffset } from '@relevo/rpc/gen/client/groups';
import { RelevoError } from '@relevo/client-connection/errors';
import type { Gap } from '@relevo/client-connection/topic-partition';
import type { CoordinatorLink } from './coordinator-link.ts';

/** Returns the gaps after these offsets. Rejects with a retriable error while a leader does not answer. */
export async function missedDeletions(
  link: CoordinatorLink,
  group: string,
  offsets: readonly CommittedOffset[],
): Promise<Gap[]> {
  const wanted = new Set(offsets.map(({ topic, partition }) => partitionName(topic, partition)));
  const { partitions } = await link.call(GroupAdminService.describeGroup, { group });
  return partitions.flatMap(({ topic, partition, committedOffset: from = 0, ...log }) => {
    const name = partitionName(topic, partition);
    if (!wanted.has(name)) return [];
    if (log.highWatermark === undefined)
      throw new RelevoError('LEADER_NOT_AVAILABLE', `the leader of ${name} does not answer`);
    const to = log.missedDeletionsBelow;
    return to === undefined ? [] : { topic, partition, from, to, isOfDeletions: true };
  });
}
