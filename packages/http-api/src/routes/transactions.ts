import { z } from 'zod';
import { ids, name, emptyObjectSchema, number, string } from '../route.ts';
import type { Route } from '../route.ts';
import { unansweredBrokersSchema } from './groups.ts';

export const TRANSACTION_ROUTES = {
  listTransactions: {
    method: 'GET',
    path: '/v1/transactions',
    summary: 'The open transactions that you may see, the oldest first',
    input: z.strictObject({}),
    output: z.object({
      transactions: z.array(
        z.object({
          transactionalId: string,
          producerId: number,
          state: string.describe('Ongoing, or PrepareCommit or PrepareAbort while it ends.'),
          startedMs: number,
          openMs: number,
          timeoutMs: number.describe('Its coordinator aborts it when it has been open this long.'),
          topics: z.array(z.object({ topic: string, partitions: ids })),
        }),
      ),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
  abortTransaction: {
    method: 'POST',
    path: '/v1/transactions/{transactionalId}/abort',
    summary: 'Abort the transaction that this id has open now',
    input: z.strictObject({ transactionalId: name }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
