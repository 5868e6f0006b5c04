import { ApiError } from '@relevo/base/errors';
import type { GroupCoordinators } from '@relevo/node/coordinators/group-coordinators';

/** Removes from the selected consumer groups all members that subscribe to any of `topics`. Safe to retry. */
export async function removeSubscribedMembers(
  groups: GroupCoordinators,
  topics: ReadonlySet<string>,
  selectsGroup: (group: string) => boolean,
): Promise<void> {
  const listed = await groups.list();
  if (listed.missingBrokers.length > 0)
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', 'a group coordinator does not answer');
  for (const { group, type, memberCount } of listed.groups) {
    if (type === 'share' || memberCount === 0 || !selectsGroup(group)) continue;
    const { members, partitions } = await groups.call('describeGroup', { group });
    const isUsed = partitions.some(({ topic }) => topics.has(topic));
    const readers = members.filter(
      ({ subscription }) =>
        subscription.topics.some((topic) => topics.has(topic)) ||
        (isUsed && subscription.topicPattern !== ''),
    );
    for (const { memberId } of readers)
      await groups
        .call('removeMember', { group, memberId, instanceId: undefined })
        .catch((error: unknown) => {
          if (!(error instanceof ApiError && error.code === 'UNKNOWN_MEMBER_ID')) throw error;
        });
  }
}
