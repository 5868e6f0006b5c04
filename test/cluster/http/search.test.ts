/** Searches and pages return what a plain filter returns, and name what they leave out. */
import { Relevo } from '@relevo/client';
import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll, searchAll } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';

let cluster: TestCluster, relevo: Relevo, api: ReturnType<typeof clientOf>;

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: { ...API, ...LONG_TIMEOUTS, 'transaction.state.log.num.partitions': 1 },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  api = clientOf(cluster);
});

afterAll(async () => {
  await relevo.close();
  await cluster.destroy();
});

const START_MS = Date.now() - 3_600_000;
const ID = 1234567890123456000n;
const time = (ms: number) => new Date(START_MS + ms).toISOString();
const numbers = (length: number) => Array.from({ length }, (_, n) => n);
const places = (records) => records.map(({ partition, offset }) => `${partition}/${offset}`).sort();
const values = ({ records }) => records.map(({ value }) => value);

async function fill(name: string, records, options = {}) {
  await api.ok('POST /v1/topics', { name, partitions: 1, ...options });
  return (await api.ok(`POST /v1/topics/${name}/records`, { records })).receipts;
}

async function pageBack(topic: string, query = '') {
  const records = [];
  for (let cursor = ''; ;) {
    const page = await api.ok(`GET /v1/topics/${topic}/records/newest?cursor=${cursor}&${query}`);
    records.push(...page.records);
    expect(page.cursor).not.toBe(cursor);
    ({ cursor } = page);
    if (cursor === undefined) return { ...page, records };
  }
}

const hexOf = (character: string) => character.charCodeAt(0).toString(16).padStart(4, '0');
/** How JavaScript, Python, PHP and .NET write a string. */
const WRITERS = [
  (json) => json,
  (json) => json.replace(/[^ -~]/g, (one) => `\\u${hexOf(one)}`),
  (json) => json.replaceAll('/', '\\/'),
  (json) => json.replace(/[^ -~]|[<&]/g, (one) => `\\u${hexOf(one).toUpperCase()}`),
];
const word = fc.constantFrom(
  'Müller',
  'MÜLLER',
  '東京',
  '😀',
  'a/b',
  'x"y',
  'C:\\new',
  'w\nz',
  '<&',
);
const id = fc
  .tuple(fc.constantFrom(ID, -ID, 2n ** 53n, 2n ** 63n, 10n ** 30n, 5n), fc.bigInt(-2n, 2n))
  .map(([base, step]) => base + step);
const order = fc.record({
  name: fc.array(word, { maxLength: 2 }).map((words) => words.join(' ')),
  id,
  qty: fc.nat(9),
  total: fc.nat(40).map((quarters) => quarters / 4),
  ms: fc.nat(100),
  partition: fc.nat(2),
  writer: fc.constantFrom(...WRITERS),
});
const stored = (one) => ({
  partition: one.partition,
  timestamp: START_MS + one.ms,
  key: Buffer.of(0, 0, 0, one.qty).toString('base64'),
  keyEncoding: 'base64',
  value: `{"name":${one.writer(JSON.stringify(one.name))},"id":${one.id},"refs":[{"id":${one.id}}],"qty":${one.qty},"total":${one.total}}`,
});
const filtersLike = ({ id, qty, total, ms }, text: string): [object, (one) => boolean][] => [
  [{ text }, (one) => one.name.includes(text)],
  [{ text, ignoreCase: true }, (one) => one.name.toLowerCase().includes(text.toLowerCase())],
  [{ key: String(qty) }, (one) => one.qty === qty],
  [{ cel: `value.name.contains(${JSON.stringify(text)})` }, (one) => one.name.includes(text)],
  [{ cel: `value.id == ${id}` }, (one) => one.id === id],
  [{ cel: `value.refs.exists(r, r.id > ${id})` }, (one) => one.id > id],
  [{ cel: `(value.id + value.qty) % 2 == 0` }, (one) => (one.id + BigInt(one.qty)) % 2n === 0n],
  [{ cel: `(value.qty + 1) / 2 > ${total}` }, (one) => (one.qty + 1) / 2 > total],
  [{ cel: `value.total * 1.2 > typedKey` }, (one) => one.total * 1.2 > one.qty],
  [{ from: time(ms), until: time(ms + 30) }, (one) => one.ms >= ms && one.ms < ms + 30],
];

test('a search returns exactly what a plain filter over the parsed records returns', async () => {
  let round = 0;
  const orders = fc.array(order, { minLength: 100, maxLength: 150 });
  await fc.assert(
    fc.property(orders, word, fc.integer({ min: 20, max: 99 }), async (all, text, limit) => {
      const topic = `orders-${round++}`;
      const receipts = await fill(topic, all.map(stored), { partitions: 3 });
      const passing = (passes) => places(receipts.filter((_, at) => passes(all[at])));
      for (const [filter, passes] of filtersLike(all[0], text)) {
        const found = await searchAll(api, topic, { ...filter, limit });
        expect(places(found.records), JSON.stringify(filter)).toEqual(passing(passes));
      }
      const { records } = await pageBack(topic, `limit=${limit}&until=${time(all[0].ms)}`);
      expect(places(records)).toEqual(passing((one) => one.ms < all[0].ms));
    }),
    { numRuns: Number(process.env['SEARCH_RUNS'] ?? 3), endOnFailure: true },
  );
});

test('a search counts the records that it passes over, up to the match at which it stops', async () => {
  await fill(
    'sparse',
    numbers(300).map((n) => ({ key: `k${n % 100}`, value: n % 100 === 40 ? 'needle' : 'hay' })),
  );
  for (const filter of [{ text: 'needle' }, { key: 'k40' }]) {
    const search = (more) =>
      api.ok('POST /v1/topics/sparse/search', { ...filter, limit: 2, ...more });
    const first = await search({});
    const second = await search({ cursor: first.cursor });
    expect([places(first.records), places(second.records)]).toEqual([['0/140', '0/40'], ['0/240']]);
    expect([first.scannedRecords, second.scannedRecords]).toEqual([
      first.covered[0].to,
      300 - first.covered[0].to,
    ]);
  }
});

test('pages go back in time across uneven partitions, also through large records', async () => {
  const records = numbers(120).map((n) => ({
    key: String(n),
    value: n > 110 ? 'x'.repeat(600_000) : '',
    partition: n % 30 === 0 ? 0 : 1,
    timestamp: START_MS + n,
  }));
  await fill('uneven', records, { partitions: 3 });
  const back = await pageBack('uneven', 'limit=50');
  expect(back.records.map(({ key }) => Number(key))).toEqual(numbers(120).reverse());
});

test('a page names what it leaves unread after an end time, and a search reads it', async () => {
  await fill(
    'late',
    numbers(2_010).map((n) => ({ value: n, timestamp: START_MS + (n % 2_009) })),
  );
  expect(await pageBack('late', `until=${time(1)}`)).toMatchObject({
    records: [{ value: 0 }],
    skipped: [{ from: 2_001, to: 2_010, reason: 'afterEndTime' }],
  });
  expect(values(await searchAll(api, 'late', { until: time(1) }))).toEqual([0, 2_009]);
  for (const wrong of [{ until: 'noon' }, { until: '17' }, { from: time(2), until: time(1) }])
    await expect(searchAll(api, 'late', wrong)).rejects.toThrow(/400.*until: /);
});

test('open and aborted transactions are named', async () => {
  await fill('ledger', [{ value: 'before' }]);
  const both = async () => [await searchAll(api, 'ledger', { limit: 1 }), await pageBack('ledger')];
  const aborted = relevo.producer().transaction(async (tx) => {
    await tx.send({ topic: 'ledger', value: 'inside' });
    await api.ok('POST /v1/topics/ledger/records', { records: [{ value: 'after' }] });
    for (const answer of [...(await both()), await api.ok('GET /v1/topics/ledger/records')])
      expect(answer).toMatchObject({
        records: [{ value: 'before' }],
        skipped: [{ partition: 0, from: 1, to: 3, reason: 'openTransaction' }],
      });
    throw new Error('given up');
  });
  await expect(aborted).rejects.toThrow('given up');
  await until('the abort', async () => (await readAll(api, 'ledger')).length === 2);
  for (const { skipped } of await both())
    expect(skipped).toMatchObject([{ from: 1, to: 2, reason: 'aborted' }]);
});

test('a topic is emptied, and a search that was under way names what it lost', async () => {
  await fill(
    'emptied',
    numbers(9).map((n) => ({ value: n, partition: n % 3 })),
    { partitions: 3 },
  );
  const path = '/v1/topics/emptied/records';
  const { cursor } = await api.ok('POST /v1/topics/emptied/search', { limit: 1, partitions: [1] });
  const body = '{"partitions":[1]}';
  await expect(api.ok(`DELETE ${path}`, body, { 'content-length': body.length })).rejects.toThrow(
    '400',
  );
  expect(await api.ok(`DELETE ${path}?partitions=1`)).toEqual({
    deleted: [{ partition: 1, from: 0, to: 3 }],
  });
  expect(await readAll(api, 'emptied')).toHaveLength(6);
  const lost = { skipped: [{ partition: 1, from: 1, to: 3, reason: 'deleted' }] };
  expect(await api.ok('POST /v1/topics/emptied/search', { cursor })).toMatchObject(lost);
  expect(await searchAll(api, 'emptied', { from: 1, limit: 1 })).toMatchObject(lost);
  expect(await api.ok(`GET ${path}?from=1`)).toMatchObject(lost);
  await api.ok(`DELETE ${path}`);
  expect(await pageBack('emptied')).toEqual({ records: [], skipped: [] });

  await fill('table', [{ key: 'k', value: 1 }], { settings: { 'cleanup.policy': 'compact' } });
  await expect(api.ok('DELETE /v1/topics/table/records')).rejects.toThrow('compact,delete');
});

/** The data of a stream's first events. */
async function firstEvents(path: string, count: number) {
  const events = [];
  for await (const { data } of api.events(path)) if (events.push(data) === count) break;
  return events;
}

test('a read, a search and a stream refuse a time as an offset, and warn of other starts beyond the end', async () => {
  await fill('slips', [{ value: 0, partition: 0 }], { partitions: 2 });
  const warningsOf = async (from: string) =>
    [
      await api.ok(`GET /v1/topics/slips/records?from=${from}`),
      await api.ok('POST /v1/topics/slips/search', { from }),
      ...(await firstEvents(`/v1/topics/slips/events?from=${from}`, 1)),
    ].map(({ warnings }) => warnings?.join());
  const nowMs = Date.now();
  const seconds = Math.floor(nowMs / 1000);
  for (const [from, advice] of [
    [`${nowMs}`, `for the time ${new Date(nowMs).toISOString()}, write from=@${nowMs}`],
    [`${seconds}`, `write from=@${seconds}`],
    ['20270104', 'a time is written as 2026-11-21T08:00:00Z'],
    [`@${nowMs}000`, 'from'],
  ]) {
    const refusal = { status: 400, text: expect.stringContaining(advice) };
    for (const route of ['records', 'events'])
      expect(await api.send(`GET /v1/topics/slips/${route}?from=${from}`)).toMatchObject(refusal);
    expect(await api.send('POST /v1/topics/slips/search', { from })).toMatchObject(refusal);
  }
  for (const [from, advice] of [
    ['77', 'reading starts at the end'],
    [`@${nowMs + 7 * 86_400_000}`, 'in the future'],
  ])
    expect(await warningsOf(from)).toEqual(Array(3).fill(expect.stringContaining(advice)));
  for (const from of ['1', '-5', 'latest', `@${Date.now()}`])
    expect(await warningsOf(from)).toEqual([undefined, undefined, undefined]);
});

test('a reset refuses a timestamp in seconds, and a time as an offset', async () => {
  await fill('rewound', [{ value: 0 }]);
  const reset = (to: object) =>
    api.ok('POST /v1/groups/rewinder/reset', { topics: [{ topic: 'rewound' }], to, execute: true });
  await expect(reset({ timestamp: 1799039661 })).rejects.toThrow('write 1799039661000');
  await expect(reset({ offset: Date.now() })).rejects.toThrow(/looks like a time.*timestamp/);
  expect((await reset({ timestamp: 1799039661000 })).warnings).toBeUndefined();
});

test('-N counts records, and not the offsets of markers or aborted records', async () => {
  await api.ok('POST /v1/topics', { name: 'tail', partitions: 1 });
  const producer = relevo.producer();
  const send = (tx, value: unknown) => tx.send({ topic: 'tail', value: String(value) });
  for (const n of numbers(12)) await producer.transaction((tx) => send(tx, `r${n}`));
  const aborted = producer.transaction(async (tx) => {
    await Promise.all(numbers(40).map((n) => send(tx, `aborted${n}`)));
    throw new Error('given up');
  });
  await expect(aborted).rejects.toThrow('given up');
  await api.ok('POST /v1/topics/tail/records', { records: [{ value: 'r12' }] });
  await until('the abort', async () => (await readAll(api, 'tail')).length === 13);

  const all = numbers(13).map((n) => `r${n}`);
  const read = async (query: string) => values({ records: await readAll(api, 'tail', query) });
  for (const count of [10, 0, 1, 2, 13, 14, 1_000])
    expect(await read(`from=-${count}`)).toEqual(all.slice(Math.max(0, 13 - count)));
  expect(values(await searchAll(api, 'tail', { from: -10 }))).toEqual(all.slice(-10));
  const [, ...records] = await firstEvents('/v1/topics/tail/events?from=-10', 11);
  expect(values({ records })).toEqual(all.slice(-10));
  expect(await read('from=-3&isolation=read_uncommitted')).toEqual([
    'aborted38',
    'aborted39',
    'r12',
  ]);
});

test('a take stops at lost records, or skips and names them until it is committed', async () => {
  const records = numbers(5).map((n) => ({ value: n + 1 }));
  await fill('lossy', records);
  const wanted = { topic: 'lossy', start: 'earliest', limit: 1 };
  const take = (more = {}) =>
    api.ok('POST /v1/groups/slow/take', { ...wanted, onOutOfRange: 'earliest', ...more });
  const commit = ({ token }) => api.ok('POST /v1/groups/slow/commit', { token });
  await commit(await take());
  await relevo.admin.deleteRecords({ topic: 'lossy', before: 3 });
  const stopped = await api.send('POST /v1/groups/slow/take', wanted);
  expect(stopped).toMatchObject({ status: 410, json: { code: 'OFFSET_OUT_OF_RANGE' } });
  expect(stopped.json.detail).toMatch(/1 to 2 of lossy-0.*relevo group skip-gaps slow --execute/);
  const skipped = [{ partition: 0, from: 1, to: 3, reason: 'deleted' }];
  expect(await take({ leaseMs: 100 })).toMatchObject({ records: [{ value: 4 }], skipped });
  const again = await take({ waitMs: 20_000 });
  expect(again).toMatchObject({ records: [{ value: 4 }], skipped });
  await commit(again);
  expect(await firstEvents('/v1/topics/lossy/events?from=1', 1)).toMatchObject([{ skipped }]);

  await api.ok('DELETE /v1/topics/lossy/records');
  expect(await take()).toMatchObject({ records: [], skipped: [{ from: 4, to: 5 }] });
  expect(await take()).toEqual({ records: [] });
  expect(await api.ok('POST /v1/groups/new/take', { topic: 'lossy' })).toEqual({ records: [] });
});

test('a partition without a leader is named, and searched once it is back', async () => {
  await fill(
    'single',
    numbers(3).map((n) => ({ value: n, partition: n })),
    { partitions: 3, replicationFactor: 1 },
  );
  const leaders = async () =>
    (await api.ok('GET /v1/topics/single')).partitions.map(({ leader }) => leader);
  const broker = cluster.broker((await leaders())[0]);
  api = clientOf({ brokers: [cluster.brokers.find((one) => one !== broker)] });
  await broker.stop();
  await until('no leader', async () => (await leaders())[0] === -1);
  const found = await api.ok('POST /v1/topics/single/search', { budgetMs: 10_000 });
  for (const answer of [found, await api.ok('GET /v1/topics/single/records/newest')]) {
    expect(places(answer.records)).toEqual(['1/0', '2/0']);
    expect(answer.skipped).toEqual([
      { partition: 0, reason: 'unavailable', detail: expect.stringContaining('no leader') },
    ]);
  }
  await expect(searchAll(api, 'single', {})).rejects.toThrow(/503.*partition 0/);
  broker.start();
  const rest = await until('the rest', async () => {
    const answer = await api.ok('POST /v1/topics/single/search', { cursor: found.cursor });
    return answer.cursor === undefined && answer;
  });
  expect(rest).toMatchObject({ records: [{ value: 0 }], skipped: [] });
});
