import { expect, onTestFinished, test } from 'vitest';
import { operate } from '../cluster/backup/operator.ts';
import { storeDirectory } from '../lib/store-directory.ts';
import { barriersIn, launchBrowser, openPage, press, see, submit, untilLoaded } from './browser.ts';

test('the console leaves an empty cluster empty, makes a point, and restores a topic', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const { cluster, ok, json } = await operate(storeDirectory());
  const { page, errors } = await openPage(browser, {
    baseURL: `http://${cluster.broker(1).httpAddress}`,
  });
  await page.goto('/');
  await untilLoaded(page);
  const links = await page.locator('nav').first().getByRole('link').all();
  expect(links.length).toBeGreaterThan(6);
  for (const link of links) {
    await link.click();
    await untilLoaded(page);
  }
  await page.goto('/operations/backups');
  await see(page, 'No restore points yet');
  // A cluster restore refuses a cluster that has topics, also internal ones.
  expect((await json('backup status')).topics).toEqual([]);

  await ok('topic create orders -p 1 -c remote.storage.enable=true');
  await ok('produce orders', { stdin: 'one\n' });
  await press(page, 'Create a point');
  await press(page, 'Create');
  await see(page, /s ago/);
  await press(page, 'Restore a topic');
  await submit(page, { Topic: 'orders', 'New name': 'copy' }, 'Restore');
  await see(page, 'retention paused until');
  expect(await ok('consume copy --from earliest')).toContain('one');

  await ok('consume orders --from earliest --group billing --max 1');
  await ok('produce orders', { stdin: 'two\n' });
  const { id } = await json('backup create');
  await ok('topic delete orders');
  await page.reload();
  await page.getByRole('row', { name: id }).getByRole('button').click();
  await submit(page, { Topic: 'orders' }, 'Restore');
  await see(page, 'Group billing: 1');
  await page.getByLabel('Groups and queues').selectOption('point');
  await press(page, 'Restore');
  await see(page, 'Restoring orders');
  expect(await ok('consume orders --group billing --max 1')).toMatch(/^two\n/);
  expect(await barriersIn(page)).toEqual([]);
  expect(errors).toEqual([]);
});
