/**
 * A shop's HTTP API. An order and its event are one transaction of PostgreSQL, a page view is sent at once, and a group
 * marks the orders that are paid. Arguments: brokers, the port, the database's URL.
 */
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { Relevo, serializers } from 'relevo/client';
import { Pool } from 'pg';

const [, , brokers, port, connectionString] = process.argv;
const relevo = await Relevo.connect({ bootstrap: brokers.split(',') });
const database = new Pool({ connectionString });

async function placeOrder(order) {
  const client = await database.connect();
  try {
    await client.query('BEGIN');
    await client.query(
      `INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload)
       VALUES (gen_random_uuid(), 'order', $1, 'Placed', $2)`,
      [order.customer, order],
    );
    await client.query('INSERT INTO orders (id) VALUES ($1)', [order.id]);
    await client.query('COMMIT');
    return 201;
  } catch (error) {
    await client.query('ROLLBACK');
    if (error.constraint === 'orders_pkey') return 409;
    throw error;
  } finally {
    client.release();
  }
}

async function answer(request) {
  if (request.method === 'GET') {
    const health = relevo.health();
    const isGood = request.url === '/livez' ? health.isLive : health.isReady;
    return [isGood ? 200 : 503, health];
  }
  const body = await json(request);
  if (request.url === '/orders') return [await placeOrder(body), {}];
  const view = { topic: 'views', key: body.customer, value: JSON.stringify(body) };
  return [201, await relevo.producer().send(view)];
}

const server = createServer((request, response) => {
  answer(request).then(
    ([status, body]) => response.writeHead(status).end(JSON.stringify(body)),
    (error) => response.writeHead(500).end(String(error)),
  );
}).listen(Number(port), '127.0.0.1');

process.once('SIGTERM', () => {
  setTimeout(() => server.closeAllConnections(), 5000).unref();
  server.close(() => void relevo.close({ timeoutMs: 20_000 }));
});

const payments = relevo.consumer({
  group: 'shop',
  topics: ['payments'],
  from: 'earliest',
  value: serializers.json(),
});
await payments.run({
  concurrency: 20,
  by: 'key',
  handler: ({ value }) => database.query('UPDATE orders SET paid = true WHERE id = $1', [value.id]),
});
await database.end();
