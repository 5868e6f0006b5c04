import { expect, onTestFinished, test } from 'vitest';
import { YEAR_MS, startWithClocks } from '../cluster/clocks/shifted-clocks.ts';
import { barriersIn, launchBrowser, openPage, see } from './browser.ts';

test('the console names a wrong clock once, and shows the pause after all have jumped', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const { cluster, clocks } = await startWithClocks({ settings: { 'http.api': true } });
  const { page } = await openPage(browser, { baseURL: `http://${cluster.broker(1).httpAddress}` });
  await page.goto('/');
  await see(page, 'Healthy');

  clocks.set(2, YEAR_MS);
  const problem = "the clock of node 2 is 365 d 0 h ahead of the majority's";
  await see(page, problem);
  expect(await page.getByText(problem).count()).toBe(1);
  expect(await page.getByText('Healthy').count()).toBe(0);
  expect(await barriersIn(page)).toEqual([]);

  clocks.setAll(YEAR_MS);
  await see(page, 'Deletion by age is paused until');
  await page.getByText(problem).waitFor({ state: 'detached' });
});
