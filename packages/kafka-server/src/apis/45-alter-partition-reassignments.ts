/** AlterPartitionReassignments: starts, redirects or cancels moves of replicas (KIP-455). */
import { defined } from '@relevo/base/assert';
import type { ReassignablePartition } from '@relevo/kafka-protocol/gen/alter-partition-reassignments-request';
import { alterPartitionReassignmentsResponse } from '@relevo/kafka-protocol/gen/alter-partition-reassignments-response';
import type { ReassignablePartitionResponse } from '@relevo/kafka-protocol/gen/alter-partition-reassignments-response';
import { AlterPartitionReassignmentsApi } from '@relevo/kafka-protocol/gen/apis';
import type { ReassignmentOutcome } from '@relevo/services/core/reassignment-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi, KafkaClientState } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

export const kafkaAlterPartitionReassignmentsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...AlterPartitionReassignmentsApi,
    handle: async ({ topics, allowReplicationFactorChange }, { caller, client }) => {
      const targets = topics.flatMap(({ name: topic, partitions }) =>
        partitions
          .filter((asked) => problemOf(asked, client) === undefined)
          .map(({ partitionIndex: partition, replicas }) => ({
            topic,
            partition,
            replicas: replicas ?? [],
          })),
      );
      const answered = await deps.moves.alter(caller, {
        partitions: targets,
        bytesPerSecond: 0,
        keepReplicationFactor: !allowReplicationFactorChange,
      });
      const outcomes = answered.values();
      const responses = topics.map(({ name, partitions }) => ({
        name,
        partitions: partitions.map((asked) =>
          resultOf(asked, problemOf(asked, client) ?? defined(outcomes.next().value, 'an outcome')),
        ),
      }));
      const fields = { allowReplicationFactorChange, errorMessage: null, responses };
      return alterPartitionReassignmentsResponse(fields);
    },
    refuse: (error, { topics }) =>
      alterPartitionReassignmentsResponse({
        ...error,
        responses: topics.map(({ name, partitions }) => ({
          name,
          partitions: partitions.map(({ partitionIndex }) => ({
            partitionIndex,
            errorCode: error.errorCode,
            errorMessage: null,
          })),
        })),
      }),
  });

type Outcome = Pick<ReassignmentOutcome, 'error' | 'message'>;

/**
 * Refuses replica lists that the controller would misunderstand: an empty list, which it reads as a
 * cancellation, and a list of just the one broker that `kafka.proxy` shows to clients.
 */
function problemOf(
  { replicas }: ReassignablePartition,
  client: KafkaClientState,
): Outcome | undefined {
  const error = 'INVALID_REPLICA_ASSIGNMENT';
  if (replicas?.length === 0)
    return {
      error,
      message: 'the list of replicas is empty: name a broker, or send null to cancel',
    };
  if (replicas?.length !== 1 || replicas[0] !== client.onlyBroker?.nodeId) return undefined;
  const message =
    'this broker stands for the whole cluster (kafka.proxy), and the move would leave a single replica: use the ' +
    'brokers that "relevo cluster status" lists, or "relevo topic alter --replication-factor"';
  return { error, message };
}

const resultOf = (
  { partitionIndex }: ReassignablePartition,
  { error, message }: Outcome,
): ReassignablePartitionResponse => ({
  partitionIndex,
  errorCode: kafkaErrorCode(error),
  errorMessage: message === '' ? null : message,
});
