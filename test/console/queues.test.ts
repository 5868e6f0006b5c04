/** The pages about a queue speak for all its topics and partitions. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { httpClient } from '../lib/http.ts';
import { barriersIn, launchBrowser, openPage, press, see, submit, visit } from './browser.ts';
import { startSite, type Site } from './site.ts';

let site: Site, browser, page, errors: string[], api;
beforeAll(async () => {
  [site, browser] = await Promise.all([startSite(), launchBrowser()]);
  const viewport = { width: 1280, height: 800 };
  ({ page, errors } = await openPage(browser, { baseURL: site.url(), viewport }));
  api = httpClient([site.cluster.broker(1).httpAddress]);
});
afterAll(async () => {
  await browser?.close();
  await site?.stop();
});

const row = (name: RegExp) => page.getByRole('row', { name });
const stat = (label: string) => page.locator(`.stats div:has(dt:text-is("${label}")) dd`);
const pressIn = async (name: RegExp, button: string, verb = button) => {
  await row(name).getByRole('button', { name: button }).click();
  await page.getByRole('dialog').getByRole('button', { name: verb, exact: true }).click();
};

test('the list says that a queue is paused or stalled, and shows its backlog', async () => {
  const { relevo } = site;
  await site.fill('faxes', [{ partition: 1 }, { partition: 2 }, { partition: 2 }], 3);
  await relevo.admin.queues.create('faxer', { topics: ['faxes'] });
  await relevo.admin.queues.pause('faxer');
  await using resting = relevo.queue({ group: 'faxer', topics: ['faxes'] });
  void resting.run({ handler: () => undefined });
  await site.fill(
    'mails',
    Array.from({ length: 9_100 }, () => ({ partition: 1, key: 'acme', value: '' })),
    2,
  );
  await using stuck = relevo.queue({ group: 'sender', topics: ['mails'], by: 'key' });
  void stuck.run({ handler: (job) => job.postpone({ delayMs: 3_600_000 }) });

  await page.goto('/queues');
  await row(/^faxer paused 3 1 /).waitFor();
  await row(/^sender stalled 9,100 1 /).waitFor();
  expect(await page.locator('main .good').count()).toBe(0);
  expect((await api.ok('GET /v1/queues')).queues).toMatchObject([
    { queue: 'faxer', state: 'Stable', status: 'paused', backlog: { unfinished: 3 } },
    { queue: 'sender', status: 'stalled', backlog: { unfinished: 9_100, isComplete: true } },
  ]);
  await visit(page, 'faxer');
  await page.locator('.page-head').getByText('paused').waitFor();
});

test('failed jobs of any partition are counted, named and retried, within 1280 px', async () => {
  const jobId = `<b>invoice</b>-${'0123456789'.repeat(6)}`;
  const error = `no such mailbox: ${'x'.repeat(120)}`;
  const job = { key: 'k'.repeat(80), value: 'v'.repeat(300), timestamp: Date.now() - 86_400_000 };
  await site.fill('bills', [{ ...job, partition: 2, jobId }], 3);
  await site.fill('bills-of-the-customers-in-northern-europe', [{ partition: 1, jobId: 'ben' }], 2);
  const topics = ['bills', 'bills-of-the-customers-in-northern-europe'];
  let left = 2;
  for await (const taken of site.relevo.queue({ group: 'biller', topics })) {
    await taken.reject(error);
    if (--left === 0) break;
  }

  await page.goto('/queues/biller?state=failed');
  await row(/^<b>invoice.* bills-2 .*failed.*no such mailbox/).waitFor();
  await row(/^ben .*europe-1 .*failed/).waitFor();
  expect(await stat('Failed or deleted').textContent()).toBe('2');
  const table = page.getByRole('group', { name: 'Jobs' });
  expect(await table.evaluate((box) => box.scrollWidth - box.clientWidth)).toBe(0);
  expect(await barriersIn(page)).toEqual([]);

  await pressIn(/^ben /, 'Retry');
  await see(page, 'It runs again at offset 1.');
  await stat('Waiting').getByRole('link', { name: '1' }).click();
  await pressIn(/^ben .*waiting/, 'Cancel', 'Cancel the job');
  await see(page, 'It is cancelled, and will not run.');
  await see(page, 'No waiting jobs');
  expect(errors).toEqual([]);
});

test('a name is found in every topic of the queue', async () => {
  await site.fill('calls', [{ jobId: 'both' }]);
  await site.fill('calls-later', [{ jobId: 'both' }, { jobId: 'anna' }]);
  await site.relevo.admin.queues.create('caller', { topics: ['calls', 'calls-later'] });
  await page.goto('/queues/caller?name=anna');
  await row(/calls-later-0 .*waiting/).waitFor();
  await submit(page, { 'Name (jobId)': 'both' }, 'Find');
  await row(/^both calls-0 /).waitFor();
  await row(/^both calls-later-0 /).waitFor();
});

test('a long partition leaves room in the list for the others', async () => {
  const records = [...Array(20).fill(0), 1, ...Array(20).fill(2)];
  await site.fill(
    'scans',
    records.map((partition) => ({ partition })),
    4,
  );
  await site.relevo.admin.queues.create('scanner', { topics: ['scans'] });
  const list = 'GET /v1/queues/scanner/jobs';
  const { jobs } = await api.ok(`${list}?limit=7`);
  expect(jobs.map(({ partition, offset }) => `${partition}:${offset}`).join(' ')).toBe(
    '0:0 0:1 0:2 1:0 2:0 2:1 2:2',
  );
  for (const query of ['topic=scans', 'partition=1', 'fromOffset=1', 'jobId=anna&state=failed'])
    expect((await api.send(`${list}?${query}`)).status, query).toBe(400);
  expect((await api.send('GET /v1/queues/typo/jobs')).status).toBe(404);
});

test('a schema is checked and registered, and a refusal gives its reasons', async () => {
  const order = (...fields: object[]) => JSON.stringify({ type: 'record', name: 'Order', fields });
  const id = { name: 'id', type: 'long' };
  const versions = async () =>
    (await api.ok('GET /v1/subjects')).subjects.flatMap((subject) => subject.versions).length;
  await page.goto('/registry');
  await press(page, 'Check or register');
  await submit(page, { Subject: 'orders-value', Schema: '{"type":"lnog"}' }, 'Check');
  await see(page, /Invalid schema: .*lnog/);
  await submit(page, { Schema: order(id) }, 'Check');
  await see(page, 'It can be registered');
  expect(await versions()).toBe(0);
  await press(page, 'Register');
  await page.waitForURL('/registry/orders-value?version=1');

  await press(page, 'Check or register');
  expect(await page.getByLabel('Schema', { exact: true }).inputValue()).toContain('"Order"');
  const note = { name: 'note', type: 'string' };
  await submit(page, { Schema: order(id, note, { name: 'total', type: 'int' }) }, 'Check');
  await see(page, /cannot read version 1.*note/);
  await see(page, /cannot read version 1.*total/);
  expect(await page.getByRole('button', { name: 'Register', exact: true }).count()).toBe(0);
  expect(await barriersIn(page)).toEqual([]);

  await submit(page, { Schema: order(id, { ...note, default: '' }) }, 'Check');
  await see(page, 'It can be registered');
  const text = order(id, { name: 'paid', type: 'boolean', default: false });
  await site.relevo.admin.schemas.register({ subject: 'orders-value', type: 'AVRO', text });
  await press(page, 'Register');
  await see(page, 'Nothing was registered, because the subject has changed');
  await press(page, 'Register');
  await page.waitForURL('/registry/orders-value?version=3');

  await page.goto('/registry');
  await press(page, 'Check or register');
  const fields = { Subject: 'carts-value', Schema: '{"type":"array","items":"Order"}' };
  await submit(page, { ...fields, References: 'Order=orders-value@1' }, 'Check');
  await see(page, 'It can be registered');
  await press(page, 'Register');
  await see(page, 'Uses Order');
});

test('with a partition offline, a queue shows the jobs of the others and names the gap', async () => {
  const { admin } = site.relevo;
  await admin.createTopic({ topic: 'prints', partitions: 3, replicationFactor: 1 });
  const { partitions } = await admin.describeTopic('prints');
  for (const { partition } of partitions)
    await site.producer.send({ topic: 'prints', partition, jobId: `page-${partition}` });
  await admin.queues.create('printer', { topics: ['prints'] });
  const ledBy = (id: number) => partitions.find(({ leader }) => leader === id).partition;
  await site.cluster.broker(3).stop();

  await page.goto('/queues');
  await row(/^printer unavailable ≥ 2 /).waitFor();
  await visit(page, 'printer');
  await row(new RegExp(`^page-${ledBy(1)} `)).waitFor();
  await see(page, new RegExp(`This list may be incomplete.*prints-${ledBy(3)}`));
});
