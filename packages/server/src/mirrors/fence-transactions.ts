import { ApiError } from '@relevo/base/errors';
import type { CreateMirroringServicesDeps } from '@relevo/mirrors/create-mirrors';
import type { TransactionCoordinatorRouter } from '@relevo/transactions/coordinator/transaction-coordinators';

/** Returns a function that aborts the open transactions of given topics or producers, and fences the producers. */
export const createTransactionFencer =
  (coordinators: TransactionCoordinatorRouter): CreateMirroringServicesDeps['fenceTransactions'] =>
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
            // INVALID_TXN_STATE means that the transaction has already ended, so there is nothing
            // to abort.
            if (!(error instanceof ApiError && error.code === 'INVALID_TXN_STATE')) throw error;
          }),
      ),
    );
  };
