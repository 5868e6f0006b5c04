/**
 * TxnOffsetCommit: stores group offsets that take effect when the producer's transaction is
 * committed (KIP-447).
 */
import type { ErrorCode } from '@relevo/base/errors';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { isFrozenTopicError } from '@relevo/controller/topics/topic-state';
import type { TransactionalOffsetCommit } from '@relevo/coordination/groups/group-calls';
import { TxnOffsetCommitApi } from '@relevo/kafka-protocol/gen/apis';
import type { TxnOffsetCommitRequest } from '@relevo/kafka-protocol/gen/txn-offset-commit-request';
import { txnOffsetCommitResponse } from '@relevo/kafka-protocol/gen/txn-offset-commit-response';
import type { TxnOffsetCommitResponse } from '@relevo/kafka-protocol/gen/txn-offset-commit-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { memberIdentityOf } from '../group-api.ts';
import { toCodeThatClientsRetry } from '../retried-codes.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

/** The highest TxnOffsetCommit version of KafkaJS, which retries this API only on UNKNOWN_TOPIC_OR_PARTITION. */
const OF_KAFKAJS = 1;
/** From this version on, clients know TRANSACTION_ABORTABLE. */
const WITH_ABORTABLE = 4;
/** From this version on, clients do not send AddOffsetsToTxn first (KIP-890). */
const ADDING = 5;

/** Maps error codes that producers do not expect from TxnOffsetCommit to the codes that are sent instead. */
const INSTEAD: Partial<Record<ErrorCode, ErrorCode>> = {
  GROUP_ID_NOT_FOUND: 'ILLEGAL_GENERATION',
  PRODUCER_FENCED: 'INVALID_PRODUCER_EPOCH',
  STALE_MEMBER_EPOCH: 'ILLEGAL_GENERATION',
};

export const kafkaTxnOffsetCommitApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...TxnOffsetCommitApi,
    handle: async (request, { caller, version }) => {
      const transaction = { transactionalId: request.transactionalId, adds: version >= ADDING };
      const refusals = await deps.transactions.commitOffsets(
        caller,
        commitOf(request),
        transaction,
      );
      const final = refusals.filter((one) => !isFrozenTopicError(one));
      const codes = new Map(final.map((at) => [partitionName(at.topic, at.partition), at.code]));
      // If a topic is temporarily read-only ("frozen"), report a retriable error even for
      // partitions whose commit succeeded. Some clients retry a commit only if all its partitions
      // have failed.
      const again =
        version > OF_KAFKAJS ? 'COORDINATOR_NOT_AVAILABLE' : 'UNKNOWN_TOPIC_OR_PARTITION';
      const otherwise = final.length < refusals.length ? again : 'NONE';
      return responseOf(request, version, (name) => codes.get(name) ?? otherwise);
    },
    refuse: ({ errorCode }, request, { version }) =>
      responseOf(request, version, () => errorCodeFromWireNumber(errorCode)),
  });

function commitOf(request: TxnOffsetCommitRequest): TransactionalOffsetCommit {
  const { topics, producerId, producerEpoch, generationId, memberId, groupInstanceId } = request;
  const count = topics.reduce((sum, { partitions }) => sum + 1 + partitions.length, 0);
  checkRequestEntryCount('partitions', count);
  return {
    ...memberIdentityOf(request, generationId),
    producer: { producerId, producerEpoch },
    isAnonymous: generationId < 0 && memberId === '' && groupInstanceId === null,
    offsets: topics.flatMap(({ name, partitions }) =>
      partitions.map((partition) => ({
        topic: name,
        partition: partition.partitionIndex,
        offset: partition.committedOffset,
        canBeMark: true,
        leaderEpoch: Math.max(partition.committedLeaderEpoch, -1),
        metadata: partition.committedMetadata ?? '',
      })),
    ),
  };
}

const responseOf = (
  { topics }: TxnOffsetCommitRequest,
  version: number,
  codeOf: (partitionName: string) => ErrorCode,
): TxnOffsetCommitResponse =>
  txnOffsetCommitResponse({
    topics: topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => ({
        partitionIndex,
        errorCode: kafkaErrorCode(knownTo(version, codeOf(partitionName(name, partitionIndex)))),
      })),
    })),
  });

const knownTo = (version: number, code: ErrorCode): ErrorCode =>
  code === 'TRANSACTION_ABORTABLE' && version < WITH_ABORTABLE
    ? 'INVALID_TXN_STATE'
    : (INSTEAD[code] ?? toCodeThatClientsRetry('transactionOffsets', code));
