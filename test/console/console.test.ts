import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import {
  barriersIn,
  confirm,
  launchBrowser,
  openPage,
  press,
  see,
  submit,
  untilLoaded,
  visit,
} from './browser.ts';
import { runPipelines, salesApp } from './shop.ts';
import { startSite, type Site } from './site.ts';

let site: Site, browser: Browser, page: Page, errors: string[];

beforeAll(async () => {
  browser = await launchBrowser();
  site = await startSite();
});
afterAll(() => Promise.all([browser?.close(), site?.stop()]));
beforeEach(async () => void ({ page, errors } = await openPage(browser, { baseURL: site.url() })));
afterEach(async () => {
  await page.close();
  expect(errors).toEqual([]);
});

const expectAccessible = async () => expect(await barriersIn(page)).toEqual([]);
const numbered = (length: number) =>
  Array.from({ length }, (_, n) => ({
    key: `k${n}`,
    value: `{"n":${n}}`,
    headers: { third: String(n % 3) },
  }));
const shownValues = () => page.locator('summary > :last-child').allTextContents();

test('a topic is created, written to, changed and deleted, and numbers keep their digits', async () => {
  await page.goto('/topics');
  await press(page, 'Create topic');
  await expectAccessible();
  await submit(page, { Name: 'shop.orders', Partitions: '1' }, 'Create');
  await see(page, 'No records here');
  await press(page, 'Write a record');
  await submit(
    page,
    {
      Key: 'k',
      Value: '{"id":12345678901234567890,"a":[1.10,"\\",:"],"b":{}}',
      Headers: 'source=a=b',
    },
    'Write',
  );
  await see(page, 'Written to partition 0 at offset 0');
  await page.locator('summary').press('Enter');
  expect(await page.locator('pre').textContent()).toBe(
    '{\n  "id": 12345678901234567890,\n  "a": [\n    1.10,\n    "\\",:"\n  ],\n  "b": {}\n}',
  );
  await see(page, 'source: a=b');
  await expectAccessible();
  await press(page, 'Hex');
  await see(page, '7b 22 69 64');

  await page.goto('/topics/shop.orders/settings');
  await untilLoaded(page);
  await page.keyboard.type('/segment.ms');
  await press(page, 'Edit');
  await submit(page, { Value: '7200000' }, 'Save');
  await see(page, '7200000 (2 h)');

  await press(page, 'Delete');
  expect(await page.locator('dialog button.danger').isDisabled()).toBe(true);
  await confirm(page, 'shop.orders', 'Delete');
  await see(page, 'No topics to show');
  await press(page, 'Restore');
  await submit(page, { Name: 'shop.restored' }, 'Restore');
  await see(page, 'Restored shop.restored.');
  await press(page, 'Delete');
  await confirm(page, 'shop.restored', 'Delete');
  await see(page, 'No topics to show');
  // The view may have asked for the topic while it was being deleted.
  errors = errors.filter((error) => !/404 .*topics\/shop\.(orders|restored)$/.test(error));
});

test('records are browsed and found, and a search can be continued and linked to', async () => {
  await site.fill('numbers', numbered(330));
  await page.goto('/topics/numbers');
  await page.getByLabel('From').selectOption('An offset');
  await submit(page, { Offset: '228' }, 'Show');
  await visit(page, 'Next page');
  await see(page, /^2 records/);
  expect(await shownValues()).toEqual(['{"n":328}', '{"n":329}']);

  await visit(page, 'Search');
  await submit(page, { Header: 'third=0' }, 'Search');
  await see(page, '100 records found so far');
  await press(page, 'Continue');
  await see(page, /^110 records found$/);
  await submit(page, { Text: 'K3', 'CEL expression': 'value.n < 31' }, 'Search');
  await page.reload();
  await see(page, '100% covered');
  expect(await shownValues()).toEqual(['{"n":3}', '{"n":30}']);
  await submit(page, { Key: 'k30' }, 'Search');
  await see(page, /^1 record found$/);
  await page.goBack();
  await see(page, /^2 records found$/);
  expect(await page.getByLabel('Key', { exact: true }).inputValue()).toBe('');
  await expectAccessible();
});

test('a group is reset after a preview', async () => {
  await site.fill('payments', numbered(10));
  await site.commit('billing/eu', 'payments', 7);
  await page.goto('/topics/payments/records/0/6');
  await see(page, /^passed$/);
  await expectAccessible();
  await visit(page, 'billing/eu');
  await expectAccessible();
  await press(page, 'Reset offsets');
  await press(page, 'Preview');
  await see(page, 'read 7 records again, and skip 0');
  await page.getByLabel('Move to').selectOption('Back or ahead');
  await submit(page, { Offsets: '-2' }, 'Preview');
  await see(page, 'read 2 records again');
  await confirm(page, 'billing/eu', 'Reset');
  await see(page, 'Moved 1 offset');
  await page.getByRole('row', { name: 'payments 0 5 10 5' }).waitFor();
});

test('dead letters are grouped by error, and sent back after a preview', async () => {
  await site.fill('emails', numbered(3));
  await site.reject('mailer', 'emails', [
    'timeout after 31 ms',
    'timeout after 31 ms',
    'no such mailbox',
  ]);
  await page.goto('/queues');
  await visit(page, 'mailer');
  await visit(page, 'Dead letters');
  await page.getByRole('row', { name: /timeout after \d+ ms 2 emails/ }).waitFor();
  await expectAccessible();
  await press(page, 'Retry all');
  await press(page, 'Preview');
  await page.getByRole('dialog').getByRole('row', { name: 'emails 3' }).waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
  await see(page, 'Retried 3 dead letters');
  await see(page, 'No dead letters wait here');
  await page.goto('/topics/emails');
  await see(page, /^6 records/);
});

test('an operator moves a partition, changes a setting, and learns why a change is refused', async () => {
  await site.fill('moved', []);
  await site.fill('on-all-brokers', []);
  await page.goto('/topics/moved/partitions');
  await press(page, 'Move');
  await page.getByLabel('Brokers').fill('2, 3');
  await confirm(page, 'moved', 'Move');
  await page.getByText(/^Broker 1$/).waitFor({ state: 'detached' });
  await page.goto('/operations/settings?q=balancer.moves.per.broker');
  await press(page, 'Edit');
  await submit(page, { Value: '7' }, 'Save');
  await page.getByRole('row', { name: '7 cluster' }).waitFor();
  await visit(page, 'Brokers');
  await press(page, 'Decommission');
  await confirm(page, 'broker 3', 'Decommission');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  errors = errors.filter((error) => !/status of 4.*decommission$/.test(error));
});

test('a stream application is drawn, with its instances and its lag', async () => {
  await page.goto('/streams');
  await see(page, 'No stream applications to show');
  await site.fill('orders', numbered(5));
  await site.fill('customers', []);
  await using app = salesApp();
  await Promise.race([app.run(site.relevo), app.ready()]);
  await page.reload();
  await visit(page, 'sales');
  await see(page, /^running$/);
  await see(page, /^ordersinput, lag 0$/);
  await see(page, 'count, tumbling 1m');
  await expectAccessible();
  const drawing = page.getByRole('region', { name: 'Topology' });
  expect((await drawing.getByRole('link').allTextContents()).join(' ')).toBe(
    'orders order-history customers sales.by-country.repartition late-orders orders-per-minute',
  );
  const boxes = await Promise.all(
    (await drawing.locator('.box').all()).map((box) => box.boundingBox()),
  );
  const covered = boxes.filter((a) =>
    boxes.some((b) => a !== b && Math.abs(a.x - b.x) < a.width && Math.abs(a.y - b.y) < a.height),
  );
  expect(covered).toEqual([]);
  await see(page, /Windows and timers wait for orders-\d/);
  await visit(page, 'Time');
  await see(page, /^orders-0$/);
  await visit(page, 'Stores');
  await see(page, 'sales.by-country.changelog');
  await visit(page, 'Instances');
  await see(page, /^localhost:3000$/);

  await app.close();
  await site.producer.send(numbered(7).map((record) => ({ topic: 'orders', ...record })));
  await see(page, 'No instance runs');
  await visit(page, 'Topology');
  await see(page, /^ordersinput, lag 7$/);
});

test('a topology that is missing, not stored yet or unreadable is explained', async () => {
  await page.goto('/streams/odd');
  await see(page, 'There is no such application');
  await site.fill('odd.streams-topology', []);
  await page.reload();
  await see(page, 'No topology yet');
  await site.producer.send({ topic: 'odd.streams-topology', value: '{"version":2}' });
  await page.reload();
  await see(page, 'The topology cannot be read');
  await page.close();
  errors = errors.filter((error) => !/404 .*\/odd\b/.test(error));
});

test('pipelines show their snapshot, their lag and their last error', async () => {
  await page.goto('/pipelines');
  await see(page, 'No pipelines to show');
  await site.fill('invoices', numbered(5));
  const stopping = new AbortController();
  const ended = runPipelines(site, 'invoices', stopping.signal);
  await see(page, '1,200 of about 5,000 rows');
  await see(page, /^retrying$/);
  await visit(page, 'archive');
  await see(page, /^Last error.*<b>503<\/b>/);
  await see(page, /^5 records$/);
  await expectAccessible();
  stopping.abort();
  await ended;
  await see(page, /^stopped$/);
  // The page may have asked before the group existed.
  errors = errors.filter((error) => !/404 .*\.connect$/.test(error));
});

test('without MQTT, its page says how to turn it on', async () => {
  await page.goto('/mqtt');
  await see(page, 'MQTT is off');
});

test('markup, scripts and escape codes appear as text', async () => {
  const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';
  const [nasty, shown] = [`${markup}\x1b[31m\u202e`, `${markup}‹ESC›[31m‹U+202E›`];
  await site.fill('nasty', [
    { key: `k${nasty}`, value: `v${nasty}`, headers: { [`h${nasty}`]: nasty } },
  ]);
  await site.commit(`g${nasty}`, 'nasty', 1);
  await site.reject('checker', 'nasty', [`e${nasty}`]);
  const views = {
    '/topics/nasty': 'kv',
    '/topics/nasty/records/0/0': 'kvhge',
    '/topics/nasty-failed/dead-letters': 'e',
    [`/groups/g${encodeURIComponent(nasty)}`]: 'g',
  };
  for (const [path, places] of Object.entries(views)) {
    const response = await page.goto(path);
    expect(response?.headers()['content-security-policy']).toMatch(
      /^(?!.*unsafe).*default-src 'none'.*trusted-types/,
    );
    for (const place of places) await see(page, place + shown);
    expect(await page.locator('body img, body script').count()).toBe(0);
    expect(await page.locator('html').textContent()).not.toMatch(/(?!\n)[\p{Cc}\p{Cf}]/u);
  }
});

test('the other views are accessible in the dark, and fit a narrow window', async () => {
  await page.setViewportSize({ width: 400, height: 800 });
  await page.goto('/');
  await press(page, 'Switch the theme');
  for (const link of [
    'Cluster',
    'Topics',
    'Schemas',
    'Groups',
    'Queues',
    'Streams',
    'sales',
    'Pipelines',
    'catalogue',
    'MQTT',
    'Operations',
    'Reassignments',
    'Settings',
    'Security',
    'Audit log',
  ]) {
    await visit(page, link);
    await expectAccessible();
    expect(await page.evaluate('document.documentElement.scrollWidth'), link).toBe(400);
  }
});

test('when its broker is killed, the page shows the failover, and follows on without a gap', async () => {
  await site.fill('live', [], 3);
  const write = (round: string) =>
    Promise.all(
      [0, 1, 2].map((partition) =>
        site.producer.send({ topic: 'live', partition, value: round + partition }),
      ),
    );
  const map = await openPage(browser, {});
  await map.page.goto(`${site.url()}/?q=live`);
  const broker = map.page.getByRole('region', { name: 'Broker 1' });
  await broker.getByText('Leads 1 of 3').waitFor();
  await page.goto('/topics/live');
  await press(page, 'Follow live');
  await see(page, 'Live:');
  await write('a');
  await see(page, /^a0$/);
  expect([...errors, ...map.errors]).toEqual([]);

  await site.cluster.broker(1).kill();
  await write('b');
  await broker.getByText('down').waitFor();
  await broker.getByText('Leads 0 of 3 · 3 out of sync').waitFor();
  await map.page
    .getByRole('region', { name: 'Timeline' })
    .getByText(/broker 1 .*moved/i)
    .first()
    .waitFor();
  await see(map.page, /Via broker [23]/);
  expect(await barriersIn(map.page)).toEqual([]);
  await press(page, 'Write a record');
  await submit(page, { Value: 'c' }, 'Write');
  await page.locator('summary').nth(6).waitFor();
  expect((await shownValues()).sort()).toEqual(['a0', 'a1', 'a2', 'b0', 'b1', 'b2', 'c']);
  await map.page.close();
  // The browser itself reports each request that the failover breaks.
  errors = [...errors, ...map.errors].filter(
    (error) => !/net::ERR_(CONNECTION|INCOMPLETE|EMPTY|SOCKET)|status of 503/.test(error),
  );
});
