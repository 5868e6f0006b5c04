/** ListOffsets: the first and last offset of partitions, and offsets for times. */
import { ListOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import type { ListOffsetsPartition } from '@relevo/kafka-protocol/gen/list-offsets-request';
import {
  listOffsetsPartitionResponse,
  listOffsetsResponse,
} from '@relevo/kafka-protocol/gen/list-offsets-response';
import type { ListOffsetsPartitionResponse } from '@relevo/kafka-protocol/gen/list-offsets-response';
import type { TopicRef } from '@relevo/node/peers/calls/records';
import type { FoundOffset, OffsetQuery } from '@relevo/services/core/partition-offset-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { definePerPartitionApi } from '../entries.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { readIsolationOf } from '../isolation.ts';

/** The value of `timestamp` that asks for the log start offset. */
const EARLIEST = -2;
/** What each negative timestamp asks for, and the first request version that allows it. */
const SPECIAL: ReadonlyMap<number, { readonly spec: OffsetQuery['spec']; readonly from: number }> =
  new Map([
    [-1, { spec: 'latest', from: 1 }],
    [EARLIEST, { spec: 'earliest', from: 1 }],
    [-3, { spec: 'latestTimestamp', from: 7 }],
    [-4, { spec: 'earliestLocal', from: 8 }],
    [-5, { spec: 'latestTiered', from: 9 }],
    [-6, { spec: 'earliestPending', from: 11 }],
  ]);
/** The first ListOffsets version that has the error OFFSET_NOT_AVAILABLE. */
const NOT_AVAILABLE_FROM = 5;

export const kafkaListOffsetsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerPartitionApi(deps, {
    ...ListOffsetsApi,
    onlyReads: true,
    ask: ({ topics, isolationLevel }, { caller, version }) => {
      const queries = topics.flatMap(({ name, partitions }) =>
        partitions.map((one): OffsetQuery & TopicRef => {
          return {
            ...deps.topics.named(name),
            partition: one.partitionIndex,
            leaderEpoch: one.currentLeaderEpoch,
            upTo: readIsolationOf(isolationLevel),
            // An unsupported special timestamp gets UNSUPPORTED_VERSION later. Query `earliest` for
            // it anyway, so that errors such as NOT_LEADER_OR_FOLLOWER take precedence.
            spec: specOf(one, version) ?? 'earliest',
          };
        }),
      );
      return deps.offsets.list(caller, queries);
    },
    responseOf: ({ topics }, next, version) =>
      listOffsetsResponse({
        topics: topics.map(({ name, partitions }) => ({
          name,
          partitions: partitions.map((one) => answerOf(one, version, next())),
        })),
      }),
  });

function specOf(
  { timestamp }: ListOffsetsPartition,
  version: number,
): OffsetQuery['spec'] | undefined {
  if (timestamp >= 0) return timestamp;
  const special = SPECIAL.get(timestamp);
  return special !== undefined && version >= special.from ? special.spec : undefined;
}

function answerOf(
  one: ListOffsetsPartition,
  version: number,
  outcome: FoundOffset | KafkaResponseError,
): ListOffsetsPartitionResponse {
  const { partitionIndex } = one;
  if ('errorCode' in outcome) {
    const isTooNew =
      outcome.errorCode === kafkaErrorCode('OFFSET_NOT_AVAILABLE') && version < NOT_AVAILABLE_FROM;
    const errorCode = isTooNew ? kafkaErrorCode('LEADER_NOT_AVAILABLE') : outcome.errorCode;
    return listOffsetsPartitionResponse({ partitionIndex, errorCode });
  }
  if (specOf(one, version) === undefined) {
    const errorCode = kafkaErrorCode('UNSUPPORTED_VERSION');
    return listOffsetsPartitionResponse({ partitionIndex, errorCode });
  }
  const { offset, timestampMs: timestamp, recordEpoch: leaderEpoch } = outcome;
  return listOffsetsPartitionResponse({ partitionIndex, offset, timestamp, leaderEpoch });
}
