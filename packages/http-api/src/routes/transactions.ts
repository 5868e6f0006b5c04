import { z } from 'zod';
import {
  numericIdListSchema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  stringSchema,
} from '../route.ts';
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
          transactionalId: stringSchema,
          producerId: numberSchema,
          state: stringSchema.describe('Ongoing, or PrepareCommit or PrepareAbort while it ends.'),
          startedMs: numberSchema,
          openMs: numberSchema,
          timeoutMs: numberSchema.describe(
            'Its coordinator aborts it when it has been open this long.',
          ),
          topics: z.array(z.object({ topic: stringSchema, partitions: numericIdListSchema })),
        }),
      ),
      missingBrokers: unansweredBrokersSchema,
    }),
  },
  abortTransaction: {
    method: 'POST',
    path: '/v1/transactions/{transactionalId}/abort',
    summary: 'Abort the transaction that this id has open now',
    input: z.strictObject({ transactionalId: resourceNameSchema }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
