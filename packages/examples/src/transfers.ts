/**
 * Turns each transfer into two ledger entries, exactly once: readers of the ledger get both entries or neither, and none
 * twice. Start as many instances as you like, and kill them at any time.
 *
 *     npx tsx transfers.ts
 */
import { Relevo, UnrecoverableError, serializers } from '@relevo/client';

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly cents: number;
}

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const relevo = await Relevo.connect({ bootstrap: RELEVO_BOOTSTRAP });

const processor = relevo.processor({
  group: 'bookkeeping',
  topics: ['transfers'],
  from: 'earliest',
  value: serializers.json<Transfer>(),
  output: { value: serializers.json<{ readonly cents: number }>() },
});

for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void relevo.close({ timeoutMs: 20_000 }));
try {
  await processor.run({
    deadLetterTopic: 'transfers.failed',
    handler: ({ value }, { send }) => {
      if (!value?.from || !value.to || !Number.isSafeInteger(value.cents)) {
        throw new UnrecoverableError('a transfer needs from, to and cents');
      }
      send({ topic: 'ledger', key: value.from, value: { cents: -value.cents } });
      send({ topic: 'ledger', key: value.to, value: { cents: value.cents } });
    },
  });
} finally {
  await relevo.close();
}
