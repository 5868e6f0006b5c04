/** A merged registry, in which id 1 has three meanings, is imported, mirrored and used. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Relevo, defineTopic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { protobuf } from '@relevo/client/protobuf';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { relevo } from '../../../packages/cli/test/host.ts';

const SETTING = 'confluent.schema.validation.context.name';
const record = (field: string, name = 'R', type = 'int') =>
  JSON.stringify({ type: 'record', name, fields: [{ name: field, type }] });
const framed = (id: number, ...bytes: number[]) => Buffer.of(0, 0, 0, 0, id, ...bytes);
const proto = (field: string) => `syntax = "proto3"; message M { ${field}; }`;
const PII = proto('int32 n = 1 [(acme.pii) = true]');
const JAVA = { type: 'string', pattern: '(?i)a++' };
const MONEY = [{ name: 'Money', subject: 'money', version: 1 }];
const VERSIONS = [
  ['orders-value', { id: 1, schema: record('plain') }],
  [':.prod:orders-value', { id: 1, schema: record('prod') }],
  [':.eu:bills-value', { id: 1, schema: record('eu') }],
  ['money', { id: 2, schema: record('dollars', 'Money') }],
  [':.prod:money', { id: 2, schema: record('cents', 'Money') }],
  [':.prod:prices-value', { id: 3, schema: record('sum', 'R', 'Money'), references: MONEY }],
  ['pii-value', { id: 4, schemaType: 'PROTOBUF', schema: PII }],
  ['names-value', { id: 5, schemaType: 'JSON', schema: JSON.stringify(JAVA) }],
] as const;

const stops = [];
async function start() {
  const cluster = await startCluster({ brokers: 1 });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  stops.push(() => client.close().then(() => cluster.stop()));
  const call = async (route: string, body?: object) => {
    const [method, path] = route.split(' ');
    const headers = { 'content-type': 'application/json' };
    const options = { method, ...(body && { headers, body: JSON.stringify(body) }) };
    return (await fetch(cluster.httpUrl + path, options)).json();
  };
  const run = async (line: string, stdin = '') => {
    const env = { RELEVO_BOOTSTRAP: String(cluster.bootstrap) };
    const { stdout, stderr } = await relevo(line.split(' '), { stdin, env });
    return stdout + stderr;
  };
  const content = () => call('GET /schemas?subjectPrefix=:*:&deleted=true');
  return { cluster, client, admin: client.admin, call, run, content };
}
let source: Awaited<ReturnType<typeof start>>;
let here: typeof source;

beforeAll(async () => {
  [source, here] = await Promise.all([start(), start()]);
  await source.call('PUT /mode/:.__GLOBAL:', { mode: 'IMPORT' });
  for (const [subject, body] of VERSIONS)
    expect(await source.call(`POST /subjects/${subject}/versions`, body)).toMatchObject(body);
  await source.call('DELETE /mode/:.__GLOBAL:');
  await source.call('PUT /contexts/.prod/config', { compatibility: 'NONE' });
});
afterAll(() => Promise.all(stops.map((stop) => stop())));

async function topicWith(topic: string, value: Buffer, config = {}) {
  await here.admin.createTopic({
    topic,
    partitions: 1,
    config: { 'value.schema.validation': 'refuse', ...config },
  });
  await here.client.producer().send({ topic, value });
}

async function firstOf(topic: string, value) {
  const partitions = [{ topic: defineTopic(topic, { value }), partition: 0, until: 1 }];
  for await (const one of here.client.consumer({ partitions, from: 'earliest' })) return one.value;
  return undefined;
}
const overHttp = async (topic: string) =>
  JSON.stringify(await here.call(`GET /v1/topics/${topic}/records?decode=true`));
const printed = (topic: string) => here.run(`consume ${topic} --decode`);

test('an import takes everything, and names what needs attention', async () => {
  const output = await here.run(`schema import ${source.cluster.httpUrl}`);
  expect(output).toContain('imported 8 of 8');
  expect(output).toMatch(/unchecked: pii-value version 1: .*acme.pii/);
  expect(output).toContain(':.prod:orders-value shares ids with orders-value');
  expect(await here.content()).toEqual(await source.content());
  expect(await here.run(`schema import ${source.cluster.httpUrl}`)).toContain('imported 0 of 8');
  expect(await here.run('schema list names')).toContain('1 (unchecked)');
  expect(await here.run('schema show --id :.eu:1')).toContain(':.eu:bills-value');
  expect(await here.run('schema types')).toContain('valueSubject: ":.prod:prices-value"');
});

test.each([
  ['GET /contexts', ['.', '.eu', '.prod']],
  ['GET /contexts/eu/subjects', [':.eu:bills-value']],
  ['GET /subjects?subjectPrefix=:*:mo', [':.prod:money', 'money']],
  ['GET /schemas', [{ id: 2 }, { id: 5 }, { id: 1 }, { id: 4 }]],
  ['GET /schemas/ids/1', { schema: record('plain') }],
  ['GET /schemas/ids/1?subject=orders-value', { schema: record('plain') }],
  ['GET /schemas/ids/1?subject=bills-value', { schema: record('eu') }],
  ['GET /schemas/ids/1?subject=:.prod', { schema: record('prod') }],
  ['GET /contexts/.prod/schemas/ids/1/subjects', [':.prod:orders-value']],
  ['GET /schemas/ids/3', { error_code: 40403 }],
  ['GET /contexts/.prod/schemas/ids/3', { references: MONEY }],
  [
    'GET /contexts/.prod/schemas/ids/3?referenceFormat=qualified',
    { references: [{ subject: ':.prod:money' }] },
  ],
  ['GET /subjects/bills-value/versions/1', { subject: ':.eu:bills-value' }],
  ['GET /contexts/.prod/subjects/bills-value/versions/1', { error_code: 40401 }],
  ['GET /contexts/.prod/subjects/money/versions/1/referencedby', [3]],
  ['GET /subjects/money/versions/1/referencedby', []],
  ['DELETE /subjects/:.prod:money', { error_code: 42206 }],
  ['GET /config/:.prod:new?defaultToGlobal=true', { compatibilityLevel: 'NONE' }],
  ['GET /config', { compatibilityLevel: 'BACKWARD' }],
  ['GET /v1/subjects/pii-value', { schema: { unchecked: expect.stringContaining('acme.pii') } }],
])('%s', async (route, answer) => {
  expect(await here.call(route)).toMatchObject(answer);
});

test('readers take an id from the context of the topic, and do not guess', async () => {
  await topicWith('orders', framed(1, 14), { [SETTING]: '.prod' });
  await topicWith('bills', framed(1, 14));
  await topicWith('prices', framed(3, 14));
  for (const [topic, field] of [
    ['orders', 'prod'],
    ['bills', 'eu'],
  ]) {
    expect(await firstOf(topic, avro(record(field)))).toEqual({ [field]: 7 });
    for (const read of [overHttp, printed]) expect(await read(topic)).toContain(`{"${field}":7}`);
  }
  expect(await printed('prices')).toContain('{"sum":{"cents":7}}');
  await topicWith('dead', framed(1, 14), { 'value.schema.validation': 'off' });
  for (const read of [overHttp, printed]) expect(await read('dead')).toContain(SETTING);
  await expect(firstOf('dead', avro(record('plain')))).rejects.toThrow(SETTING);
});

test('writers use the context of the topic', async () => {
  const producer = here.client.producer();
  await here.run('produce orders --encode', '{"prod":8}');
  await here.call('POST /v1/topics/orders/records?encode=true', {
    records: [{ value: { prod: 9 } }],
  });
  await producer.send({
    topic: defineTopic('orders', { value: avro(record('next')) }),
    value: { next: 10 },
  });
  expect(await printed('orders')).toMatch(/"prod":8.*"prod":9.*"next":10/s);
  const file = join(mkdtempSync(join(tmpdir(), 'relevo-contexts-')), 'orders-value.avsc');
  onTestFinished(() => rmSync(dirname(file), { recursive: true }));
  writeFileSync(file, record('fromFile'));
  expect(await here.run(`schema register ${file}`)).toContain(':.prod:orders-value');
  expect(await here.call('GET /subjects/orders-value/versions')).toEqual([1]);
  await expect(producer.send({ topic: 'orders', value: framed(5, 49) })).rejects.toThrow(SETTING);
});

test('a definition does not take the version that another context has of it', async () => {
  const value = z.object({ n: z.number() });
  const topic = defineTopic('moved', { value });
  const { text } = topic.value.schema.definition;
  for (const each of [text, '{}'])
    await here.admin.schemas.register({ subject: 'moved-value', type: 'JSON', text: each });
  await here.admin.createTopic({ topic: 'moved', partitions: 1, config: { [SETTING]: '.eu' } });
  await here.client.producer().send({ topic, value: { n: 1 } });
  expect(await firstOf('moved', value)).toEqual({ n: 1 });
});

test('the producers and readers of unchecked schemas go on, but no new one is taken', async () => {
  const register = (subject: string, schemaType: string, schema: string) =>
    here.call(`POST /subjects/${subject}/versions`, { schemaType, schema });
  expect(await register('names-value', 'JSON', JSON.stringify(JAVA, null, 2))).toMatchObject({
    id: 5,
  });
  expect(await register('pii-value', 'PROTOBUF', PII.replaceAll(' ', '\n'))).toMatchObject({
    id: 4,
  });
  expect(await register('other', 'PROTOBUF', PII)).toMatchObject({ error_code: 42201 });
  expect((await register('names-value', 'JSON', '{}')).message).toContain('version 1 is unchecked');
  expect(await register('pii-value', 'PROTOBUF', proto('string n = 1'))).toMatchObject({
    error_code: 40901,
  });
  expect(await register('pii-value', 'PROTOBUF', proto('int64 n = 1'))).toMatchObject({
    version: 2,
  });
  await topicWith('pii', framed(4, 0, 8, 7));
  await topicWith('names', framed(5, ...Buffer.from('"AA"')));
  for (const read of [overHttp, printed]) expect(await read('pii')).toContain('{"n":7}');
  expect(
    await firstOf('pii', protobuf({ text: proto('int32 n = 1'), references: [] })),
  ).toMatchObject({ n: 7 });
  expect(await firstOf('names', z.string())).toBe('AA');
});

test("a mirror copies contexts, unchecked schemas and a topic's context", async () => {
  const { admin, content, call } = await start();
  await source.admin.createTopic({
    topic: 'orders',
    partitions: 1,
    config: { [SETTING]: '.prod' },
  });
  await admin.mirrors.create('old', {
    source: { bootstrap: [...source.cluster.kafkaBootstrap] },
    registry: { url: source.cluster.httpUrl },
    options: { topics: ['orders'], refreshMs: 1000 },
  });
  const wait = { timeout: 60_000, interval: 200 };
  await expect.poll(content, wait).toEqual(await source.content());
  await source.call('POST /subjects/:.prod:orders-value/versions', { schema: record('later') });
  const latest = () => admin.schemas.get({ topic: 'orders', subject: 'orders-value' });
  await expect.poll(latest, wait).toMatchObject({ text: record('later') });
  const own = () => call('POST /subjects/:.prod:orders-value/versions', { schema: record('own') });
  expect((await own()).message).toContain('at the source');
  await admin.mirrors.promote('old', { execute: true, quietMs: 100, timeoutMs: 60_000 });
  expect(await own()).toMatchObject({ version: 3 });
});
