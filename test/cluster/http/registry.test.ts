/** Confluent's API, and the checks of plain records. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API } from '../../lib/http.ts';
import { connectInbox } from '../../lib/mqtt-inbox.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';

let cluster: TestCluster;

beforeAll(async () => {
  const single = {
    'default.replication.factor': 1,
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
  };
  cluster = await TestCluster.start({
    ...WITH_MQTT,
    brokers: 1,
    settings: { ...API, ...LONG_TIMEOUTS, ...single },
  });
});
afterAll(() => cluster.destroy());

async function call(route: string, body?: object, headers = {}) {
  const [method, path] = route.split(' ');
  const response = await fetch(`http://${cluster.broker(1).httpAddress}${path}`, {
    method,
    headers: { 'content-type': 'application/json', ...headers },
    ...(body && { body: JSON.stringify(body) }),
  });
  const answer = await response.json();
  if (answer.error_code)
    expect(String(answer.error_code).slice(0, 3)).toBe(String(response.status));
  return answer;
}

const code = async (...args: Parameters<typeof call>) => (await call(...args)).error_code;
const record = (name: string, ...fields: object[]) => ({
  schema: JSON.stringify({ type: 'record', name, fields }),
});
const register = (subject: string, body: object) =>
  call(`POST /subjects/${subject}/versions?normalize=False`, body);
const A = { name: 'a', type: 'int' };
const B = { name: 'b', type: 'int' };

test('equal schemas share an id, whatever their formatting', async () => {
  const { id, guid } = await register('one', { schema: '{ "type": "string" }', references: null });
  expect(await register('a%2Fb.proto', { schema: '"string"' })).toMatchObject({ id, version: 1 });
  expect(await call('POST /subjects/one', { schema: '"string"' })).toEqual({
    subject: 'one',
    version: 1,
    id,
    guid,
    schema: '"string"',
  });
  expect(await call(`GET /schemas/guids/${guid}`)).toMatchObject({ id });
  expect(await call(`GET /schemas/ids/${id}/schema?subject=other`)).toBe('string');
  expect(await call(`GET /schemas/ids/${id}/subjects`)).toEqual(['a/b.proto', 'one']);
  expect(await call('GET /subjects/?offset=1&limit=1')).toEqual(['one']);
});

test.each([
  ['BACKWARD', true, false],
  ['BACKWARD_TRANSITIVE', false, false],
  ['FORWARD', true, true],
  ['FULL', true, false],
  ['FULL_TRANSITIVE', false, false],
  ['NONE', true, true],
])('the level %s', async (compatibility, mayDropDefault, mayAddRequired) => {
  await call(`PUT /config/${compatibility}`, { compatibility });
  await register(compatibility, record('R', A));
  await register(compatibility, record('R', A, { ...B, default: 0 }));
  const check = `POST /compatibility/subjects/${compatibility}/versions`;
  expect(await call(check, record('R', A, B))).toEqual({ is_compatible: mayDropDefault });
  expect(await register(compatibility, record('R', A, { name: 'c', type: 'int' }))).toMatchObject(
    mayAddRequired
      ? { version: 3 }
      : {
          error_code: 40901,
          message: expect.stringMatching(/^Schema being registered is incompatible.*version 2: c/),
        },
  );
  expect(await register(compatibility, record('R', A))).toMatchObject({ version: 1 });
});

test('a deleted schema keeps its id, and its references stay', async () => {
  const inner = await register('inner', record('Inner', A));
  const outer = {
    ...record('Outer', { name: 'i', type: 'Inner' }),
    references: [{ name: 'Inner', subject: 'inner', version: -1 }],
  };
  const { id } = await register('outer', outer);
  expect(await call('GET /subjects/inner/versions/1/referencedby')).toEqual([id]);
  expect(await code('DELETE /subjects/inner')).toBe(42206);
  expect(await code('DELETE /subjects/outer?permanent=true')).toBe(40405);
  expect(await call('DELETE /subjects/outer/versions/latest')).toBe(1);
  expect(await code('DELETE /subjects/outer/versions/1')).toBe(40406);
  expect(await call('DELETE /subjects/inner')).toEqual([1]);
  expect(await call('GET /subjects?deletedOnly=true')).toEqual(['inner', 'outer']);
  expect(await call(`GET /schemas/ids/${id}`)).toMatchObject({ references: [{ version: 1 }] });
  expect(await code('DELETE /subjects/inner?permanent=true')).toBe(42206);
  for (const subject of ['outer', 'inner'])
    await call(`DELETE /subjects/${subject}?permanent=true`);
  expect(await code(`GET /schemas/ids/${id}`)).toBe(40403);
  // The same text now refers to another version 1, so it means something else.
  await register('inner', record('Inner', B));
  expect((await register('outer', outer)).id).toBeGreaterThan(id);
  expect((await register('back', record('Inner', A))).id).toBe(inner.id);
});

test('a new version inherits metadata and rules', async () => {
  const extras = {
    metadata: { properties: { team: 'a' } },
    ruleSet: { domainRules: [{ name: 'pii', type: 'ENCRYPT' }] },
  };
  await register('rules', { ...record('R', A), ...extras });
  expect(await register('rules', record('R', A))).toMatchObject({ version: 1, ...extras });
  expect(await register('rules', record('R'))).toMatchObject({ version: 2, ...extras });
  expect(await call('GET /subjects/rules/metadata?key=team&value=a')).toMatchObject({ version: 2 });
});

test('an import keeps ids, also the highest, and overwrites none', async () => {
  const top = {
    id: 2 ** 31 - 1,
    version: 2 ** 31 - 1,
    guid: '01234567-89ab-cdef-0123-456789abcdef',
  };
  expect((await register('old', { ...record('Old'), ...top })).error_code).toBe(42205);
  expect(await code('PUT /mode', { mode: 'IMPORT' })).toBe(42205);
  await call('PUT /mode/old', { mode: 'IMPORT' });
  for (const id of [0, 2 ** 31])
    expect((await register('old', { ...record('Old'), id })).error_code).toBe(422);
  expect((await register('old', { ...record('Old'), id: 1 })).message).toMatch(/^Overwrite/);
  expect(await register('old', { ...record('Old'), ...top })).toMatchObject(top);
  expect(await call('DELETE /mode/old')).toEqual({ mode: 'IMPORT' });
  expect((await register('old', record('Old', { ...A, default: 0 }))).error_code).toBe(42205);
  expect((await register('new', record('New'))).id).toBe(top.id - 1);
  await call('PUT /mode/new', { mode: 'READONLY' });
  expect(await code('DELETE /subjects/new')).toBe(42205);
});

test.each([
  ['GET /associations/resources/-/orders?resourceType=topic', undefined, 404],
  ['GET /config/none', undefined, 40408],
  ['GET /mode/none', undefined, 40409],
  ['GET /subjects/none/versions', undefined, 40401],
  ['GET /subjects/one/versions/2', undefined, 40402],
  ['GET /subjects/one/versions/0', undefined, 42202],
  ['GET /subjects/one/versions/1?format=logical', undefined, 400],
  ['DELETE /subjects/one/versions/', undefined, 42202],
  ['POST /subjects/one', record('R'), 40403],
  ['POST /subjects/x/versions', { schema: '{' }, 42201],
  ['POST /subjects/x/versions', { schema: '"int"', schemaType: 'XML' }, 42201],
  ['POST /subjects/x/versions', { schema: '"int"', schemaTagsToAdd: [{}] }, 422],
  ['POST /subjects/:*:x/versions', record('R'), 42208],
  ['PUT /config', { compatibility: 'SIDEWAYS' }, 42203],
  ['PUT /config', { defaultRuleSet: {} }, 422],
])('%s %j is refused with %i', async (route, body, expected) => {
  expect(await code(route, body)).toBe(expected);
});

test('another site is refused', async () => {
  expect(await code('GET /subjects', undefined, { origin: 'http://other.test' })).toBe(40301);
});

test('plain JSON from HTTP and MQTT is checked against the versions of the topic', async () => {
  const settings = { 'value.schema.validation': 'refuse' };
  await call('POST /v1/topics', { name: 'mqtt', partitions: 1, settings });
  await call('PUT /config/mqtt-value', { compatibility: 'NONE' });
  for (const type of ['boolean', 'integer'])
    await register('mqtt-value', {
      schemaType: 'JSON',
      schema: JSON.stringify({ type: 'object', properties: { n: { type } } }),
    });
  const write = (values: unknown[], headers?: object) =>
    call(
      'POST /v1/topics/mqtt/records',
      { records: values.map((n) => ({ value: { n } })) },
      headers,
    );
  const key = { 'idempotency-key': 'k' };
  for (const headers of [{}, key])
    expect(await write([1, 'x'], headers)).toMatchObject({
      status: 400,
      detail: expect.stringMatching(/record 1: .*version 2.*: n: /),
    });
  const written = await write([1, true], key);

  const [port] = mqttPorts(cluster);
  const device = await connectInbox(port, { clientId: 'sensor' });
  const outcomes = await Promise.allSettled([
    ...['{"n":2}', '{"n":2.5}', '{"n":3}'].map((text) => device.publish('a/b', text)),
    device.publish('a/b', '', true),
  ]);
  expect(outcomes.map((one) => one.status === 'rejected' && one.reason.code)).toEqual([
    false,
    0x99,
    false,
    false,
  ]);
  await device.client.endAsync();
  await expect(
    connectInbox(port, { will: { topic: 'a/b', payload: 'gone' } }),
  ).rejects.toMatchObject({ code: 0x99 });

  await call('DELETE /subjects/mqtt-value');
  expect(await write([1, true], key)).toEqual(written);
  expect((await call('GET /v1/topics/mqtt/records?from=earliest')).records).toHaveLength(5);
});
