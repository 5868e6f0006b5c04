/** AlterShareGroupOffsets: sets the start offsets of a share group without members. Any broker answers it. */
import { AlterShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/alter-share-group-offsets-request';
import {
  AlterShareGroupOffsetsResponseCodec,
  alterShareGroupOffsetsResponse,
  alterShareGroupOffsetsResponsePartition as partitionResult,
  alterShareGroupOffsetsResponseTopic as topicResult,
} from '@relevo/kafka/gen/alter-share-group-offsets-response';
import type { QueueStart } from '../../../services/queues/queue-admin.ts';
import { checkCount } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { withCoordinatorCodes } from '../group-api.ts';
import { partitionError } from '../shares/share-responses.ts';
import { topicFields } from './90-describe-share-group-offsets.ts';
import type { ShareOffsetsDeps } from './90-describe-share-group-offsets.ts';

export const alterShareGroupOffsets = (deps: ShareOffsetsDeps): KafkaApi =>
  api(deps, {
    key: 91,
    request: AlterShareGroupOffsetsRequestCodec,
    response: AlterShareGroupOffsetsResponseCodec,
    handle: async ({ groupId, topics }) => {
      checkCount(
        'partitions',
        topics.reduce((sum, { partitions }) => sum + partitions.length, 0),
      );
      const starts: QueueStart[] = [];
      const responses = topics.map(({ topicName, partitions }) =>
        topicResult({
          ...topicFields(deps, topicName),
          partitions: partitions.map(({ partitionIndex, startOffset }) => {
            const start = { topic: topicName, partition: partitionIndex, startOffset };
            const refusal = deps.queues.refusalOfStart(start);
            if (refusal === undefined) starts.push(start);
            return partitionResult({ partitionIndex, ...partitionError(refusal) });
          }),
        }),
      );
      await withCoordinatorCodes(deps.queues.setStarts(groupId, starts));
      return alterShareGroupOffsetsResponse({ responses });
    },
    refuse: (error) => alterShareGroupOffsetsResponse(error),
  });
