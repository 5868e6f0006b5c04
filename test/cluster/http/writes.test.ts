/** What the answer to a write says, and what is stored. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text as textOf } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync, constants } from 'node:zlib';
import { Relevo } from '@relevo/client';
import { compressionCodecs } from '@relevo/runtime/compression';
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
    [{ topic: 'other' }, /"topic" is ignored/],
    [{ key: 'undefined' }, /the key.*not serialized/],
    [{ value: "{'n': 1}" }, /not valid JSON/],
    [{ value: JSON.stringify('{"n":1}') }, /twice/],
  ])('records with %j get one warning', async (fields, advice) => {
    const record = { value: 1, ...fields };
    const answer = await write('any', [record, record]);
    expect(answer).toMatchObject({ receipts: [{}, {}], warnings: matching(advice) });
  });

  test('a topic that exists, but would not keep its records, is no mere conflict', async () => {
    await create('expiring');
    await expect(create('expiring')).rejects.toThrow('TOPIC_ALREADY_EXISTS');
    await expect(create('expiring', { 'retention.ms': -1 })).rejects.toThrow(
      'relevo topic alter expiring --config retention.ms=-1',
    );
  });

  test("timestamps are judged by the topic's settings", async () => {
    await create('kept', { 'message.timestamp.after.max.ms': 2 ** 52 });
    await create('stamped', { 'message.timestamp.type': 'LogAppendTime' });
    const warnings = async (topic: string, timestamp: number) =>
      (await write(topic, [{ value: 1, timestamp }])).warnings;
    expect(await warnings('kept', 1e12)).toBeUndefined();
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
    ['zstd', (bytes) => compressionCodecs.compress('zstd', bytes)],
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

describe('a request with a record that the topic refuses writes nothing', () => {
  const settings = { 'cleanup.policy': 'compact', 'message.timestamp.before.max.ms': 1e9 };

  const slips = [
    { name: 'future', slip: { timestamp: Date.now() * 1000 }, detail: /record 1 .*after.max.ms/ },
    { name: 'past', slip: { timestamp: 1e12 }, detail: /record 1 .*before.max.ms/ },
    { name: 'seconds', slip: { timestamp: 1798478743 }, detail: /seconds.*write 1798478743000/ },
    { name: 'keyless', slip: { key: null }, detail: /record 1 .*no key/ },
  ];

  test.each(
    [{}, { 'idempotency-key': 'k' }].flatMap((headers) =>
      slips.map((row) => ({ ...row, headers })),
    ),
  )('$name, with $headers', async ({ name, slip, detail, headers }) => {
    const topic = name + Object.keys(headers).length;
    await api.ok('POST /v1/topics', { name: topic, partitions: 2, settings });
    const [first, second] = [0, 1].map((n) => ({ partition: n, key: 'k', value: n }));
    const records = [first, { ...second, ...slip }];
    const refused = await api.send(`POST /v1/topics/${topic}/records`, { records }, headers);
    expect(refused.json).toMatchObject({ status: 400, detail: expect.stringMatching(detail) });
    await write(topic, [first, second], headers);
    expect(await readAll(api, topic)).toHaveLength(2);
  });

  test('but a repeat gets its receipts after the topic has become stricter', async () => {
    await create('stricter');
    const send = () => write('stricter', [{ value: 1 }], { 'idempotency-key': 'k' });
    const first = await send();
    await api.ok('PATCH /v1/topics/stricter/settings', { set: settings });
    expect(await send()).toEqual(first);
  });
});

describe('webhooks and shippers', () => {
  const SIGNED = { 'X-Hub-Signature-256': 'sha256=ab', 'X-GitHub-Event': 'push' };
  const EVENT = { 'ce-specversion': '1.0', 'ce-id': '7' };
  const headersOf = ({ headers }) => Object.fromEntries(headers.map((one) => [one.key, one.value]));

  test('named headers are kept, and logins and cookies never', async () => {
    const query = '?raw&keepHeaders=X-Hub-Signature-256,x-github-*';
    expect(await api.ok(WRITE + query, '{ "n": 1 }', SIGNED)).not.toHaveProperty('warnings');
    const stored = await last('values=text');
    expect([stored.value, headersOf(stored)]).toEqual([
      '{ "n": 1 }',
      { 'x-hub-signature-256': 'sha256=ab', 'x-github-event': 'push' },
    ]);
    const secrets = { cookie: 'hush', 'proxy-authorization': 'hush', 'x-gitlab-token': 'hush' };
    const subject = Buffer.from('Zoë').toString('latin1');
    const all = await api.ok(`${WRITE}?raw&keepHeaders=*`, Buffer.from('x'), {
      ...secrets,
      subject,
    });
    expect(all.warnings).toEqual(matching(/cookie/, /proxy-authorization/, /x-gitlab-token/));
    expect(headersOf(await last())).toMatchObject({ subject: 'Zoë' });
    expect(JSON.stringify(await last())).not.toContain('hush');
    const refused = await api.send(`${WRITE}?raw&keepHeaders=Authorization`, 'x');
    expect(refused.json.detail).toMatch(/authorization.*never stored/);
  });

  test('headers that are dropped, or asked for in vain, are named', async () => {
    expect((await api.ok(`${WRITE}?raw`, 'x', SIGNED)).warnings).toEqual(
      matching(/\?keepHeaders=x-hub-signature-256,x-github-event/),
    );
    expect((await api.send(WRITE, { n: 1 }, EVENT)).json.detail).toMatch(
      /\?raw=true.*keepHeaders=ce-specversion,ce-id/,
    );
    expect((await api.ok(`${WRITE}?raw&keepHeaders=ce-*,x-sing`, 'x', EVENT)).warnings).toEqual(
      matching(/no header x-sing/),
    );
  });

  test('a redelivery that is signed anew is a repeat', async () => {
    await create('hooks');
    const traceparent = `00-${'a'.repeat(32)}-${'1'.repeat(16)}-01`;
    const deliver = (signature: string) =>
      api.ok('POST /v1/topics/hooks/records?raw&keepHeaders=signature', 'x', {
        'idempotency-key': 'k',
        traceparent,
        signature,
      });
    expect(await deliver('first')).toEqual(await deliver('second'));
    expect((await readAll(api, 'hooks')).map(headersOf)).toEqual([
      { signature: 'first', traceparent },
    ]);
  });

  test('kept headers count towards the limits of a body', async () => {
    const send = (lines: number, bytes: number) =>
      api.send(`${WRITE}?split=lines&keepHeaders=a`, 'x\n'.repeat(lines), { a: 'x'.repeat(bytes) });
    expect([(await send(1, 9_000)).status, (await send(5_000, 4_000)).status]).toEqual([413, 413]);
  });

  test.each([
    ['lines', '\uFEFF{"message":"Zoë"}\r\n\r\n  at main()\n', ['{"message":"Zoë"}', '  at main()']],
    ['lines', Buffer.from('\uFEFFà\r\nb', 'utf16le'), ['à', 'b']],
    ['lines', Buffer.from('a\n\xe9', 'latin1'), ['a', '6Q==']],
    [
      'items',
      '[{"id":9007199254740993},\n "text", 1.10]',
      ['{"id":9007199254740993}', 'text', '1.10'],
    ],
  ])('?split=%s makes a value of each (%#)', async (split, body, values) => {
    const { receipts, warnings } = await api.ok(`${WRITE}?split=${split}&key=web`, body);
    expect(warnings).toBeUndefined();
    expect(await readAll(api, 'any', `from=${receipts[0].offset}&values=text`)).toMatchObject(
      values.map((value) => ({ key: 'web', value })),
    );
  });

  test.each([
    ['', 'application/x-ndjson', '{"message":"a"}\n', /line 1.*\?split=lines/],
    ['', 'application/x-ndjson', 'started\n', /line 1.*\?split=lines/],
    ['', 'application/json', '{"message":"a"}\n{"message":"b"}', /\?split=lines/],
    ['', 'application/json', '[{"message":"a"}]', /\?split=items/],
    ['', 'text/plain', '{"message":"a"}\n{"message":"b"}', /\?split=lines/],
    ['', 'application/cloudevents-batch+json', '[{"id":"1"}]', /\?split=items/],
    ['?split=lines', 'application/json', '[{"message":"a"}]', /\?split=items/],
    ['?split=lines', 'application/json', '{\n"message":"a"\n}', /one JSON document/],
    ['?split=lines', 'text/plain', gzipSync('a'), /Content-Encoding: gzip/],
    ['?split=items', 'application/json', '{"a":1}\n{"a":2}', /\?split=lines/],
    ['?split=items&raw', 'application/json', '[1]', /only one/],
  ])('"%s" with %s names the way to send it (%#)', async (query, type, body, advice) => {
    const { json } = await api.send(WRITE + query, body, { 'content-type': type });
    expect(json.detail ?? json.warnings?.join()).toMatch(advice);
  });
});

describe('what a route does not use', () => {
  const withBody = (line: string, body: string) =>
    api.send(line, body, { 'content-length': body.length });

  test('a deletion refuses a body, unless it is empty', async () => {
    await create('doomed');
    await api.ok('POST /subjects/doomed/versions', { schema: '"string"' });
    for (const path of ['/v1/topics/doomed/records', '/v1/topics/doomed', '/subjects/doomed']) {
      const { status, text } = await withBody(`DELETE ${path}`, '{"dryRun":true}');
      expect([status, text]).toEqual([400, expect.stringContaining('nothing was deleted')]);
    }
    for (const body of [' { }\n', 'null', '""'])
      expect((await withBody('DELETE /v1/topics/doomed/records', body)).status).toBe(200);
    expect((await withBody('DELETE /v1/topics/doomed/records', '[]')).status).toBe(400);
    expect((await withBody('DELETE /v1/topics/doomed', '[]')).status).toBe(200);
    await api.ok('DELETE /subjects/doomed');
  });

  test('a read warns of a body, and only its own caller', async () => {
    for (const line of ['GET /v1/topics/any/records', 'GET /v1/topics']) {
      expect((await withBody(line, '{"limit":1}')).json.warnings).toEqual(matching(/body.*query/));
      expect(await api.ok(line)).not.toHaveProperty('warnings');
    }
  });

  test.each([
    ['/any/search?limit=1', { limit: 2 }, {}, /limit.*the body/],
    ['/any/search', { topic: 'other' }, {}, /topic.*the path/],
    ['', { name: 'once' }, { 'idempotency-key': 'k' }, /Idempotency-Key/],
    ['/any/records?raw&key=Zo%EB', 'x', {}, /percent/],
  ])('POST /v1/topics%s with %j warns', async (path, body, headers, warning) => {
    const { warnings } = await api.ok(`POST /v1/topics${path}`, body, headers);
    expect(warnings).toEqual(matching(warning));
  });
});

describe('the spellings of common clients', () => {
  test.each(['True', '1'])('?raw=%s', async (flag) => {
    await api.ok(`${WRITE}?raw=${flag}&encode=False&tokens=0`, flag);
    expect((await last('values=text')).value).toBe(flag);
  });

  test('lists in a query', async () => {
    await api.ok('POST /v1/topics', { name: 'listed', partitions: 3 });
    await write(
      'listed',
      [0, 1, 2].map((n) => ({ partition: n, value: n })),
    );
    for (const query of ['p=0&p=2', 'p[]=0&p[]=2', 'p%5B0%5D=0&p%5B1%5D=2', 'p=[0,+2]']) {
      const records = await readAll(api, 'listed', query.replaceAll('p', 'partitions'));
      expect(records.map(({ value }) => value).toSorted((a, b) => a - b)).toEqual([0, 2]);
    }
    for (const query of ['partitions=', 'partitions=[]'])
      expect((await api.send(`DELETE /v1/topics/listed/records?${query}`)).status).toBe(400);
  });

  test('null is a field that is left out, but never widens a change to all', async () => {
    const found = await api.ok('POST /v1/topics/any/search', { cursor: null, key: null });
    expect(found.warnings).toEqual(['null counts as left out: cursor, key']);
    const { json } = await api.send('POST /v1/groups/g/reset', { topics: null, execute: true });
    expect(json.detail).toMatch(/topics.*null/);
  });
});

describe("a refusal by Node.js's parser is a problem that names its cause", () => {
  test('curl with a URL that is not percent-encoded', async () => {
    const url = `http://${cluster.broker(1).httpAddress}/v1/topics/any/records?raw=true&key=Zoë`;
    const { stdout } = await promisify(execFile)('curl', ['-sd', 'x', '--noproxy', '*', url]);
    expect(JSON.parse(stdout).detail).toMatch(/percent-encode.*key=Zo%C3%AB/);
  });

  const HOST = 'Host: localhost\r\nConnection: close';
  test.each([
    [`GET /v1/topics/a b HTTP/1.1\r\n${HOST}`, 400, /percent-encode.*a%20b/],
    [`GET /v1/topics HTTP/1.1\r\n${HOST}\r\nmy header: 1`, 400, /header token/],
    [`POST /v1/topics HTTP/1.1\r\n${HOST}\r\nContent-Length: x`, 400, /Content-Length/],
    [`POST /v1/topics HTTP/1.1\r\n${HOST}\r\nContent-Type: json`, 415, /Content-Type.*json/],
    [`GET /v1/topics HTTP/1.1\r\n${HOST}\r\na: ${'x'.repeat(200_000)}`, 431, /65536 bytes/],
    [`GET /v1/topics HTTP/1.1\r\n${HOST}\r\nExpect: more`, 417, /Expect/],
    ['GET /v1/topics HTTP/1.1\r\nConnection: close', 400, /Host/],
  ])('request %#', async (head, status, detail) => {
    const [host, port] = cluster.broker(1).httpAddress.split(':');
    const socket = connect(Number(port), host);
    socket.write(`${head}\r\n\r\n`);
    const [headers, body] = (await textOf(socket)).split('\r\n\r\n');
    expect(headers).toMatch(new RegExp(`^HTTP/1.1 ${status} .*application/problem\\+json`, 's'));
    expect(JSON.parse(body)).toMatchObject({ status, detail: expect.stringMatching(detail) });
  });
});

describe('bytes after a body', () => {
  const post = (topic: string, body: string, length = body.length, more = '') =>
    `POST /v1/topics/${topic}/records?raw=true HTTP/1.1\r\nHost: localhost\r\n${more}` +
    `Content-Type: text/plain\r\nContent-Length: ${length}\r\n\r\n${body}`;
  const open = () => {
    const [host, port] = cluster.broker(1).httpAddress.split(':');
    return connect(Number(port), host);
  };
  const statusesIn = (text: string) => text.match(/(?<=^HTTP\/1.1 )\d+/gm).map(Number);
  /** A later write shows that nothing is still on its way into the topic. */
  const stored = async (topic: string) => {
    await write(topic, [{ value: 'end' }]);
    return (await readAll(api, topic, 'from=earliest')).map(({ value }) => value).slice(0, -1);
  };
  const create = (name: string) => api.ok('POST /v1/topics', { name, partitions: 1 });

  test.each([
    ['short', 'Grüße aus Köln', ''],
    ['closing', 'Grüße aus Köln', 'Connection: close\r\n'],
    ['large', `${'x'.repeat(300_000)}Grüße aus Köln`, ''],
  ])('a %s request that counts characters stores nothing', async (topic, body, more) => {
    await create(topic);
    const socket = open();
    socket.write(post(topic, body, body.length, more));
    const answer = await textOf(socket);
    expect([statusesIn(answer), await stored(topic)]).toEqual([[400], []]);
    expect(answer).toMatch(/longer than its Content-Length/);
  });

  test('pipelined requests get their own answers, also before a wrong one', async () => {
    await create('piped');
    const socket = open();
    socket.write(`${post('piped', 'one')}\r\n${post('piped', 'two')}${post('piped', 'three', 2)}`);
    expect(statusesIn(await textOf(socket))).toEqual([200, 200, 400]);
    expect((await stored('piped')).map(String).toSorted()).toEqual(['one', 'two']);
  });

  test('a request that is being served when they arrive gets its answer', async () => {
    await create('served');
    const socket = open();
    const path = '/v1/topics/served/events?from=earliest';
    socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    await once(socket, 'data');
    socket.write('excess');
    await write('served', [{ value: 'later' }]);
    let rest = '';
    for await (const chunk of socket) if ((rest += chunk).includes('later')) break;
    expect(rest).toContain('later');
    expect(rest).not.toContain('HTTP/1.1 400');
  });
});

test('a path without /v1 gives the console only to clients that take a page', async () => {
  for (const accept of ['application/json', 'application/json, text/plain, */*'])
    expect(await api.send('GET /topics/any?x=1', undefined, { accept })).toMatchObject({
      status: 404,
      json: { detail: expect.stringContaining('/v1/topics/any') },
    });
  const only = { accept: 'application/json' };
  expect((await api.send('GET /nothing', undefined, only)).json.detail).toContain('openapi.json');
  for (const accept of ['text/html,application/xml;q=0.9,*/*;q=0.8', '*/*'])
    expect((await api.send('GET /topics/any', undefined, { accept })).text).toContain('<html');
});

test.each([
  ['1798478743', /looks like seconds.*1798478743000/],
  ['60000', /looks like a delay/],
])('the delivery time %s is refused, unless a stored record is copied', async (time, advice) => {
  const record = { value: time, headers: { 'relevo-deliver-at': time } };
  await expect(write('any', [record])).rejects.toThrow(advice);
  expect((await write('any', [{ ...record, offset: 7 }])).warnings).toBeUndefined();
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
  await relevo.producer().transaction(async (tx) => {
    await tx.send({ topic: 'counted', value: '2' });
  });
  expect((await api.ok('GET /v1/topics')).topics).toContainEqual(
    expect.objectContaining({ name: 'counted', isUpperBound: true }),
  );
});
