/** What the answer to a write says, and what is stored. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync, constants } from 'node:zlib';
import { Relevo } from '@relevo/client';
import { codecs } from '@relevo/runtime/compression';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';

let cluster: TestCluster, relevo: Relevo, api: ReturnType<typeof clientOf>;
const logged = [];

beforeAll(async () => {
  const single = {
    'default.replication.factor': 1,
    'offsets.topic.replication.factor': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.num.partitions': 1,
  };
  cluster = await TestCluster.start({
    brokers: 1,
    settings: { ...API, ...LONG_TIMEOUTS, ...single },
  });
  const logger = { debug() {}, info() {}, error() {}, warn: (_, fields) => logged.push(fields) };
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logger });
  api = clientOf(cluster);
  await create('any');
});

afterAll(async () => {
  await relevo.close();
  await cluster.destroy();
});

const WRITE = 'POST /v1/topics/any/records';
const create = (name: string, settings = {}) => api.ok('POST /v1/topics', { name, settings });
const write = (topic: string, records, headers?) =>
  api.ok(`POST /v1/topics/${topic}/records?tokens=true`, { records }, headers);
const last = async (query = '') => (await readAll(api, 'any', `from=-1&${query}`))[0];
const matching = (...patterns: RegExp[]) => patterns.map((one) => expect.stringMatching(one));

describe('warnings', () => {
  test.each([
    ['multipart/form-data; boundary=b', '--b\r\n\r\nx\r\n--b--', /MIME/],
    ['application/octet-stream', gzipSync('x'), /Content-Encoding: gzip/],
    ['application/octet-stream', '{"records":[{"value":1}]}', /list of records/],
    ['text/json', Buffer.from('\uFEFF{"records":[]}', 'utf16le'), /list of records/],
    ['text/plain', '{"n":1}\r\n{"n":2}', /JSON lines/],
    ['text/plain', '[{"key":"k","value":1}]', /fields of a record/],
    ['text/csv', 'a,b\n1,2\n', /several rows/],
    ['text/plain', '@orders.json', /name of a file/],
    ['text/plain;charset=UTF-8', '[object Object]', /JSON.stringify/],
    ['text/plain', Buffer.from('Müller', 'latin1'), /not UTF-8/],
    ['text/plain', '', /empty/],
  ])(
    'a body of %s that was meant otherwise is stored, with advice (%#)',
    async (type, body, advice) => {
      expect((await api.ok(WRITE, body, { 'content-type': type })).warnings).toEqual(
        matching(advice),
      );
      expect((await last('values=base64')).value).toBe(Buffer.from(body).toString('base64'));
    },
  );

  test.each([
    [{ timestamp: 1798478743 }, /^records.0 and 1 more: .*seconds.*retention.*write 1798478743000/],
    [{ timestamp: '2020-01-01T00:00:00Z' }, /older than.*retention.ms/],
    [{ headers: { 'relevo-deliver-at': '1798478743' } }, /due at once/],
    [{ headers: { 'relevo-deliver-at': '60000' } }, /looks like a delay/],
    [{ topic: 'other' }, /"topic" is ignored/],
    [{ key: 'undefined' }, /the key.*not serialized/],
    [{ value: "{'n': 1}" }, /not valid JSON/],
    [{ value: JSON.stringify('{"n":1}') }, /twice/],
  ])('records with %j get one warning', async (fields, advice) => {
    const record = { value: 1, ...fields };
    const answer = await write('any', [record, record]);
    expect(answer).toMatchObject({ receipts: [{}, {}], warnings: matching(advice) });
  });

  test("timestamps are judged by the topic's settings", async () => {
    await create('kept', { 'retention.ms': -1, 'message.timestamp.after.max.ms': 2 ** 52 });
    await create('stamped', { 'message.timestamp.type': 'LogAppendTime' });
    const warnings = async (topic: string, timestamp: number) =>
      (await write(topic, [{ value: 1, timestamp }])).warnings;
    expect(await warnings('kept', 1e12)).toBeUndefined();
    expect(await warnings('kept', 1798478743)).toEqual(matching(/seconds(?!.*retention)/));
    expect(await warnings('kept', Date.now() * 1000)).toEqual(matching(/future/));
    expect(await warnings('stamped', 1e12)).toEqual(matching(/replaced/));
  });

  test.each([
    [
      '',
      'application/json',
      { records: [{ value: '{"n":1}', timestamp: Date.now(), topic: 'old', offset: 1 }] },
    ],
    ['', 'text/plain', '[INFO] two\nlines'],
    ['', 'text/plain', '{"value":21.5,"unit":"C"}'],
    ['', 'application/ld+json', '{\n"a":[\n{"n":1},\n{"n":2}]}'],
    ['', 'application/gzip', gzipSync('x')],
    ['?raw=true', 'text/plain', '{"n":1}\n{"n":2}'],
  ])('an ordinary write has none (%#)', async (query, type, body) => {
    expect(await api.ok(WRITE + query, body, { 'content-type': type })).not.toHaveProperty(
      'warnings',
    );
  });
});

test('a whole value that would lose digits as a number comes as a string', async () => {
  const lossy = [
    '1234567890123456789',
    '-9007199254740993',
    '0.12345678901234567890',
    '1e400',
    '1e-400',
    `1${'0'.repeat(21)}`,
  ];
  const exact = ['9007199254740991', '-1', '0', '0.0', '20.50', '0.1', '1.5E300'];
  await create('digits');
  await write(
    'digits',
    [...lossy, ...exact].map((value) => ({ value })),
  );
  expect((await readAll(api, 'digits')).map(({ value }) => value)).toEqual([
    ...lossy,
    ...exact.map(Number),
  ]);
});

describe('compressed bodies', () => {
  const brotli = (bytes) =>
    brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });

  test.each([
    ['gzip', gzipSync],
    [
      'X-GZIP',
      (bytes) => Buffer.concat([gzipSync(bytes.subarray(0, 9)), gzipSync(bytes.subarray(9))]),
    ],
    ['deflate', deflateSync],
    ['deflate', deflateRawSync],
    ['br', brotli],
    ['zstd', (bytes) => codecs.compress('zstd', bytes)],
    ['gzip, br', (bytes) => brotli(gzipSync(bytes))],
  ])('%s is read if it is whole and within the limit (%#)', async (coding, compress) => {
    const headers = { 'content-encoding': coding };
    const body = await compress(Buffer.from(JSON.stringify({ records: [{ value: coding }] })));
    await api.ok(WRITE, body, headers);
    expect((await last()).value).toBe(coding);
    for (const damaged of [body.subarray(0, -3), Buffer.concat([body, Buffer.from('more')])])
      expect((await api.send(`${WRITE}?raw`, damaged, headers)).status).toBe(400);
    const large = await compress(Buffer.alloc(2 ** 20 + 1));
    expect((await api.send('POST /v1/topics', large, headers)).status).toBe(413);
  });

  test('a missing or unknown Content-Encoding is named', async () => {
    expect((await api.send(WRITE, gzipSync('{}'))).json.detail).toMatch(/Content-Encoding: gzip/);
    expect((await api.send(WRITE, '{}', { 'content-encoding': 'rar' })).json).toMatchObject({
      status: 415,
      detail: expect.stringContaining('gzip'),
    });
  });
});

describe('trace context', () => {
  const parent = (span: string) => `00-${'a'.repeat(32)}-${span.repeat(16)}-01`;
  const trace = { traceparent: parent('1'), tracestate: 'shop=1' };
  const headersIn = async (topic: string) =>
    (await readAll(api, topic)).map(({ headers }) =>
      Object.fromEntries(headers.map(({ key, value }) => [key, value])),
    );

  test('records get it unless they have their own, or it is invalid', async () => {
    await create('traced');
    const own = { traceparent: parent('2') };
    await write(
      'traced',
      [
        { value: 1, headers: { a: 'b' } },
        { value: 2, headers: own },
      ],
      trace,
    );
    const long = await write('traced', [{ value: 3 }], {
      ...trace,
      tracestate: `shop=1,b=${'x'.repeat(512)}`,
    });
    const invalid = await write('traced', [{ value: 4 }], { ...trace, traceparent: parent('0') });
    expect(await headersIn('traced')).toEqual([{ a: 'b', ...trace }, own, trace, {}]);
    expect([...long.warnings, ...invalid.warnings]).toEqual(matching(/512/, /not valid/));
  });

  test('a repeat with another context gets the first receipts, also of several batches', async () => {
    await create('repeated', { 'max.message.bytes': 2_000 });
    const records = Array.from({ length: 15 }, () => ({ value: 'x'.repeat(200) }));
    const send = (headers) => write('repeated', records, { 'idempotency-key': 'k', ...headers });
    const first = await send(trace);
    expect([await send({ traceparent: parent('2') }), await send({})]).toEqual([first, first]);
    expect(await headersIn('repeated')).toEqual(records.map(() => trace));
    const checks = await relevo.admin.verifyReceipts(first.receipts.map(({ token }) => token));
    expect(checks).toMatchObject(records.map(() => ({ verdict: 'verified' })));
  });

  test('it never makes a record too large', async () => {
    await create('full', { 'max.message.bytes': 2_000 });
    for (const headers of [trace, { ...trace, 'idempotency-key': 'k' }])
      expect((await write('full', [{ value: 'x'.repeat(1_900) }], headers)).warnings).toEqual(
        matching(/no room/),
      );
  });

  test('a browser may send it', async () => {
    const { headers } = await api.send('OPTIONS /v1/topics', undefined, {
      origin: `http://${cluster.broker(1).httpAddress}`,
    });
    expect(headers['access-control-allow-headers']).toMatch(
      /content-encoding.*traceparent, tracestate/,
    );
  });
});

test('every object in the OpenAPI document has a name, and every reference resolves', async () => {
  const { text, json } = await api.send('GET /v1/openapi.json');
  const { schemas } = json.components;
  expect(JSON.stringify(json.paths)).not.toContain('"properties"');
  const used = [...text.matchAll(/"#\/components\/schemas\/([^"]*)"/g)].map(([, name]) => name);
  expect(new Set(used)).toEqual(new Set(Object.keys(schemas)));
  for (const page of [schemas.ReadRecordsResponse, schemas.SearchRecordsResponse])
    expect(page.properties.records.items).toEqual({ $ref: '#/components/schemas/StoredRecord' });
});

describe('a topic setting without an effect is accepted, with a warning', () => {
  test('over HTTP, also if it depends on another setting', async () => {
    const settings = {
      'compression.type': 'zstd',
      'cleanup.policy': 'compact',
      'retention.bytes': -1,
    };
    expect((await create('vain', settings)).warnings).toEqual(
      matching(/^compression.type .*no effect.*producers/),
    );
    const alter = (set, unset?) => api.ok('PATCH /v1/topics/vain/settings', { set, unset });
    expect((await alter({ 'retention.ms': 1000 })).warnings).toEqual(matching(/cleanup.policy/));
    expect(await alter({ 'retention.ms': 1000 }, ['cleanup.policy'])).toEqual({});
    expect(
      await alter({ 'min.compaction.lag.ms': 1, 'cleanup.policy': 'delete, compact' }),
    ).toEqual({});
  });

  test('in the SDK', async () => {
    await relevo.admin.createTopic({ topic: 'sdk', config: { 'flush.ms': 1 } });
    await relevo.admin.alterTopicConfig({ topic: 'sdk', set: { preallocate: true } });
    expect(logged.filter(({ topic }) => topic === 'sdk').map(({ why }) => why)).toEqual(
      matching(/flush.mode/, /preallocate/),
    );
  });

  test.each(['create', 'alter'])('in relevo topic %s', async (verb) => {
    const args = ['topic', verb, 'cli', '-c', 'flush.ms=1', '--bootstrap', cluster.bootstrap[0]];
    const { stderr } = await promisify(execFile)(process.execPath, [cluster.cli, ...args]);
    expect(stderr).toMatch(/^warning: flush.ms .*no effect/);
  });
});

test('a topic says when its offsets may not all be records, and what its settings mean', async () => {
  await create('counted');
  await write('counted', [{ value: 1 }]);
  const { settings, ...totals } = await api.ok('GET /v1/topics/counted');
  expect(totals).toMatchObject({ records: 1, isUpperBound: false, uncountedPartitions: 0 });
  expect(settings.find(({ name }) => name === 'retention.bytes').meaning).toMatch(/partition/);
  await relevo
    .producer()
    .transaction(async (tx) => void (await tx.send({ topic: 'counted', value: '2' })));
  expect((await api.ok('GET /v1/topics')).topics).toContainEqual(
    expect.objectContaining({ name: 'counted', isUpperBound: true }),
  );
});
