/** AddPartitionsToTxn: a producer with transaction.version 1 names partitions before it writes to them. */
import type { AddPartitionsToTxnRequest } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-request';
import { addPartitionsToTxnResponse } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-response';
import type { AddPartitionsToTxnResponse } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-response';
import { AddPartitionsToTxnApi } from '@relevo/kafka-protocol/gen/apis';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';
import { coordinatorError, reachOf } from '../transaction-api.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

/** The highest version announced. Later versions are for calls between Kafka's brokers. */
const VERSION_MAX = 3;
const KNOWN_FROM = { fenced: 2, abortable: 5 };

export const addPartitionsToTxn = (deps: TransactionApiDeps): KafkaApi =>
  api(deps, {
    ...AddPartitionsToTxnApi,
    announced: [0, VERSION_MAX],
    handle: async (request, call) => {
      const claim = {
        transactionalId: request.v3AndBelowTransactionalId,
        producerId: request.v3AndBelowProducerId,
        producerEpoch: request.v3AndBelowProducerEpoch,
      };
      const topics = request.v3AndBelowTopics.map(({ name, partitions }) => ({
        topic: name,
        partitions,
      }));
      const codes = await deps.transactions.addPartitions(
        call.caller,
        claim,
        topics,
        reachOf(call),
      );
      let next = 0;
      return responseOf(request, () => errorNumber(codes[next++] ?? 'NONE'));
    },
    refuse: (error, request, { version }) => {
      const errorCode = coordinatorError(error, version, KNOWN_FROM);
      return { ...responseOf(request, () => errorCode), errorCode };
    },
  });

/** Builds the response. `nextError` is called for each partition, in the order of the request. */
const responseOf = (
  { v3AndBelowTopics }: AddPartitionsToTxnRequest,
  nextError: () => number,
): AddPartitionsToTxnResponse =>
  addPartitionsToTxnResponse({
    resultsByTopicV3AndBelow: v3AndBelowTopics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map((partitionIndex) => ({
        partitionIndex,
        partitionErrorCode: nextError(),
      })),
    })),
  });
