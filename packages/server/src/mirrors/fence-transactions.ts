import { ApiError } from '@relevo/base/errors';
import type { CreateMirrorsDeps } from '@relevo/mirrors/create-mirrors';
import type { TransactionCoordinators } from '@relevo/transactions/coordinator/transaction-coordinators';

/** Finds the open transactions that a cut touches, and has their coordinators fence them. */
export const transactionFence =
  (coordinators: TransactionCoordinators): CreateMirrorsDeps['fenceTransactions'] =>
  async ({ topics = [], producerIds = [] }) => {
    const filter = { states: ['Ongoing'], withTopics: true };
    const open = (await Promise.all(coordinators.callEach('listTransactions', filter))).flat();
    const [names, producers] = [new Set(topics), new Set(producerIds)];
    const touched = open.filter(
      (one) => producers.has(one.producerId) || one.topics.some(({ topic }) => names.has(topic)),
    );
    await Promise.all(
      touched.map(({ transactionalId }) =>
        coordinators
          .call(transactionalId, 'abortTransaction', { transactionalId, isCut: true })
          .catch((error: unknown) => {
            // The transaction has ended meanwhile, and so before the cut.
            if (!(error instanceof ApiError && error.code === 'INVALID_TXN_STATE')) throw error;
          }),
      ),
    );
  };
