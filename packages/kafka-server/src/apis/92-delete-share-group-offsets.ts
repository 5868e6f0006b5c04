/**
 * DeleteShareGroupOffsets: deletes an empty share group's offsets for the given topics. Any broker
 * answers it.
 */
import { DeleteShareGroupOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  deleteShareGroupOffsetsResponse,
  deleteShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka-protocol/gen/delete-share-group-offsets-response';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { withCoordinatorErrorCodes } from '../group-api.ts';
import { sharePartitionError } from '../shares/share-responses.ts';
import type { KafkaShareGroupApiDeps } from './77-share-group-describe.ts';
import { topicNameAndIdFields } from './90-describe-share-group-offsets.ts';

export const kafkaDeleteShareGroupOffsetsApi = (deps: KafkaShareGroupApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DeleteShareGroupOffsetsApi,
    handle: async ({ groupId, topics }, { caller }) => {
      const names = topics.map(({ topicName }) => topicName);
      const outcomes = await withCoordinatorErrorCodes(
        deps.queues.deleteOffsets(caller, groupId, names),
      );
      const responses = outcomes.map((topic) =>
        topicResult({ ...topicNameAndIdFields(topic), ...sharePartitionError(topic.refusal) }),
      );
      return deleteShareGroupOffsetsResponse({ responses });
    },
    refuse: (error) => deleteShareGroupOffsetsResponse(error),
  });
