/**
 * Keeps the balance of each account, from the ledger that transfers.ts writes. Each entry counts exactly once: start as many
 * instances as you like, and kill them at any time.
 *
 *     npx relevo topic create ledger
 *     echo 'anna={"cents":-500}' | npx relevo produce ledger --key-separator =
 *     npx tsx account-balances.ts
 *
 * Each new balance goes to `balances`, and to `overdrafts` if it is below zero.
 */
import { Relevo } from '@relevo/client';
import { streams } from '@relevo/streams';

interface Entry {
  readonly cents: number;
}

const app = streams({ id: 'account-balances', onError: { deadLetterTopic: 'ledger.failed' } });
const balances = app
  .stream<Entry>('ledger')
  .groupByKey()
  .aggregate('balances', {
    initial: () => 0,
    add(balance, { cents }) {
      if (!Number.isSafeInteger(cents)) throw new Error('an entry needs whole cents');
      return balance + cents;
    },
  });
balances.to('balances');
balances
  .toStream()
  .filter((cents) => cents !== null && cents < 0)
  .to('overdrafts');

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const relevo = await Relevo.connect({
  bootstrap: RELEVO_BOOTSTRAP,
  waitForBrokers: true,
  connectTimeoutMs: Infinity,
});
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void Promise.all([app.close(), relevo.close({ timeoutMs: 20_000 })]));
try {
  await app.run(relevo);
} finally {
  await relevo.close();
}
