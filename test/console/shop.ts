/** A cluster with something to see in every view: real logs, and the generated traffic of a shop. */
import { randomBytes } from 'node:crypto';
import { createPipeline, runPipeline } from '@relevo/connect';
import { streams, tumbling } from '@relevo/streams';
import { realInput } from '../lib/real-input.ts';
import { pause } from '../lib/wait.ts';
import type { Site } from './site.ts';

const order = (n: number) => ({
  key: `customer-${(n * 37) % 500}`,
  value: JSON.stringify({
    id: 100_000 + n,
    status: n % 7 === 0 ? 'refunded' : 'paid',
    total: ((n * 7919) % 30_000) / 100,
    items: [{ sku: `A-${n % 90}`, count: 1 + (n % 3) }],
  }),
  headers: { source: n % 3 === 0 ? 'app' : 'web' },
});

/** Reads `orders` and `customers`. */
export function salesApp() {
  const app = streams({ id: 'sales', state: 'memory', address: 'localhost:3000' });
  const orders = app.stream<{ status: string }>('orders');
  const refunds = orders.filter(({ status }) => status === 'refunded');
  refunds
    .map((refund) => ({ ...refund, status: 'to check' }))
    .merge(orders)
    .to('order-history');
  orders
    .leftJoin(app.table<{ country: string }>('customers'), (_, customer) => customer?.country)
    .groupBy((country) => country ?? 'unknown')
    .window(tumbling('1m', { grace: 0, late: 'late-orders' }))
    .count('by-country')
    .to('orders-per-minute');
  return app;
}

/** A source in the middle of its first copy, and a sink whose target is down. */
export function runPipelines({ relevo }: Site, topics: string, signal: AbortSignal) {
  const quiet = () => undefined;
  const logger = { debug: quiet, info: quiet, warn: quiet, error: quiet };
  const documents = [
    { name: 'catalogue', source: { kind: './shop-connectors.mjs#copying' } },
    { name: 'archive', topics, sink: { kind: './shop-connectors.mjs#failing' } },
  ];
  return Promise.all(
    documents.map(async (each) =>
      runPipeline(relevo, await createPipeline(each, import.meta.dirname, { logger }), { signal }),
    ),
  );
}

/** The traffic goes on until the signal aborts. */
export async function openShop(site: Site, signal: AbortSignal): Promise<void> {
  const { relevo, producer } = site;
  const orders = Array.from({ length: 300 }, (_, n) => order(n));
  await site.fill('orders', orders, 6);
  await site.fill('customers', [], 6);
  await site.fill('clicks', [], 48);
  await site.fill('emails', orders.slice(0, 30));
  await site.commit('warehouse', 'orders', 20);
  await site.commit('archive', 'emails', 20);
  await site.reject(
    'mailer',
    'emails',
    Array.from({ length: 14 }, (_, n) =>
      n % 4 === 0 ? `550 mailbox ${n} does not exist` : `SMTP timeout after ${3_000 + n} ms`,
    ),
  );

  const ended = new Promise<void>((done) => signal.addEventListener('abort', () => done()));
  const consume = async (group: string, work: () => unknown) => {
    for await (const _ of relevo.consumer({ group, topics: ['orders'], from: 'earliest', signal }))
      await work();
  };
  const produce = async () => {
    for (let n = orders.length, step = 0; !signal.aborted; step++) {
      const length = 90 + 20 * Math.sin(step / 5);
      await Promise.all([
        pause(700),
        ...Array.from({ length }, () => producer.send({ topic: 'orders', ...order(n++) })),
      ]);
    }
  };
  Promise.all([
    produce(),
    salesApp().run(relevo),
    runPipelines(site, 'orders', signal),
    consume('billing', () => undefined),
    consume('analytics', () => pause(20)),
    consume('analytics', () => pause(20)),
    consume('fraud-check', () => ended),
    relevo
      .queue({ group: 'mailer', topics: ['emails'], concurrency: 3 })
      .run({ handler: () => ended }),
  ]).catch((error) => signal.aborted || console.error(error));
}

/** Adds a topic with two versions of an Avro schema, a valid record and a cut one. */
export async function addInvoices({ relevo: { admin }, producer }: Site): Promise<void> {
  const register = (...fields: object[]) =>
    admin.schemas.register({
      subject: 'invoices-value',
      type: 'AVRO',
      text: JSON.stringify({ type: 'record', name: 'Invoice', fields }),
    });
  const total = {
    name: 'total',
    type: { type: 'bytes', logicalType: 'decimal', precision: 9, scale: 2 },
  };
  await register({ name: 'id', type: 'int' }, total);
  const { id } = await register({ name: 'id', type: 'long' }, total, {
    name: 'paid',
    type: 'boolean',
    default: false,
  });
  await admin.createTopic({
    topic: 'invoices',
    partitions: 1,
    config: { 'value.schema.validation': 'count' },
  });
  for (const hex of ['82808080808080200407c601', '8280'])
    await producer.send({
      topic: 'invoices',
      value: Uint8Array.of(0, 0, 0, 0, id, ...Buffer.from(hex, 'hex')),
    });
}

/** Also starts a slow move. Returns the name of one of the topics. */
export async function addLogs(site: Site): Promise<string> {
  let topic = '';
  for (const { name, lines } of realInput()) {
    topic = `logs.${name.replace(/_.*/, '').toLowerCase()}`;
    await site.fill(
      topic,
      lines.map((value, n) => ({ key: `host-${n % 12}`, value })),
      3,
    );
  }
  await startMove(site);
  return topic;
}

async function startMove({ relevo: { admin }, producer }: Site): Promise<void> {
  const topic = 'images';
  await admin.createTopic({ topic, partitions: 1, replicationFactor: 1 });
  await Promise.all(
    Array.from({ length: 20 }, () => producer.send({ topic, value: randomBytes(200_000) })),
  );
  await admin.moves.start({
    partitions: [{ topic, partition: 0, replicas: [1, 2] }],
    bytesPerSecond: 10_000,
  });
}
