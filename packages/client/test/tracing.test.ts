/** The option `tracing`, with OpenTelemetry's SDK and a broker as in production. */
import {
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  context,
  createTraceState,
  trace,
} from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import type { ReadableSpan } from '@opentelemetry/sdk-trace-base';
import { Relevo, stringHeaders } from '@relevo/client';
import { extractTraceContext } from '../src/tracing/trace-headers.ts';
import { startCluster } from '@relevo/testing';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';

const TRACE = '0af7651916cd43dd8448eb211c80319c';
const SPAN = 'b7ad6b7169203331';
const PARENT = `00-${TRACE}-${SPAN}-01`;
const REQUEST = trace.setSpanContext(ROOT_CONTEXT, {
  traceId: TRACE,
  spanId: SPAN,
  traceFlags: 1,
  traceState: createTraceState('shop=1'),
});
const JOB = { topic: 'jobs', partition: 0, value: 'paid' };
const JOBS = { topics: ['jobs'], from: 'earliest' } as const;

const exporter = new InMemorySpanExporter();
beforeEach(() => {
  exporter.reset();
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(
    new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }),
  );
});
afterEach(() => {
  trace.disable();
  context.disable();
});

const spans = (name: string) => exporter.getFinishedSpans().filter((span) => span.name === name);
const idOf = (span?: ReadableSpan) => span?.spanContext().spanId;
const linksOf = (span?: ReadableSpan) => span?.links.map((link) => link.context.spanId);
const errorsOf = (name: string) => spans(name).map(({ attributes }) => attributes['error.type']);

/** The names from the root to the span. */
function pathTo(span: ReadableSpan | undefined): string[] {
  if (span === undefined) return [];
  const parent = exporter
    .getFinishedSpans()
    .find((one) => idOf(one) === span.parentSpanContext?.spanId);
  return [...pathTo(parent), span.name];
}

async function firstRecords(relevo: Relevo, topic: string) {
  for await (const records of relevo.consumer({ ...JOBS, topics: [topic] }).batches())
    return records;
  return [];
}

const ended = (name: string, count: number) =>
  expect.poll(() => spans(name).length, { timeout: 30_000 }).toBe(count);

async function connected(options: object = { tracing: true }) {
  const settings = {
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.num.partitions': 1,
    'share.coordinator.state.topic.num.partitions': 1,
  };
  const cluster = await startCluster({ brokers: 1, settings });
  onTestFinished(() => cluster.stop());
  const relevo = await Relevo.connect({
    bootstrap: cluster.bootstrap,
    clientId: 'shop',
    logLevel: 'silent',
    ...options,
  });
  onTestFinished(() => relevo.close());
  for (const topic of ['jobs', 'failed']) await relevo.admin.createTopic({ topic, partitions: 1 });
  return relevo;
}

test('one trace goes through a queue, a processor, a group, a transaction and a loop', async () => {
  const relevo = await connected();
  for (const topic of ['a', 'b', 'c']) await relevo.admin.createTopic({ topic, partitions: 1 });
  const producer = relevo.producer();
  await context.with(REQUEST, () => producer.send(JOB));
  void relevo
    .queue({ group: 'crew', topics: ['jobs'] })
    .run({ handler: () => producer.send({ topic: 'a' }) });
  void relevo
    .processor({ ...JOBS, group: 'copy', topics: ['a'] })
    .run({ handler: (record, { send }) => send({ ...record, topic: 'b' }) });
  void relevo
    .consumer({ ...JOBS, group: 'billing', topics: ['b'] })
    .run({ handler: () => producer.transaction((tx) => tx.send({ topic: 'c' })) });
  await ended('process b', 1);
  const records = await firstRecords(relevo, 'c');
  const active = await relevo.traced(records, () => trace.getActiveSpan()?.spanContext().spanId);

  const [last] = spans('process c');
  expect(active).toBe(idOf(last));
  expect(pathTo(last).join(', ')).toBe(
    'send jobs, process jobs, send a, process a, send b, process b, transaction, send c, process c',
  );
  expect(exporter.getFinishedSpans()).toHaveLength(9);
  expect(records.map(stringHeaders)).toEqual([
    { traceparent: `00-${TRACE}-${idOf(spans('send c')[0])}-01`, tracestate: 'shop=1' },
  ]);
  expect([spans('send c')[0]?.kind, last?.kind]).toEqual([SpanKind.PRODUCER, SpanKind.CONSUMER]);
  expect(spans('process b')[0]?.attributes).toEqual({
    'messaging.system': 'relevo',
    'messaging.client.id': 'shop',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.consumer.group.name': 'billing',
    'messaging.destination.name': 'b',
    'messaging.destination.partition.id': '0',
    'messaging.relevo.offset': 0,
  });
});

test('failed sends, transactions and attempts have their errors', async () => {
  const relevo = await connected();
  const producer = relevo.producer({ maxRecordBytes: 65_536 });
  await producer.send(JOB);
  const tooLargeWithContext = { ...JOB, value: 'x'.repeat(65_430) };
  await expect(producer.send([JOB, tooLargeWithContext])).rejects.toThrow('none of the 2');
  await expect(producer.send(tooLargeWithContext)).rejects.toThrow('maxRecordBytes');
  const fail = () => Promise.reject(new RangeError('no stock'));
  await expect(producer.transaction(fail)).rejects.toThrow('no stock');
  void relevo
    .processor({ ...JOBS, group: 'copy' })
    .run({ handler: fail, retry: { attempts: 2 }, deadLetterTopic: 'failed' });
  await ended('process jobs', 2);

  expect(errorsOf('send jobs')).toEqual([undefined, 'MESSAGE_TOO_LARGE']);
  expect(errorsOf('process jobs')).toEqual(['RangeError', 'RangeError']);
  expect(spans('transaction')).toMatchObject([
    {
      status: { code: SpanStatusCode.ERROR, message: 'no stock' },
      events: [{ name: 'exception' }],
    },
  ]);
});

test("a batch links to its records, and the application's own context stays", async () => {
  const relevo = await connected();
  const producer = relevo.producer({ onDelivery: () => undefined });
  producer.enqueue(JOB);
  await producer.send({ ...JOB, headers: { traceparent: PARENT } });
  const consumer = relevo.consumer({ ...JOBS, group: 'billing' });
  void context.with(REQUEST, () => consumer.run({ batchHandler: () => undefined }));
  await ended('process jobs', 1);

  const [batch] = spans('process jobs');
  expect(linksOf(spans('send jobs')[0])).toEqual([SPAN]);
  expect(linksOf(batch)).toEqual([idOf(spans('create jobs')[0]), SPAN]);
  expect(batch?.parentSpanContext).toBeUndefined();
  expect(batch?.attributes['messaging.batch.message_count']).toBe(2);
});

test.each(['the option', 'a provider'])('without %s, records get no headers', async (missing) => {
  const relevo = await connected(missing === 'the option' ? {} : undefined);
  if (missing === 'a provider') trace.disable();
  await relevo.producer().send(JOB);
  const records = await firstRecords(relevo, 'jobs');
  expect(await relevo.traced(records, () => records.map(stringHeaders))).toEqual([{}]);
  expect(exporter.getFinishedSpans()).toEqual([]);
});

test.each([
  [PARENT, SPAN],
  [`01-${TRACE}-${SPAN}-01-more`, SPAN],
  [`${PARENT}-more`, undefined],
  [`ff-${TRACE}-${SPAN}-01`, undefined],
  [`00-${TRACE}-0000000000000000-01`, undefined],
  [PARENT.toUpperCase(), undefined],
  ['\xff', undefined],
])('the traceparent %s names the span %s', (text, spanId) => {
  expect(extractTraceContext([['traceparent', Buffer.from(text, 'latin1')]])?.spanId).toBe(spanId);
});
