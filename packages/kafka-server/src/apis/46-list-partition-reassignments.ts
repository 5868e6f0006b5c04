/** ListPartitionReassignments: reassignments in progress. Unknown partitions are left out. */
import { ListPartitionReassignmentsApi } from '@relevo/kafka-protocol/gen/apis';
import { listPartitionReassignmentsResponse } from '@relevo/kafka-protocol/gen/list-partition-reassignments-response';
import type { OngoingPartitionReassignment } from '@relevo/kafka-protocol/gen/list-partition-reassignments-response';
import type { Reassignment } from '@relevo/services/core/reassignment-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const kafkaListPartitionReassignmentsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ListPartitionReassignmentsApi,
    handle: async ({ topics: asked }, { caller }) => {
      const moving = await deps.moves.reassignments(caller);
      const wanted = new Map<string, Set<number>>();
      for (const { name, partitionIndexes } of asked ?? []) {
        const partitions = wanted.get(name) ?? new Set<number>();
        for (const partition of partitionIndexes) partitions.add(partition);
        wanted.set(name, partitions);
      }
      const topics = [...moving].flatMap(([name, all]) => {
        const listed = all.filter(
          ({ partition }) => asked === null || wanted.get(name)?.has(partition) === true,
        );
        return listed.length === 0 ? [] : [{ name, partitions: listed.map(ongoing) }];
      });
      return listPartitionReassignmentsResponse({ topics });
    },
    refuse: (error, { topics }) =>
      listPartitionReassignmentsResponse({
        ...error,
        topics: (topics ?? []).map(({ name, partitionIndexes }) => ({
          name,
          partitions: partitionIndexes.map((partition) =>
            ongoing({ partition, replicas: [], adding: [], removing: [] }),
          ),
        })),
      }),
  });

const ongoing = (moving: Reassignment): OngoingPartitionReassignment => ({
  partitionIndex: moving.partition,
  replicas: moving.replicas,
  addingReplicas: moving.adding,
  removingReplicas: moving.removing,
});
