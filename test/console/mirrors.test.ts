import { expect, onTestFinished, test } from 'vitest';
import { operate } from '../cluster/backup/operator.ts';
import { httpClient } from '../lib/http.ts';
import { until } from '../lib/wait.ts';
import { barriersIn, launchBrowser, openPage, see } from './browser.ts';

test('the console, HTTP and the doctor show a mirror and its problems', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const [source, { cluster, ok }] = await Promise.all([operate(''), operate('')]);
  const { httpAddress } = cluster.broker(1);
  const { page, errors } = await openPage(browser, { baseURL: `http://${httpAddress}` });
  await page.goto('/operations/mirrors');
  await see(page, 'No mirrors yet');

  for (const topic of ['orders', 'payments']) await source.ok(`topic create ${topic} -p 1`);
  await source.ok('produce orders', { stdin: 'one\n' });
  await ok(`mirror create old --from ${source.cluster.kafka} --topics * --refresh 1s`);
  const api = httpClient([httpAddress]);
  await until(
    'the copy',
    async () => (await api.ok('GET /v1/mirrors/old')).topics[0]?.partitions[0].endOffset === 1,
  );
  await page.goto('/topics/orders');
  await see(page, 'read-only while mirror "old" copies it');
  expect(await page.getByRole('button', { name: 'Write a record' }).isDisabled()).toBe(true);
  await page.getByRole('link', { name: 'Show the mirror' }).click();
  await see(page, 'mirroring');

  await ok('mirror promote old --topics orders --quiet-time 100ms --execute');
  expect((await api.ok('GET /v1/topics/orders')).mirror).toBeUndefined();
  await source.ok('produce orders', { stdin: 'late\n' });
  await httpClient([source.cluster.broker(1).httpAddress]).ok('DELETE /v1/topics/payments');
  await source.ok('topic create payments -p 1');
  await see(page, '1 offset left behind at the source');
  await see(page, 'stopped');
  expect(await ok('doctor')).toMatch(
    /"orders" has 1 offset.*mirror failover old --topics.payments/s,
  );
  expect(await barriersIn(page)).toEqual([]);
  expect(errors).toEqual([]);
});
