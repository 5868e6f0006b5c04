/** The guides for those who write programs with the SDK. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { defineTopic, serializers } from '@relevo/client';
import { testDriver } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished } from 'vitest';
import { storeDirectory } from '../lib/store-directory.ts';
import { WAIT, followGuide } from './reader.ts';
import { createTopics, ownGlobals, valuesOf } from './records.ts';

async function typeAll(reader): Promise<void> {
  await reader.startCluster();
  await reader.toTheEnd();
}

/** Writes a value to a new typed topic, and reads it back. */
async function roundTrip(relevo, topic, value): Promise<unknown> {
  await relevo.admin.createTopic({ topic });
  await relevo.producer().send({ topic, value });
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' }))
    return record.value;
  throw new Error('the consumer has ended without a record');
}

followGuide('docs/start/concepts.md', typeAll);
followGuide('docs/programming/connectors.md', typeAll);
followGuide('docs/programming/schedules.md', typeAll);
followGuide('docs/programming/schemas.md', typeAll);

followGuide('docs/programming/schemas/typed-topics.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await reader.toTheEnd();

  const { app, orders, counts } = await reader.excerpt('streams(', {}, '{ app, orders, counts }');
  const driver = testDriver(app);
  await driver.send(orders, { value: { customer: 7 } });
  expect(driver.read(counts)).toMatchObject([{ key: '7', value: 1 }]);

  await relevo.admin.schemas.register({ subject: 'notes-value', type: 'AVRO', text: '"int"' });
  expect(await reader.excerpt('schemas.check', { relevo }, 'incompatibilities')).toHaveLength(1);
});

followGuide('docs/programming/schemas/avro.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  const orders = defineTopic('orders', { value: await reader.excerpt('avro(', {}, 'order') });
  const order = { id: 2n ** 53n + 1n, total: { amount: '19.90' }, note: null };
  expect(await roundTrip(relevo, orders, order)).toEqual(order);
});

followGuide('docs/programming/schemas/json-schema.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  const [id, paidAt] = [crypto.randomUUID(), new Date()];
  const orders = await reader.excerpt('z.uuid', {}, 'orders');
  const order = await roundTrip(relevo, orders, { id, paidAt: paidAt.toISOString() });
  expect(order).toEqual({ id, paidAt, currency: 'EUR' });

  const topic = await reader.excerpt('jsonSchema(', {}, 'payments');
  expect(await roundTrip(relevo, topic, { cents: 5 })).toEqual({ cents: 5 });
  await expect(relevo.producer().send({ topic, value: { cents: -5 } })).rejects.toThrow('cents');
});

followGuide('docs/programming/schemas/protobuf.md', (reader) => {
  // The workspace has the SDK under its scoped name.
  reader.replace('schema types', 'schema types --sdk @relevo/client');
  return typeAll(reader);
});

followGuide('docs/programming/schemas/contexts.md', async (reader) => {
  await reader.startCluster();
  reader.write('order.avsc', '{"type":"record","name":"Order","fields":[]}');
  expect(await reader.upTo('list')).toContain(':.prod:orders-value');
  expect(await reader.upTo('show')).toContain('"Order"');
  expect(await reader.upTo('settings')).toContain('FULL');
});

followGuide('docs/programming/queues.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await reader.upTo('consume emails-failed');
  const variables = { relevo, producer: relevo.producer(), ...ownGlobals() };
  expect(await reader.excerpt('waitForJob', variables, 'state')).toBe('done');
  const listed: unknown[][] = [];
  const console = { log: (...values: unknown[]) => listed.push(values) };
  await reader.excerpt('queues.retry', { ...variables, console });
  expect(listed).toEqual([
    ['{"to":"ben"}', expect.any(Number), expect.any(Number), 'not an address'],
  ]);

  await createTopics(relevo, 'letters');
  const queue = relevo.queue({ group: 'post', topics: ['letters'], value: serializers.json() });
  const globals = ownGlobals();
  const sendEmail = async () => ({ messageId: 'm1' });
  const reporting = reader.excerpt('onCompleted', { queue, sendEmail, ...globals });
  await relevo.producer().send({ topic: 'letters', value: '{"to":"anna"}' });
  await expect.poll(() => globals.printed, WAIT).toEqual([['sent to anna as m1']]);
  await Promise.all([queue.close(), reporting]);

  await reader.upTo('queue redrive');
  await expect.poll(() => valuesOf(relevo, 'emails-failed'), WAIT).toHaveLength(2);
});

followGuide('docs/reference/queues.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await createTopics(relevo, 'emails');
  await relevo.admin.createTopic({ topic: 'emails-failed', partitions: 1 });
  const queue = relevo.queue({ group: 'mailer', topics: ['emails'] });
  const running = queue.run({
    retry: { attempts: 1 },
    deadLetterTopic: 'emails-failed',
    handler: () => Promise.reject(new Error('status 404')),
  });
  await relevo.producer().send(['anna', 'ben'].map((value) => ({ topic: 'emails', value })));
  const deadLetters = () => valuesOf(relevo, 'emails-failed');
  await expect.poll(deadLetters, WAIT).toHaveLength(2);

  expect(await reader.upTo('$dead?')).toContain('status 404');
  expect(await reader.upTo('/records')).toContain('ben');
  await reader.upTo('/redrive');
  await expect.poll(deadLetters, WAIT).toHaveLength(3);
  await reader.toTheEnd();
  expect(await reader.own('curl "$dead?group=mailer"')).not.toContain('status 404');
  await Promise.all([queue.close(), running]);
});

followGuide('docs/programming/receipts.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await createTopics(relevo, 'orders');
  reader.write('orders.txt', 'a\nb\n');
  expect((await reader.upTo('verify')).match(/^verified/gm)).toHaveLength(2);
  const globals = ownGlobals();
  await reader.excerpt('verifyReceipts', { relevo, ...globals });
  expect(globals.printed).toEqual([]);
});

followGuide('docs/programming/transactions.md', async (reader) => {
  const { relevo, connect } = await reader.startCluster();
  await reader.upTo('consume ledger');
  const globals = ownGlobals();
  await reader.excerpt('listOffsets', { relevo, ...globals });
  expect(globals.printed.map(([{ offset }]) => offset)).toEqual([2, 3]);

  await createTopics(relevo, 'orders', 'orders.failed', 'invoices');
  await relevo.producer().send(['{"total":5}', '{'].map((value) => ({ topic: 'orders', value })));
  const invoiceFor = async ({ total }) => ({ cents: total });
  const processor = reader.excerpt('relevo.processor', {
    relevo: await connect(),
    invoiceFor,
    ...globals,
  });
  await expect.poll(() => valuesOf(relevo, 'orders.failed'), WAIT).toEqual(['{']);
  await expect.poll(() => valuesOf(relevo, 'invoices'), WAIT).toEqual(['{"cents":5}']);
  globals.process.emit('SIGTERM');
  await processor;
});

followGuide('docs/reference/transactions.md', async (reader) => {
  const { relevo, connect } = await reader.startCluster();
  await createTopics(relevo, 'orders', 'totals', 'ledger');
  await relevo.producer().send(['5', '6'].map((value) => ({ topic: 'orders', value })));
  const own = await connect();
  const sumOf = (records) => String(records.length);
  const loop = reader.excerpt('transient', { relevo: own, producer: own.producer(), sumOf });
  await expect.poll(() => valuesOf(relevo, 'totals'), WAIT).toEqual(['2']);
  await own.close();
  await loop;

  const blocker = relevo.producer({ transactionalId: 'shop-1', transactionTimeoutMs: 120_000 });
  const blocking = blocker.transaction(async (tx) => {
    await tx.send({ topic: 'ledger', value: 'open' });
    expect(await reader.upTo('describe')).toContain('ledger');
    const { producerId } = await relevo.admin.transactions.describe('shop-1');
    reader.replace('-id 42', `-id ${producerId}`);
    expect(await reader.upTo('producers')).toContain(String(producerId));
    expect(await reader.upTo('--producer-id')).toContain('shop-1');
    await reader.toTheEnd();
  });
  await expect(blocking).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
});

followGuide('packages/client/README.md', async (reader) => {
  await reader.startCluster();
  reader.write('first.mts', reader.take('Relevo.connect'));
  // It waits for further records.
  const first = reader.open('tsx first.mts');
  await expect.poll(() => first.stdout, WAIT).toBe('0 paid\n');
  await first.stop();
});

followGuide('docs/programming/producers.md', typeAll);

followGuide('docs/programming/groups.md', async (reader) => {
  const { relevo, connect } = await reader.startCluster();
  await reader.toTheEnd();

  await createTopics(relevo, 'orders');
  await relevo.producer().send({ topic: 'orders', value: '{"total":5}' });
  const { printed, console, process } = ownGlobals();
  const bill = (order) => console.log(order.total);
  const loop = reader.excerpt('refunds-', { relevo: await connect(), bill, process });
  await expect.poll(() => printed, WAIT).toEqual([[5]]);
  process.emit('SIGTERM');
  await loop;

  await relevo.producer().send({ topic: 'orders', value: '{"total":6}' });
  const options = {
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    value: serializers.json(),
  };
  const consumer = relevo.consumer(options);
  const attemptsMs: number[] = [];
  const failOnce = (order) => {
    if (attemptsMs.push(performance.now()) === 1) throw new Error('the database is down');
    bill(order);
  };
  const running = reader.excerpt('consumer.run', { consumer, bill: failOnce });
  await expect.poll(() => printed, WAIT).toEqual([[5], [6]]);
  // Without the pause, the retry would come after 100 ms.
  expect(attemptsMs[1] - attemptsMs[0]).toBeGreaterThan(4000);
  await consumer.close();
  await running;
});

followGuide('docs/programming/services.md', async (reader) => {
  const { connect } = await reader.startCluster();
  await shutDownWithOpenRequest(reader, await connect());

  reader.replace('listen(8080)', "listen(0, '127.0.0.1')");
  const service = await connect();
  const probes = await reader.excerpt('probes', { relevo: service }, 'probes');
  const statusOf = async (path) =>
    (await fetch(`http://127.0.0.1:${probes.address().port}${path}`)).status;
  await expect.poll(() => statusOf('/readyz'), WAIT).toBe(200);
  await service.close();
  expect([await statusOf('/livez'), await statusOf('/readyz')]).toEqual([200, 503]);
  probes.close();
});

followGuide('docs/operating/admin-client.md', async (reader) => {
  const settings = { 'archive.store': storeDirectory() };
  const { relevo } = await reader.startCluster({ brokers: 4, settings });
  await createTopics(relevo, 'orders');
  await relevo.producer().send({ topic: 'orders', value: 'paid' });

  expect(await reader.excerpt('backups', { relevo }, 'problems')).toEqual([]);
  expect(await valuesOf(relevo, 'orders-before')).toEqual(await valuesOf(relevo, 'orders'));

  const source = await reader.startCluster();
  await createTopics(source.relevo, 'shop.orders');
  await source.relevo.producer().send({ topic: 'shop.orders', value: 'old' });
  reader.replace('kafka-1:9092', source.cluster.kafkaBootstrap[0]);
  await reader.excerpt('mirrors', { relevo });
  await relevo.producer().send({ topic: 'shop.orders', value: 'new' });
  expect(await valuesOf(relevo, 'shop.orders')).toEqual(['old', 'new']);

  await relevo.admin.createTopic({ topic: 'audit', replicationFactor: 2 });
  await reader.excerpt('moves', { relevo, ...ownGlobals() });
  const [{ replicas }] = (await relevo.admin.describeTopic('audit')).partitions;
  expect(new Set(replicas)).toEqual(new Set([2, 3, 4]));

  const secure = await reader.startCluster({ secure: true });
  const variables = { relevo: secure.relevo, password: 'secret' };
  const rights = await reader.excerpt('security', variables, 'rights');
  expect(rights).toContainEqual(expect.objectContaining({ allowed: false }));
});

async function shutDownWithOpenRequest(reader, relevo): Promise<void> {
  const { process } = ownGlobals();
  const server = createServer(() => process.emit('SIGTERM'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  await reader.excerpt('closeAllConnections', { relevo, server, process });
  await expect(fetch(`http://127.0.0.1:${server.address().port}`)).rejects.toThrow('fetch failed');
  await expect.poll(() => relevo.status.reason, WAIT).toContain('closed');
}

followGuide('packages/testing/README.md', async (reader) => {
  const startAndStopLater = async (options) => {
    const cluster = await startCluster(options);
    onTestFinished(() => cluster.stop());
    return cluster;
  };
  const variables = { startCluster: startAndStopLater };
  const { admin, billing } = await reader.excerpt('secure', variables, '{ admin, billing }');
  onTestFinished(() => billing.close());
  await admin.createTopic({ topic: 'orders' });
  expect(await valuesOf(billing, 'orders')).toEqual([]);
  const write = billing.producer().send({ topic: 'orders', value: 'x' });
  await expect(write).rejects.toMatchObject({ code: expect.stringContaining('AUTHORIZATION') });
});
