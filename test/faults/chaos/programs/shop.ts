/**
 * A stream application; ../shop-oracle.ts has the same in SQL. Arguments: brokers, id, state directory, timeout in ms.
 * It prints a line while it works on its first record, and on the next one after each line that it gets.
 */
import { createInterface } from 'node:readline';
import { Relevo } from '@relevo/client';
import { streams, tumbling, within } from '@relevo/streams';

const [, , bootstrap = '', id = '', stateDir = '', timeoutMs] = process.argv;

interface Entry {
  readonly id: number;
  readonly orderId: number;
  readonly customer: string;
  readonly cents: number;
  readonly time: number;
}

let linesOwed = 1;
createInterface({ input: process.stdin }).on('line', () => linesOwed++);

const app = streams({ id, stateDir, idle: false, transactionTimeout: Number(timeoutMs) });
const read = (topic: string) =>
  app.stream<Entry>(topic, { timestamp: ({ time }) => time }).filter(({ cents }) => {
    for (; linesOwed > 0; linesOwed--) console.log('at work');
    return cents > 0;
  });

const orders = read('orders');
orders
  .groupBy(({ customer }) => customer)
  .window(tumbling('10s', { grace: '2s', late: 'late' }))
  .aggregate('totals', { initial: () => 0, add: (sum, { cents }) => sum + cents })
  .to('totals');

const paid = orders.leftJoin(
  'paid',
  read('payments').keyBy(({ orderId }) => String(orderId)),
  within({ before: 0, after: '5s' }, { grace: '30s' }),
  (order, payment) => ({ orderId: order.id, customer: order.customer, paymentId: payment?.id }),
);
paid.to('paid');

// This state never expires, so each fault can spoil it.
paid
  .groupBy(({ customer }) => customer)
  .count('counts')
  .toStream()
  .map((count, { key }) => ({ customer: key, count }))
  .to('counts');

process.once('SIGTERM', () => void app.close());
await app.run(await Relevo.connect({ bootstrap, logLevel: 'warn' }));
process.exit();
