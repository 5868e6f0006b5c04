/** AddPartitionsToTxn: a producer with transaction.version 1 names partitions before it writes to them. */
import type { Logger } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { AddPartitionsToTxnRequestCodec } from '@relevo/kafka/gen/add-partitions-to-txn-request';
import type { AddPartitionsToTxnRequest } from '@relevo/kafka/gen/add-partitions-to-txn-request';
import {
  AddPartitionsToTxnResponseCodec,
  addPartitionsToTxnResponse,
} from '@relevo/kafka/gen/add-partitions-to-txn-response';
import type { AddPartitionsToTxnResponse } from '@relevo/kafka/gen/add-partitions-to-txn-response';
import { checkCount } from '../../../services/request-limits.ts';
import type { Transactions } from '../../../services/transactions/transactions.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';
import { idOfTopic } from '../topic-names.ts';
import { coordinatorError, reachOf } from '../transaction-api.ts';

/** Later versions are for calls between Kafka's brokers. */
const VERSION_MAX = 3;
const KNOWN_FROM = { fenced: 2, abortable: 5 };

export interface AddPartitionsToTxnDeps {
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly transactions: Pick<Transactions, 'addPartitions'>;
}

export const addPartitionsToTxn = (deps: AddPartitionsToTxnDeps): KafkaApi =>
  api(deps, {
    key: 24,
    request: AddPartitionsToTxnRequestCodec,
    response: AddPartitionsToTxnResponseCodec,
    announced: [0, VERSION_MAX],
    handle: async (request, call) => {
      const image = deps.image();
      const topics = request.v3AndBelowTopics;
      checkCount(
        'partitions',
        topics.reduce((sum, { partitions }) => sum + partitions.length, 0),
      );
      const named = topics.flatMap(({ name, partitions }) =>
        partitions.map((partition) => ({ name, partition })),
      );
      // All partitions are added, or none.
      if (named.some(({ name, partition }) => flawOf(image, name, partition) !== undefined)) {
        const skipped = errorNumber('OPERATION_NOT_ATTEMPTED');
        return responseOf(request, (name, partition) => flawOf(image, name, partition) ?? skipped);
      }
      await deps.transactions.addPartitions(
        {
          transactionalId: request.v3AndBelowTransactionalId,
          producerId: request.v3AndBelowProducerId,
          producerEpoch: request.v3AndBelowProducerEpoch,
          partitions: named.map(({ name, partition }) => ({
            topicId: idOfTopic(image, name),
            partition,
          })),
          verifyOnly: false,
          version: 1,
        },
        reachOf(call),
      );
      return responseOf(request, () => 0);
    },
    refuse: (error, request, { version }) => {
      const errorCode = coordinatorError(error, version, KNOWN_FROM);
      return { ...responseOf(request, () => errorCode), errorCode };
    },
  });

/** An error number; undefined: producers can write to the partition. */
function flawOf(
  { topicsByName }: ClusterImage,
  name: string,
  partition: number,
): number | undefined {
  const topic = topicsByName.get(name);
  if (topic?.partitions[partition] === undefined) return errorNumber('UNKNOWN_TOPIC_OR_PARTITION');
  return topic.internal ? errorNumber('INVALID_TOPIC_EXCEPTION') : undefined;
}

const responseOf = (
  { v3AndBelowTopics }: AddPartitionsToTxnRequest,
  errorOf: (topic: string, partition: number) => number,
): AddPartitionsToTxnResponse =>
  addPartitionsToTxnResponse({
    resultsByTopicV3AndBelow: v3AndBelowTopics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map((partitionIndex) => ({
        partitionIndex,
        partitionErrorCode: errorOf(name, partitionIndex),
      })),
    })),
  });
