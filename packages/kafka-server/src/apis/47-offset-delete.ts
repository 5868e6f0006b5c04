/** OffsetDelete: deletes a group's committed offsets for topics that no member still reads. */
import { partitionName } from '@relevo/base/ids';
import { OffsetDeleteApi } from '@relevo/kafka-protocol/gen/apis';
import type { OffsetDeleteRequest } from '@relevo/kafka-protocol/gen/offset-delete-request';
import {
  offsetDeleteResponse,
  offsetDeleteResponsePartition,
  offsetDeleteResponseTopic,
} from '@relevo/kafka-protocol/gen/offset-delete-response';
import type { OffsetDeleteResponse } from '@relevo/kafka-protocol/gen/offset-delete-response';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { GroupApi } from '../group-api.ts';

export const KAFKA_OFFSET_DELETE_API: GroupApi<
  'deleteOffsets',
  OffsetDeleteRequest,
  OffsetDeleteResponse
> = {
  ...OffsetDeleteApi,
  kind: 'deleteOffsets',
  callOf: ({ groupId: group, topics }) => ({
    group,
    topics: topics.map(({ name, partitions }) => ({
      topic: name,
      partitions: partitions.map(({ partitionIndex }) => partitionIndex),
    })),
  }),
  answer: (refusals, { topics }) => {
    const codes = new Map(
      refusals.map(({ topic, partition, code }) => [
        partitionName(topic, partition),
        kafkaErrorCode(code),
      ]),
    );
    return offsetDeleteResponse({
      topics: topics.map(({ name, partitions }) =>
        offsetDeleteResponseTopic({
          name,
          partitions: partitions.map(({ partitionIndex }) =>
            offsetDeleteResponsePartition({
              partitionIndex,
              errorCode: codes.get(partitionName(name, partitionIndex)) ?? 0,
            }),
          ),
        }),
      ),
    });
  },
  refuse: ({ errorCode }) => offsetDeleteResponse({ errorCode }),
};
