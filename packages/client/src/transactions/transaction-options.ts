/** The public types of `producer.transaction`, and the validation of its options. */
import { TRANSACTIONAL_ID_LENGTH_MAX } from '@relevo/domain/transactions-topic';
import {
  DAY_MS,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  invalidArgument,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import type { GroupConsumer } from '../group/group-consumer.ts';
import type { ProducerRecord, Receipt } from '../producer/producer-options.ts';
import type { Reported, Topic, TopicRecord, TypeCheckedRecordTuple } from '../schemas/topic.ts';

/** An open transaction. It ends when the function that got it has finished. */
export interface Transaction<Key, Value> {
  /**
   * Adds records to the transaction. You need not await this: the commit waits for all records. If one fails, the transaction
   * is aborted, even if you catch the error. A receipt says where a record is; consumers get it after the commit. Rejects with
   * CLOSED if the transaction has ended.
   */
  send(record: ProducerRecord<Key, Value>): Promise<Receipt>;
  send<To extends Topic>(record: TopicRecord<To>): Promise<Receipt>;
  send<To extends readonly Topic[]>(records: TypeCheckedRecordTuple<To>): Promise<Receipt[]>;
  send(records: readonly ProducerRecord<Key, Value>[]): Promise<Receipt[]>;
  send<To>(records: Reported<To, readonly ProducerRecord<Key, Value>[]>): Promise<Receipt[]>;
  /** Aborted when a failure or the timeout dooms the transaction while its function runs. */
  readonly signal: AbortSignal;
  /** 1 for the first call of the function; see `attempts`. */
  readonly attempt: number;
}

export interface TransactionOptions {
  /**
   * Commits this consumer's offsets in the transaction (KIP-447): those of all records that it has returned before this call.
   * It needs `autoCommit: false`. If the transaction fails, the consumer goes back to the committed offsets: drop the records
   * of this transaction, and read on. Records that it has returned after this call belong to the next transaction, so keep them.
   * The error is FENCED_MEMBER_EPOCH if some records may belong to another consumer by now, or will be returned again.
   * The transactions of one consumer run one after the other, even with several producers.
   */
  readonly consumer?: Pick<GroupConsumer, 'group' | 'member'>;
  /**
   * How many times the callback may run, 1 to 1,000. It is rerun, in a new transaction, only after
   * TRANSACTION_ABORTED; a broker failover alone does not rerun it. Default: 1, because the
   * callback may have side effects.
   */
  readonly attempts?: number;
  /**
   * Aborting this signal fails the transaction with ABORTED, unless its commit has begun. If it is
   * queued behind other transactions, it fails only once they have ended.
   */
  readonly signal?: AbortSignal;
}

const NAMES: OptionNames<TransactionOptions> = { consumer: true, attempts: true, signal: true };

/** Validates the arguments of `producer.transaction`. Throws INVALID_ARGUMENT. */
export function checkTransactionArguments(work: unknown, options: TransactionOptions): void {
  if (typeof work !== 'function')
    throw invalidArgument('the first argument of transaction', 'a function', work);
  checkOptionNames('transaction', options, NAMES);
  checkOptionalObjectHasMethods('signal', options.signal, [
    'addEventListener',
    'removeEventListener',
  ]);
  checkedInteger('attempts', options.attempts ?? 1, 1, 1_000);
}

export function checkedTransactionalId(id: string): string {
  if (checkedString('transactionalId', id).length <= TRANSACTIONAL_ID_LENGTH_MAX) return id;
  throw invalidArgument('transactionalId', `at most ${TRANSACTIONAL_ID_LENGTH_MAX} characters`, id);
}

export const checkedTransactionTimeout = (timeoutMs: number): number =>
  checkedInteger('transactionTimeoutMs', timeoutMs, 100, DAY_MS);
