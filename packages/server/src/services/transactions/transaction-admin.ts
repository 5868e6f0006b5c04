/** What operators ask the coordinators of transactions (KIP-664). All calls reject with an ApiError. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { checkTransactionalId } from '@relevo/coordination/transactions/transaction-calls';
import type {
  TransactionDescription,
  TransactionFilter,
} from '@relevo/coordination/transactions/transaction-calls';
import type { TransactionCoordinators } from './transactions.ts';

export interface LocatedTransaction extends TransactionDescription {
  readonly coordinator: BrokerId;
}

export interface ListedTransactions {
  /** Sorted by transactional id. */
  readonly transactions: readonly LocatedTransaction[];
  /** Coordinators that did not answer; `NO_BROKER`: a partition has none. */
  readonly missingBrokers: readonly BrokerId[];
}

export class TransactionAdmin {
  readonly #coordinators: TransactionCoordinators;

  constructor(coordinators: TransactionCoordinators) {
    this.#coordinators = coordinators;
  }

  describe(transactionalId: string): Promise<LocatedTransaction> {
    return this.#ask('describeTransaction', transactionalId);
  }

  /** The producer learns of it with its next call, and can start a new transaction. */
  abort(transactionalId: string): Promise<LocatedTransaction> {
    return this.#ask('abortTransaction', transactionalId);
  }

  /** From all coordinators that answer. */
  async list(filter: TransactionFilter): Promise<ListedTransactions> {
    const partitions = this.#coordinators.topic?.partitions ?? [];
    const missing = new Set<BrokerId>();
    const lists = this.#coordinators
      .callEach('listTransactions', filter)
      .map(async (answer, partition) => {
        const coordinator = partitions[partition]?.leader ?? NO_BROKER;
        try {
          return (await answer).map((found) => ({ ...found, coordinator }));
        } catch (error) {
          if (!(error instanceof ApiError && error.retriable)) throw error;
          missing.add(coordinator);
          return [];
        }
      });
    const transactions = (await Promise.all(lists)).flat();
    transactions.sort((a, b) => (a.transactionalId < b.transactionalId ? -1 : 1));
    return { transactions, missingBrokers: [...missing] };
  }

  /** From the coordinators on this broker. Rejects while one of them loads its state. */
  async listHere(filter: TransactionFilter): Promise<readonly TransactionDescription[]> {
    const coordinators = this.#coordinators;
    const lists = coordinators
      .partitionsHere()
      .map((partition) => coordinators.callShard(partition, 'listTransactions', filter));
    return (await Promise.all(lists)).flat();
  }

  /** The open transactions of these producers, by producer id. Rejects unless all coordinators answer. */
  async openOf(
    producerIds: readonly number[],
  ): Promise<ReadonlyMap<number, TransactionDescription>> {
    const filter = { producerIds: [...new Set(producerIds)], minOpenMs: 0, withTopics: true };
    const lists = await Promise.all(this.#coordinators.callEach('listTransactions', filter));
    return new Map(lists.flat().map((found) => [found.producerId, found]));
  }

  async #ask(
    kind: 'describeTransaction' | 'abortTransaction',
    transactionalId: string,
  ): Promise<LocatedTransaction> {
    checkTransactionalId(transactionalId);
    const { brokerId: coordinator } = await this.#coordinators.locate(transactionalId);
    return {
      ...(await this.#coordinators.call(transactionalId, kind, { transactionalId })),
      coordinator,
    };
  }
}
