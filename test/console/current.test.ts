/** What the console shows is true now, and a dialog acts only on what it showed. */
import { Relevo } from '@relevo/client';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { API, clientOf } from '../lib/http.ts';
import { confirm, launchBrowser, openPage, press, see, submit } from './browser.ts';

let cluster: TestCluster, browser: Browser, page: Page, api: ReturnType<typeof clientOf>;

beforeAll(async () => {
  const settings = {
    ...API,
    ...LONG_TIMEOUTS,
    'default.replication.factor': 1,
    'offsets.topic.replication.factor': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.num.partitions': 1,
  };
  [cluster, browser] = await Promise.all([
    TestCluster.start({ brokers: 1, settings }),
    launchBrowser(),
  ]);
  api = clientOf(cluster);
  ({ page } = await openPage(browser, { baseURL: `http://${cluster.broker(1).httpAddress}` }));
});
afterAll(() => Promise.all([browser?.close(), cluster?.destroy()]));

const dialog = () => page.getByRole('dialog');
const create = (name: string, settings = {}) =>
  api.ok('POST /v1/topics', { name, partitions: 1, settings });
const write = (topic: string, ...records: object[]) =>
  api.ok(`POST /v1/topics/${topic}/records`, { records });
const outcome = () => page.locator('.toast, dialog [role=alert]').innerText();

test('the first records appear by themselves, and a long list says when it was read', async () => {
  await create('first');
  await page.goto('/topics/first');
  const [, url, body] = /curl (\S+) .*--json '(.*)'/s.exec(await page.locator('pre').innerText());
  await api.ok(`POST ${new URL(url).pathname}`, JSON.parse(body));
  await see(page, '1 record, newest first');
  await write('first', ...Array(30).fill({ value: 1 }));
  await see(page, '31 records, newest first');
  await see(page, /As of \d\d:\d\d/);
  await write('first', { value: 2 });
  await press(page, 'Refresh');
  await see(page, '32 records, newest first');
});

test('a field or a header is found with quotes and spaces', async () => {
  await create('notes');
  const fields = { note: 'two words', src: 'web', etag: '"x"', 'a=b': 'c' };
  await write('notes', { value: fields, headers: fields }, { value: { note: 'two' } });
  for (const filter of ['field', 'header']) {
    for (const typed of [
      'note="two words"',
      "note == 'two words'",
      ' src = web ',
      String.raw`etag="\"x\""`,
      '"a=b"=c',
    ]) {
      await page.goto(`/topics/notes/search?${filter}=${encodeURIComponent(typed)}`);
      await see(page, /^complete$/);
      expect.soft(await page.locator('summary.record-row').count(), `${filter} ${typed}`).toBe(1);
    }
  }
});

test('the dialog for retention asks if the value has become "for ever" meanwhile', async () => {
  const retention = async () =>
    (await api.ok('GET /v1/topics/kept')).settings.find(({ name }) => name === 'retention.ms')
      .value;
  await create('kept', { 'retention.ms': 86_400_000 });
  await page.goto('/topics/kept/settings?q=retention.ms');
  await page
    .getByRole('row', { name: /^retention.ms / })
    .getByRole('button')
    .click();
  await page.getByLabel('Value').fill('4d');
  await api.ok('PATCH /v1/topics/kept/settings', { set: { 'retention.ms': -1 } });
  await press(page, 'Save');
  expect(await outcome()).toContain('Nothing was changed');
  expect(await retention()).toBe('-1');
  await see(page, 'for 4 d instead of without a limit');
  await confirm(page, 'retention.ms', 'Save');
  await see(page, 'Changed retention.ms');
  expect(await retention()).toBe('345600000');
});

test.each(['Delete', 'Empty'])('"%s" spares a new topic of the same name', async (verb) => {
  const topic = `reborn-${verb}`;
  await create(topic);
  await page.goto(`/topics/${topic}`);
  await press(page, verb);
  await api.ok(`DELETE /v1/topics/${topic}`);
  await create(topic);
  await write(topic, { value: 1 });
  await confirm(page, topic, verb);
  expect(await outcome()).toContain('Nothing was changed');
  expect((await api.ok(`GET /v1/topics/${topic}`)).records).toBe(1);
});

test('"Abort" spares the next transaction of the same id', async () => {
  await create('paid');
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logger: console });
  const producer = relevo.producer({ transactionalId: 'payer' });
  await producer.transaction(async (transaction) => {
    await transaction.send({ topic: 'paid', value: 'first' });
    await page.goto('/transactions');
    await press(page, 'Abort');
  });
  await producer.transaction(async (transaction) => {
    await transaction.send({ topic: 'paid', value: 'second' });
    await confirm(page, 'payer', 'Abort');
    expect(await outcome()).toContain('Nothing was changed');
  });
});

test('the dialog that deletes a topic says whether and until when that can be undone', async () => {
  await create('doomed');
  await page.goto('/topics/doomed');
  await press(page, 'Delete');
  expect(await dialog().innerText()).toMatch(/restored for 1 d, until \d{4}-\d\d-\d\d \d\d:/);
  await api.ok('PATCH /v1/cluster/settings', { set: { 'deleted.topic.retention.ms': 0 } });
  await confirm(page, 'doomed', 'Delete');
  expect(await outcome()).toContain('Nothing was changed');
  await see(page, 'This cannot be undone');
  await confirm(page, 'doomed', 'Delete');
  await see(page, 'Deleted doomed');
});

test('a refused input is explained in plain words', async () => {
  await page.goto('/topics');
  await press(page, 'Create topic');
  await submit(page, { Name: 'huge', Partitions: '99999999999' }, 'Create');
  expect.soft(await outcome()).toBe('partitions: must be at most 2147483647');
  for (const [line, body, reason] of [
    ['POST /v1/topics', { name: 'a', partitions: 0 }, 'partitions: must be at least 1'],
    ['POST /v1/topics', { name: 'a', partitions: 1.5 }, 'partitions: must be a whole number'],
    ['POST /v1/topics', { name: '' }, 'name: must not be empty'],
    ['POST /v1/topics', { name: 'a'.repeat(2_000) }, 'name: must have at most 1024 characters'],
    ['POST /v1/topics', {}, 'name: is required'],
    ['POST /v1/topics', { name: 'a', size: 1 }, 'there is no field "size" (this route has name,'],
    ['POST /v1/topics', { name: 'a', settings: { a: [] } }, 'must be text, a number or true'],
    ['GET /v1/topics/a/records?values=hex', undefined, 'must be "json", "text" or "base64"'],
    ['POST /subjects/a/versions', { schema: 1 }, 'schema: must be text'],
  ] as const) {
    const { json } = await api.send(line, body);
    expect.soft(json.detail ?? json.message).toContain(reason);
  }
});
