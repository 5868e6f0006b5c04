/** ListGroups: the groups that this broker coordinates. Clients ask all brokers. */
import type { Logger } from '@relevo/base/ports';
import type { GroupSummary } from '@relevo/coordination/groups/group-calls';
import type { GroupService } from '@relevo/groups/group-service';
import { ListGroupsApi } from '@relevo/kafka-protocol/gen/apis';
import { listGroupsResponse, listedGroup } from '@relevo/kafka-protocol/gen/list-groups-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

export interface ListGroupsDeps {
  readonly logger: Logger;
  readonly groupService: Pick<GroupService, 'listHere'>;
}

export const kafkaListGroupsApi = (deps: ListGroupsDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ListGroupsApi,
    handle: async ({ statesFilter, typesFilter }, { caller }) => {
      checkRequestEntryCount('filters', statesFilter.length + typesFilter.length);
      const isWanted = filterOf(statesFilter);
      const isWantedType = filterOf(typesFilter);
      const groups = await deps.groupService.listHere(caller);
      return listGroupsResponse({
        groups: groups
          .filter((group) => isWanted(group.state) && isWantedType(typeOf(group)))
          .map((group) =>
            listedGroup({
              groupId: group.group,
              protocolType: group.protocolType,
              groupState: group.state,
              groupType: typeOf(group),
            }),
          ),
      });
    },
    refuse: ({ errorCode }) =>
      listGroupsResponse({
        // NOT_COORDINATOR means that a coordinator has just moved, but tools retry only if they get
        // COORDINATOR_NOT_AVAILABLE instead.
        errorCode:
          errorCode === kafkaErrorCode('NOT_COORDINATOR')
            ? kafkaErrorCode('COORDINATOR_NOT_AVAILABLE')
            : errorCode,
      }),
  });

/** Kafka's name for a group's type. A group that has only ever had offsets counts as classic. */
const typeOf = ({ type }: GroupSummary): string => (type === 'offsets' ? 'classic' : type);

/** Makes a case-insensitive filter for the given names. An empty list matches everything. */
function filterOf(names: readonly string[]): (name: string) => boolean {
  const wanted = new Set(names.map((name) => name.trim().toLowerCase()));
  return (name) => wanted.size === 0 || wanted.has(name.toLowerCase());
}
