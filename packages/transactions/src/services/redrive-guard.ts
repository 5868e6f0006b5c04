import { ApiError } from '@relevo/base/errors';
import { REDRIVE_MARKS_SEPARATOR } from '@relevo/client-core/work/redrive-position';
import type { TransactionalOffsetCommit } from '@relevo/coordination/groups/group-calls';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { GroupCoordinators } from '@relevo/node/coordinators/group-coordinators';

/**
 * Checks the offset commit of a client that sends dead letters back to their queue (a redrive), and
 * returns the commit to store. The group's offset metadata may list dead letters to skip, because
 * they were already retried or discarded (see `redrive-position.ts`). Old clients ignore that list,
 * so their commit is refused if there is one.
 */
export async function checkRedriveCommit(
  groups: Pick<GroupCoordinators, 'callHere'>,
  commit: TransactionalOffsetCommit,
): Promise<TransactionalOffsetCommit> {
  const { group } = commit;
  const request = { group, topics: undefined, ...NO_GROUP_MEMBERSHIP };
  const stored = await groups.callHere('fetchOffsets', request);
  const offsets = commit.offsets.map((next) => {
    const { metadata = '' } =
      stored.find(({ topic, partition }) => topic === next.topic && partition === next.partition) ??
      {};
    if (metadata.startsWith(`${next.metadata}${REDRIVE_MARKS_SEPARATOR}[`))
      throw new ApiError(
        'INVALID_REQUEST',
        `some dead letters in "${next.topic}" were retried or discarded, and this client would send them again: redrive with version 0.2 or later, or in the console`,
      );
    return next.metadata.endsWith(REDRIVE_MARKS_SEPARATOR)
      ? { ...next, metadata: next.metadata.slice(0, -REDRIVE_MARKS_SEPARATOR.length) }
      : next;
  });
  return { ...commit, offsets };
}
