/** What the clients of the scenario `transactions` share. */
import type { TopicPartition } from '../kafka/transaction-calls.ts';
import type { Actor as ActorOn, Stage as AnyStage } from '../stage.ts';
import type { Outcome, TransactionHistory } from './transaction-history.ts';

/** Writers fill INPUT and COMPACTED. The processors of GROUP copy INPUT to OUTPUT. */
export const INPUT = 'orders';
export const COMPACTED = 'balances';
export const OUTPUT = 'invoices';
export const GROUP = 'billing';

export const PARTITIONS: ReadonlyMap<string, number> = new Map([
  [INPUT, 2],
  [COMPACTED, 1],
  [OUTPUT, 2],
]);

export const partitionsOf = (...topics: readonly string[]): TopicPartition[] =>
  topics.flatMap((topic) =>
    Array.from({ length: PARTITIONS.get(topic) ?? 0 }, (_, partition) => ({ topic, partition })),
  );

/** Whether this workload checks a partition. It skips those of others, whose producers need not be transactional. */
export const isChecked = (partition: string): boolean =>
  partition.startsWith('__') || PARTITIONS.has(partition.replace(/-\d+$/, ''));

export const TRANSACTION_TIMEOUT_MS = 1_000;

/** The SDK, or a client of the Kafka protocol with this `transaction.version`. */
export type ClientKind = 'sdk' | 1 | 2;

export interface Stage extends AnyStage {
  readonly history: TransactionHistory;
}

export type Actor = ActorOn<Stage>;

export interface NewRecord {
  readonly key: string;
  readonly value: string;
}

/** Resolves with the offset of each record; undefined: the write has failed. */
export type Write = (
  at: TopicPartition,
  records: readonly NewRecord[],
) => Promise<readonly number[] | undefined>;

/** A transactional producer of either protocol. */
export interface Transactor {
  readonly isFenced: boolean;
  /** Commits if `work` returns true. It may call `work` again after an abort, up to `attempts` times in all. */
  run(work: (write: Write) => Promise<boolean>, attempts: number): Promise<Outcome>;
}
