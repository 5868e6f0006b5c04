/** DescribeShareGroupOffsets: start offsets, and from version 1 the lag (KIP-1226). Any broker answers it. */
import { DescribeShareGroupOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeShareGroupOffsetsResponse,
  describeShareGroupOffsetsResponseGroup as groupResult,
  describeShareGroupOffsetsResponsePartition as partitionResult,
  describeShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka-protocol/gen/describe-share-group-offsets-response';
import type { QueueAdminPerTopicResult } from '@relevo/queues/services/queue-admin';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import { withCoordinatorErrorCodes } from '../group-api.ts';
import { sharePartitionError } from '../shares/share-responses.ts';
import type { KafkaShareGroupApiDeps } from './77-share-group-describe.ts';

export const kafkaDescribeShareGroupOffsetsApi = (deps: KafkaShareGroupApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeShareGroupOffsetsApi,
    handle: async (request, { caller }) => {
      const groups = await handleKafkaRequestEntries(deps, request.groups, {
        handle: async ({ groupId, topics: asked }) => {
          const named = asked?.map(({ topicName: topic, partitions }) => ({ topic, partitions }));
          const found = await withCoordinatorErrorCodes(
            deps.queues.offsets(caller, groupId, named),
          );
          const topics = found.map((topic) =>
            topicResult({
              ...topicNameAndIdFields(topic),
              partitions: topic.partitions.map((one) =>
                partitionResult({
                  ...one,
                  partitionIndex: one.partition,
                  ...sharePartitionError(topic.refusal),
                }),
              ),
            }),
          );
          return groupResult({ groupId, topics });
        },
        refuse: (error, { groupId }) => groupResult({ groupId, ...error }),
      });
      return describeShareGroupOffsetsResponse({ groups });
    },
    refuse: (error, { groups }) =>
      describeShareGroupOffsetsResponse({
        groups: groups.map(({ groupId }) => groupResult({ groupId, ...error })),
      }),
  });

/** Returns a topic's name and id for the response. The id is omitted if the topic does not exist. */
export const topicNameAndIdFields = ({
  topic: topicName,
  topicId,
}: QueueAdminPerTopicResult): { readonly topicName: string; readonly topicId?: string } =>
  topicId === undefined ? { topicName } : { topicName, topicId };
