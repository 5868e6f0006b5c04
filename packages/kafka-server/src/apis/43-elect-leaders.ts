/** ElectLeaders: moves leadership back to the preferred replicas. */
import { ApiError } from '@relevo/base/errors';
import { ElectLeadersApi } from '@relevo/kafka-protocol/gen/apis';
import type { TopicPartitions } from '@relevo/kafka-protocol/gen/elect-leaders-request';
import {
  electLeadersResponse,
  partitionResult,
  replicaElectionResult,
} from '@relevo/kafka-protocol/gen/elect-leaders-response';
import type {
  PartitionResult,
  ReplicaElectionResult,
} from '@relevo/kafka-protocol/gen/elect-leaders-response';
import type { ElectionOutcome } from '@relevo/services/core/admin';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { KafkaResponseError } from '../error-numbers.ts';

const PREFERRED = 0;

export const kafkaElectLeadersApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ElectLeadersApi,
    handle: async ({ electionType, topicPartitions, timeoutMs }, { caller }) => {
      if (electionType !== PREFERRED) throw unclean();
      if (topicPartitions === null) {
        const { results } = await deps.admin.electPreferredLeaders(caller, '', []);
        return electLeadersResponse({ replicaElectionResults: byTopic(results) });
      }
      checkRequestEntryCount(
        'partitions',
        topicPartitions.flatMap(({ partitions }) => partitions).length,
      );
      const replicaElectionResults = await handleKafkaRequestEntries(deps, topicPartitions, {
        handle: (asked) => elect(deps, caller, asked),
        refuse: refused,
        timeoutMs,
      });
      const denial = replicaElectionResults
        .flatMap((topic) => topic.partitionResult)
        .find(({ errorCode }) => errorCode === kafkaErrorCode('CLUSTER_AUTHORIZATION_FAILED'));
      return electLeadersResponse({ errorCode: denial?.errorCode ?? 0, replicaElectionResults });
    },
    refuse: (error, { topicPartitions }) =>
      topicPartitions === null
        ? electLeadersResponse({ errorCode: error.errorCode })
        : electLeadersResponse({
            // Report the error per partition, because the top-level error has no message field.
            replicaElectionResults: topicPartitions.map((asked) => refused(error, asked)),
          }),
  });

const unclean = (): ApiError =>
  new ApiError(
    'INVALID_REQUEST',
    'a replica that is not in sync cannot be elected by request, because records may be lost: if you accept that, set ' +
      'unclean.leader.election.enable=true for the topic, and it gets a leader at once',
  );

async function elect(
  { admin }: KafkaApiHandlerDeps,
  caller: Caller,
  { topic, partitions }: TopicPartitions,
): Promise<ReplicaElectionResult> {
  // Skip the call for an empty list, which the service would read as "all partitions".
  const { results } =
    partitions.length === 0
      ? { results: [] }
      : await admin.electPreferredLeaders(caller, topic, partitions);
  const outcomes = new Map(results.map((outcome) => [outcome.partition, outcome]));
  return replicaElectionResult({
    topic,
    partitionResult: partitions.map((partitionId) => {
      const outcome = outcomes.get(partitionId);
      if (outcome !== undefined) return resultOf(outcome);
      const errorCode = kafkaErrorCode('ELECTION_NOT_NEEDED');
      const errorMessage = `the preferred replica already leads ${topic}-${partitionId}`;
      return partitionResult({ partitionId, errorCode, errorMessage });
    }),
  });
}

function byTopic(results: readonly ElectionOutcome[]): readonly ReplicaElectionResult[] {
  const topics = Map.groupBy(results, ({ topic }) => topic);
  return [...topics].map(([topic, outcomes]) =>
    replicaElectionResult({ topic, partitionResult: outcomes.map(resultOf) }),
  );
}

const resultOf = ({ partition, error, message }: ElectionOutcome): PartitionResult =>
  partitionResult({
    partitionId: partition,
    errorCode: kafkaErrorCode(error),
    errorMessage: message === '' ? null : message,
  });

const refused = (
  error: KafkaResponseError,
  { topic, partitions }: TopicPartitions,
): ReplicaElectionResult =>
  replicaElectionResult({
    topic,
    partitionResult: partitions.map((partitionId) => partitionResult({ ...error, partitionId })),
  });
