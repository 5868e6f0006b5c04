/** Answers that have misled the users of other consoles. */
import { Relevo } from '@relevo/client';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { API, clientOf, readAll } from '../lib/http.ts';
import { launchBrowser, openPage, press, see, submit, visit } from './browser.ts';

let cluster: TestCluster, browser: Browser, page: Page, api: ReturnType<typeof clientOf>;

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
  api = clientOf(cluster);
  browser = await launchBrowser();
  ({ page } = await openPage(browser, { baseURL: `http://${cluster.broker(1).httpAddress}` }));
});

afterAll(async () => {
  await browser.close();
  await cluster.destroy();
});

async function create(name: string, records: object[], settings = {}) {
  await api.ok('POST /v1/topics', { name, partitions: 1, settings });
  await api.ok(`POST /v1/topics/${name}/records`, { records });
}

const rewind = (group: string, topic: string) =>
  api.ok(`POST /v1/groups/${encodeURIComponent(group)}/reset`, {
    topics: [{ topic }],
    to: 'earliest',
    execute: true,
  });

async function column(title: string, rows: number) {
  const place = ['Offset', 'Time', 'Key', 'Value'].indexOf(title) + 1;
  const cells = page.locator(`summary.record-row > :nth-child(${place})`);
  await cells.nth(rows - 1).waitFor();
  return cells.allInnerTexts();
}

test('a count that includes the marker of a transaction is shown as a bound', async () => {
  await create('counted', [{ value: 1 }]);
  await page.goto('/topics/counted');
  expect(await page.locator('.stats dd').first().innerText()).toBe('1');
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await relevo.producer().transaction(async (tx) => {
    await tx.send({ topic: 'counted', value: '2' });
  });
  await relevo.close();
  await expect.poll(() => readAll(api, 'counted'), { timeout: 20_000 }).toHaveLength(2);
  await page.reload();
  expect(await page.locator('.stats dd').first().innerText()).toBe('up to 3');
  await visit(page, 'Topics');
  await see(page, 'up to 3');
});

test.each(['', 'on'])('the last write is on top, whatever its time (live=%s)', async (live) => {
  await create(`replayed${live}`, [
    { value: 'first' },
    { value: 'last', timestamp: Date.now() - 60_000 },
  ]);
  await page.goto(`/topics/replayed${live}?live=${live}`);
  expect(await column('Value', 2)).toEqual(['last', 'first']);
});

test('a record without a timestamp is not from 1969', async () => {
  await create('timeless', [{ value: 1, timestamp: -1 }]);
  await page.goto('/topics/timeless');
  expect(await column('Time', 1)).toEqual(['no timestamp']);
});

test('keys that differ in white space look different', async () => {
  const keys = ['a b', 'a b ', ' a b', 'a  b', 'a\tb', 'a b\n', 'a\u00a0b', ' '];
  await create(
    'spaces',
    keys.map((key) => ({ key, value: '{\n  "n": 1\n}' })),
  );
  await page.goto('/topics/spaces?from=earliest');
  expect(await column('Key', keys.length)).toEqual([
    'a b',
    'a b␣',
    '␣a b',
    'a␣␣b',
    'a‹TAB›b',
    'a b‹LF›',
    'a‹U+00A0›b',
    '␣',
  ]);
});

test('an empty value is no tombstone, and a string key gets no quotes', async () => {
  await create('blank', [
    { key: 'k', value: '' },
    { key: '', value: null },
  ]);
  await page.goto('/topics/blank?from=earliest');
  expect(await column('Key', 2)).toEqual(['k', 'empty']);
  expect(await column('Value', 2)).toEqual(['empty', 'null']);
});

test('a setting says what it means, and editing it keeps the others', async () => {
  await create('sized', [{ value: 1 }], { 'segment.ms': 5_000_000 });
  await page.goto('/topics/sized/settings');
  await page
    .getByRole('row', { name: /^retention.bytes/ })
    .getByRole('button')
    .click();
  const dialog = await page.getByRole('dialog').innerText();
  await submit(
    page,
    { Value: '9000000', 'Type "retention.bytes" to confirm': 'retention.bytes' },
    'Save',
  );
  await see(page, 'Changed retention.bytes');
  const { settings } = await api.ok('GET /v1/topics/sized');
  expect(settings.filter(({ isDefault }) => !isDefault).map(({ value }) => value)).toEqual([
    '9000000',
    '5000000',
  ]);
  expect(dialog).toContain('size of a partition');
});

test('a reset says why it goes to the end instead', async () => {
  await create('short', [{ value: 1 }]);
  await rewind('readers', 'short');
  await page.goto('/groups/readers');
  await press(page, 'Reset offsets');
  await page.getByLabel('Move to').selectOption('offset');
  await submit(page, { Offset: '500' }, 'Preview');
  await see(page, 'Counted by offsets');
  expect(await page.getByRole('dialog').innerText()).toContain('the log ends at 1, not 500');
});

test('the page of a group opens, whatever signs its name has', async () => {
  const group = 'dc-1/a#b?c%2F;[d]@e+f&ü.js';
  await create('named', [{ value: 1 }]);
  await rewind(group, 'named');
  await page.goto('/groups');
  await visit(page, group);
  await page.reload();
  await see(page, 'named');
  expect(await page.getByRole('heading', { level: 1 }).innerText()).toContain(group);
});
