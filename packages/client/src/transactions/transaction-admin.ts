/** Admin calls for transactions (KIP-664): `relevo.admin.transactions`. */
import { TransactionAdminService as Service } from '@relevo/rpc/gen/client/transactions';
import type {
  PartitionProducer,
  TransactionDescription,
} from '@relevo/rpc/gen/client/transactions';
import type {
  AnyAvailableBrokerCaller,
  AnyAvailableBrokerCallOptions,
} from '@relevo/client-connection/any-available-broker-caller';
import {
  checkedArray,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { checkAdminCallOptions } from '../admin-options.ts';
import type { AdminCallOptions } from '../admin-options.ts';
import { checkedTransactionalId } from './transaction-options.ts';

export const TRANSACTION_STATES = [
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
] as const;

export type TransactionState = (typeof TRANSACTION_STATES)[number];

/** A transactional id, with its open or last transaction. */
export interface ListedTransaction {
  readonly transactionalId: string;
  /** The transaction's state, such as `Ongoing`; see `TransactionState`. */
  readonly state: string;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly timeoutMs: number;
  /** When the latest transaction began, in ms since 1970 UTC; undefined if there has been none. */
  readonly startedMs: number | undefined;
  /** When the state last changed, ms since 1970 UTC. */
  readonly updatedMs: number;
  /** The id of the broker that coordinates this transactional id. */
  readonly coordinator: number;
}

export interface ListedTransactions {
  /** Sorted by id. */
  readonly transactions: readonly ListedTransaction[];
  /** The coordinators that did not answer, so their transactions are missing. -1 stands for one not yet elected. */
  readonly missingBrokers: readonly number[];
}

export interface DescribedTransaction extends ListedTransaction {
  /** The partitions of the open transaction. */
  readonly partitions: readonly TopicPartition[];
}

/** An idempotent or transactional producer, as one partition knows it. */
export interface DescribedProducer extends TopicPartition {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The sequence number of the producer's last record; undefined if it has written none in its current epoch. */
  readonly lastSequence: number | undefined;
  /** The time of the producer's last write to this partition, in ms since 1970 UTC. */
  readonly lastTimestampMs: number;
  /** The coordinator epoch in this producer's last transaction marker; undefined if there is no marker. */
  readonly coordinatorEpoch: number | undefined;
  /** Where and when (ms since 1970 UTC) the producer's open transaction began; undefined if it has none. */
  readonly transaction: { readonly startOffset: number; readonly startedMs: number } | undefined;
}

export interface TransactionsQuery extends AdminCallOptions {
  /** Only transactions in these states. Default: all. */
  readonly states?: readonly TransactionState[] | undefined;
  /** Only transactions of these producers. Default: all. */
  readonly producerIds?: readonly number[] | undefined;
  /** Only transactions that have been open for at least this long, ms. */
  readonly minOpenMs?: number | undefined;
}

export interface ProducersQuery extends AdminCallOptions {
  readonly topic: string;
  /** The partitions whose producers to list. Default: all. */
  readonly partitions?: readonly number[] | undefined;
}

export interface HangingQuery extends AdminCallOptions {
  /** The topic to search for hanging transactions. Default: all topics. */
  readonly topic?: string | undefined;
  /** Only transactions that have been open for at least this long, ms. Default: 0. */
  readonly minOpenMs?: number | undefined;
}

export interface HangingAbort extends AdminCallOptions, TopicPartition {
  /** The first offset of the hanging transaction, as `findHanging` reports it. */
  readonly startOffset: number;
}

const TIMEOUT_MS = 30_000;
const ATTEMPT_MS = 15_000;

export class TransactionAdmin {
  readonly #brokers: AnyAvailableBrokerCaller;

  /** Created by `Admin`. */
  constructor(brokers: AnyAvailableBrokerCaller) {
    this.#brokers = brokers;
  }

  /** The transactional ids that the coordinators know. */
  async list(options: TransactionsQuery = {}): Promise<ListedTransactions> {
    checkAdminCallOptions('call of transactions.list', options, {
      states: true,
      producerIds: true,
      minOpenMs: true,
    });
    const { states = [], producerIds = [], minOpenMs } = options;
    for (const state of checkedArray('states', states))
      checkedChoice('a state', state, TRANSACTION_STATES);
    for (const id of checkedArray('producerIds', producerIds)) checkNatural('a producer id', id);
    checkNatural('minOpenMs', minOpenMs ?? 0);
    const call = callOf('listing the transactions', options);
    const answer = await this.#brokers.call(
      Service.listTransactions,
      { states, producerIds, minOpenMs },
      call,
    );
    return { ...answer, transactions: answer.transactions.map(listed) };
  }

  /** Describes a transactional id. Rejects with TRANSACTIONAL_ID_NOT_FOUND if it is unknown or has expired. */
  async describe(
    transactionalId: string,
    options: AdminCallOptions = {},
  ): Promise<DescribedTransaction> {
    checkAdminCallOptions('call of transactions.describe', options);
    const call = callOf(`describing "${checkedTransactionalId(transactionalId)}"`, options);
    return described(
      await this.#brokers.call(Service.describeTransaction, { transactionalId }, call),
    );
  }

  /**
   * Aborts the open transaction of a transactional id, as if it had timed out. The producer can
   * still run further transactions. Rejects with INVALID_TXN_STATE if no transaction is open.
   */
  async abort(
    transactionalId: string,
    options: AdminCallOptions = {},
  ): Promise<DescribedTransaction> {
    checkAdminCallOptions('call of transactions.abort', options);
    const call = callOf(
      `aborting the transaction of "${checkedTransactionalId(transactionalId)}"`,
      options,
    );
    return described(await this.#brokers.call(Service.abortTransaction, { transactionalId }, call));
  }

  /** The producers that the partitions of a topic remember, sorted by partition and producer id. */
  async producers(options: ProducersQuery): Promise<readonly DescribedProducer[]> {
    checkAdminCallOptions('call of transactions.producers', options, {
      topic: true,
      partitions: true,
    });
    const { topic, partitions = [] } = options;
    for (const partition of checkedArray('partitions', partitions)) checkPartition(partition);
    const call = callOf(
      `describing the producers of topic "${checkedString('topic', topic)}"`,
      options,
    );
    const answer = await this.#brokers.call(Service.describeProducers, { topic, partitions }, call);
    return answer.producers.map(describedProducer);
  }

  /** Transactions that are open in a partition, but that no coordinator will end. They block read_committed consumers. */
  async findHanging(options: HangingQuery = {}): Promise<readonly DescribedProducer[]> {
    checkAdminCallOptions('call of transactions.findHanging', options, {
      topic: true,
      minOpenMs: true,
    });
    const topic = options.topic === undefined ? '' : checkedString('topic', options.topic);
    const { minOpenMs = 0 } = options;
    checkNatural('minOpenMs', minOpenMs);
    const call = callOf('looking for hanging transactions', options);
    const answer = await this.#brokers.call(
      Service.findHangingTransactions,
      { topic, minOpenMs },
      call,
    );
    return answer.producers.map(describedProducer);
  }

  /**
   * Aborts a hanging transaction in one partition, and returns the producer's state from before the
   * abort. Rejects with INVALID_TXN_STATE unless a hanging transaction starts at `startOffset`.
   */
  async abortHanging(options: HangingAbort): Promise<DescribedProducer> {
    checkAdminCallOptions('call of transactions.abortHanging', options, {
      topic: true,
      partition: true,
      startOffset: true,
    });
    const { topic, partition, startOffset } = options;
    checkPartition(partition);
    checkNatural('startOffset', startOffset);
    const call = callOf(
      `aborting a transaction in ${checkedString('topic', topic)}-${partition}`,
      options,
    );
    const request = { topic, partition, startOffset };
    return describedProducer(
      await this.#brokers.call(Service.abortHangingTransaction, request, call),
    );
  }
}

const callOf = (
  what: string,
  { timeoutMs = TIMEOUT_MS, signal }: AdminCallOptions,
): AnyAvailableBrokerCallOptions => ({ what, timeoutMs, signal, attemptMs: ATTEMPT_MS });

const checkNatural = (name: string, value: number): number =>
  checkedInteger(name, value, 0, Number.MAX_SAFE_INTEGER);

const checkPartition = (value: number): number =>
  checkedInteger('a partition', value, 0, 2 ** 31 - 1);

const known = (value: number): number | undefined => (value < 0 ? undefined : value);

function listed(description: TransactionDescription): ListedTransaction {
  const { transactionalId, state, producerId, producerEpoch, timeoutMs, updatedMs, coordinator } =
    description;
  const startedMs = known(description.startedMs);
  return {
    transactionalId,
    state,
    producerId,
    producerEpoch,
    timeoutMs,
    startedMs,
    updatedMs,
    coordinator,
  };
}

const described = (description: TransactionDescription): DescribedTransaction => ({
  ...listed(description),
  partitions: description.topics.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic, partition })),
  ),
});

const describedProducer = ({
  transactionStartOffset: startOffset,
  transactionStartedMs: startedMs,
  ...rest
}: PartitionProducer): DescribedProducer => ({
  ...rest,
  lastSequence: known(rest.lastSequence),
  coordinatorEpoch: known(rest.coordinatorEpoch),
  transaction: startOffset < 0 ? undefined : { startOffset, startedMs },
});
