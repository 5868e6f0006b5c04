/** The HTTP API through three brokers in turn. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll, searchAll } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';

let cluster: TestCluster, relevo: Relevo, api: ReturnType<typeof clientOf>;

beforeAll(async () => {
  const settings = {
    ...API,
    ...LONG_TIMEOUTS,
    'http.allowed.origins': 'https://shop.example',
    'metrics.groups.interval.ms': 200,
  };
  cluster = await TestCluster.start({ settings });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  api = clientOf(cluster);
});

afterAll(async () => {
  await relevo.close();
  const failures = cluster.brokers.flatMap((broker) =>
    broker.logLines().filter(({ level }) => level === 'error'),
  );
  await cluster.destroy();
  expect(failures).toEqual([]);
});

const numbers = (count: number) => Array.from({ length: count }, (_, n) => n);
const sorted = (records) => records.map(({ value }) => value.n).sort((a, b) => a - b);
const write = (topic: string, records, headers?) =>
  api.ok(`POST /v1/topics/${topic}/records`, { records }, headers);

async function filled(name: string, partitions: number, count: number, settings = {}) {
  await api.ok('POST /v1/topics', { name, partitions, settings });
  if (count > 0)
    await write(
      name,
      numbers(count).map((n) => ({ key: `k${n}`, value: { n }, headers: { odd: String(n % 2) } })),
    );
}

test('a topic lists its consumers, each with its lag in that topic', async () => {
  await filled('read', 2, 0);
  await write(
    'read',
    numbers(6).map((n) => ({ partition: n % 2, value: n })),
  );
  await filled('unrelated', 1, 5);
  for (const group of ['reader', 'stranger'])
    await api.ok(`POST /v1/groups/${group}/reset`, {
      topics: [{ topic: 'unrelated' }],
      to: 'earliest',
      execute: true,
    });
  await api.ok('POST /v1/groups/reader/reset', {
    topics: [{ topic: 'read', partitions: [0] }],
    to: { offset: 1 },
    execute: true,
  });
  expect((await api.ok('GET /v1/topics/read/consumers')).consumers).toMatchObject([
    { kind: 'group', name: 'reader', lag: 2, maxLag: 5, uncommittedPartitions: 1 },
  ]);
  expect((await api.send('GET /v1/topics/raed/consumers')).status).toBe(404);
  for (const group of ['reader', 'stranger']) await api.ok(`DELETE /v1/groups/${group}`);
});

test('an open transaction is listed and aborted', async () => {
  await filled('pending', 1, 0);
  const open = async () => (await api.ok('GET /v1/transactions')).transactions;
  let listed;
  const ended = relevo.producer({ transactionalId: 'pay/1' }).transaction(async (tx) => {
    await tx.send({ topic: 'pending', value: '' });
    listed = await open();
    await api.ok('POST /v1/transactions/pay%2F1/abort');
  });
  await expect(ended).rejects.toThrow(/abort/);
  expect(listed).toMatchObject([
    { transactionalId: 'pay/1', state: 'Ongoing', topics: [{ topic: 'pending', partitions: [0] }] },
  ]);
  await until('its end', async () => (await open()).length === 0);
  const statusOf = async (id: string) =>
    (await api.send(`POST /v1/transactions/${id}/abort`)).status;
  expect([await statusOf('pay%2F1'), await statusOf('unknown')]).toEqual([409, 404]);
});

describe('records', () => {
  test('JSON keeps its digits; text, bytes and tombstones come back as they were, also in a copy', async () => {
    await filled('forms', 1, 0);
    await filled('copy', 1, 0);
    const json = '{"id":9007199254740993, "price":1.10,"s":"\\"}],\\\\"}';
    const path = 'POST /v1/topics/forms/records';
    const { receipts } = await api.ok(path, `{"records":[{"key":"k","value":${json}}]}`);
    expect(receipts[0].syncedOn).toHaveLength(3);
    const lines =
      '\uFEFF{"value":"\\"quoted\\""}\r\n\r\n{"key":"/w==","keyEncoding":"base64","value":null}';
    await api.ok(path, Buffer.from(lines, 'utf16le'), { 'content-type': 'application/x-ndjson' });
    await api.ok(`${path}?key=png`, Buffer.from([0x89, 0]), { 'content-type': 'image/png' });
    await api.ok(`${path}?raw=true`, '{"half":');
    const page = await api.send('GET /v1/topics/forms/records');
    expect(page.text).toContain(`"value":${json}`);
    await api.ok('POST /v1/topics/copy/records', page.text);
    expect(await readAll(api, 'copy', 'values=text')).toMatchObject([
      { key: 'k', value: json },
      { key: null, value: '"quoted"' },
      { key: '/w==', keyEncoding: 'base64', value: null },
      { key: 'png', value: 'iQA=', valueEncoding: 'base64' },
      { value: '{"half":' },
    ]);
  });

  test('pages have every record once, and a cursor goes on into new partitions', async () => {
    await filled('paged', 5, 200);
    expect(sorted(await readAll(api, 'paged', 'limit=17'))).toEqual(numbers(200));
    expect(await readAll(api, 'paged', 'from=-2&partitions=1,3')).toHaveLength(4);
    expect(await readAll(api, 'paged', 'from=2999-01-01T00:00:00+01:00')).toEqual([]);
    const { cursor } = await api.ok('GET /v1/topics/paged/records?from=latest');
    const waiting = api.ok(`GET /v1/topics/paged/records?cursor=${cursor}&waitMs=60000`);
    await write('paged', [{ value: 'new' }]);
    const next = await waiting;
    expect(next.records).toMatchObject([{ value: 'new' }]);
    await api.ok('POST /v1/topics/paged/partitions', { partitions: 6 });
    await write('paged', [{ value: 'newer', partition: 5 }]);
    expect(
      (await api.ok(`GET /v1/topics/paged/records?cursor=${next.cursor}`)).records,
    ).toMatchObject([{ value: 'newer' }]);
    expect((await api.send(`GET /v1/topics/forms/records?cursor=${cursor}`)).status).toBe(404);
  });

  test('an idempotency key stores its records once, also if the repeats overlap or the topic grows', async () => {
    await filled('once', 3, 0, { 'max.message.bytes': 2_000 });
    const records = numbers(30).map((n) => ({
      key: n % 2 ? `k${n}` : null,
      value: { n, pad: 'x'.repeat(200) },
    }));
    const post = (body, key = 'order-1') =>
      api.send('POST /v1/topics/once/records?tokens=true', body, { 'idempotency-key': key });
    const answers = await Promise.all(numbers(9).map(() => post({ records })));
    await api.ok('POST /v1/topics/once/partitions', { partitions: 7 });
    answers.push(await post({ records }));
    expect(answers.map(({ text }) => text)).toEqual(answers.map(() => answers[0].text));
    expect((await post({ records: records.slice(1) })).status).toBe(422);
    expect((await post({ records: numbers(100).map(() => records[0]) }, 'large')).status).toBe(413);
    const stored = await readAll(api, 'once');
    expect(sorted(stored)).toEqual(numbers(30));
    const { receipts } = answers[0].json;
    for (const { partition, offset, timestamp, value } of stored)
      expect(receipts[value.n]).toMatchObject({ partition, offset, timestamp });
    const verify = [
      cluster.cli,
      'verify',
      'receipt',
      receipts[29].token,
      '--bootstrap',
      cluster.bootstrap[0],
    ];
    expect((await promisify(execFile)(process.execPath, verify)).stdout).toContain('identical');
  });

  test.each([
    ['POST /v1/topics/forms/records', '{"n":1}', 400, /\?raw=true/],
    [
      'POST /v1/topics/forms/records',
      '{"records":[{"value":1},{"vaule":2}]}',
      400,
      /nothing was written: records.1.*did you mean "value"/,
    ],
    [
      'POST /v1/topics/forms/records',
      `{"records":[{"value":${'['.repeat(999)}`,
      400,
      /nested more than 256/,
    ],
    [
      'POST /v1/topics/forms/records',
      Buffer.from('{"records":[{"value":"é"}]}', 'latin1'),
      400,
      /not UTF-8/,
    ],
    [
      'POST /v1/topics/forms/records?raw',
      Buffer.alloc(17 * 2 ** 20),
      413,
      /more than 16777216 bytes/,
    ],
    ['POST /v1/topics/missing/records?raw', 'x', 404, /create it/],
    ['GET /v1/topics/forms/records?limt=1', undefined, 400, /limt.*limit/],
    ['GET /v1/topics/forms/records?from=2026-11-21T08:00', undefined, 400, /a time such as/],
    ['GET /v1/topics/forms/events?cursor=x', undefined, 400, /cursor is damaged/],
    ['GET /v1/topics/%ff', undefined, 400, /not a valid url/],
    ['GET /v1/topics/forms/partitions/0/records/99', undefined, 404, /not written yet/],
    [
      'POST /v1/topics/forms/records',
      { records: [{ value: 1, headers: numbers(1_001) }] },
      400,
      /at most 1000 headers/,
    ],
    ['PUT /v1/topics', '{}', 405, /use GET, POST/],
    ['GET /v1/nothing', undefined, 404, /openapi.json/],
  ])('%s is refused with advice (%#)', async (line, body, status, detail) => {
    const { json, headers } = await api.send(line, body);
    expect(json).toMatchObject({
      status,
      code: expect.any(String),
      detail: expect.stringMatching(detail),
    });
    expect(headers['content-type']).toContain('application/problem+json');
  });
});

test('foreign sites get neither the API nor the console, but still metrics', async () => {
  const status = async (path: string, headers) =>
    (await api.send(`GET ${path}`, undefined, headers)).status;
  for (const headers of [
    { host: 'other.example' },
    { host: 'other.example@localhost' },
    { origin: 'http://localhost:3000' },
    { origin: 'null' },
    { origin: 'http://shop.example' },
  ]) {
    expect([
      await status('/v1/topics', headers),
      await status('/', headers),
      await status('/metrics', headers),
    ]).toEqual([403, 403, 200]);
  }
  const origin = `http://${cluster.broker(2).httpAddress.replace('127.0.0.1', 'localhost')}`;
  for (const headers of [
    { host: 'shop.example' },
    { origin: 'https://shop.example' },
    { origin },
    { origin },
  ])
    expect(await status('/v1/topics', headers)).toBe(200);
  expect(
    (await api.send('OPTIONS /v1/topics', undefined, { origin })).headers[
      'access-control-allow-origin'
    ],
  ).toBe(origin);
});

describe('search', () => {
  beforeAll(() => filled('haystack', 4, 1_000));

  test.each([
    [{ key: 'k7' }, [7]],
    [
      { text: 'K99', ignoreCase: true, header: { key: 'odd', value: '0' } },
      [990, 992, 994, 996, 998],
    ],
    [{ text: '"n":500' }, [500]],
    [{ cel: 'value.n < 40 && key.matches("^k[0-9]+$") && offset >= 0', limit: 3 }, numbers(40)],
  ])('%j finds each match once, and covers all offsets', async (filter, expected) => {
    const { records, covered } = await searchAll(api, 'haystack', filter);
    expect(sorted(records)).toEqual(expected);
    expect(covered.reduce((sum, { from, to }) => sum + to - from, 0)).toBe(1_000);
  });

  test('an expression that fails or takes too long says so', async () => {
    await write('haystack', [{ key: 'long', value: numbers(50_000) }]);
    const search = async (cel: string, key = 'long') =>
      (await api.send('POST /v1/topics/haystack/search', { cel, key, budgetMs: 10_000 })).json;
    expect(await search('value.m == 1', 'k1')).toMatchObject({
      celErrors: 1,
      celError: expect.stringContaining('m'),
    });
    expect(await search('value.n ==')).toMatchObject({ status: 400 });
    expect((await search('[text].map(a,a+a).map(a,a+a).map(a,a+a) == []')).detail).toMatch(
      /at most 2 macros/,
    );
    expect((await search('value.all(a, value.all(b, b >= 0))')).detail).toMatch(/simplify it/);
  });
});

describe('groups', () => {
  test('callers share the records, in the order of each partition', async () => {
    await filled('shared', 3, 90);
    const seen = [];
    const work = async () => {
      const { records, token } = await api.ok('POST /v1/groups/billing/take', {
        topic: 'shared',
        start: 'earliest',
        limit: 7,
        waitMs: 100,
      });
      seen.push(...records);
      if (token) await api.ok('POST /v1/groups/billing/commit', { token });
      return seen.length >= 90;
    };
    await Promise.all(numbers(4).map(() => until('all records', work)));
    expect(sorted(seen)).toEqual(numbers(90));
    const offsets = seen.filter(({ partition }) => partition === 0).map(({ offset }) => offset);
    expect(offsets).toEqual(numbers(offsets.length));
    const lag = async () =>
      (await api.ok('GET /v1/groups/billing')).partitions.reduce((sum, at) => sum + at.lag, 0);
    await api.ok('POST /v1/groups/billing/reset', { to: 'earliest' });
    expect(await lag()).toBe(0);
    await api.ok('POST /v1/groups/billing/reset', { to: { shiftBy: -2 }, execute: true });
    expect(await lag()).toBe(6);
    await until(
      'the lag in the list',
      async () => (await api.ok('GET /v1/groups')).groups[0].lag === 6,
    );
  });

  test('a new group must say where it starts, and then skips nothing of a further topic', async () => {
    await Promise.all([filled('first', 1, 2), filled('further', 1, 3)]);
    const path = 'POST /v1/groups/unsaid/take';
    const refused = await api.send(path, { topic: 'first' });
    expect(refused.status).toBe(400);
    expect(refused.json.detail).toContain('"start": "earliest"');
    expect(await api.ok(path, { topic: 'first', start: 'latest' })).toEqual({ records: [] });
    expect((await api.ok(path, { topic: 'further' })).records).toHaveLength(3);
  });

  test('records come again when their lease ends, and the late commit is refused', async () => {
    await filled('leased', 1, 4);
    const take = (more) =>
      api.ok('POST /v1/groups/slow/take', {
        topic: 'leased',
        start: 'earliest',
        limit: 2,
        ...more,
      });
    const commit = async ({ token }) =>
      (await api.send('POST /v1/groups/slow/commit', { token })).status;
    const late = await take({ leaseMs: 100 });
    const second = await take({ waitMs: 60_000 });
    expect(second.records).toEqual(late.records);
    expect((await take({})).records).toEqual([]);
    expect([await commit(late), await commit(second), await commit(second)]).toEqual([
      409, 200, 200,
    ]);
    expect(await commit(late)).toBe(409);
    // A reset ends leases, and an old commit cannot undo it.
    for (const _ of numbers(2)) {
      await api.ok('POST /v1/groups/slow/reset', { to: 'earliest', execute: true });
      expect(await commit(second)).toBe(409);
      expect(sorted((await take({})).records)).toEqual([0, 1]);
    }
    await api.ok('POST /v1/groups/slow/reset', { to: 'earliest', execute: true });
    await relevo.admin.deleteRecords({ topic: 'leased', before: 3 });
    expect(sorted((await take({ onOutOfRange: 'earliest' })).records)).toEqual([3]);
  });
});

describe('queues', () => {
  const take = async (more = {}) =>
    (await api.ok('POST /v1/queues/mailer/take', { topic: 'mails', waitMs: 60_000, ...more })).jobs;
  const act = (action: string, { token }, more = {}) =>
    api.send(`POST /v1/queues/mailer/${action}`, { token, ...more });

  test("the manual's worker of curl calls does every job", async () => {
    await filled('emails', 3, 5);
    const [, script] = /```sh\n(while[^`]*)```/.exec(
      readFileSync('docs/programming/http.md', 'utf8'),
    );
    const env = {
      ...process.env,
      no_proxy: '*',
      API: `http://${cluster.broker(2).httpAddress}/v1`,
    };
    const { stdout } = await promisify(execFile)(
      'sh',
      ['-ec', script.replace('while true', 'for _ in 1 2 3 4 5')],
      { env },
    );
    expect(stdout.match(/"n":\d/g).sort()).toEqual(numbers(5).map((n) => `"n":${n}`));
    const { partitions } = await api.ok('GET /v1/queues/sender');
    expect(new Set(partitions.map(({ unfinished }) => unfinished))).toEqual(new Set([0]));
  });

  test('a job is postponed at no cost, and its worker learns of a cancellation when it extends', async () => {
    await filled('calls', 1, 2);
    const post = (action: string, body: object) => api.ok(`POST /v1/queues/caller/${action}`, body);
    const next = async () => (await post('take', { topic: 'calls', waitMs: 60_000 })).jobs[0];
    const cancel = async (offset: number) =>
      (await post('cancel', { topic: 'calls', partition: 0, offset })).outcome;
    for (const [request, body] of [
      ['POST /v1/queues/caller/cancel', { topic: 'calls', partition: 0, offset: 0 }],
      ['PATCH /v1/queues/caller/settings', { set: { 'share.paused': true } }],
      ['POST /v1/topics/calls/records?jobId=a&replaceIn=caller', { records: [{ value: 'a' }] }],
    ] as const)
      expect((await api.send(request, body)).status, request).toBe(404);
    await api.ok('PUT /v1/queues/caller', { topics: ['calls'] });
    expect(await cancel(0)).toBe('cancelled');
    await post('postpone', { token: (await next()).token, delayMs: 10 });
    const { token, offset, attempt } = await next();
    expect([offset, attempt, await cancel(1)]).toEqual([1, 1, 'running']);
    expect((await api.send('POST /v1/queues/caller/extend', { token })).json.status).toBe(409);
    await post('release', { token });
    expect(await cancel(1)).toBe('cancelled');
  });

  test('a job is sent, replaced, awaited and cancelled by its name', async () => {
    await filled('trials', 1, 0);
    await api.ok('PUT /v1/queues/trial', { topics: ['trials'] });
    const name = { topic: 'trials', jobId: 'anna/1 ü' };
    const jobId = `jobId=${encodeURIComponent(name.jobId)}`;
    const write = (query: string, ...values: string[]) =>
      api.send(`POST /v1/topics/trials/records?${query}`, {
        records: values.map((value) => ({ value })),
      });
    const send = async (value: string, more = '') =>
      (await write(jobId + more, value)).json.receipts[0];
    const post = (action: string, body: object) => api.ok(`POST /v1/queues/trial/${action}`, body);
    const next = async () => (await post('take', { topic: 'trials', waitMs: 60_000 })).jobs[0];
    const job = `GET /v1/queues/trial/job?topic=trials&${jobId}`;

    expect((await api.send(job)).status).toBe(404);
    expect(await send('a')).toMatchObject({ offset: 0, isRepeat: false });
    expect(await send('b')).toMatchObject({ offset: 0, isRepeat: true });
    expect(await send('c', '&replaceIn=trial')).toMatchObject({ offset: 1, replaced: 'waiting' });
    expect(await api.ok(job)).toMatchObject({ partition: 0, offset: 1, state: 'waiting' });
    expect(await post('cancel', name)).toMatchObject({ outcome: 'cancelled' });
    expect(await send('d')).toMatchObject({ offset: 2, isRepeat: false });
    const waiting = api.ok(`${job}&waitMs=20000`);
    const { token, ...taken } = await next();
    expect(taken).toMatchObject({ value: 'd', jobId: name.jobId });
    await post('reject', { token, reason: 'no address' });
    expect(await waiting).toMatchObject({ state: 'failed', error: 'no address' });
    expect(await post('retry', name)).toMatchObject({ offset: 3, isRepeat: false });
    expect(await api.ok(job)).toMatchObject({ offset: 3, state: 'waiting' });
    await api.ok('DELETE /v1/topics/trials/records');
    const deleted = { offset: 3, state: 'deleted', attempts: 0, error: expect.any(String) };
    expect(await api.ok(`${job}&waitMs=20000`)).toEqual({ ...deleted, partition: 0 });
    const list = 'GET /v1/queues/trial/jobs?topic=trials&partition=0&state=deleted&preview=true';
    expect(await api.ok(list)).toEqual({ jobs: [{ ...deleted, topic: 'trials', partition: 0 }] });

    const mistakes = [
      write(jobId, 'one', 'two'),
      write('replaceIn=trial', 'one'),
      api.send(`${job}&partition=0&offset=0`),
      api.send('POST /v1/queues/trial/cancel', { topic: 'trials', offset: 0 }),
    ];
    for (const { status } of await Promise.all(mistakes)) expect(status).toBe(400);
  });

  test('many jobs are accepted at once, but for those whose lock has ended', async () => {
    await filled('parcels', 2, 20);
    const jobs = [];
    await until('all jobs', async () => {
      const taken = await api.ok('POST /v1/queues/packer/take', {
        topic: 'parcels',
        limit: 20,
        waitMs: 5000,
      });
      return jobs.push(...taken.jobs) === 20;
    });
    const { token } = jobs[3];
    await api.ok('POST /v1/queues/packer/release', { token, delayMs: 0 });
    const tokens = [...jobs, jobs[5]].map((job) => job.token).toReversed();
    expect(await api.ok('POST /v1/queues/packer/accept-all', { tokens })).toEqual({
      refused: [
        { token, code: 'INVALID_RECORD_STATE', detail: expect.any(String), retriable: false },
      ],
    });
    expect((await api.ok('GET /v1/queues/packer')).backlog.unfinished).toBe(1);
  });

  test('a job is extended, released, rejected, traced, and sent back once', async () => {
    await filled('mails', 1, 3);
    await filled('failed', 2, 0);
    await api.ok('PUT /v1/queues/mailer', {
      topics: ['mails'],
      set: { 'errors.deadletterqueue.topic.name': 'failed' },
    });
    const [first, ...others] = await take({ limit: 3 });
    await act('extend', first, { progress: 'half' });
    expect(
      (await api.ok('GET /v1/queues/mailer/jobs?topic=mails&partition=0')).jobs[0],
    ).toMatchObject({ state: 'held', progress: 'half' });
    await act('release', first, { delayMs: 0 });
    const [again] = await take();
    expect(again).toMatchObject({ offset: 0, attempt: 2 });
    expect((await act('accept', first)).json).toMatchObject({
      status: 409,
      code: 'INVALID_RECORD_STATE',
    });
    for (const job of [again, ...others])
      await act('reject', job, { reason: `no user ${job.offset}` });
    const errors = async () => (await api.ok('GET /v1/topics/failed/dead-letters')).errors;
    await until('three different errors', async () => (await errors()).length === 3);
    await expect
      .poll(() => api.ok('GET /v1/topics/mails/partitions/0/records/0'), { timeout: 30_000 })
      .toMatchObject({
        queues: [{ queue: 'mailer', state: 'failed' }],
        deadLetters: [{ topic: 'failed', error: 'no user 0', attempts: 2 }],
      });
    const redrive = (more) =>
      api.send('POST /v1/topics/failed/dead-letters/redrive', { group: 'mailer', ...more });
    expect((await redrive({})).json).toEqual({
      topics: [{ topic: 'mails', count: 3 }],
      isComplete: true,
      ends: expect.any(Array),
    });
    await redrive({ group: 'typo', execute: true });
    expect((await api.send('GET /v1/groups/typo.redrive')).status).toBe(404);
    expect((await redrive({ execute: true, limit: 1 })).json.topics[0].count).toBe(1);
    expect((await relevo.admin.queues.redrive('mailer', { dryRun: true })).redriven).toBe(2);
    await Promise.all(numbers(3).map(() => redrive({ execute: true })));
    await redrive({ execute: true });
    expect(await errors()).toEqual([]);
    const back = (await readAll(api, 'mails')).slice(3);
    expect(sorted(back)).toEqual([0, 1, 2]);
    expect(back[0].headers).toMatchObject([
      { key: 'odd' },
      { key: 'relevo-origin' },
      { key: 'relevo-copy-for' },
    ]);
    const other = { topic: 'mails', start: 'earliest', limit: 10, waitMs: 60_000 };
    expect((await api.ok('POST /v1/groups/archiver/take', other)).records).toHaveLength(3);
  });

  test('failed jobs are listed, and one is retried once', async () => {
    await filled('texts', 1, 2);
    const queue = '/v1/queues/texter';
    const next = async (limit: number) =>
      (await api.ok(`POST ${queue}/take`, { topic: 'texts', limit, waitMs: 30_000 })).jobs;
    for (const { token } of await next(2))
      await api.ok(`POST ${queue}/reject`, { token, reason: 'no signal' });
    const failed = async (more = '') =>
      (await api.ok(`GET ${queue}/jobs?topic=texts&partition=0&state=failed&preview=true${more}`))
        .jobs;
    const time = expect.any(Number);
    expect(await failed('&fromOffset=1')).toMatchObject([
      { error: 'no signal', finishedAtMs: time, preview: { key: 'k1', timestamp: time } },
    ]);
    const retry = (offset: number) =>
      api.send(`POST ${queue}/retry`, { topic: 'texts', partition: 0, offset });
    expect((await retry(1)).json).toEqual({ partition: 0, offset: 2, isRepeat: false });
    expect((await retry(1)).json).toEqual({ partition: 0, offset: 2, isRepeat: true });
    expect((await retry(2)).json).toMatchObject({ status: 409, code: 'INVALID_RECORD_STATE' });
    expect(await failed()).toMatchObject([{ offset: 0 }]);
    expect(await next(2)).toMatchObject([{ offset: 2, key: 'k1', origin: 'texts:0:1' }]);
  });

  test('dead letters are counted and listed, and retried or discarded by place or error', async () => {
    await filled('hooks', 1, 4);
    await filled('dead', 1, 0);
    const [queue, dead] = ['/v1/queues/caller', '/v1/topics/dead/dead-letters'];
    await api.ok(`PATCH ${queue}/settings`, {
      set: { 'errors.deadletterqueue.topic.name': 'dead' },
    });
    for (const code of [503, 404, 401, 404]) {
      const { jobs } = await api.ok(`POST ${queue}/take`, { topic: 'hooks', waitMs: 30_000 });
      await api.ok(`POST ${queue}/reject`, { token: jobs[0].token, reason: `status ${code}` });
    }
    await until('their count', async () => (await api.ok(`GET ${queue}`)).deadLetters.count === 4);
    const [{ errorId, ...most }] = (await api.ok(`GET ${dead}`)).errors;
    expect(most).toMatchObject({ error: 'status 404', count: 2 });
    const page = `GET ${dead}/records?group=caller&errorId=${errorId}&limit=1`;
    expect((await api.ok(`${page}&cursor=${(await api.ok(page)).cursor}`)).letters).toMatchObject([
      { key: 'k3', value: { n: 3 }, attempts: 1, origin: { topic: 'hooks', offset: 3 } },
    ]);
    const settle = async (verb: string, which) =>
      (await api.send(`POST ${dead}/${verb}`, { group: 'caller', execute: true, ...which })).json;
    const letters = [{ partition: 0, offset: 2 }];
    for (const wrong of [{ letters: [] }, { errorContains: '' }, { errorId, letters }])
      expect((await settle('discard', wrong)).status).toBe(400);
    expect((await settle('discard', { errorId })).topics).toEqual([{ topic: 'hooks', count: 2 }]);
    expect((await settle('redrive', { letters })).topics).toEqual([{ topic: 'hooks', count: 1 }]);
    expect((await settle('redrive', { letters })).topics).toEqual([]);
    await relevo.admin.queues.redrive('caller');
    await expect
      .poll(() => api.ok(`GET ${queue}/jobs?topic=hooks&partition=0&preview=true`), {
        timeout: 30_000,
      })
      .toMatchObject({
        jobs: [2, 0].map((n) => ({ preview: { key: `k${n}`, value: `{"n":${n}}` } })),
      });
  });

  test("the dead letters of the SDK's groups are understood too", async () => {
    await filled('payments', 1, 1);
    const group = relevo.consumer({ group: 'booker', topics: ['payments'], from: 'earliest' });
    const running = group.run({
      handler: () => Promise.reject(new Error('no account')),
      retry: { attempts: 1 },
      deadLetterTopic: 'failed',
    });
    const fate = () =>
      api.ok('GET /v1/topics/payments/partitions/0/records/0?deadLetterTopic=failed');
    await until('the group to pass it', async () => (await fate()).groups[0].hasPassed);
    expect((await api.send('POST /v1/groups/booker/take', { topic: 'payments' })).json.code).toBe(
      'NON_EMPTY_GROUP',
    );
    await group.close();
    await running;
    expect((await fate()).deadLetters).toMatchObject([
      { group: 'booker', error: expect.stringContaining('no account') },
    ]);
    await api.ok('POST /v1/topics/failed/dead-letters/redrive', { group: 'booker', execute: true });
    await until('the record to be back', async () => (await readAll(api, 'payments')).length === 2);
  });
});

test('a record shows its transaction, and pages hide aborted ones', async () => {
  await filled('ledger', 1, 0);
  const producer = relevo.producer({ transactionalId: 'bank' });
  const state = async (offset: number) =>
    (await api.ok(`GET /v1/topics/ledger/partitions/0/records/${offset}`)).transaction;
  const aborted = producer.transaction(async (tx) => {
    await tx.send({ topic: 'ledger', value: 'wrong' });
    throw new Error(JSON.stringify(await state(0)));
  });
  await expect(aborted).rejects.toThrow(/"open".*"bank"/);
  await producer.transaction((tx) => tx.send({ topic: 'ledger', value: 'right' }));
  await until('the marker', async () => (await state(2)).state === 'committed');
  expect((await state(0)).state).toBe('aborted');
  expect(await readAll(api, 'ledger', 'limit=1')).toMatchObject([{ value: 'right' }]);
  expect(await readAll(api, 'ledger', 'isolation=read_uncommitted')).toHaveLength(2);
});

test('any broker tells the sizes, settings and traffic of all', async () => {
  expect(
    (await api.ok('GET /v1/topics')).topics.find(({ name }) => name === 'shared'),
  ).toMatchObject({ records: 90, replicationFactor: 3, sizeBytes: expect.any(Number) });
  for (const _ of cluster.brokers)
    expect((await api.ok('GET /v1/cluster/settings?broker=2')).settings).toContainEqual(
      expect.objectContaining({ name: 'node.id', value: '2' }),
    );
  const busy = (await api.ok('GET /v1/cluster/activity')).samples.filter(
    ({ recordsIn, p50Ms, p99Ms }) => recordsIn > 0 && p50Ms < p99Ms,
  );
  expect(new Set(busy.map(({ broker }) => broker))).toEqual(new Set([1, 2, 3]));
});
