/** DeleteGroups: groups without members go, with their offsets. Their settings stay, as in Kafka. */
import { ApiError } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { DeleteGroupsRequestCodec } from '@relevo/kafka/gen/delete-groups-request';
import {
  DeleteGroupsResponseCodec,
  deletableGroupResult,
  deleteGroupsResponse,
} from '@relevo/kafka/gen/delete-groups-response';
import type { GroupHost } from '../../../coordinators/group-host.ts';
import type { Caller } from '../../../services/caller.ts';
import type { QueueAdmin } from '../../../services/queues/queue-admin.ts';
import { distinct } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { wireErrorOf } from '../error-numbers.ts';
import { askCoordinator, withCoordinatorCodes } from '../group-api.ts';

export interface DeleteGroupsDeps {
  readonly logger: Logger;
  readonly groups: Pick<GroupHost, 'callHere'>;
  readonly queues: Pick<QueueAdmin, 'delete'>;
}

export const deleteGroups = (deps: DeleteGroupsDeps): KafkaApi =>
  api(deps, {
    key: 42,
    request: DeleteGroupsRequestCodec,
    response: DeleteGroupsResponseCodec,
    handle: async ({ groupsNames }, { caller }) => {
      const results = distinct('groups', groupsNames).map(async (groupId) => {
        try {
          await deleteGroup(deps, caller, groupId);
          return deletableGroupResult({ groupId });
        } catch (thrown) {
          const { errorCode } = wireErrorOf(thrown, deps.logger);
          return deletableGroupResult({ groupId, errorCode });
        }
      });
      return deleteGroupsResponse({ results: await Promise.all(results) });
    },
    refuse: ({ errorCode }, { groupsNames }) =>
      deleteGroupsResponse({
        results: groupsNames.map((groupId) => deletableGroupResult({ groupId, errorCode })),
      }),
  });

async function deleteGroup(
  { groups, queues }: DeleteGroupsDeps,
  caller: Caller,
  group: string,
): Promise<void> {
  if (group === '') return askCoordinator(groups, 'deleteGroup', { group });
  try {
    await askCoordinator(groups, 'describeShareGroup', { group });
  } catch (error) {
    const code = error instanceof ApiError ? error.code : undefined;
    // It is no share group, or the cluster has none yet.
    if (code !== 'GROUP_ID_NOT_FOUND' && code !== 'UNSUPPORTED_VERSION') throw error;
    return askCoordinator(groups, 'deleteGroup', { group });
  }
  return withCoordinatorCodes(queues.delete(caller, group, { keepsSettings: true }));
}
