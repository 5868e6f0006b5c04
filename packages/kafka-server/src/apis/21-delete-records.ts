/** DeleteRecords: deletes the oldest records of partitions (KIP-107). */
import { DeleteRecordsApi } from '@relevo/kafka-protocol/gen/apis';
import { deleteRecordsResponse } from '@relevo/kafka-protocol/gen/delete-records-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { definePerPartitionApi } from '../entries.ts';

export const kafkaDeleteRecordsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerPartitionApi(deps, {
    ...DeleteRecordsApi,
    ask: ({ topics, timeoutMs }, { caller }) => {
      const deletions = topics.flatMap(({ name, partitions }) =>
        partitions.map(({ partitionIndex: partition, offset: before }) => ({
          ...deps.topics.named(name),
          partition,
          before,
        })),
      );
      return deps.offsets.deleteRecords(caller, deletions, timeoutMs);
    },
    responseOf: ({ topics }, next) =>
      deleteRecordsResponse({
        topics: topics.map(({ name, partitions }) => ({
          name,
          partitions: partitions.map(({ partitionIndex }) => {
            const outcome = next();
            return 'errorCode' in outcome
              ? { partitionIndex, lowWatermark: -1, errorCode: outcome.errorCode }
              : { partitionIndex, lowWatermark: outcome.logStartOffset, errorCode: 0 };
          }),
        })),
      }),
  });
