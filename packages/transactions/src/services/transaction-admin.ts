/** What operators ask the coordinators of transactions (KIP-664). All calls reject with an ApiError. */
import { ApiError } from '@relevo/base/errors';
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import {
  REGEX_STEPS_PER_SLICE,
  CompiledTopicPatternCache,
  regexMatchCost,
} from '@relevo/coordination/groups/compiled-topic-pattern-cache';
import {
  TRANSACTION_STATES,
  isTransactionState,
} from '@relevo/coordination/transactions/transaction';
import { checkTransactionalId } from '@relevo/coordination/transactions/transaction-calls';
import type {
  TransactionDescription,
  TransactionFilter,
} from '@relevo/coordination/transactions/transaction-calls';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { listTransactions } from '../coordinator/transaction-coordinators.ts';
import type {
  ListedTransactions,
  TransactionWithCoordinator,
  TransactionCoordinatorRouter,
} from '../coordinator/transaction-coordinators.ts';

export interface TransactionAdminDeps {
  readonly timers: Timers;
  readonly access: AccessControl;
  readonly coordinators: TransactionCoordinatorRouter;
}

export class TransactionAdmin {
  readonly #deps: TransactionAdminDeps;

  constructor(deps: TransactionAdminDeps) {
    this.#deps = deps;
  }

  describe(caller: Caller, transactionalId: string): Promise<TransactionWithCoordinator> {
    return this.#ask(caller, 'describeTransaction', transactionalId);
  }

  /**
   * Aborts the open transaction of a transactional id. The producer learns of it with its next
   * call, and can start a new transaction.
   */
  abort(caller: Caller, transactionalId: string): Promise<TransactionWithCoordinator> {
    return this.#ask(caller, 'abortTransaction', transactionalId);
  }

  /** Lists the transactions that the caller may describe, from all coordinators that answer. */
  async list(caller: Caller, filter: TransactionFilter): Promise<ListedTransactions> {
    checkFilter(filter);
    filter.states?.forEach(checkState);
    const listed = await listTransactions(this.#deps.coordinators, filter);
    return { ...listed, transactions: this.#visible(caller, listed.transactions) };
  }

  /**
   * Lists the transactions of the coordinators on this broker. Rejects while one of them loads its
   * state. `pattern` is an RE2 expression for the transactional id; an empty one matches all.
   * Matching runs in time slices, so that other requests are answered meanwhile.
   */
  async listHere(
    caller: Caller,
    filter: TransactionFilter,
    pattern: string,
  ): Promise<readonly TransactionDescription[]> {
    const { coordinators, timers } = this.#deps;
    checkFilter(filter);
    const lists = coordinators
      .partitionsHere()
      .map((partition) => coordinators.callShard(partition, 'listTransactions', filter));
    const all = this.#visible(caller, (await Promise.all(lists)).flat());
    if (pattern === '') return all;
    const compiled = new CompiledTopicPatternCache().compile(pattern);
    const found: TransactionDescription[] = [];
    let steps = 0;
    for (const transaction of all) {
      if (compiled.matcher(transaction.transactionalId).matches()) found.push(transaction);
      steps += regexMatchCost(compiled.programSize(), transaction.transactionalId);
      if (steps < REGEX_STEPS_PER_SLICE) continue;
      steps = 0;
      await nextTurn(timers);
    }
    return found;
  }

  async #ask(
    caller: Caller,
    kind: 'describeTransaction' | 'abortTransaction',
    transactionalId: string,
  ): Promise<TransactionWithCoordinator> {
    const { access, coordinators } = this.#deps;
    access.check(caller, kind, 'transactionalId', transactionalId);
    checkTransactionalId(transactionalId);
    const { brokerId: coordinator } = await coordinators.locate(transactionalId);
    const outcome = coordinators.call(transactionalId, kind, { transactionalId });
    const found = await (kind === 'abortTransaction'
      ? access.audited(caller, kind, { transactionalId }, outcome)
      : outcome);
    const topics = found.topics.filter(({ topic }) => access.allows(caller, kind, 'topic', topic));
    return { ...found, topics, coordinator };
  }

  #visible<Found extends TransactionDescription>(caller: Caller, all: readonly Found[]): Found[] {
    const sees = (type: 'transactionalId' | 'topic', name: string): boolean =>
      this.#deps.access.allows(caller, 'describeTransaction', type, name);
    return all
      .filter(({ transactionalId }) => sees('transactionalId', transactionalId))
      .map((found) => ({
        ...found,
        topics: found.topics.filter(({ topic }) => sees('topic', topic)),
      }));
  }
}

const checkFilter = ({ states = [], producerIds = [] }: TransactionFilter): void =>
  checkRequestEntryCount('filters', states.length + producerIds.length);

function checkState(state: string): void {
  if (isTransactionState(state)) return;
  const message = `"${state.slice(0, 100)}" is not a valid transaction state: use ${TRANSACTION_STATES.join(', ')}`;
  throw new ApiError('INVALID_REQUEST', message);
}
