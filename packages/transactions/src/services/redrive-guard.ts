import { ApiError } from '@relevo/base/errors';
import { MARKS_SEPARATOR } from '@relevo/client-core/work/redrive-position';
import type { CommitInTransaction } from '@relevo/coordination/groups/group-calls';
import { NO_MEMBER } from '@relevo/groups/group-service';
import type { Groups } from '@relevo/node/coordinators/groups';

/**
 * Checks the offset commit of a redrive (sending dead letters back to their queue), and returns the
 * commit to store. The stored offset's metadata may list dead letters that were already retried or
 * discarded. An older client cannot read that list and would send them again, so its commit is
 * refused. `redrive-position.ts` has the format.
 */
export async function guardRedrive(
  groups: Pick<Groups, 'callHere'>,
  commit: CommitInTransaction,
): Promise<CommitInTransaction> {
  const { group } = commit;
  const request = { group, topics: undefined, ...NO_MEMBER };
  const stored = await groups.callHere('fetchOffsets', request);
  const offsets = commit.offsets.map((next) => {
    const { metadata = '' } =
      stored.find(({ topic, partition }) => topic === next.topic && partition === next.partition) ??
      {};
    if (metadata.startsWith(`${next.metadata}${MARKS_SEPARATOR}[`))
      throw new ApiError(
        'INVALID_REQUEST',
        `some dead letters in "${next.topic}" were retried or discarded, and this client would send them again: redrive with version 0.2 or later, or in the console`,
      );
    return next.metadata.endsWith(MARKS_SEPARATOR)
      ? { ...next, metadata: next.metadata.slice(0, -MARKS_SEPARATOR.length) }
      : next;
  });
  return { ...commit, offsets };
}
