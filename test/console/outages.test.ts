/** Visits every page and tab in three kinds of trouble. The tests share a cluster, and each breaks it further. */
import { createPipeline, runPipeline } from '@relevo/connect';
import { streams } from '@relevo/streams';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PAGE_PATHS } from '../../packages/console/src/lib/pages.ts';
import { httpClient } from '../lib/http.ts';
import { PERSISTENT, connectInbox } from '../lib/mqtt-inbox.ts';
import { mqttPorts } from '../lib/mqtt-ports.ts';
import { until } from '../lib/wait.ts';
import { launchBrowser, openPage, press, see, untilLoaded } from './browser.ts';
import { startSite, type Site } from './site.ts';

/** What to put into the paths of the router. `orders` has a partition that is only on broker 3. */
const EXAMPLES = {
  topic: ['orders', 'mails'],
  partition: [1],
  offset: [0],
  subject: ['orders-value'],
  group: ['billing'],
  queue: ['packer', 'sender'],
  application: ['sales'],
  pipeline: ['archive'],
  client: ['sensor'],
};
const READERS = ['billing', 'packer', 'sales', 'archive'];
/** In an outage, many pages wait for a time-out, so several are visited at once. */
const VISITORS = 4;
const TOUR = { timeout: 300_000 };

let site: Site, browser: Browser, page: Page, api;
let visitors: Awaited<ReturnType<typeof openPage>>[];
const closing = new AbortController();
const { signal } = closing;
const report = (error: unknown) => signal.aborted || console.error(error);

beforeAll(async () => {
  const settings = {
    'balancer.mode': 'off',
    'offsets.topic.num.partitions': 3,
    'transaction.state.log.num.partitions': 3,
  };
  [site, browser] = await Promise.all([startSite({ hasMqtt: true, settings }), launchBrowser()]);
  const open = () => openPage(browser, { baseURL: site.url() });
  ({ page } = await open());
  visitors = await Promise.all(Array.from({ length: VISITORS }, open));
  api = httpClient([site.cluster.broker(1).httpAddress]);
  const { relevo, producer } = site;
  await relevo.admin.createTopic({ topic: 'orders', assignment: [[1], [3]] });
  for (const partition of [0, 1]) await producer.send({ topic: 'orders', partition, value: '{}' });
  await site.fill('mails', [{ partition: 1, key: 'acme', value: '' }], 2);
  await site.fill('order-history', []);
  await site.fill('mqtt', []);
  await relevo.admin.schemas.register({ subject: 'orders-value', type: 'JSON', text: '{}' });
  await connectInbox(mqttPorts(site.cluster)[0], { ...PERSISTENT, clientId: 'sensor' });

  const sales = streams({ id: 'sales', state: 'memory' });
  sales.stream('orders').to('order-history');
  const sink = { kind: './shop-connectors.mjs#discarding' };
  const archive = await createPipeline(
    { name: 'archive', topics: 'orders', sink },
    import.meta.dirname,
    { logger: console },
  );
  const reading = { topics: ['orders'], signal };
  for (const running of [
    relevo.consumer({ ...reading, group: 'billing', from: 'earliest' }).run({ handler() {} }),
    relevo.queue({ ...reading, group: 'packer' }).run({ handler: () => undefined }),
    sales.run(relevo),
    runPipeline(relevo, archive, { signal }),
  ])
    running.catch(report);
  await until(
    'all readers to have read',
    async () => {
      const { consumers } = await api.ok('GET /v1/topics/orders/consumers');
      const done = consumers.filter((one) => one.state === 'Stable' && one.lag === 0);
      return done.filter((one) => !one.uncommittedPartitions).length === READERS.length;
    },
    { deadlineMs: 90_000 },
  );
}, 180_000);
afterAll(async () => {
  closing.abort();
  await browser?.close();
  // Clients cannot leave a cluster without a controller in good order, so that is not waited for.
  site?.relevo.close().catch(console.error);
  await site?.cluster.destroy();
});

function pathsOf(pattern: string): string[] {
  const name = /:(\w+)/.exec(pattern)?.[1];
  if (name === undefined) return [pattern];
  return EXAMPLES[name].flatMap((value) => pathsOf(pattern.replace(`:${name}`, value)));
}

/** The green marks of a page, each as what it is about (the first cell of its row, or else the title) and its text. */
async function greenIn(shown: Page, names?: string[]): Promise<string[]> {
  const marks = await shown.evaluate<[string, string][]>(`
    [...document.querySelectorAll('main :is(.badge, .key).good:not(.timeline *)')].map((mark) => [
      (mark.closest('tr, .broker')?.querySelector('td, h3') ?? document.querySelector('h1')).textContent,
      mark.textContent,
    ])`);
  return marks.filter(([about]) => names?.includes(about) ?? true).map((mark) => mark.join(' is '));
}

/** Looks at each page of the router, and then at each of their tabs. Returns what `look` has found. */
async function tour(look: (shown: Page) => Promise<string[]>): Promise<string[]> {
  const found: string[] = [];
  const tabs = new Set<string>();
  const visit = async (shown: Page, path: string) => {
    // Moving within the console is much quicker than loading it again.
    if (shown.url() === 'about:blank') await shown.goto(path);
    else
      await shown.evaluate(
        `history.pushState(null, '', '${path}'); dispatchEvent(new Event('popstate'))`,
      );
    await shown.locator('h1').waitFor();
    await shown.locator('main:not(:has([aria-busy=true]))').waitFor({ timeout: 90_000 });
    expect(await shown.locator('main').innerText(), path).not.toMatch(/no such page|has failed/);
    found.push(...(await look(shown)).map((finding) => `${path}: ${finding}`));
    for (const tab of await shown.locator('.tabs a:not(:first-child)').all())
      tabs.add(String(await tab.getAttribute('href')));
  };
  for (const paths of [PAGE_PATHS.flatMap(pathsOf), tabs]) {
    const left = [...paths].values();
    await Promise.all(
      visitors.map(async (visitor) => {
        for (const path of left) await visit(visitor.page, path);
      }),
    );
  }
  await Promise.all(visitors.map((visitor) => visitor.page.goto('about:blank')));
  expect(tabs).toContain('/operations/settings');
  const errors = visitors.flatMap((visitor) => visitor.errors);
  expect(errors.filter((error) => !error.includes('Failed to load resource'))).toEqual([]);
  return found;
}

test('no page shows a stalled queue as well', TOUR, async () => {
  const { relevo, producer } = site;
  const mail = { topic: 'mails', partition: 1, key: 'acme', value: '' };
  await Promise.all(Array.from({ length: 9_100 }, () => producer.send(mail)));
  relevo
    .queue({ group: 'sender', topics: ['mails'], by: 'key', signal })
    .run({ handler: (job) => job.postpone({ delayMs: 3_600_000 }) })
    .catch(report);
  await until('the stall', async () =>
    (await api.ok('GET /v1/queues/sender')).partitions.some(({ stall }) => stall),
  );
  const green = await tour((shown) => greenIn(shown, ['sender', 'Cluster', 'orders', ...READERS]));
  expect.soft(green.filter((finding) => finding.includes('sender is'))).toEqual([]);
  // What is well is still green, so the tours do see such marks.
  expect(green).toEqual(
    expect.arrayContaining([
      '/: Cluster is Healthy',
      '/topics: orders is in sync',
      '/groups/billing: billing is stable',
      '/queues: packer is stable',
      '/streams/sales: sales is running',
      '/pipelines/archive: archive is running',
    ]),
  );
});

test('a partition that moves to fewer brokers is announced, and shows in every summary', async () => {
  await site.fill('thinned', [], 2);
  await page.goto('/topics/thinned/partitions');
  await press(page, 'Move');
  await page.getByLabel('Brokers').fill('1');
  expect.soft(await page.getByRole('dialog').innerText()).toContain('1 replica instead of 3');
  await page.getByLabel('Type "thinned" to confirm').fill('thinned');
  await press(page, 'Move');
  await until(
    'the move',
    async () => (await api.ok('GET /v1/topics/thinned')).partitions[1].replicas.length === 1,
  );
  for (const path of ['/topics/thinned', '/topics?q=thinned', '/']) {
    await page.goto(path);
    await page.locator('main .badge').first().waitFor();
    await untilLoaded(page);
    expect.soft(await greenIn(page, ['thinned', 'Cluster']), path).toEqual([]);
    if (path !== '/') expect.soft(await page.locator('main').innerText()).toContain('1 to 3');
  }
  expect(await site.relevo.admin.listTopics()).toContainEqual(
    expect.objectContaining({ topic: 'thinned', replicationFactor: 1 }),
  );
});

test('no page shows an offline partition, or what reads it, as well', TOUR, async () => {
  await site.cluster.broker(3).stop();
  await until('the groups to miss the partition', async () => {
    const { groups } = await api.ok('GET /v1/groups');
    return groups.filter(({ unavailablePartitions }) => unavailablePartitions > 0).length === 3;
  });
  const broken = ['Cluster', 'Broker 3', '3', 'orders', 'Partition 1, offset 0', ...READERS];
  expect(await tour((shown) => greenIn(shown, broken))).toEqual([]);
});

test('"Follow live" names an offline partition, follows the others, and takes it in when it is back', async () => {
  const write = (partition: number, value: string) =>
    site.producer.send({ topic: 'orders', partition, value: JSON.stringify(value) });
  await page.goto('/topics/orders?live=on');
  await write(0, 'meanwhile');
  await see(page, 'meanwhile');
  await see(page, /Partition 1: it has no leader/);
  expect(await greenIn(page, ['orders'])).toEqual([]);
  site.cluster.broker(3).start();
  await write(1, 'back again');
  await see(page, 'back again');
  await page.getByText('it has no leader').waitFor({ state: 'detached' });
  expect(await page.locator('summary').count()).toBe(4);
});

test('without a controller, every page says how old its facts are', TOUR, async () => {
  await page.goto('/topics');
  await see(page, 'in sync');
  await Promise.all([2, 3].map((id) => site.cluster.broker(id).kill()));
  await until(
    'the broker to lose its lease',
    async () => /fenced/.test((await api.send('GET /v1/deleted-topics')).text),
    { deadlineMs: 60_000 },
  );
  const look = async (shown: Page) => {
    const head = await shown.locator('.page-head').innerText();
    const ageless = /Last known state, [\d.]+ (s|min) old/.test(head) ? [] : ['no age'];
    return [...ageless, ...(await greenIn(shown))];
  };
  expect.soft(await tour(look)).toEqual([]);
  // This page has been open since before the outage.
  expect(await look(page)).toEqual([]);
  await see(page, 'was in sync');
  await see(page, 'no contact with a controller');
});
