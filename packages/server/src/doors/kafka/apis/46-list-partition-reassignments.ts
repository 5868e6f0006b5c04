/** ListPartitionReassignments: replicas that are being moved. */
import { ListPartitionReassignmentsApi } from '@relevo/kafka/gen/apis';
import { listPartitionReassignmentsResponse } from '@relevo/kafka/gen/list-partition-reassignments-response';
import type { ApiDeps } from '../api-deps.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const listPartitionReassignments = (deps: ApiDeps): KafkaApi =>
  api(deps, {
    ...ListPartitionReassignmentsApi,
    handle: (_, { caller }) =>
      listPartitionReassignmentsResponse({ topics: deps.admin.listReassignments(caller) }),
    refuse: (error) => listPartitionReassignmentsResponse(error),
  });
