/** DeleteGroups: deletes empty groups and their offsets. Their settings stay, as in Kafka. */
import type { Logger } from '@relevo/base/ports';
import type { GroupAdmin } from '@relevo/groups/group-admin';
import { DeleteGroupsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  deletableGroupResult,
  deleteGroupsResponse,
} from '@relevo/kafka-protocol/gen/delete-groups-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';
import { withCoordinatorErrorCodes } from '../group-api.ts';

export interface DeleteGroupsDeps {
  readonly logger: Logger;
  readonly groupAdmin: Pick<GroupAdmin, 'deleteHere'>;
}

export const kafkaDeleteGroupsApi = (deps: DeleteGroupsDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DeleteGroupsApi,
    handle: async ({ groupsNames }, { caller }) => {
      const results = distinctRequestEntries('groups', groupsNames).map(async (groupId) => {
        try {
          await withCoordinatorErrorCodes(deps.groupAdmin.deleteHere(caller, groupId));
          return deletableGroupResult({ groupId });
        } catch (thrown) {
          return deletableGroupResult({ groupId, ...kafkaResponseErrorOf(thrown, deps.logger) });
        }
      });
      return deleteGroupsResponse({ results: await Promise.all(results) });
    },
    refuse: (error, { groupsNames }) =>
      deleteGroupsResponse({
        results: groupsNames.map((groupId) => deletableGroupResult({ groupId, ...error })),
      }),
  });
