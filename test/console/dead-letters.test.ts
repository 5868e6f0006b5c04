import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { barriersIn, launchBrowser, openPage, press, see, submit, visit } from './browser.ts';
import { startSite, type Site } from './site.ts';

let site: Site, browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
  site = await startSite();
});
afterAll(() => Promise.all([browser?.close(), site?.stop()]));

test('dead letters are counted, shown with their data, and retried or discarded by job and by error', async () => {
  const codes = [500, 503, 404, 401, 503, 404, 401, 503, 429, 422, 500];
  await site.fill(
    'hooks',
    codes.map((_, n) => ({
      key: `shop-${n}`,
      value: `{"order":${n},"url":"https://shop.example/hooks"}`,
    })),
  );
  await site.reject(
    'caller',
    'hooks',
    codes.map((code) => `Request failed with status code ${code}`),
  );
  const { page, errors } = await openPage(browser, { baseURL: site.url() });
  const rows = (table: string) => page.getByRole('group', { name: table }).locator('tbody tr');
  const pressIn = (table: string, hasText: string, name: string) =>
    rows(table).filter({ hasText }).getByRole('button', { name }).click();
  const finish = async (verb: string, done: string, left: number) => {
    await page.getByRole('dialog').getByRole('button', { name: verb }).click();
    await see(page, done);
    await expect.poll(() => rows('Dead letters').count(), { timeout: 30_000 }).toBe(left);
  };

  const worker = site.relevo.queue({ group: 'caller', topics: ['hooks'] });
  const running = worker.run({ handler: () => undefined });
  await page.goto('/queues');
  await page.getByRole('row', { name: 'caller stable 0 1 11 dead letters' }).waitFor();
  expect(await page.locator('main .good').count()).toBe(0);
  await worker.close();
  await running;
  await visit(page, '11 dead letters');
  await page.getByRole('row', { name: /code 503 3 hooks/ }).waitFor();
  await page.getByRole('row', { name: /shop-3 \{"order":3.* code 401/ }).waitFor();
  expect(await barriersIn(page)).toEqual([]);

  await pressIn('Dead letters', 'shop-3', 'Retry');
  await finish('Retry', 'Retried 1 dead letter.', 10);
  await pressIn('Dead letters', 'shop-6', 'Discard');
  await finish('Discard', 'Discarded 1 dead letter.', 9);
  await pressIn('Errors', 'code 404', 'Discard');
  await press(page, 'Preview');
  await finish('Discard', 'Discarded 2 dead letters.', 7);
  await pressIn('Errors', 'code 503', 'Show');
  await expect.poll(() => rows('Dead letters').count(), { timeout: 30_000 }).toBe(3);
  await pressIn('Errors', 'code 503', 'Retry');
  await press(page, 'Preview');
  await finish('Retry', 'Retried 3 dead letters.', 4);
  await submit(page, { 'Error contains': 'code 42' }, 'Filter');
  await see(page, '2 dead letters of caller whose');
  await press(page, 'Discard all');
  await press(page, 'Preview');
  await finish('Discard', 'Discarded 2 dead letters.', 0);

  expect(await site.relevo.admin.queues.redrive('caller')).toMatchObject({ redriven: 2 });
  await visit(page, 'Jobs');
  await expect
    .poll(() => rows('Jobs').locator('[data-title=Key]').allTextContents(), { timeout: 30_000 })
    .toEqual([3, 1, 4, 7, 0, 10].map((n) => `shop-${n}`));
  await see(page, '{"order":10');
  expect(errors).toEqual([]);
});

test('a failed job is listed with its data, and retried without a dead-letter topic', async () => {
  await site.fill('texts', [{ key: 'anna', value: 'hello' }]);
  for await (const job of site.relevo.queue({ group: 'texter', topics: ['texts'] })) {
    await job.reject('no signal');
    break;
  }
  const { page, errors } = await openPage(browser, { baseURL: site.url() });
  await page.goto('/queues/texter?state=failed');
  const row = page.getByRole('row', { name: /anna hello.* failed .*no signal/ });
  await row.waitFor();
  expect(await barriersIn(page)).toEqual([]);
  await row.getByRole('button', { name: 'Retry' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
  await see(page, 'It runs again at offset 1.');
  await see(page, 'No failed jobs');
  expect(errors).toEqual([]);
});
