import { ApiError } from '@relevo/base/errors';
import { MARKS_SEPARATOR } from '@relevo/client-core/work/redrive-position';
import type { CommitInTransaction } from '@relevo/coordination/groups/group-calls';
import type { Groups } from '../../coordinators/groups.ts';
import { NO_MEMBER } from '../groups/group-service.ts';

/**
 * Refuses the offset commit of a redrive by an older client, if the stored position marks single
 * dead letters as handled. Such a client cannot read the marks, and would repeat those jobs.
 * Returns the commit to store. `redrive-position.ts` has the format.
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
