import { once } from 'node:events';
import { createServer } from 'node:http';
import { streams, testDriver, tumbling } from '@relevo/streams';
import { expect, onTestFinished } from 'vitest';
import { WAIT, followGuide } from './reader.ts';
import { createTopics, ownGlobals } from './records.ts';

const ORDER = { customer: 'anna', product: 'tea', tenant: 'a', total: 5, paidAt: 1_000 };

followGuide('docs/programming/streams.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  const shop = await reader.keepRunning('shop.mts');
  expect(await reader.upTo('streams list')).toContain('shop');
  expect(await reader.upTo('streams describe')).toContain('views');
  await shop.stop();
  await reader.toTheEnd();

  await runSteps(reader);
  await runJoins(reader);
  await runOptions(reader);
  await runQueries(reader, relevo);
});

/** Drives an application to which an excerpt has added steps. Its variable `result` goes to the topic `out`. */
async function driven(reader, text: string, result = '', variables = {}) {
  const app = streams({ id: 'shop' });
  const input = app.stream('in');
  const all = { app, orders: input, readings: input, ...variables };
  (await reader.excerpt(text, all, result))?.to('out');
  return testDriver(app);
}

async function runSteps(reader): Promise<void> {
  const service = createServer((_, response) => response.end('"shipped"')).listen(0, '127.0.0.1');
  onTestFinished(() => service.close().closeAllConnections());
  await once(service, 'listening');
  const calls = await driven(reader, 'mapAsync', 'answers');
  await calls.send('in', { value: { url: `http://127.0.0.1:${service.address().port}` } });
  expect(calls.read('out')).toMatchObject([{ value: 'shipped' }]);

  const timers = await driven(reader, 'onTimer', 'alarms');
  await timers.send('in', { key: 'pump', value: 1 });
  await timers.advance('2m');
  expect(timers.read('out')).toMatchObject([{ value: 'pump is silent' }]);
}

followGuide('docs/reference/streams.md', async (reader) => {
  const invoices = await driven(reader, "to('invoices'");
  await invoices.send('in', { value: ORDER, headers: { source: 'web' } });
  const [invoice] = invoices.read('invoices');
  expect(invoice.timestamp).toBe(ORDER.paidAt);
  expect(invoice.headers).toEqual({ source: 'web', tenant: 'a' });

  const sums = await driven(reader, 'Decimal', 'revenue.toStream().map(String)', { Decimal });
  await sums.send('in', [{ value: ORDER }, { value: ORDER }]);
  expect(sums.read('out').at(-1).value).toBe('10');

  const prices = await driven(reader, 'globalTable', 'priced');
  await prices.send('products', { key: 'tea', value: { price: 3 } });
  await prices.send('in', { value: ORDER });
  expect(prices.read('out')).toMatchObject([{ value: { ...ORDER, price: 3 } }]);

  await runPlainRule(reader);
});

/** The reader's own class, which JSON would not keep. */
class Decimal {
  readonly #value: bigint;

  constructor(value) {
    this.#value = BigInt(value);
  }

  plus(other: Decimal): Decimal {
    return new Decimal(this.#value + other.#value);
  }

  toString(): string {
    return String(this.#value);
  }
}

async function runJoins(reader): Promise<void> {
  const joins = await driven(reader, 'leftJoin');
  await joins.send('customers', { key: 'anna', value: { email: 'anna@example.com' } });
  await joins.send('orders', { key: 'o1', value: ORDER });
  await joins.send('payments', { key: 'o1', value: { cents: 500 } });
  expect(joins.read('orders-to-ship')).toMatchObject([
    { value: { ...ORDER, payment: { cents: 500 }, email: 'anna@example.com' } },
  ]);
}

function countingViews(app = streams({ id: 'shop' })) {
  app
    .stream('clicks')
    .filter((click) => click !== 'end')
    .groupBy((click) => click.page)
    .window(tumbling('1m', { grace: '10s', late: 'late' }))
    .count('views')
    .to('views-per-minute');
  return app;
}

async function runPlainRule(reader): Promise<void> {
  const plain = testDriver(countingViews(await reader.excerpt('lateness', {}, 'app')), {
    partitions: 1,
  });
  const clickAt = (seconds) => ({ value: { page: '/' }, timestamp: 1_000 * seconds });
  await plain.send('clicks', [30, 120, 40].map(clickAt));
  expect(plain.read('late')).toHaveLength(1);
  await plain.send('clicks', { ...clickAt(190), value: 'end' });
  expect(plain.read('views-per-minute')).toHaveLength(2);
}

async function runOptions(reader): Promise<void> {
  const careful = testDriver(countingViews(await reader.excerpt('onError', {}, 'app')));
  await careful.send('clicks', { value: Buffer.from('{') });
  expect(careful.metrics().recordsFailed).toBe(1);

  await reader.excerpt('buildApp', { buildApp: () => countingViews() });
}

async function runQueries(reader, relevo): Promise<void> {
  await createTopics(relevo, 'events');
  await relevo.producer().send({ topic: 'events', key: 'alice', value: '{"cents":5}' });
  const app = streams({ id: 'bank', state: 'memory' });
  const balances = await reader.excerpt('aggregate(', { events: app.stream('events') }, 'balances');
  const running = app.run(relevo);
  await expect.poll(() => app.store(balances).get('alice'), WAIT).toBe(5);
  const globals = ownGlobals();
  await reader.excerpt('locate(', { app, balances, ...globals });
  expect(globals.printed).toEqual([[5], ['alice', 5]]);
  await app.close();
  await running;
}
