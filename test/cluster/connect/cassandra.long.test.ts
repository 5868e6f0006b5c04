/** Cassandra out, with a real node. */
import { checkPipeline } from '@relevo/connect';
import { DEBEZIUM_UNAVAILABLE_VALUE } from '@relevo/connect/changes';
import { afterAll, beforeAll, test as anyTest, expect, onTestFinished } from 'vitest';
import { WAIT, followGuide } from '../../guides/reader.ts';
import { CASSANDRA, startCassandra } from '../../lib/servers/cassandra.ts';
import { until } from '../../lib/wait.ts';
import { checkOf, connectorOf, holdingProxy, writerOf } from './by-hand.ts';
import { editedSinkTests } from './edited-sink-suite.ts';
import { connectStage } from './stage.ts';
import { expectWiderKeyToWork, tableSinkTests } from './table-sink-suite.ts';

if ('missing' in CASSANDRA) console.warn(`Cassandra is NOT tested: ${CASSANDRA.missing}`);
const test = anyTest.skipIf('missing' in CASSANDRA);
const stage = connectStage();
let server;
beforeAll(async () => {
  server = await startCassandra(stage.directory);
}, 300_000);
afterAll(() => server?.close());

const cql = async (text) => (await server.client.execute(text)).rows?.map((row) => ({ ...row }));
const sink = (table, settings = {}) => ({
  name: table,
  topics: table,
  sink: { ...server.sink, table, ...settings },
});

followGuide('docs/programming/connectors/cassandra.md', async (reader) => {
  await reader.startCluster();
  const { hosts, username, password } = server.sink;
  reader.replace('localhost:9042', hosts[0]);
  Object.assign(reader.env, { CASSANDRA_USER: username, CASSANDRA_PASSWORD: password });
  await cql(reader.take('CREATE TABLE'));
  await reader.toTheEnd();
  const query = reader.take('SELECT');
  await expect.poll(() => cql(query), WAIT).toEqual([{ id: 7, item: 'cake' }]);
});

test('check says what is missing, and the statements that it names are enough', async () => {
  await cql('CREATE TABLE shop.rights (id text PRIMARY KEY)');
  await cql('CREATE TABLE shop.counts (id text PRIMARY KEY, n counter)');
  await cql("CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'hunter2'");
  const check = (settings) => checkOf(stage, sink('rights', settings));
  expect(await check({ tls: server.tls })).toContain('whose key is (id)');
  await expect(check({ tls: true })).rejects.toThrow('certificate');
  await expect(check({ password: 'wrong' })).rejects.toThrow('refuses the login');
  await expect(check({ datacenter: 'moon' })).rejects.toThrow(/datacenter1.*set "datacenter"/);
  await expect(check({ keyspace: 'typo' })).rejects.toThrow('there is no table');
  await expect(check({ table: 'counts' })).rejects.toThrow('has counters');
  await cql('GRANT MODIFY ON shop.rights TO ann');
  const ann = { username: 'ann', password: 'hunter2' };
  const { message } = await check(ann).catch((error) => error);
  for (const statement of message.split('run: ')[1].split('; ')) await cql(statement);
  await until('the rights', () => check(ann), { everyMs: 500 });
  await (await writerOf(stage, sink('rights', ann))).write(['a', {}]);
  expect(await cql('SELECT * FROM shop.rights')).toEqual([{ id: 'a' }]);
  await stage.write('rights', [{ key: 'a', value: '{"typo":1}' }]);
  const { findings } = await checkPipeline(stage.relevo, await stage.pipeline(sink('rights')));
  expect(findings).toContainEqual({
    level: 'failed',
    text: expect.stringContaining('no column "typo"'),
  });
});

test('values keep their precision, and what does not fit is refused', async () => {
  // Type, what is sent, what Cassandra prints, and what is refused.
  const cases = [
    ['bigint', '9223372036854775807', '9223372036854775807', '9223372036854775808'],
    ['int', '"7"', '7', '1.5'],
    ['varint', '1'.repeat(40), '1'.repeat(40), '"x"'],
    ['decimal', '0.123456789012345678910', '0.123456789012345678910', 'true'],
    ['double', '0.1', '0.1', '[]'],
    ['boolean', 'true', 'true', '2'],
    ['int', 'null', 'null', '""'],
    ['blob', '"AP8="', '"0x00ff"', '"no base64"'],
    ['blob', '"\\\\x00ff"', '"0x00ff"', '1'],
    ['ascii', '{"a":1.10}', '"{\\"a\\":1.10}"', '"é"'],
    [
      'timestamp',
      '"2026-01-31 12:00:00.5+01"',
      '"2026-01-31 11:00:00.500Z"',
      '"2026-01-31T12:00:00.000001Z"',
    ],
    ['timestamp', '-1', '"1969-12-31 23:59:59.999Z"', '"2026-02-30"'],
    ['date', '1', '"1970-01-02"', '"soon"'],
    ['time', '"12:00:00.000001"', '"12:00:00.000001000"', '"25:00:00"'],
    ['list<decimal>', '[1.10]', '[1.10]', '[null]'],
    ['map<int, blob>', '{"1":"AP8="}', '{"1": "0x00ff"}', '[1]'],
    ['tuple<int, text>', '[1,"a"]', '[1, "a"]', '[1,2,3]'],
    ['frozen<price>', '{"Amount":1.10}', '{"amount": 1.10}', '{"other":1}'],
    ['vector<float, 2>', '[0.5,1]', '[0.5, 1.0]', '[1]'],
  ];
  await cql('CREATE TYPE shop.price (amount decimal)');
  await cql(
    `CREATE TABLE shop.types (id blob PRIMARY KEY, ${cases.map(([type], at) => `c${at} ${type}`).join()})`,
  );
  const { write } = await writerOf(stage, sink('types'));
  const outcome = (key, value) => write([key, value]).catch(String);
  for (const [at, [type, sent, stored, refused]] of cases.entries()) {
    expect.soft(await outcome('AAAA', `{"c${at}":${sent}}`), type).toBeUndefined();
    expect
      .soft(await outcome('AAAA', `{"c${at}":${refused}}`), type)
      .toEqual(expect.stringMatching(/^RefusedError/));
    expect
      .soft(await cql(`SELECT toJson(c${at}) AS stored FROM shop.types WHERE id = 0x41414141`))
      .toEqual([{ stored }]);
  }
  for (const key of ['', 'k'.repeat(70_000)])
    for (const value of [{}, null]) expect.soft(await outcome(key, value)).toMatch(/^RefusedError/);
  await cql('ALTER TABLE shop.types ADD added int');
  await write(['a', { added: 1 }]);
  await (
    await writerOf(stage, { ...sink('types', { unknownFields: 'ignore' }), name: 'lax' })
  ).write(['a', { other: 1 }]);
  await cql('DROP TABLE shop.types');
  expect(await outcome('a', {})).not.toMatch(/^RefusedError/);
});

test('the last record of a key wins, over older rows too; names and keys stay data', async () => {
  await cql(
    'CREATE TABLE shop.orders (shopId text, id bigint, "$A.""b" text, n int, PRIMARY KEY (shopId, id))',
  );
  await cql("INSERT INTO shop.orders (shopId, id, n) VALUES (''';--$.', 1, 999)");
  const record = (id, value) => ({
    key: JSON.stringify({ shopId: "';--$.", id }),
    value: value && JSON.stringify(value),
  });
  const odd = '$A."b';
  await stage.write('orders', [
    ...Array.from({ length: 300 }, (_, at) => record(1, { n: 300 - at })),
    record(2, { n: 1 }),
    record(2, null),
    record(3, { n: 1 }),
    record(3, { op: 'd', after: null, source: {} }),
    record('x', null),
    record(1, { 'n) VALUES': 1 }),
    record(4, null),
    record(4, { [odd]: 'kept' }),
    record(4, { op: 'u', after: { [odd]: DEBEZIUM_UNAVAILABLE_VALUE, n: 4 }, source: {} }),
  ]);
  await stage.start({ ...sink('orders'), onError: { deadLetterTopic: 'refused' } });
  await until(
    'the last offset',
    async () => {
      const [row] = await cql(
        "SELECT next_offset FROM shop.relevo_offsets WHERE pipeline = 'orders'",
      );
      return Number(row?.next_offset) === 309;
    },
    { state: () => stage.lines, everyMs: 200 },
  );
  expect(await cql('SELECT * FROM shop.orders')).toMatchObject([{ n: 1 }, { n: 4, [odd]: 'kept' }]);
  expect(await stage.read('refused')).toHaveLength(2);
});

test('what a frozen worker sends late changes nothing, not even a list', async () => {
  await cql('CREATE TABLE shop.late (id text PRIMARY KEY, v list<text>)');
  const proxy = await holdingProxy(server.port, 'stale');
  const old = ['a', 'b', 'c'].map((key) => [key, { v: ['stale'] }]);
  const idle = await writerOf(stage, sink('late'));
  const late = (await writerOf(stage, sink('late', { hosts: proxy.host }))).write(...old);
  await proxy.holds();
  const next = await writerOf(stage, sink('late'));
  await next.write(...old, ['a', { v: ['new'] }], ['b', null]);
  proxy.release();
  await expect(late).rejects.toThrow('another worker');
  await expect(idle.write(...old)).rejects.toThrow('another worker');
  expect(await cql('SELECT * FROM shop.late')).toEqual([
    { id: 'a', v: ['new'] },
    { id: 'c', v: ['stale'] },
  ]);
  expect((await writerOf(stage, sink('late'))).offset).toBe(5);
  await next.sink.reset();
  expect((await writerOf(stage, sink('late'))).offset).toBe(0);
});

const target = {
  create: (name, idType = 'int') =>
    cql(`CREATE TABLE shop.${name} (id ${idType} PRIMARY KEY, email text, note text)`),
  rows: (name) => cql(`SELECT * FROM shop.${name}`),
  sink,
};

tableSinkTests(test, stage, target);

test("the table's key may be wider than that of the records", async () => {
  await cql('CREATE TABLE shop.wide (id int, email text, PRIMARY KEY (email, id))');
  await expectWiderKeyToWork(stage, target);
});

test('a guardrail refuses the record or stops the pipeline, and is not retried', async () => {
  await cql('CREATE TABLE shop.guarded (id text PRIMARY KEY, note text, list list<text>)');
  // Guardrails do not hold for superusers.
  await cql("CREATE ROLE bob WITH LOGIN = true AND PASSWORD = 'hunter2'");
  await cql('GRANT ALL ON KEYSPACE shop TO bob');
  const outcome = (value, settings = {}) =>
    writerOf(stage, sink('guarded', { username: 'bob', password: 'hunter2', ...settings }))
      .then(({ write }) => write(['a', value]))
      .catch(String);
  const text = 'x'.repeat(90_000);
  for (const value of [
    { note: text + text },
    { list: [text, text, text] },
    { list: Array(101).fill('x') },
  ])
    expect.soft(await outcome(value)).toMatch(/^RefusedError: Guardrail/);
  expect.soft(await outcome({}, { consistency: 'all' })).toMatch(/^FatalError: Guardrail/);
  await expect(
    checkOf(stage, sink('guarded', { username: 'bob', password: 'hunter2', consistency: 'all' })),
  ).rejects.toThrow('Guardrail');
  expect(await outcome({ note: text })).toBeUndefined();
});

test('calls to a frozen node end, and work again afterwards', async () => {
  await cql('CREATE TABLE shop.ice (id text PRIMARY KEY)');
  const document = sink('ice', { timeout: '1s' });
  const writer = await until('a writer', () => writerOf(stage, document));
  const unconnected = await connectorOf(stage, document);
  server.signal('SIGSTOP');
  onTestFinished(() => server.signal('SIGCONT'));
  await expect(writer.write(['a', {}])).rejects.toThrow(/timeout/i);
  await expect(unconnected.check()).rejects.toThrow(/timeout/i);
  server.signal('SIGCONT');
  for (const each of [writer.sink, unconnected]) await until('an answer', () => each.check());
});

const keyspaceOf = (isElsewhere) => (isElsewhere ? 'elsewhere' : 'shop');
editedSinkTests(test, stage, {
  async create(table, isElsewhere) {
    const keyspace = keyspaceOf(isElsewhere);
    await cql(
      `CREATE KEYSPACE IF NOT EXISTS ${keyspace} WITH replication = { 'class': 'SimpleStrategy', 'replication_factor': 1 }`,
    );
    await cql(`CREATE TABLE ${keyspace}.${table} (id int PRIMARY KEY)`);
  },
  drop: (table) => cql(`DROP TABLE shop.${table}`),
  count: async (table, isElsewhere) =>
    (await cql(`SELECT id FROM ${keyspaceOf(isElsewhere)}.${table}`)).length,
  sink: (table, isElsewhere) => sink(table, { keyspace: keyspaceOf(isElsewhere) }).sink,
});
