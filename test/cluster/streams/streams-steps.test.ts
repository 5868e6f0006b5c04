/** Global tables, serializers, queries and tracing, with a broker and state on disk. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { context, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import { Relevo, serializers } from '@relevo/client';
import { bigintJson, streams, testDriver, tumbling } from '@relevo/streams';
import type { WindowStore } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';

let cluster;
let relevo: Relevo;
const stateDir = mkdtempSync(join(tmpdir(), 'relevo-streams-'));
const json = { value: serializers.json() };
const awaited = {
  value: {
    serialize: async (value) => JSON.stringify(value),
    deserialize: (bytes) => setImmediate(JSON.parse(bytes)),
  },
};
const connect = (options = {}) =>
  Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent', ...options });

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  relevo = await connect();
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  rmSync(stateDir, { recursive: true });
});

function launch(options, build, client = relevo) {
  const app = streams({ stateDir, commitInterval: 10, ...options });
  build(app);
  onTestFinished(() => app.close());
  return Object.assign(app, { running: app.run(client) });
}

async function start(options, build, client = relevo) {
  const app = launch(options, build, client);
  await Promise.race([app.running, app.ready()]);
  return app;
}

async function write(topic, records, partitions = 1) {
  const config = { 'retention.ms': -1 };
  await relevo.admin.createTopic({ topic, partitions, config, ifNotExists: true });
  await relevo.producer(json).send(records.map((record) => ({ topic, ...record })));
}

async function read(topic, count) {
  const values = [];
  for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest', ...json })) {
    if (values.push(value) === count) break;
  }
  return values;
}

test('each instance loads a global table before its first record, and follows it', async () => {
  const ids = Array.from({ length: 500 }, (_, id) => id);
  const build = (app) =>
    app
      .stream('orders', awaited)
      .join(
        app.globalTable('products', awaited),
        (id) => id,
        (_, name) => name,
      )
      .to('named', awaited);
  await write(
    'orders',
    ids.toReversed().map((value) => ({ value })),
    2,
  );
  await expect(start({ id: 'global' }, build)).rejects.toThrow(/"products" does not exist/);
  await relevo.admin.createTopic({
    topic: 'products',
    partitions: 3,
    config: { 'retention.ms': -1 },
  });
  const producer = relevo.producer({ ...json, transactionalId: 'products' });
  await producer.transaction((open) =>
    open.send(
      ids.map((id) => ({ topic: 'products', partition: id % 2, key: `${id}`, value: `p${id}` })),
    ),
  );
  const apps = await Promise.all([start({ id: 'global' }, build), start({ id: 'global' }, build)]);
  expect(new Set(await read('named', 500))).toEqual(new Set(ids.map((id) => `p${id}`)));

  await relevo.admin.createPartitions('products', 4);
  await write('products', [{ key: '1', value: null, partition: 3 }]);
  for (const app of apps)
    await until('the deletion', async () => (await app.store('products').get('1')) === undefined);
  const stopped = apps.map(({ running }) =>
    expect(running).rejects.toThrow(/"products" was deleted/),
  );
  await Promise.all([relevo.admin.deleteTopic('products'), ...stopped]);
});

test('an instance can be closed while it loads a global table', async () => {
  await write('slow', [{ key: 'k', value: 1 }]);
  let isLoading = false;
  const value = { deserialize: () => new Promise(() => (isLoading = true)) };
  const app = launch({ id: 'loading' }, (each) =>
    each.stream('slow').join(each.globalTable('slow', { value }), String),
  );
  await until('the first row', () => isLoading);
  await expect(app.store('slow').get('k')).rejects.toThrow(/is being loaded/);
  await app.close();
  await app.running;
});

test('closed windows outlast restarts, and state goes on when it gets a serializer', async () => {
  const summing = (storedAs?) => (app) =>
    app
      .stream('amounts')
      .groupByKey()
      .window(tumbling(10, { grace: 0, retention: 100 }))
      .aggregate('sums', { initial: () => 0, add: (sum, n) => sum + n, storedAs });
  const add = (...times) =>
    write(
      'amounts',
      times.map((time) => ({ key: 'é', value: time, timestamp: time })),
    );
  const run = async (storedAs, sums) => {
    const app = await start({ id: 'closed', idle: false }, summing(storedAs));
    await until(
      `the sums ${sums}`,
      async () =>
        (await app.store<WindowStore<number>>({ storeName: 'sums' }).range('é'))
          .map(({ value }) => value)
          .join() === sums,
    );
    await app.close();
  };
  await add(1, 2, 11, 21);
  await run(undefined, '3,11,21');
  await add(22, ...Array(20).fill(115));
  await run(serializers.double, '11,43,2300');
  await add(116);
  await expect(launch({ id: 'closed', onError: 'skip' }, summing()).running).rejects.toThrow(
    /stored with a serializer/,
  );
});

test.each(['cluster', 'driver'])(
  'a trace follows its record through calls and repartitions: %s',
  async (where) => {
    const exporter = new InMemorySpanExporter();
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    trace.setGlobalTracerProvider(
      new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }),
    );
    onTestFinished(() => {
      trace.disable();
      context.disable();
    });
    const call = async (value) => {
      // The first call ends last, and so hands on the results of the others.
      if (value === 1) await setImmediate();
      if (value === 3) throw new RangeError('three');
      trace.getTracer('test').startSpan('call').end();
    };
    const build = (app) =>
      app
        .stream('in')
        .mapAsync(call, { retry: { attempts: 1 } })
        .groupBy(() => 'all')
        .count('n')
        .to('out');
    const options = { id: 'traced', onError: 'skip' } as const;
    const traceId = (value) => `${value}`.repeat(32);
    const records = [1, 2, 3].map((value) => ({
      value,
      headers: { traceparent: `00-${traceId(value)}-${'a'.repeat(16)}-01` },
    }));
    if (where === 'cluster') {
      const client = await connect({ tracing: true });
      onTestFinished(() => client.close());
      await write('in', records);
      await start(options, build, client);
      await read('out', 2);
    } else {
      const app = streams(options);
      build(app);
      await testDriver(app, { tracing: true, seed: 1 }).send('in', records);
    }
    const spansOf = (value) =>
      exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId(value));
    const send = where === 'cluster' ? 'send' : 'create';
    for (const spans of [1, 2].map(spansOf)) {
      const parentOf = (span) =>
        spans.find((each) => each.spanContext().spanId === span.parentSpanContext?.spanId)?.name;
      expect(
        Object.fromEntries(spans.map((span) => [span.name, parentOf(span) ?? 'producer'])),
      ).toEqual({
        'process in': 'producer',
        call: 'process in',
        [`${send} traced.n.repartition`]: 'process in',
        'process traced.n.repartition': `${send} traced.n.repartition`,
        [`${send} out`]: 'process traced.n.repartition',
      });
    }
    expect(spansOf(3).map(({ attributes }) => attributes['error.type'])).toEqual(['RangeError']);
  },
);

test('large ids are not merged or rounded in silence, and bigintJson keeps them', async () => {
  const texts = [1, 2].map(
    (n) =>
      `{"id":179529266834846105${n},"a":["\\":12345678901234567",0.12345678901234566,-9007199254740993]}`,
  );
  await relevo.admin.createTopic({ topic: 'ids', partitions: 1 });
  await relevo.producer().send(texts.map((value) => ({ topic: 'ids', value })));
  const build = (options) => (app) =>
    app
      .stream('ids', options)
      .groupBy(({ id }) => id)
      .reduce('first', (first) => first)
      .to('firsts', options);
  await expect(launch({ id: 'ids' }, build({})).running).rejects.toThrow(/at id .*bigintJson/);

  await start({ id: 'ids' }, build({ value: bigintJson() }));
  const written = [];
  for await (const { value } of relevo.consumer({ topics: ['firsts'], from: 'earliest' }))
    if (written.push(String(value)) === 2) break;
  expect(written).toEqual(texts);
});

test('a change in place reaches neither another branch nor the sum of another key', async () => {
  const values = [{ user: { name: 'a' } }, { user: { name: 'b' } }];
  await write(
    'people',
    values.map((value) => ({ key: value.user.name, value })),
  );
  const empty = { names: [], distinct: new Set() };
  await start({ id: 'people' }, (app) => {
    const people = app.stream('people');
    people.map((value) => (delete value.user.name, value)).to('masked');
    people.to('unmasked');
    people
      .groupByKey()
      .aggregate('names', {
        initial: () => ({ ...empty }),
        add: (sum, { user }) => (sum.names.push(user.name), sum.distinct.add(user.name), sum),
      })
      .to('names-by-key');
  });
  expect(await read('masked', 2)).toEqual([{ user: {} }, { user: {} }]);
  expect(await read('unmasked', 2)).toEqual(values);
  expect(await read('names-by-key', 2)).toEqual([
    { names: ['a'], distinct: ['a'] },
    { names: ['b'], distinct: ['b'] },
  ]);
});
