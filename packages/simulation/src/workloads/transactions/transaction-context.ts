/** The topic names, types and helpers that the clients of the transactions workload share. */
import type { TopicPartition } from '../kafka/retrying-kafka-transaction-client.ts';
import type {
  SimulatedClientActor as ActorOn,
  WorkloadContext as AnyStage,
} from '../workload-context.ts';
import type { TransactionOutcome, TransactionHistory } from './transaction-history.ts';

/** Writers fill INPUT and COMPACTED. The processors of GROUP copy INPUT to OUTPUT. */
export const INPUT_TOPIC = 'orders';
export const COMPACTED_INPUT_TOPIC = 'balances';
export const OUTPUT_TOPIC = 'invoices';
export const TRANSACTIONAL_PROCESSOR_GROUP = 'billing';

export const WORKLOAD_PARTITION_COUNT_BY_TOPIC: ReadonlyMap<string, number> = new Map([
  [INPUT_TOPIC, 2],
  [COMPACTED_INPUT_TOPIC, 1],
  [OUTPUT_TOPIC, 2],
]);

export const transactionWorkloadPartitionsOf = (...topics: readonly string[]): TopicPartition[] =>
  topics.flatMap((topic) =>
    Array.from({ length: WORKLOAD_PARTITION_COUNT_BY_TOPIC.get(topic) ?? 0 }, (_, partition) => ({
      topic,
      partition,
    })),
  );

/** Whether a partition belongs to an internal topic or to the transactions workload, which checks only those. */
export const isCheckedByTransactionWorkload = (partition: string): boolean =>
  partition.startsWith('__') ||
  WORKLOAD_PARTITION_COUNT_BY_TOPIC.has(partition.replace(/-\d+$/, ''));

export const WORKLOAD_TRANSACTION_TIMEOUT_MS = 1_000;

/** The SDK, or a client of the Kafka protocol with this `transaction.version`. */
export type TransactionClientKind = 'sdk' | 1 | 2;

export interface TransactionWorkloadContext extends AnyStage {
  readonly history: TransactionHistory;
}

export type TransactionActor = ActorOn<TransactionWorkloadContext>;

export interface TransactionWorkloadRecord {
  readonly key: string;
  readonly value: string;
}

/** Resolves with the offset of each record; undefined: the write has failed. */
export type WriteRecords = (
  at: TopicPartition,
  records: readonly TransactionWorkloadRecord[],
) => Promise<readonly number[] | undefined>;

/** A transactional producer that uses either the SDK or the Kafka protocol. */
export interface WorkloadTransactionProducer {
  readonly isFenced: boolean;
  /** Runs `work` in a transaction, and commits if it returns true. It makes up to `attempts` tries. */
  run(
    work: (write: WriteRecords) => Promise<boolean>,
    attempts: number,
  ): Promise<TransactionOutcome>;
}
