/**
 * The position of a redrive is stored like the offsets of a group, but belongs to the queue or group
 * whose dead letters it counts. Without it, settled letters would be sent again. So it is not
 * listed, nobody can delete or reset it, and it goes with its owner.
 */
import { ApiError, ignoreApiError } from '@relevo/base/errors';
import { redriveTransactionalAndGroupId } from '@relevo/client-core/work/redrive-id';
import type { GroupDescription, GroupSummary } from '@relevo/coordination/groups/group-calls';
import { REDRIVE_SUFFIX, isRedrivePosition } from '@relevo/domain/redrive-position';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';

type Coordinators = Pick<GroupCoordinatorAccess, 'call'>;

const PROMPTLY = { deadlineMs: 2_000 };

/** Leaves out the groups that are only a position. One whose coordinator does not answer stays in the list. */
export async function withoutRedriveGroups<Group extends GroupSummary>(
  groups: Coordinators,
  listed: readonly Group[],
): Promise<readonly Group[]> {
  const hidden = new Set<Group>();
  const suspects = listed.filter(
    ({ group, type }) => type === 'offsets' && group.endsWith(REDRIVE_SUFFIX),
  );
  const asking = suspects.map(async (one) => {
    if (isOnlyPosition(await describe(groups, one.group))) hidden.add(one);
  });
  await Promise.all(asking.map((one) => one.catch(ignoreApiError)));
  return listed.filter((one) => !hidden.has(one));
}

/** Rejects with POLICY_VIOLATION if `group` is only a position. */
export async function checkIsNoRedriveGroup(groups: Coordinators, group: string): Promise<void> {
  if (!group.endsWith(REDRIVE_SUFFIX) || !isOnlyPosition(await describe(groups, group))) return;
  const owner = group.slice(0, -REDRIVE_SUFFIX.length);
  const message = `"${group}" is not a group: it records which dead letters of "${owner}" were retried or discarded, so that they do not run again. It goes when you delete that queue or group, or the dead-letter topic`;
  throw new ApiError('POLICY_VIOLATION', message);
}

/**
 * Deletes the position of a queue or group that has just been deleted. If that fails, the position
 * stays until its topic goes. It then covers only old letters, so no deletion fails for it.
 */
export async function deleteRedriveGroupOf(groups: Coordinators, owner: string): Promise<void> {
  const group = redriveTransactionalAndGroupId(owner);
  try {
    const topics = positionsIn(await describe(groups, group));
    if (topics.length > 0) await groups.call('deleteOffsets', { group, topics }, PROMPTLY);
  } catch (error) {
    ignoreApiError(error);
  }
}

const describe = (groups: Coordinators, group: string): Promise<GroupDescription | undefined> =>
  groups.call('describeGroup', { group }, PROMPTLY).catch((error: unknown) => {
    if (error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND') return undefined;
    throw error;
  });

/** Returns the partitions of the topics in which a redrive has committed. */
function positionsIn(
  found: GroupDescription | undefined,
): { topic: string; partitions: number[] }[] {
  const { group = '', partitions = [] } = found ?? {};
  const topics = partitions.flatMap(({ topic, committed }) =>
    isRedrivePosition(group, committed?.metadata ?? '') ? topic : [],
  );
  return [...new Set(topics)].map((topic) => ({
    topic,
    partitions: partitions.flatMap((at) => (at.topic === topic ? at.partition : [])),
  }));
}

function isOnlyPosition(found: GroupDescription | undefined): boolean {
  const count = positionsIn(found).flatMap(({ partitions }) => partitions).length;
  return found?.type === 'offsets' && count > 0 && count === found.partitions.length;
}
