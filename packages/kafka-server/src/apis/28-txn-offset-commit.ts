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
import type {
  TxnOffsetCommitRequest,
  TxnOffsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/txn-offset-commit-request';
import { txnOffsetCommitResponse } from '@relevo/kafka-protocol/gen/txn-offset-commit-response';
import type { TxnOffsetCommitResponse } from '@relevo/kafka-protocol/gen/txn-offset-commit-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { memberIdentityOf } from '../group-api.ts';
import type { GroupApiDeps } from '../group-api.ts';
import { toCodeThatClientsRetry } from '../retried-codes.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

/** The highest TxnOffsetCommit version of KafkaJS, which retries this API only on UNKNOWN_TOPIC_OR_PARTITION. */
const OF_KAFKAJS = 1;
/** From this version on, clients know TRANSACTION_ABORTABLE. */
const WITH_ABORTABLE = 4;
/** From this version on, clients do not send AddOffsetsToTxn first (KIP-890). */
const ADDING = 5;
/** From this version on, topics have ids instead of names, and clients know the codes of consumer groups (KIP-1319). */
const WITH_TOPIC_IDS = 6;

export const kafkaTxnOffsetCommitApi = (
  deps: TransactionApiDeps & Pick<GroupApiDeps, 'groupService'>,
): KafkaApi =>
  defineKafkaApi(deps, {
    ...TxnOffsetCommitApi,
    handle: async (request, { caller, version }) => {
      const { catalog } = deps.groupService;
      const hasIds = version >= WITH_TOPIC_IDS;
      const names = new Map(
        request.topics.map((one) => [one, hasIds ? catalog.byId(one.topicId)?.name : one.name]),
      );
      const transaction = { transactionalId: request.transactionalId, adds: version >= ADDING };
      const refusals = await deps.transactions.commitOffsets(
        caller,
        commitOf(request, names, hasIds),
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
      return responseOf(request, version, (topic, partition) => {
        const name = names.get(topic);
        if (name === undefined) return 'UNKNOWN_TOPIC_ID';
        return codes.get(partitionName(name, partition)) ?? otherwise;
      });
    },
    refuse: ({ errorCode }, request, { version }) =>
      responseOf(request, version, () => errorCodeFromWireNumber(errorCode)),
  });

/** `names` has no name for a topic whose id is unknown. */
function commitOf(
  request: TxnOffsetCommitRequest,
  names: ReadonlyMap<TxnOffsetCommitRequestTopic, string | undefined>,
  hasIds: boolean,
): TransactionalOffsetCommit {
  const { topics, producerId, producerEpoch, memberId, groupInstanceId } = request;
  const epoch = request.generationIdOrMemberEpoch;
  const count = topics.reduce((sum, { partitions }) => sum + 1 + partitions.length, 0);
  checkRequestEntryCount('partitions', count);
  return {
    ...memberIdentityOf(request, epoch),
    producer: { producerId, producerEpoch },
    isAnonymous: epoch < 0 && memberId === '' && groupInstanceId === null,
    offsets: topics.flatMap((topic) =>
      topic.partitions.map((partition) => ({
        topic: names.get(topic) ?? '',
        topicId: hasIds ? topic.topicId : '',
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
  codeOf: (topic: TxnOffsetCommitRequestTopic, partition: number) => ErrorCode,
): TxnOffsetCommitResponse =>
  txnOffsetCommitResponse({
    topics: topics.map((topic) => ({
      name: topic.name,
      topicId: topic.topicId,
      partitions: topic.partitions.map(({ partitionIndex }) => ({
        partitionIndex,
        errorCode: kafkaErrorCode(knownTo(version, codeOf(topic, partitionIndex))),
      })),
    })),
  });

/** Replaces a code that producers do not expect from this version. */
function knownTo(version: number, code: ErrorCode): ErrorCode {
  if (code === 'PRODUCER_FENCED') return 'INVALID_PRODUCER_EPOCH';
  if (code === 'TRANSACTION_ABORTABLE' && version < WITH_ABORTABLE) return 'INVALID_TXN_STATE';
  if (code === 'GROUP_ID_NOT_FOUND' || code === 'STALE_MEMBER_EPOCH')
    return version >= WITH_TOPIC_IDS ? code : 'ILLEGAL_GENERATION';
  return toCodeThatClientsRetry('transactionOffsets', code);
}
