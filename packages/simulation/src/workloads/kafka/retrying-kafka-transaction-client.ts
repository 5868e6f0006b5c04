/** Sends a transactional producer's Kafka requests to the right coordinator or partition leader, with retries. */
import { defined } from '@relevo/base/assert';
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { addPartitionsToTxnRequest } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-request';
import {
  AddOffsetsToTxnApi,
  AddPartitionsToTxnApi,
  EndTxnApi,
  InitProducerIdApi,
  ProduceApi,
  TxnOffsetCommitApi,
} from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { produceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import {
  txnOffsetCommitRequest,
  txnOffsetCommitRequestPartition,
  txnOffsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/txn-offset-commit-request';
import { findCoordinator } from './find-coordinator.ts';
import type { SimulatedKafkaClient, KafkaApiVersionLimits } from './simulated-kafka-client.ts';
import type { MemberIdentity } from './simulated-kafka-group-membership.ts';
import { KafkaDisconnected } from './kafka-broker-connection.ts';

const FIND_COORDINATOR_KEY = 10;
const PRODUCE_TIMEOUT_MS = 5_000;

/** The versions of the requests tell a broker which `transaction.version` a client follows. */
export const transactionApiVersionLimits = (version: 1 | 2): KafkaApiVersionLimits =>
  new Map<number, readonly [number, number]>([
    [FIND_COORDINATOR_KEY, [1, Infinity]],
    [InitProducerIdApi.key, [3, Infinity]],
    [AddPartitionsToTxnApi.key, [0, 3]],
    [ProduceApi.key, version === 1 ? [3, 11] : [12, Infinity]],
    [EndTxnApi.key, version === 1 ? [0, 4] : [5, Infinity]],
    [TxnOffsetCommitApi.key, version === 1 ? [3, 4] : [5, 5]],
  ]);

export interface ProducerIdAndEpoch {
  readonly producerId: number;
  readonly producerEpoch: number;
}

export interface TransactionalIdentity extends ProducerIdAndEpoch {
  readonly transactionalId: string;
}

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface TransactionalGroupOffsets {
  readonly member: MemberIdentity;
  readonly topic: string;
  readonly offsets: ReadonlyMap<number, number>;
}

export interface TransactionCallResult<Response = unknown> {
  /** Undefined: the request has succeeded. */
  readonly error: ErrorCode | undefined;
  readonly response: Response;
  /** True if the request was retried. An earlier attempt may then have taken effect, or may still do so. */
  readonly wasRepeated: boolean;
}

type Target = TopicPartition | { readonly kind: 'group' | 'transaction'; readonly key: string };

/** Each call is repeated until it has an answer that is not retriable. */
export class RetryingKafkaTransactionClient {
  readonly #client: SimulatedKafkaClient;
  readonly #topics: readonly string[];
  readonly #coordinators = new Map<string, number | undefined>();
  readonly #connected: Promise<void>;

  constructor(client: SimulatedKafkaClient, topics: readonly string[]) {
    this.#client = client;
    this.#topics = topics;
    this.#connected = client.refresh(topics);
  }

  /** Sends InitProducerId. A new producer passes -1 as its id and epoch. */
  init(
    claim: TransactionalIdentity,
    transactionTimeoutMs: number,
  ): Promise<TransactionCallResult<ProducerIdAndEpoch>> {
    const request = initProducerIdRequest({ ...claim, transactionTimeoutMs });
    return this.#call(coordinatorOf(claim), (node) =>
      this.#client.call(node, InitProducerIdApi, request),
    );
  }

  addPartition(
    claim: TransactionalIdentity,
    { topic, partition }: TopicPartition,
  ): Promise<TransactionCallResult> {
    const request = addPartitionsToTxnRequest({
      v3AndBelowTransactionalId: claim.transactionalId,
      v3AndBelowProducerId: claim.producerId,
      v3AndBelowProducerEpoch: claim.producerEpoch,
      v3AndBelowTopics: [{ name: topic, partitions: [partition] }],
    });
    return this.#call(coordinatorOf(claim), async (node) => {
      const response = await this.#client.call(node, AddPartitionsToTxnApi, request);
      const result = response.resultsByTopicV3AndBelow[0]?.resultsByPartition[0];
      return { errorCode: defined(result, 'the response has the partition').partitionErrorCode };
    });
  }

  produce(
    { transactionalId }: TransactionalIdentity,
    at: TopicPartition,
    records: Uint8Array,
  ): Promise<TransactionCallResult<{ readonly baseOffset: number }>> {
    return this.#call(at, async (node) => {
      const partitionData = [{ index: at.partition, records }];
      const topicData = [
        { name: at.topic, topicId: this.#client.topicId(at.topic), partitionData },
      ];
      const request = produceRequest({
        transactionalId,
        acks: -1,
        timeoutMs: PRODUCE_TIMEOUT_MS,
        topicData,
      });
      const { responses } = await this.#client.call(node, ProduceApi, request);
      return defined(responses[0]?.partitionResponses[0], 'the response has the partition');
    });
  }

  addOffsets(claim: TransactionalIdentity, groupId: string): Promise<TransactionCallResult> {
    return this.#call(coordinatorOf(claim), (node) =>
      this.#client.call(node, AddOffsetsToTxnApi, { ...claim, groupId }),
    );
  }

  commitOffsets(
    claim: TransactionalIdentity,
    { member, topic, offsets }: TransactionalGroupOffsets,
  ): Promise<TransactionCallResult> {
    const partitions = Array.from(offsets, ([partitionIndex, committedOffset]) =>
      txnOffsetCommitRequestPartition({ partitionIndex, committedOffset }),
    );
    const request = txnOffsetCommitRequest({
      ...claim,
      ...member,
      generationIdOrMemberEpoch: member.generationId,
      topics: [txnOffsetCommitRequestTopic({ name: topic, partitions })],
    });
    return this.#call({ kind: 'group', key: member.groupId }, async (node) => {
      const { topics } = await this.#client.call(node, TxnOffsetCommitApi, request);
      const results = defined(topics[0], 'the response has the topic').partitions;
      return results.find(({ errorCode }) => errorCode !== 0) ?? { errorCode: 0 };
    });
  }

  end(
    claim: TransactionalIdentity,
    committed: boolean,
  ): Promise<TransactionCallResult<ProducerIdAndEpoch>> {
    return this.#call(coordinatorOf(claim), (node) =>
      this.#client.call(node, EndTxnApi, { ...claim, committed }),
    );
  }

  async #call<Response extends { readonly errorCode: number }>(
    target: Target,
    send: (node: number) => Promise<Response>,
  ): Promise<TransactionCallResult<Response>> {
    await this.#connected;
    for (let wasRepeated = false; ; wasRepeated = true) {
      try {
        const response = await send((await this.#nodeOf(target)) ?? -1);
        const error =
          response.errorCode === 0 ? undefined : errorCodeFromWireNumber(response.errorCode);
        if (error === undefined || !ERROR_CODE_TABLE[error].retriable)
          return { error, response, wasRepeated };
      } catch (error) {
        if (!(error instanceof KafkaDisconnected)) throw error;
      }
      this.#coordinators.clear();
      await this.#client.refresh(this.#topics);
    }
  }

  async #nodeOf(target: Target): Promise<number | undefined> {
    if ('topic' in target) return this.#client.leaders(target.topic).get(target.partition)?.node;
    const { kind, key } = target;
    const node = this.#coordinators.get(kind) ?? (await findCoordinator(this.#client, kind, key));
    this.#coordinators.set(kind, node);
    return node;
  }
}

const coordinatorOf = ({ transactionalId }: TransactionalIdentity): Target => ({
  kind: 'transaction',
  key: transactionalId,
});
