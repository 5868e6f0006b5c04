/** HTTP out, to a server in another process. */
import { stringHeaders } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { BROKER, secureFiles } from '../../lib/secure-files.ts';
import { startReceiver } from '../../lib/servers/http.ts';
import { stepClock } from '../../lib/stepped-clock.ts';
import { until } from '../../lib/wait.ts';
import { checkOf, connectorOf, movingAddress, serve } from './by-hand.ts';
import { connectStage } from './stage.ts';

const stage = connectStage();
const server = await startReceiver(stage.directory);
afterAll(server.kill);

const pipeline = (name, settings = {}) => ({
  name,
  topics: name,
  sink: {
    kind: 'http',
    url: `${server.url}/${name}`,
    headers: { 'X-Signature': 'hunter2' },
    ...settings,
  },
});
const answered = (...answers) => ({ value: JSON.stringify({ answers }) });
const requests = (name, count) =>
  until(`${count} requests`, () => {
    const found = server.requests().filter(({ url }) => url === `/${name}`);
    return found.length >= count && found;
  });
const answering = (status) => (_, response) => response.writeHead(status).end();
const header = (list, name) => list.map(({ headers }) => headers[name]);
const ODD = [
  { key: 'é\r\nX: 1', value: '{"n":9007199254740993,"p":1.10}' },
  { value: Buffer.of(255, 0) },
  { key: Buffer.of(255), value: null },
];

test('values arrive byte for byte, and keys stay data', async () => {
  await stage.write('bytes', ODD);
  await stage.start(
    pipeline('bytes', { method: 'PUT', headers: { 'Content-Type': 'text/plain' } }),
  );
  expect(await requests('bytes', 3)).toMatchObject([
    { method: 'PUT', body: ODD[0].value, headers: { 'relevo-key': '%c3%a9%0d%0aX%3a%201' } },
    { body: '\xff\0', headers: { 'content-type': 'text/plain' } },
    { body: '', headers: { 'relevo-key': '%ff', 'relevo-tombstone': 'true' } },
  ]);
});

test('a batch is an array in which each record has its id', async () => {
  await stage.write('batch', ODD);
  await stage.start(pipeline('batch', { batch: 2 }));
  const got = await requests('batch', 2);
  expect(got[0].body).toContain(ODD[0].value);
  expect(got.map(({ body }) => JSON.parse(body))).toMatchObject([
    [{ offset: 0 }, { valueBase64: '/wA=' }],
    [{ id: expect.stringMatching(/^batch:.+:0:2$/), keyBase64: '/w==', value: null }],
  ]);
  expect(new Set(header(got, 'idempotency-key')).size).toBe(2);
});

test('a repeat has the same key, keeps the order, and waits for Retry-After', async () => {
  const untilMs = (Math.floor(Date.now() / 1000) + 3) * 1000;
  await stage.write('again', [
    answered([503, { 'retry-after': new Date(untilMs).toUTCString() }]),
    answered([429, { 'retry-after': '1' }]),
    answered([500]),
  ]);
  await stage.start(pipeline('again'));
  const got = await requests('again', 6);
  const keys = header(got, 'idempotency-key');
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 0, 2, 2, 4, 4]);
  expect(header(got, 'relevo-offset').join('')).toBe('001122');
  expect(got[1].atMs).toBeGreaterThanOrEqual(untilMs);
  expect(got[3].atMs - got[2].atMs).toBeGreaterThanOrEqual(1000);
});

test('a clock that is set back holds up neither requests nor commits', async () => {
  await stage.write('back', [answered([429, { 'retry-after': '0.1' }])]);
  const { statuses } = await stage.start(pipeline('back'));
  await requests('back', 2);
  stepClock(-3_600_000);
  await stage.write('back', [{ value: 'after the step' }]);
  await requests('back', 3);
  await until('the commit', () => statuses.at(-1)?.position === 'offset 2');
});

test('a request without an answer is repeated', async () => {
  await stage.write('silent', [answered(null)]);
  await stage.start(pipeline('silent', { timeout: '200ms' }));
  await requests('silent', 2);
  expect(stage.lines.join()).toContain('has not answered in 200 ms');
});

test('a refused record is a dead letter without secrets, and a redirect stops the pipeline', async () => {
  await stage.write('picky', [
    answered([422]),
    answered([307, { location: `${server.url}/moved` }]),
  ]);
  const { ended } = await stage.start({
    ...pipeline('picky'),
    onError: { deadLetterTopic: 'refused' },
  });
  await expect(ended).rejects.toThrow('307 "no, ***"; redirects are not followed');
  const letters = await stage.read('refused');
  expect(letters.map((each) => Object.values(stringHeaders(each)).join())).toEqual([
    expect.stringContaining('422 "no, ***"'),
  ]);
  expect(header(await requests('picky', 2), 'x-signature')).toEqual(['hunter2', 'hunter2']);
  expect(await requests('moved', 0)).toEqual([]);
});

test('settings say which statuses mean delivered or refused', async () => {
  await stage.write('statuses', [
    answered([503], [409]),
    answered([410]),
    answered([302]),
    answered([404]),
  ]);
  await stage.start({
    ...pipeline('statuses', { deliveredStatuses: [409, '302'], refusedStatuses: 410 }),
    onError: { deadLetterTopic: 'gone' },
  });
  const got = await requests('statuses', 6);
  expect(header(got, 'relevo-offset').join('')).toBe('001233');
  expect(got[0].headers['user-agent']).toMatch(/^relevo-connect\/\d/);
  expect(await stage.read('gone')).toHaveLength(1);
  expect(stage.lines.join()).toMatch(/answered 404.*deliveredStatuses.*refusedStatuses/);
  await expect(
    stage.pipeline(pipeline('both', { deliveredStatuses: 409, refusedStatuses: 409 })),
  ).rejects.toThrow('only one of');
});

test('a conflict of a batch does not count as the delivery of all its records', async () => {
  await stage.write('409', ODD);
  await stage.start(
    pipeline('409', { batch: 3, deliveredStatuses: 409, headers: { 'User-Agent': 'shop' } }),
  );
  const got = await requests('409', 5);
  const offsets = got.map(({ body }) => JSON.parse(body).map(({ offset }) => offset));
  expect(offsets).toEqual([[0, 1, 2], [0], [1, 2], [1], [2]]);
  expect(got[0].headers['user-agent']).toBe('shop');
});

test('check verifies the certificate, and the settings', async () => {
  const { authority, tls } = await secureFiles();
  const { url, kill } = await startReceiver(
    stage.directory,
    await createCertificate(BROKER, authority),
  );
  onTestFinished(kill);
  const check = (settings) => checkOf(stage, pipeline('check', settings));
  expect(await check({ url, tls })).toContain('204');
  await expect(check({ url })).rejects.toThrow('certificate');
  await expect(check({ tls })).rejects.toThrow('https://');
  await expect(check({ url: 'orders' })).rejects.toThrow('use a URL');
  await expect(check({ headers: { A: 'b\nc' } })).rejects.toThrow('one line');
  await expect(check({ headers: { 'Content-Length': '1' } })).rejects.toThrow(
    'without Content-Length',
  );
});

test.each([
  ['404', { warning: expect.stringMatching(/404.*check "url"/) }],
  ['503', { warning: expect.stringContaining('503') }],
  ['405', expect.stringContaining('405')],
])('check warns of an error, unless it only rejects HEAD: %s', async (status, finding) => {
  const sink = await connectorOf(stage, pipeline(status));
  expect(await sink.check(AbortSignal.timeout(60_000))).toEqual([finding]);
});

test('a repeat takes a new connection, so it leaves a server that has been replaced', async () => {
  const [old, next] = [await serve(answering(503)), await serve(answering(204))];
  const address = await movingAddress(old);
  await stage.write('replaced', [{ value: 'a' }]);
  const { statuses } = await stage.start(pipeline('replaced', { url: `http://${address.host}` }));
  await until('a failure', () => stage.lines.join().includes(`${address.host} answered 503`));
  address.moveTo(next);
  await until('the commit', () => statuses.at(-1)?.position === 'offset 1');
});
