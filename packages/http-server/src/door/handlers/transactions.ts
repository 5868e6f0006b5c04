import type { TRANSACTION_ROUTES } from '@relevo/http-api/routes/transactions';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const transactionHttpRouteHandlers = ({
  clock,
  transactionAdmin,
}: HttpApiServerDeps): RouteHandlers<typeof TRANSACTION_ROUTES> => ({
  listTransactions: async (_, { caller }) => {
    const open = await transactionAdmin.list(caller, { minOpenMs: 0, withTopics: true });
    const nowMs = Math.round(clock.wallMs());
    const transactions = open.transactions
      .map((found) => ({ ...found, openMs: Math.max(0, nowMs - found.startedMs) }))
      .sort((a, b) => a.startedMs - b.startedMs);
    return { ...open, transactions };
  },
  abortTransaction: async ({ transactionalId }, { caller }) => {
    await transactionAdmin.abort(caller, transactionalId);
  },
});
