/**
 * Commits offsets in a transaction (KIP-447), on the coordinator of the group. The transaction's coordinator must know this
 * partition first, and the transaction must not end while it is asked (KIP-890). Otherwise no marker would follow.
 */
import { ApiError } from '@relevo/base/errors';
import type { CommitInTransaction, OffsetRefusal } from '@relevo/coordination/groups/group-calls';
import type { Groups } from '../../coordinators/groups.ts';
import type { TransactionHost, TransactionalWrite } from '../transactions/transaction-host.ts';

export interface TransactionalOffsetsDeps {
  readonly groups: Pick<Groups, 'callHere' | 'guard'>;
  readonly transactions: Pick<TransactionHost, 'addOrVerify'>;
}

export class TransactionalOffsets {
  readonly #deps: TransactionalOffsetsDeps;

  constructor(deps: TransactionalOffsetsDeps) {
    this.#deps = deps;
  }

  /** Returns the offsets that were refused. Rejects with the ApiErrors of both coordinators. */
  async commit(
    request: CommitInTransaction,
    transaction: Pick<TransactionalWrite, 'transactionalId' | 'adds'>,
  ): Promise<readonly OffsetRefusal[]> {
    const { groups, transactions } = this.#deps;
    const guard = groups.guard(request.group, request.producer);
    try {
      await transactions.addOrVerify({ ...transaction, ...request.producer, at: guard.at });
    } catch (error) {
      // The caller must not look for another coordinator of its group.
      const isRetriable = error instanceof ApiError && error.retriable;
      throw isRetriable ? new ApiError('COORDINATOR_NOT_AVAILABLE', error.message) : error;
    } finally {
      guard.release();
    }
    if (guard.isValid()) return groups.callHere('commitInTransaction', request);
    const message = `the transaction of "${transaction.transactionalId}" may have ended meanwhile: nothing was committed, try again`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }
}
