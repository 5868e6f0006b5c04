import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { barriersIn, launchBrowser, openPage, press, see, submit, visit } from './browser.ts';

test('warnings about settings and records stay until they are closed', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const settings = { ...LONG_TIMEOUTS, 'http.api': true, 'default.replication.factor': 1 };
  const cluster = await TestCluster.start({ brokers: 1, settings });
  onTestFinished(() => cluster.destroy());
  const baseURL = `http://${cluster.broker(1).httpAddress}`;
  const { page, errors } = await openPage(browser, { baseURL });

  await page.goto('/topics');
  await press(page, 'Create topic');
  await submit(page, { Name: 'orders', Settings: 'flush.ms=1' }, 'Create');
  await see(page, 'flush.ms is accepted, but has no effect');
  expect(await barriersIn(page)).toEqual([]);
  await press(page, 'Close');

  await press(page, 'Write a record');
  await submit(page, { Value: "{'status': 'paid'}" }, 'Write');
  await see(page, 'is not valid JSON');
  await see(page, 'Written to partition 0 at offset 0');
  await press(page, 'Close');

  await visit(page, 'Settings');
  await page.getByRole('row', { name: 'min.compaction.lag.ms' }).getByRole('button').click();
  await submit(page, { Value: '5' }, 'Save');
  await see(page, 'It needs a cleanup.policy with compact');
  expect(errors).toEqual([]);
});
