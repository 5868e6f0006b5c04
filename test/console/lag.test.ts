import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { barriersIn, confirm, launchBrowser, openPage, press, see, visit } from './browser.ts';
import { runPipelines, salesApp } from './shop.ts';
import { startSite, type Site } from './site.ts';
import { until } from '../lib/wait.ts';

let site: Site, browser: Browser, page: Page, errors: string[];

beforeAll(async () => {
  browser = await launchBrowser();
  site = await startSite({
    settings: { 'group.stall.ms': 1_000, 'metrics.groups.interval.ms': 200 },
  });
  ({ page, errors } = await openPage(browser, { baseURL: site.url() }));
});
afterAll(async () => {
  await Promise.all([browser?.close(), site?.stop()]);
  expect(errors).toEqual([]);
});

const expectAccessible = async () => expect(await barriersIn(page)).toEqual([]);

test('partitions without a commit count as a bound', async () => {
  await site.fill(
    'clicks',
    Array.from({ length: 60 }, (_, n) => ({ partition: n % 6, value: '' })),
    6,
  );
  const offsets = [{ topic: 'clicks', partition: 0, offset: 3 }];
  await site.relevo.admin.resetGroupOffsets({ group: 'new', to: { offsets }, execute: true });
  await page.goto('/groups');
  await see(page, /^up to 57$/);
  await visit(page, 'new');
  await see(page, 'No commit yet in 5 partitions');
  expect(await page.getByText('no commit yet, up to 10 unread').count()).toBe(5);
  await expectAccessible();
});

test('a blocked group leads to its transaction, and reads on when that is aborted', async () => {
  await site.fill('payments', []);
  await site.commit('billing', 'payments', 0);
  const consumer = site.relevo.consumer({ group: 'billing', topics: ['payments'], from: 'latest' });
  const read: string[] = [];
  const running = consumer.run({ handler: ({ value }) => void read.push(String(value)) });
  const id = 'pay/<b>';
  const producer = site.relevo.producer({ transactionalId: id, transactionTimeoutMs: 600_000 });
  const ended = producer.transaction(async (tx) => {
    await tx.send({ topic: 'payments', value: 'open' });
    await site.producer.send({ topic: 'payments', value: 'behind' });
    await page.goto('/groups');
    await see(page, /^blocked$/);
    await visit(page, 'billing');
    await see(page, 'payments-0 at offset 0');
    await expectAccessible();
    await visit(page, id);
    await see(page, 'payments: 0');
    await expectAccessible();
    await press(page, 'Abort');
    await confirm(page, id, 'Abort');
    await see(page, 'No open transactions');
  });
  await expect(ended).rejects.toThrow(/aborted/);
  await until('the record behind it', () => read.length > 0);
  expect(read).toEqual(['behind']);

  await page.goto('/groups/billing');
  await press(page, 'Reset offsets');
  await see(page, 'Stop the members');
  await press(page, 'Preview');
  await see(page, /will read \d records? again/);
  await consumer.close();
  await running;
});

test('a member says why it is stalled, and a queue names the key that holds it up', async () => {
  const key = '<b>acme</b>';
  await site.fill(
    'mails',
    Array.from({ length: 9_100 }, () => ({ key, value: '' })),
  );
  await using worker = site.relevo.queue({ group: 'sender', topics: ['mails'], by: 'key' });
  void worker.run({ handler: (job) => job.postpone({ delayMs: 3_600_000 }) });
  await using early = site.relevo.consumer({ group: 'early', topics: ['planned'], from: 'latest' });
  await early.start();
  await page.goto('/groups/early/members');
  await see(page, 'planned: the topic does not exist');
  await see(page, /^stalled$/);
  await expectAccessible();

  await page.goto('/queues/sender');
  await see(page, 'mails-0 at offset 0: the job is postponed');
  await see(page, key);
  await expectAccessible();
  await visit(page, 'Show the record');
  await page.waitForURL(/topics\/mails/);
});

test('a topic links to its groups, queues, applications and pipelines', async () => {
  await site.fill('orders', [{ key: 'k', value: '{}' }]);
  await site.fill('customers', []);
  await site.commit('audit', 'orders', 0);
  await site.reject('mailer', 'orders', ['no address']);
  const stopping = new AbortController();
  const ended = runPipelines(site, 'orders', stopping.signal);
  await using app = salesApp();
  await Promise.race([app.run(site.relevo), app.ready()]);
  await page.goto('/topics/orders');
  await visit(page, 'Consumers');
  await see(page, /^pipeline$/);
  const links = await page.locator('a.name').all();
  expect(await Promise.all(links.map((link) => link.getAttribute('href')))).toEqual([
    '/pipelines/archive',
    '/groups/audit',
    '/queues/mailer',
    '/streams/sales',
  ]);
  await expectAccessible();
  stopping.abort();
  await ended;
});

test('the views use the usual terms, at the paths that links have', async () => {
  const views = {
    '/': 'Not on preferred leader',
    '/operations/moves': 'No reassignment is running',
    '/security/rights': 'No ACLs',
    '/security': 'Turn on authentication',
  };
  for (const [path, words] of Object.entries(views)) {
    await page.goto(path);
    await see(page, words);
  }
});
