/** DeleteShareGroupOffsets: a share group without members forgets these topics. Any broker answers it. */
import { DeleteShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/delete-share-group-offsets-request';
import {
  DeleteShareGroupOffsetsResponseCodec,
  deleteShareGroupOffsetsResponse,
  deleteShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka/gen/delete-share-group-offsets-response';
import { distinct } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { withCoordinatorCodes } from '../group-api.ts';
import { partitionError } from '../shares/share-responses.ts';
import { topicFields } from './90-describe-share-group-offsets.ts';
import type { ShareOffsetsDeps } from './90-describe-share-group-offsets.ts';

const UNKNOWN_TOPIC = partitionError({
  code: 'UNKNOWN_TOPIC_OR_PARTITION',
  message: 'the topic does not exist',
});

export const deleteShareGroupOffsets = (deps: ShareOffsetsDeps): KafkaApi =>
  api(deps, {
    key: 92,
    request: DeleteShareGroupOffsetsRequestCodec,
    response: DeleteShareGroupOffsetsResponseCodec,
    handle: async ({ groupId, topics }) => {
      const names = topics.map(({ topicName }) => topicName);
      const responses = distinct('topics', names).map((name) => {
        const topic = topicFields(deps, name);
        return topicResult(topic.topicId === undefined ? { ...topic, ...UNKNOWN_TOPIC } : topic);
      });
      const known = responses
        .filter(({ errorCode }) => errorCode === 0)
        .map(({ topicName }) => topicName);
      await withCoordinatorCodes(deps.queues.deleteOffsets(groupId, known));
      return deleteShareGroupOffsetsResponse({ responses });
    },
    refuse: (error) => deleteShareGroupOffsetsResponse(error),
  });
