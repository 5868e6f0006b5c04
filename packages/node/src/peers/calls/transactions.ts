/** Calls to the coordinators of transactions, and to the leaders of their partitions. */
import type { TransactionCoordinatorCalls } from '@relevo/coordination/transactions/transaction-calls';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import type {
  KnownProducer,
  PartitionAddress,
  TransactionMarker,
} from '@relevo/replicas/partition-io';
import { PARTITION_ADDRESS_SCHEMA } from './common.ts';
import {
  array,
  boolean,
  nothing,
  number,
  object,
  oneOf,
  optional,
  string,
  union,
} from './schema.ts';
import type { BrokerCallDefinition } from './schema.ts';
import { defineCoordinatorShardCall } from './shard-call.ts';
import type { CoordinatorShardCall } from './shard-call.ts';

export interface NamedPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface PartitionProducerState extends KnownProducer, NamedPartition {}

export interface HangingTransactionFilter {
  /** The topic to search for hanging transactions; undefined for all topics. */
  readonly topic: string | undefined;
  readonly minOpenMs: number;
}

/** Names an open transaction in a partition: by its first offset, or by its producer. */
export type HangingTransaction = NamedPartition &
  (
    | { readonly firstOffset: number }
    | { readonly producerId: number; readonly producerEpoch: number }
  );

/** A transaction coordinator's request to a partition leader to write a marker. */
export interface WriteMarkerRequest extends PartitionAddress {
  readonly leaderEpoch: number;
  /** Increases with each transaction within a coordinator epoch, so the leader can detect a delayed duplicate. */
  readonly orderId: number;
  readonly marker: TransactionMarker;
}

const id = { transactionalId: string };
const producer = { producerId: number, producerEpoch: number };
const result = oneOf('abort', 'commit');
const description = object({
  ...id,
  ...producer,
  state: oneOf(
    'CompleteAbort',
    'CompleteCommit',
    'Empty',
    'Ongoing',
    'PrepareAbort',
    'PrepareCommit',
  ),
  timeoutMs: number,
  startedMs: number,
  updatedMs: number,
  topics: array(object({ topic: string, partitions: array(number) })),
});

export const TRANSACTION_COORDINATOR_CALL: CoordinatorShardCall<TransactionCoordinatorCalls> =
  defineCoordinatorShardCall(TRANSACTIONS_TOPIC, {
    initProducer: [
      object({
        ...id,
        timeoutMs: number,
        current: optional(object(producer)),
        spareProducerId: number,
      }),
      object(producer),
    ],
    addPartitions: [
      object({
        ...id,
        ...producer,
        partitions: array(object(PARTITION_ADDRESS_SCHEMA)),
        verifyOnly: boolean,
        version: number,
      }),
      nothing,
    ],
    endTransaction: [
      object({ ...id, ...producer, result, version: number, spareProducerId: number }),
      object(producer),
    ],
    abortTransaction: [object({ ...id, isCut: optional(boolean) }), description],
    describeTransaction: [object(id), description],
    listTransactions: [
      object({
        states: optional(array(string)),
        producerIds: optional(array(number)),
        minOpenMs: optional(number),
        withTopics: optional(boolean),
      }),
      array(description),
    ],
    countTransactions: 'local',
    markersWritten: 'local',
  });

export const WRITE_TRANSACTION_MARKER_CALL: BrokerCallDefinition<WriteMarkerRequest, void> = {
  name: 'writeMarker',
  request: object({
    ...PARTITION_ADDRESS_SCHEMA,
    leaderEpoch: number,
    orderId: number,
    marker: object({ ...producer, result, coordinatorEpoch: number, transactionVersion: number }),
  }),
  response: nothing,
};

const named = { topic: string, partition: number };
const partitionProducer = object({
  ...named,
  ...producer,
  lastSequence: number,
  lastTimestampMs: number,
  coordinatorEpoch: number,
  transaction: optional(object({ firstOffset: number, startedMs: number })),
});

export const DESCRIBE_PRODUCERS_CALL: BrokerCallDefinition<
  readonly NamedPartition[],
  readonly PartitionProducerState[]
> = {
  name: 'describeProducers',
  request: array(object(named)),
  response: array(partitionProducer),
};

export const FIND_HANGING_TRANSACTIONS_CALL: BrokerCallDefinition<
  HangingTransactionFilter,
  readonly PartitionProducerState[]
> = {
  name: 'findHanging',
  request: object({ topic: optional(string), minOpenMs: number }),
  response: array(partitionProducer),
};

export const ABORT_HANGING_TRANSACTION_CALL: BrokerCallDefinition<
  HangingTransaction,
  PartitionProducerState
> = {
  name: 'abortHanging',
  request: union(object({ ...named, firstOffset: number }), object({ ...named, ...producer })),
  response: partitionProducer,
};
