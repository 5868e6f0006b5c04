/** AlterShareGroupOffsets: sets the start offsets of a share group without members. Any broker answers it. */
import {
  alterShareGroupOffsetsResponse,
  alterShareGroupOffsetsResponsePartition as partitionResult,
  alterShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka-protocol/gen/alter-share-group-offsets-response';
import { AlterShareGroupOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { withCoordinatorErrorCodes } from '../group-api.ts';
import { sharePartitionError } from '../shares/share-responses.ts';
import type { KafkaShareGroupApiDeps } from './77-share-group-describe.ts';
import { topicNameAndIdFields } from './90-describe-share-group-offsets.ts';

export const kafkaAlterShareGroupOffsetsApi = (deps: KafkaShareGroupApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...AlterShareGroupOffsetsApi,
    handle: async ({ groupId, topics }, { caller }) => {
      const starts = topics.map(({ topicName: topic, partitions }) => ({
        topic,
        partitions: partitions.map(({ partitionIndex: partition, startOffset }) => ({
          partition,
          startOffset,
        })),
      }));
      const outcomes = await withCoordinatorErrorCodes(
        deps.queues.setStarts(caller, groupId, starts),
      );
      const responses = outcomes.map((topic) =>
        topicResult({
          ...topicNameAndIdFields(topic),
          partitions: topic.partitions.map(({ partition: partitionIndex, refusal }) =>
            partitionResult({ partitionIndex, ...sharePartitionError(refusal) }),
          ),
        }),
      );
      return alterShareGroupOffsetsResponse({ responses });
    },
    refuse: (error) => alterShareGroupOffsetsResponse(error),
  });
