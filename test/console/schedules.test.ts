import { expect, onTestFinished, test } from 'vitest';
import { barriersIn, launchBrowser, openPage, press, see } from './browser.ts';
import { startSite } from './site.ts';

test('a schedule is listed with its problem, and removed', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const site = await startSite();
  onTestFinished(() => site.stop());
  const { admin } = site.relevo;
  await admin.createTopic({ topic: 'reports' });
  const nightly = { name: 'nightly', cron: '30 2 * * *', timeZone: 'Europe/Berlin' };
  await site.relevo.producer().schedule({ topic: 'reports' }, nightly);
  await admin.deleteTopic('reports');

  const { page, errors } = await openPage(browser, { baseURL: site.url() });
  await page.goto('/queues');
  await see(page, '30 2 * * * (Europe/Berlin)');
  await see(page, 'its topic is deleted');
  expect(await barriersIn(page)).toEqual([]);
  await press(page, 'Remove');
  await see(page, 'Remove the schedule nightly');
  await press(page, 'Remove');
  await see(page, 'Removed nightly.');
  expect(await admin.schedules.list()).toEqual([]);
  expect(errors).toEqual([]);
});
