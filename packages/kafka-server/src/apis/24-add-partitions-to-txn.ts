/**
 * AddPartitionsToTxn: a producer with transaction.version 1 names partitions before it writes to
 * them. From version 4 on, a request has several transactions. Kafka's brokers send those to each
 * other, but clients that guess a broker's version expect them to be announced.
 */
import { ApiError } from '@relevo/base/errors';
import { addPartitionsToTxnTransaction } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-request';
import type {
  AddPartitionsToTxnRequest,
  AddPartitionsToTxnTransaction,
} from '@relevo/kafka-protocol/gen/add-partitions-to-txn-request';
import { addPartitionsToTxnResponse } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-response';
import type {
  AddPartitionsToTxnResponse,
  AddPartitionsToTxnResult,
} from '@relevo/kafka-protocol/gen/add-partitions-to-txn-response';
import { AddPartitionsToTxnApi } from '@relevo/kafka-protocol/gen/apis';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { transactionCoordinatorError, forwardingModeOf } from '../transaction-api.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

const BATCHED_FROM = 4;
const KNOWN_FROM = { fenced: 2, abortable: 5 };

export const kafkaAddPartitionsToTxnApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...AddPartitionsToTxnApi,
    handle: async (request, call) => {
      const { version } = call;
      if (version < BATCHED_FROM)
        return responseOf([await add(deps, onlyOneIn(request), call)], version);
      const topics = request.transactions.flatMap((transaction) => transaction.topics);
      checkRequestEntryCount('partitions', topics.flatMap(({ partitions }) => partitions).length);
      const results = await handleKafkaRequestEntries(deps, request.transactions, {
        handle: (transaction) => add(deps, transaction, call),
        refuse: (error, transaction) => refused(error, transaction, version),
      });
      return responseOf(results, version);
    },
    refuse: (error, request, { version }) => {
      const all = version < BATCHED_FROM ? [onlyOneIn(request)] : request.transactions;
      return responseOf(
        all.map((transaction) => refused(error, transaction, version)),
        version,
      );
    },
  });

const onlyOneIn = (request: AddPartitionsToTxnRequest): AddPartitionsToTxnTransaction =>
  addPartitionsToTxnTransaction({
    transactionalId: request.v3AndBelowTransactionalId,
    producerId: request.v3AndBelowProducerId,
    producerEpoch: request.v3AndBelowProducerEpoch,
    topics: request.v3AndBelowTopics,
  });

const responseOf = (
  results: readonly AddPartitionsToTxnResult[],
  version: number,
): AddPartitionsToTxnResponse =>
  addPartitionsToTxnResponse(
    version < BATCHED_FROM
      ? { resultsByTopicV3AndBelow: results.flatMap(({ topicResults }) => topicResults) }
      : { resultsByTransaction: results },
  );

async function add(
  { transactions }: TransactionApiDeps,
  transaction: AddPartitionsToTxnTransaction,
  call: KafkaCall,
): Promise<AddPartitionsToTxnResult> {
  const { verifyOnly, topics, ...claim } = transaction;
  if (verifyOnly) throw new ApiError('INVALID_REQUEST', "only Kafka's brokers verify transactions");
  const named = topics.map(({ name, partitions }) => ({ topic: name, partitions }));
  const codes = await transactions.addPartitions(call.caller, claim, named, forwardingModeOf(call));
  let next = 0;
  return resultOf(transaction, () => kafkaErrorCode(codes[next++] ?? 'NONE'));
}

function refused(
  error: KafkaResponseError,
  transaction: AddPartitionsToTxnTransaction,
  version: number,
): AddPartitionsToTxnResult {
  const errorCode = transactionCoordinatorError(error, version, KNOWN_FROM);
  return resultOf(transaction, () => errorCode);
}

/** `nextError` is called for each partition, in the order of the request. */
const resultOf = (
  { transactionalId, topics }: AddPartitionsToTxnTransaction,
  nextError: () => number,
): AddPartitionsToTxnResult => ({
  transactionalId,
  topicResults: topics.map(({ name, partitions }) => ({
    name,
    resultsByPartition: partitions.map((partitionIndex) => ({
      partitionIndex,
      partitionErrorCode: nextError(),
    })),
  })),
});
