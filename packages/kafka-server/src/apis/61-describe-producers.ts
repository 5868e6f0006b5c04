/** DescribeProducers: the recent producers of partitions, and their open transactions (KIP-664). */
import { isTopicName } from '@relevo/base/topic-name';
import { DescribeProducersApi } from '@relevo/kafka-protocol/gen/apis';
import type { TopicRequest } from '@relevo/kafka-protocol/gen/describe-producers-request';
import {
  describeProducersResponse,
  partitionResponse,
  producerState,
  topicResponse,
} from '@relevo/kafka-protocol/gen/describe-producers-response';
import type {
  PartitionResponse,
  TopicResponse,
} from '@relevo/kafka-protocol/gen/describe-producers-response';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { processInSlices } from '../in-slices.ts';
import { mergeByKey } from '../merge-by-key.ts';
import { errorCodeForRequestByTopicName } from '../topic-names.ts';

export const kafkaDescribeProducersApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeProducersApi,
    handle: async (request, { caller }) => {
      const topics = await processInSlices(deps, topicsOnce(request.topics), {
        key: DescribeProducersApi.key,
        caller,
        sizeOf: ({ partitionIndexes }) => 1 + partitionIndexes.length,
        handle: (part) => part.map((topic) => describeTopic(deps, caller, topic)),
      });
      return describeProducersResponse({ topics });
    },
    refuse: ({ errorCode, errorMessage }, { topics }) =>
      describeProducersResponse({
        topics: topics.map(({ name, partitionIndexes }) =>
          topicResponse({
            name,
            partitions: partitionIndexes.map((partitionIndex) =>
              partitionResponse({ partitionIndex, errorCode, errorMessage }),
            ),
          }),
        ),
      }),
  });

/** Deduplicates the requested partitions. Otherwise each repeat could add thousands of producers to the response. */
const topicsOnce = (topics: readonly TopicRequest[]): readonly TopicRequest[] =>
  mergeByKey(
    topics,
    ({ name }) => name,
    ({ partitionIndexes }) => partitionIndexes,
    (topic, partitions) => ({ ...topic, partitionIndexes: [...new Set(partitions)] }),
  );

function describeTopic(
  deps: KafkaApiHandlerDeps,
  caller: Caller,
  { name, partitionIndexes }: TopicRequest,
): TopicResponse {
  checkRequestEntryCount('partitions', partitionIndexes.length);
  const partitions = partitionIndexes.map((partition) => describe(deps, caller, name, partition));
  return topicResponse({ name, partitions });
}

function describe(
  { offsets, topics }: KafkaApiHandlerDeps,
  caller: Caller,
  topic: string,
  partitionIndex: number,
): PartitionResponse {
  const found = offsets.producers(caller, { ...topics.named(topic), partition: partitionIndex });
  if ('kind' in found) {
    const errorCode = kafkaErrorCode(
      isTopicName(topic) ? errorCodeForRequestByTopicName(found.code) : 'INVALID_TOPIC_EXCEPTION',
    );
    return partitionResponse({ partitionIndex, errorCode, errorMessage: found.message });
  }
  return partitionResponse({
    partitionIndex,
    activeProducers: found.map(({ lastTimestampMs, transaction, ...producer }) =>
      producerState({
        ...producer,
        lastTimestamp: lastTimestampMs,
        currentTxnStartOffset: transaction?.firstOffset ?? -1,
      }),
    ),
  });
}
