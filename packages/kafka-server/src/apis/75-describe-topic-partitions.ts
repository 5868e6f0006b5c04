/** DescribeTopicPartitions: topics with their partitions, page by page. */
import { ApiError } from '@relevo/base/errors';
import { DescribeTopicPartitionsApi } from '@relevo/kafka-protocol/gen/apis';
import type { DescribeTopicPartitionsRequest } from '@relevo/kafka-protocol/gen/describe-topic-partitions-request';
import {
  describeTopicPartitionsResponse,
  describeTopicPartitionsResponsePartition,
  describeTopicPartitionsResponseTopic,
} from '@relevo/kafka-protocol/gen/describe-topic-partitions-response';
import type { Cursor } from '@relevo/kafka-protocol/gen/describe-topic-partitions-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import type { MissingTopic, LiveTopicMetadata } from '@relevo/services/core/topic-metadata-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { authorizedOperations } from '../authorized-operations.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { createPartitionDescriber } from '../partition-view.ts';

/** Limit for the partitions in one response. */
const PARTITIONS_MAX = 2000;

export const kafkaDescribeTopicPartitionsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeTopicPartitionsApi,
    handle: async (request, { caller, client }) => {
      const asked = distinctRequestEntries(
        'topics',
        request.topics.map(({ name }) => name),
      );
      checkCursor(asked, request);
      const found = await deps.topics.describe(caller, asked.length === 0 ? undefined : asked);
      if (
        found.topics.some((topic) => 'error' in topic && topic.error === 'LEADER_NOT_AVAILABLE')
      ) {
        throw new ApiError('LEADER_NOT_AVAILABLE', 'this broker does not know all topics: retry');
      }
      const viewOf = createPartitionDescriber(deps.endpoints, client);
      const { pages, nextCursor } = pageOf(found.topics, request);
      const topics = pages.map(({ topic, from, to }) => {
        const { name } = topic;
        const topicAuthorizedOperations = authorizedOperations(deps.topics, caller, 'topic', name);
        if ('error' in topic) {
          const errorCode = kafkaErrorCode(topic.error);
          return describeTopicPartitionsResponseTopic({
            errorCode,
            name,
            ...(topic.error !== 'TOPIC_AUTHORIZATION_FAILED' && { topicAuthorizedOperations }),
          });
        }
        const { id: topicId, internal: isInternal, partitions } = topic;
        return describeTopicPartitionsResponseTopic({
          name,
          topicId,
          isInternal,
          topicAuthorizedOperations,
          partitions: partitions.slice(from, to).map((partition, index) =>
            describeTopicPartitionsResponsePartition({
              ...viewOf(partition, from + index),
              // Always send both lists of eligible leaders: Java clients fail on null.
              eligibleLeaderReplicas: partition.elr,
              lastKnownElr: [],
            }),
          ),
        });
      });
      return describeTopicPartitionsResponse({ topics, nextCursor });
    },
    refuse: ({ errorCode }, { topics }) =>
      describeTopicPartitionsResponse({
        topics: topics.map(({ name }) => describeTopicPartitionsResponseTopic({ errorCode, name })),
      }),
  });

function checkCursor(asked: readonly string[], { cursor }: DescribeTopicPartitionsRequest): void {
  if (cursor === null) return;
  if (cursor.partitionIndex >= 0 && (asked.length === 0 || asked.includes(cursor.topicName)))
    return;
  throw new ApiError('INVALID_REQUEST', 'the cursor must be a partition of one of the topics');
}

interface Page {
  readonly topic: LiveTopicMetadata | MissingTopic;
  readonly from: number;
  readonly to: number;
}

/** Selects one page of topics, by name from the cursor on, up to the limit for partitions. */
function pageOf(
  topics: readonly (LiveTopicMetadata | MissingTopic)[],
  { cursor, responsePartitionLimit }: DescribeTopicPartitionsRequest,
): { readonly pages: readonly Page[]; readonly nextCursor: Cursor | null } {
  const sorted = topics
    .filter(({ name }) => cursor === null || name >= cursor.topicName)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  let room = Math.min(Math.max(responsePartitionLimit, 1), PARTITIONS_MAX);
  const pages: Page[] = [];
  for (const topic of sorted) {
    const { name } = topic;
    const from = cursor?.topicName === name ? cursor.partitionIndex : 0;
    if (room === 0) return { pages, nextCursor: { topicName: name, partitionIndex: from } };
    const count = 'error' in topic ? 0 : topic.partitions.length;
    const to = Math.min(count, from + room);
    pages.push({ topic, from, to });
    if (to < count) return { pages, nextCursor: { topicName: name, partitionIndex: to } };
    room -= Math.max(to - from, 0);
  }
  return { pages, nextCursor: null };
}
