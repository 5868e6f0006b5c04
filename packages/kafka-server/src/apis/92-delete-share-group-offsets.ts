/**
 * DeleteShareGroupOffsets: deletes an empty share group's offsets for the given topics. Any broker
 * answers it.
 */
import { DeleteShareGroupOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  deleteShareGroupOffsetsResponse,
  deleteShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka-protocol/gen/delete-share-group-offsets-response';
import { defineApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { withCoordinatorErrorCodes } from '../group-api.ts';
import { partitionError } from '../shares/share-responses.ts';
import type { QueueApiDeps } from './77-share-group-describe.ts';
import { topicFields } from './90-describe-share-group-offsets.ts';

export const deleteShareGroupOffsets = (deps: QueueApiDeps): KafkaApi =>
  defineApi(deps, {
    ...DeleteShareGroupOffsetsApi,
    handle: async ({ groupId, topics }, { caller }) => {
      const names = topics.map(({ topicName }) => topicName);
      const outcomes = await withCoordinatorErrorCodes(
        deps.queues.deleteOffsets(caller, groupId, names),
      );
      const responses = outcomes.map((topic) =>
        topicResult({ ...topicFields(topic), ...partitionError(topic.refusal) }),
      );
      return deleteShareGroupOffsetsResponse({ responses });
    },
    refuse: (error) => deleteShareGroupOffsetsResponse(error),
  });
