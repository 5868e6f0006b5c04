// A stream application that runs on both releases. It sends itself `signal` when it reaches the order `stopAt`.
import { Relevo } from '@relevo/client';
import { streams, tumbling, within } from '@relevo/streams';

const { bootstrap, id, stateDir, stopAt = -1, signal, addsStore } = JSON.parse(process.argv[2]);
const relevo = await Relevo.connect({ bootstrap, logLevel: 'warn' });
const app = streams({ id, stateDir, idle: false });
const orders = app.stream(`${id}-orders`).filter(({ number }) => {
  if (number === stopAt) process.kill(process.pid, signal);
  return number !== undefined;
});
const joined = orders
  .keyBy(({ customer }) => customer)
  .join(app.table(`${id}-customers`, { timestamp: () => 0 }), (order, country) => ({
    ...order,
    country,
  }));
joined
  .groupBy(({ country }) => country)
  .window(tumbling('1m', { grace: 0 }))
  .aggregate('sums', { initial: () => 0, add: (sum, { number }) => sum + number })
  .map(({ key, start, value }) => `sum ${key} ${start} ${value}`)
  .to(`${id}-results`);
joined
  .process('reminders', {
    onRecord: (_, step) => step.setTimer(step.timestamp + 90_000),
    onTimer: (step) => step.emit(`reminder ${step.key} ${step.timestamp}`),
  })
  .to(`${id}-results`);
const byCustomer = (rest) =>
  orders.filter(({ number }) => number % 2 === rest).keyBy(({ customer }) => customer);
byCustomer(0)
  .leftJoin(
    'pairs',
    byCustomer(1),
    within({ before: 0, after: '10s' }, { grace: 0 }),
    (a, b) => `pair ${a.number} ${b?.number}`,
  )
  .to(`${id}-results`);
if (addsStore)
  orders
    .groupBy(() => 'all')
    .count('added')
    .map((count) => `added ${count}`)
    .to(`${id}-results`);

process.once('SIGTERM', () => void app.close());
await Promise.all([app.run(relevo), app.ready().then(() => console.log('ready'))]);
await relevo.close();
