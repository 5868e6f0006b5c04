/** DeleteRecords: deletes the oldest records of partitions (KIP-107). */
import { defined } from '@relevo/base/assert';
import { DeleteRecordsRequestCodec } from '@relevo/kafka/gen/delete-records-request';
import {
  DeleteRecordsResponseCodec,
  deleteRecordsPartitionResult,
  deleteRecordsResponse,
  deleteRecordsTopicResult,
} from '@relevo/kafka/gen/delete-records-response';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';
import { codeForName } from '../topic-names.ts';
import type { OffsetsDeps } from './02-list-offsets.ts';

const NO_OFFSET = -1;

export const deleteRecords = (deps: OffsetsDeps): KafkaApi =>
  api(deps, {
    key: 21,
    request: DeleteRecordsRequestCodec,
    response: DeleteRecordsResponseCodec,
    handle: async ({ topics, timeoutMs }, { caller }) => {
      const deletions = topics.flatMap(({ name, partitions }) =>
        partitions.map(({ partitionIndex: partition, offset: before }) => ({
          ...deps.topics.named(name),
          partition,
          before,
        })),
      );
      const outcomes = (await deps.offsets.deleteRecords(caller, deletions, timeoutMs)).values();
      return deleteRecordsResponse({
        topics: topics.map(({ name, partitions }) =>
          deleteRecordsTopicResult({
            name,
            partitions: partitions.map(({ partitionIndex }) => {
              const outcome = defined(outcomes.next().value, 'an outcome');
              const isDeleted = outcome.kind === 'deleted';
              return deleteRecordsPartitionResult({
                partitionIndex,
                lowWatermark: isDeleted ? outcome.logStartOffset : NO_OFFSET,
                errorCode: isDeleted ? 0 : errorNumber(codeForName(outcome.code)),
              });
            }),
          }),
        ),
      });
    },
    refuse: ({ errorCode }, { topics }) =>
      deleteRecordsResponse({
        topics: topics.map(({ name, partitions }) =>
          deleteRecordsTopicResult({
            name,
            partitions: partitions.map(({ partitionIndex }) =>
              deleteRecordsPartitionResult({ partitionIndex, errorCode, lowWatermark: NO_OFFSET }),
            ),
          }),
        ),
      }),
  });
