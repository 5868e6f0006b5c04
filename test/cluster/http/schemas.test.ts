/** Records with schemas, as JSON on every route. The stored bytes are spelled out, so that no encoder checks itself. */
import { Relevo, defineTopic } from '@relevo/client';
import { protobuf } from '@relevo/client/protobuf';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { z } from 'zod';
import { LONG_TIMEOUTS } from '../../lib/cluster.ts';
import { httpClient, readAll, searchAll } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';

let cluster: Awaited<ReturnType<typeof startCluster>>,
  relevo: Relevo,
  api: ReturnType<typeof httpClient>;

beforeAll(async () => {
  cluster = await startCluster({ brokers: 3, settings: LONG_TIMEOUTS });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  api = httpClient(cluster.httpUrls.map((url) => new URL(url).host));
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
});

const LONG = '9007199254740993';
const avro = (fields: object) =>
  JSON.stringify({
    type: 'record',
    name: 'Order',
    fields: Object.entries(fields).map(([name, type]) => ({ name, type })),
  });
const ORDER = avro({
  id: 'long',
  total: { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 },
});
const register = (subject: string, text: string, type = 'AVRO') =>
  relevo.admin.schemas.register({ subject, text, type });
const base64 = (hex: string) => Buffer.from(hex, 'hex').toString('base64');
const head = (id: number) => id.toString(16).padStart(10, '0');
const binary = (hex: string) => ({ value: base64(hex), valueEncoding: 'base64' });
const write = (topic: string, records, query = 'encode') =>
  api.ok(`POST /v1/topics/${topic}/records?${query}`, { records });

async function create(name: string, text: string, { type = 'AVRO', partitions = 1 } = {}) {
  await api.ok('POST /v1/topics', { name, partitions });
  return register(`${name}-value`, text, type);
}

test.each([
  ['AVRO', ORDER, `{"id":${LONG},"total":"19.90"}`, '82808080808080200407c6'],
  [
    'PROTOBUF',
    'syntax="proto3"; message Order { int64 id = 1; }',
    `{"id":"${LONG}"}`,
    '00088180808080808010',
  ],
  [
    'JSON',
    '{"type":"object","properties":{"id":{"type":"integer"}}}',
    `{"id":${LONG}}`,
    Buffer.from(`{"id":${LONG}}`).toString('hex'),
  ],
])('%s keeps its digits, and is converted only on request', async (type, text, json, hex) => {
  const { id } = await create(type, text, { type });
  const keySchema = await register(`${type}-key`, '"string"');
  const path = `/v1/topics/${type}/records`;
  await api.ok(`POST ${path}?encode`, `{"records":[{"key":"7","value":${json}},{"value":null}]}`);
  const page = await api.send(`GET ${path}?decode`);
  expect(page.text).toContain(`"key":"7","value":${json},`);
  expect(page.json.records[0].valueSchema).toMatchObject({
    id,
    type,
    subject: `${type}-value`,
    version: 1,
  });
  expect((await api.send(`GET ${path}`)).text).not.toContain('Schema');

  await expect(api.ok(`POST ${path}`, page.text)).rejects.toThrow('add ?encode=true');
  await expect(
    write(type, [{ value: json }, { value: { id: true, ...(type === 'AVRO' && { total: '1' }) } }]),
  ).rejects.toThrow(/400.*records\.1: the value .*: id: /);
  await api.ok(`POST ${path}?encode`, (await api.send(`GET ${path}?decode&values=text`)).text);
  const stored = [
    { key: Buffer.from(`${head(keySchema.id)}0237`, 'hex').toString(), ...binary(head(id) + hex) },
    { value: null },
  ];
  expect(await readAll(api, type, 'values=base64')).toMatchObject([...stored, ...stored]);
  const find = async (value: string) =>
    (await searchAll(api, type, { decode: true, key: '7', field: { path: 'id', value } })).records
      .length;
  expect([await find(LONG), await find('9007199254740992')]).toEqual([2, 0]);
});

test('a key without its schema id is refused', async () => {
  await create('typed', '"int"');
  await register('typed-key', '{"type":"integer"}', 'JSON');
  const records = [{ key: '7', value: 1 }];
  await write('typed', records);
  await expect(write('typed', records, '')).rejects.toThrow(/400.*no schema id.*\?encode=true/);
  expect(await readAll(api, 'typed', 'decode')).toMatchObject([{ key: '7', value: 1 }]);
});

test('where keys have their ids in headers, an encoded key is that of the SDK, or is refused', async () => {
  const value = protobuf({ text: 'syntax="proto3"; message M { int32 n = 1; }', references: [] });
  const topic = defineTopic('headed', { key: z.string(), value, schemaIdIn: 'header' });
  await relevo.admin.createTopic({ topic, partitions: 3 });
  const records = Array.from('abcdefgh', (key) => ({ key, value: { n: 1 } }));
  await relevo.producer().send(records.map((record) => ({ topic, ...record })));
  const stored = async () =>
    (await readAll(api, 'headed', 'values=base64'))
      .map((one) => JSON.stringify([one.partition, one.key, one.value, one.headers]))
      .sort();
  const ofSdk = await stored();

  await expect(write('headed', records)).rejects.toThrow(/400.*schemaIdIn=header/);
  await expect(write('headed', records, 'schemaIdIn=header')).rejects.toThrow('?encode=true');
  await write('headed', records, 'encode&schemaIdIn=header');
  expect(await stored()).toEqual([...ofSdk, ...ofSdk].sort());

  await write('headed', [{ value: { n: 2 } }]);
  await write('headed', [{ key: 'z', value: { n: 3 } }], 'encode&schemaIdIn=payload');
  expect(await readAll(api, 'headed', 'decode')).toContainEqual(
    expect.objectContaining({ key: 'z', value: { n: 3 }, headers: [] }),
  );
});

test('every leader filters decoded fields, and a record that cannot be decoded has its reason', async () => {
  const { id, guid } = await create('mixed', ORDER, { partitions: 3 });
  await register('mixed-key', avro({ shops: { type: 'array', items: 'int' } }));
  await write(
    'mixed',
    [0, 1, 2].map((n) => ({
      partition: n,
      key: { shops: [n] },
      value: { id: n, total: `${n}.50` },
    })),
  );
  const headers = [{ key: '__value_schema_id', ...binary(`01${guid.replaceAll('-', '')}`) }];
  await write(
    'mixed',
    [
      { ...binary('0e0201'), headers },
      binary(`${head(id)}80`),
      binary(head(999)),
      { value: { items: [{ n: 1 }, { n: 2.5 }] } },
    ],
    'partition=0',
  );
  expect((await readAll(api, 'mixed', 'decode&partitions=0')).slice(1)).toMatchObject([
    { value: { id: 7, total: '0.01' } },
    { ...binary(`${head(id)}80`), valueError: expect.stringMatching(/"mixed-value": id: /) },
    { valueError: expect.stringContaining('999') },
    { value: { items: [{ n: 1 }, { n: 2.5 }] } },
  ]);
  for (const [filter, count] of [
    [{ cel: 'double(value.total) > 0.1 && typedKey.shops[0] == value.id' }, 3],
    [{ text: '.50' }, 3],
    [{ key: '{"shops":[1]}' }, 1],
    [{ field: { path: 'items.n', value: '2.50' } }, 1],
  ] as const) {
    const found = await searchAll(api, 'mixed', { decode: true, budgetMs: 10_000, ...filter });
    expect([found.records.length, found.decodeErrors], JSON.stringify(filter)).toEqual([count, 2]);
  }
  expect((await searchAll(api, 'mixed', { text: '.50' })).records).toEqual([]);
});

test('a repeat gets the first receipts, although the latest schema no longer fits', async () => {
  const { id } = await create('keyed', avro({ a: 'int', b: 'int' }));
  const records = [{ value: { a: 1, b: 2 } }];
  const send = (key: string, query = 'encode') =>
    api.send(
      `POST /v1/topics/keyed/records?tokens&${query}`,
      { records },
      { 'idempotency-key': key },
    );
  const first = await send('one');
  await register('keyed-value', avro({ a: 'int' }));
  expect(await send('one')).toMatchObject({ status: 200, text: first.text });
  expect((await send('one', '')).status).toBe(422);
  expect((await send('two')).json.code).toBe('INVALID_RECORD');
  expect((await send('two', `encode&valueSchemaId=${id}`)).json.receipts).toMatchObject([
    { offset: 1 },
  ]);
});

test('answers end when their JSON fills a page, and no route loses or repeats the rest', async () => {
  // Each record has 3 kB, and 1.5 MB as JSON.
  const items = { type: 'enum', name: 'Word', symbols: ['w'.repeat(500)] };
  const { id } = await create('wide', JSON.stringify({ type: 'array', items }), { partitions: 2 });
  const keys = ['a', 'b', 'c', 'd'];
  await write(
    'wide',
    keys.map((key) => ({
      key,
      partition: key === 'd' ? 1 : 0,
      ...binary(`${head(id)}f02e${'00'.repeat(3_001)}`),
    })),
    '',
  );
  const expectAll = async (next: (cursor: string) => Promise<object>) => {
    const seen: string[] = [];
    for (let cursor = '', pages = 0; seen.length < keys.length && pages < 20; pages++) {
      const page = await next(cursor);
      const records = page.records ?? page.jobs ?? page.letters;
      expect(records.length).toBeLessThan(3);
      seen.push(
        ...records.map(({ key, value, attempt = 1 }) => `${key} ${value.length} ${attempt}`),
      );
      ({ cursor } = page);
    }
    expect(seen.sort()).toEqual(keys.map((key) => `${key} 3000 1`));
  };
  for (const path of ['records', 'records/newest'])
    await expectAll((cursor) => api.ok(`GET /v1/topics/wide/${path}?decode&cursor=${cursor}`));
  await expectAll((cursor) => api.ok('POST /v1/topics/wide/search?decode', { cursor }));
  const events = api.events('/v1/topics/wide/events?decode&from=earliest');
  await events.next();
  await expectAll(async () => ({ records: [(await events.next()).value.data] }));
  await events.return();

  const take = { topic: 'wide', decode: true, limit: 10, waitMs: 10_000 };
  await expectAll(async () => {
    const page = await api.ok('POST /v1/groups/g/take', { ...take, start: 'earliest' });
    await api.ok('POST /v1/groups/g/commit', { token: page.token });
    return page;
  });
  await api.ok('POST /v1/topics', { name: 'failed', partitions: 1 });
  await api.ok('PUT /v1/queues/q', {
    topics: ['wide'],
    set: { 'errors.deadletterqueue.topic.name': 'failed' },
  });
  const tokens = [];
  await expectAll(async () => {
    const page = await api.ok('POST /v1/queues/q/take', take);
    tokens.push(...page.jobs.map(({ token }) => token));
    return page;
  });
  const { jobs } = await api.ok('GET /v1/queues/q/jobs?topic=wide&partition=0&preview&decode');
  expect(jobs.map(({ preview }) => preview.value.slice(0, 4))).toEqual(['["ww', '["ww', '["ww']);
  for (const token of tokens) await api.ok('POST /v1/queues/q/reject', { token });
  await until('the dead letters', async () => (await readAll(api, 'failed')).length === 4);
  await expectAll((cursor) =>
    api.ok(`GET /v1/topics/failed/dead-letters/records?group=q&decode&cursor=${cursor}`),
  );
});

test('without a controller, an unknown id stops a search instead of counting as invalid', async () => {
  await api.ok('POST /v1/topics', { name: 'alone', partitions: 1, replicationFactor: 1 });
  await write('alone', [binary(head(999))], '');
  const [{ leader }] = (await api.ok('GET /v1/topics/alone')).partitions;
  const survivor = httpClient([new URL(cluster.httpUrls[leader - 1]).host]);
  await Promise.all([1, 2, 3].filter((id) => id !== leader).map((id) => cluster.kill(id)));
  expect(await survivor.ok('POST /v1/topics/alone/search?decode')).toMatchObject({
    covered: [{ to: 0, error: expect.stringContaining('whether its metadata is current') }],
    skipped: [{ reason: 'unavailable' }],
    decodeErrors: 0,
    cursor: expect.any(String),
  });
});
