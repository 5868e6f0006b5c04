/**
 * WriteTxnMarkers: an operator aborts a hanging transaction in a partition (KIP-664). Coordinators do not use this API, so it
 * refuses commits. It also refuses to abort a transaction that a coordinator still runs.
 */
import { ApiError } from '@relevo/base/errors';
import { WriteTxnMarkersApi } from '@relevo/kafka-protocol/gen/apis';
import type {
  WritableTxnMarker,
  WriteTxnMarkersRequest,
} from '@relevo/kafka-protocol/gen/write-txn-markers-request';
import type { WriteTxnMarkersResponse } from '@relevo/kafka-protocol/gen/write-txn-markers-response';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

/** Limit for partitions per request. Each costs a call to all coordinators; tools send only one. */
const PARTITIONS_MAX = 100;

export const kafkaWriteTxnMarkersApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...WriteTxnMarkersApi,
    handle: async (request, { caller }) => {
      const topics = request.markers.flatMap((marker) => marker.topics);
      const count = topics.reduce((sum, { partitionIndexes }) => sum + partitionIndexes.length, 0);
      checkRequestEntryCount('partitions', count, PARTITIONS_MAX);
      const errors: number[] = [];
      for (const marker of request.markers) {
        for (const { name, partitionIndexes } of marker.topics) {
          for (const partition of partitionIndexes)
            errors.push(await abort(deps, caller, marker, name, partition));
        }
      }
      return responseOf(request, () => errors.shift() ?? 0);
    },
    refuse: ({ errorCode }, request) => responseOf(request, () => errorCode),
  });

/** Aborts a hanging transaction in one partition. Returns Kafka's error code, or 0 on success. */
async function abort(
  { partitionProducers, logger }: TransactionApiDeps,
  caller: Caller,
  { producerId, producerEpoch, transactionResult: commits }: WritableTxnMarker,
  topic: string,
  partition: number,
): Promise<number> {
  try {
    if (commits)
      throw new ApiError(
        'CLUSTER_AUTHORIZATION_FAILED',
        'only its coordinator may commit a transaction',
      );
    await partitionProducers.abortHanging(caller, { topic, partition, producerId, producerEpoch });
    return 0;
  } catch (thrown) {
    const { errorCode, errorMessage: reason } = kafkaResponseErrorOf(thrown, logger);
    // Log the reason, because the response has no field for an error message.
    logger.warn('a marker from a Kafka client was refused', { producerId, reason });
    return errorCode;
  }
}

/** Builds the response. `nextError` is called for each partition, in the order of the request. */
const responseOf = (
  { markers }: WriteTxnMarkersRequest,
  nextError: () => number,
): WriteTxnMarkersResponse => ({
  markers: markers.map(({ producerId, topics }) => ({
    producerId,
    topics: topics.map(({ name, partitionIndexes }) => ({
      name,
      partitions: partitionIndexes.map((partitionIndex) => ({
        partitionIndex,
        errorCode: nextError(),
      })),
    })),
  })),
});
