/** What Confluent's clients and tools rely on, and what has gone wrong in other registries. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API } from '../../lib/http.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.start({ brokers: 1, settings: { ...API, ...LONG_TIMEOUTS } });
});
afterAll(() => cluster.destroy());

/** The body goes without a JSON media type, as some Go clients send it. */
async function call(route: string, body?: object) {
  const [method, path] = route.split(' ');
  const url = `http://${cluster.broker(1).httpAddress}${path}`;
  return (
    await fetch(url, { method, ...(body && { body: Buffer.from(JSON.stringify(body)) }) })
  ).json();
}

async function register(subject: string, body: object, query = '') {
  const answer = await call(`POST /subjects/${subject}/versions${query}`, body);
  expect(answer.message).toBeUndefined();
  return answer;
}

const record = (name: string, ...types: unknown[]) => ({
  type: 'record',
  name,
  fields: types.map((type, at) => ({ name: `f${at}`, type })),
});
const avro = (schema: unknown, ...names: string[]) => ({
  schema: JSON.stringify(schema),
  references: names.map((name) => ({ name, subject: name, version: 1 })),
});
const proto = (text: string) => ({
  schemaType: 'PROTOBUF',
  schema: `syntax = "proto3"; package p; ${text}`,
});
const CURRENCY = { type: 'enum', name: 'Currency', namespace: 'money', symbols: ['EUR'] };

test('a generated Java class, which has its references inlined, finds its version', async () => {
  await register('money.Currency', avro(CURRENCY));
  const { id } = await register(
    'price',
    avro(record('Price', 'money.Currency', 'money.Currency'), 'money.Currency'),
  );
  const inlined = avro(record('Price', CURRENCY, 'money.Currency'));
  expect(await call('POST /subjects/price', inlined)).toMatchObject({ id });
  expect(await register('price', inlined)).toMatchObject({ id, version: 1 });
  expect(await call(`GET /schemas/ids/${id}?format=resolved`)).toMatchObject({
    schema: inlined.schema,
  });
  const other = avro(record('Price', { ...CURRENCY, symbols: ['USD'] }, 'money.Currency'));
  expect(await call('POST /subjects/price', other)).toMatchObject({ error_code: 40403 });
});

test('references may define the same type, or be a union of types', async () => {
  for (const name of ['Up', 'Down']) await register(name, avro(record(name, CURRENCY)));
  await register('events', avro(['Up', 'Down'], 'Up', 'Down'));
  await register('common', avro([CURRENCY, record('Other')]));
  expect(await register('event', avro(record('Event', 'money.Currency'), 'common'))).toMatchObject({
    version: 1,
  });
});

test.each([true, false])(
  'a lookup finds what was registered with normalize=%s, in any order',
  async (normalize) => {
    const { id } = await register(
      `n${normalize}`,
      proto('message M { int32 c = 3; int32 a = 1; int32 b = 2; }'),
      `?normalize=${normalize}`,
    );
    const reordered = proto('message M { int32 b = 2; int32 a = 1; int32 c = 3; }');
    expect(
      await call(`POST /subjects/n${normalize}?normalize=${!normalize}`, reordered),
    ).toMatchObject({ id });
  },
);

test('the text that Java derives from a descriptor finds the text of the .proto file', async () => {
  const options = ['option java_package = "x";', 'option java_multiple_files = true;'];
  const { id } = await register(
    'maps',
    proto(
      `${options.join('')} enum E { A = 0; } message M { map<string, int64> pages = 1; E e = 2; }`,
    ),
  );
  const derived =
    proto(`${options.toReversed().join('')} message M { repeated .p.M.PagesEntry pages = 1; .p.E e = 2;
    message PagesEntry { option map_entry = true; string key = 1; int64 value = 2; } } enum E { A = 0; }`);
  expect(await call('POST /subjects/maps', derived)).toMatchObject({ id });
});

test('a property may be called id, and a body may have nulls', async () => {
  const schema = JSON.stringify({
    $defs: {
      Item: { type: 'object', properties: { id: { type: 'string' } }, default: { id: 'a' } },
    },
    properties: { id: { $ref: '#/$defs/Item' } },
  });
  const body = {
    schemaType: 'JSON',
    schema,
    metadata: null,
    ruleSet: null,
    propagateSchemaTags: false,
  };
  expect(await register('pydantic', body)).toMatchObject({ schema });
});

test('a subject may have any character, and a URL may end with a slash', async () => {
  const subject = '/a b+c/%2F;ü?#.proto';
  await register(encodeURIComponent(subject), avro('int'));
  expect(await call('GET //subjects')).toContain(subject);
});

test('an id is described as a version of the subject that the client names', async () => {
  const { id, guid } = await register('first', avro('long'));
  for (const type of ['int', 'long']) await register('second', avro(type));
  expect(
    await call(`GET /schemas/ids/${id}?fetchMaxId=false&subject=second&referenceFormat=qualified`),
  ).toMatchObject({ subject: 'second', version: 2 });
  expect(await call(`GET /schemas/guids/${guid}/ids`)).toEqual([{ context: '.', id }]);
});

test('deleted versions are listed on request, and are never the latest', async () => {
  await register('Part', avro(record('Part')));
  await register('gone', avro(['int']));
  const { id } = await register('gone', avro(['int', 'Part'], 'Part'));
  await call('DELETE /subjects/gone/versions/2');
  expect(await call('GET /subjects/gone/versions/latest?deleted=true')).toMatchObject({
    version: 1,
  });
  expect(await call('GET /subjects/gone/versions?deletedAsNegative=true')).toEqual([1, -2]);
  expect(await call('GET /subjects/gone/versions?deleted=False&deleted_only=True')).toEqual([2]);
  expect(await call('GET /subjects/Part/versions/1/referencedby')).toEqual([]);
  expect(await call('GET /subjects/Part/versions/1/referencedby?deleted=true')).toEqual([id]);
});

test('rules can be added without the schema, and empty ones remove them', async () => {
  const none = {
    ...avro('int'),
    ruleSet: { domainRules: [] },
    metadata: { tags: {}, sensitive: [] },
  };
  await register('contract', avro('int'));
  expect(await register('contract', none)).toMatchObject({ version: 1 });
  const rule = { name: 'pii', type: 'ENCRYPT' };
  expect(await register('contract', { ruleSet: { domainRules: [rule] } })).toMatchObject({
    version: 2,
    schema: '"int"',
  });
  const fromJava = { ...avro('int'), ruleSet: { domainRules: [{ ...rule, disabled: false }] } };
  expect(await call('POST /subjects/contract', fromJava)).toMatchObject({ version: 2 });
  expect(await register('contract', { ...none, ...avro('long') })).toMatchObject({
    version: 3,
    ruleSet: { domainRules: [] },
  });
});

test('version -1 makes an earlier schema the latest again', async () => {
  const stamped = (version: number) => ({
    version,
    metadata: { properties: { 'confluent:version': String(version) } },
  });
  for (const type of ['string', 'bytes']) await register('back', avro(type));
  for (let count = 0; count < 2; count++)
    expect(await register('back', { ...avro('string'), version: -1 })).toMatchObject(stamped(3));
  expect(await register('back', avro(['string', 'null']))).toMatchObject(stamped(4));
});

test('settings are read back as they were written, and null removes one', async () => {
  const level = { compatibility: 'FULL', compatibilityLevel: 'FULL' };
  expect(
    await call('PUT /config/own', { ...level, normalize: false, validateFields: false, alias: '' }),
  ).toEqual({ compatibility: 'FULL', normalize: false });
  expect(await call('GET /config/own')).toEqual({ compatibilityLevel: 'FULL', normalize: false });
  expect(await call('PUT /config/own', { ...level, compatibility: 'NONE' })).toMatchObject({
    error_code: 422,
  });
  await call('PUT /config/own', { compatibility: null, normalize: null });
  for (const mode of ['READONLY', null]) await call('PUT /mode/own', { mode });
  for (const path of ['config/own', 'mode/own?recursive=false'])
    expect(await call(`DELETE /${path}`)).toMatchObject({ error_code: 40401 });
});

test('a read ignores a stray parameter, but no filter, and a change ignores none', async () => {
  await register('stray', avro('int'));
  expect(await call('GET /subjects/stray/versions/1?name=Stray')).toMatchObject({ version: 1 });
  for (const route of ['GET /schemas?ruleType=ENCRYPT', 'DELETE /subjects/stray?dryRun=true'])
    expect(await call(route)).toMatchObject({ error_code: 400 });
});

test('a verbose check reports an invalid schema as incompatible', async () => {
  expect(
    await call(
      'POST /compatibility/subjects/any/versions/?normalize=false&verbose=true',
      avro('Unknown'),
    ),
  ).toEqual({
    is_compatible: false,
    messages: [expect.stringMatching(/^Invalid schema.*Unknown/)],
  });
});
