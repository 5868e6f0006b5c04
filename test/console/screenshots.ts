import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { ADMIN } from '../lib/secure-files.ts';
import { pause } from '../lib/wait.ts';
import { logIn, openPage, press, see, submit, untilLoaded } from './browser.ts';
import { addDevices } from './devices.ts';
import { addInvoices, addLogs, openShop } from './shop.ts';
import { startSite, type Site } from './site.ts';

const WIDE = { width: 1360, height: 900 };
const NARROW = { width: 400, height: 900 };
/** Charts need some history. */
const TRAFFIC_MS = 12_000;

/** By name: the path, and the buttons to press there. */
const viewsOf = (logs: string): Record<string, string[]> => ({
  cluster: ['/'],
  topics: ['/topics'],
  'topic-create': ['/topics', 'Create topic'],
  'topic-empty': ['/topics/clicks'],
  'topic-records': [`/topics/${logs}`],
  'topic-live': ['/topics/orders', 'Follow live'],
  'topic-write': ['/topics/clicks', 'Write a record'],
  'topic-search': [`/topics/${logs}/search?text=info`],
  'topic-partitions': ['/topics/orders/partitions'],
  'topic-settings': ['/topics/orders/settings'],
  'record-fate': ['/topics/emails/records/0/1'],
  'record-hex': ['/topics/emails-failed/records/0/0', 'Hex'],
  'topic-consumers': ['/topics/orders/consumers'],
  schemas: ['/registry'],
  'schema-versions': ['/registry/invoices-value'],
  ...tabs('schema', '/topics/invoices', ['records', 'schemas']),
  'schema-search': ['/topics/invoices/search?field=total=19.90'],
  'schema-record': ['/topics/invoices/records/0/0'],
  'schema-write': ['/topics/invoices', 'Write a record'],
  transactions: ['/transactions'],
  groups: ['/groups'],
  group: ['/groups/fraud-check'],
  'group-members': ['/groups/analytics/members'],
  'group-rebalances': ['/groups/analytics/rebalances'],
  'group-reset': ['/groups/warehouse', 'Reset offsets', 'Preview'],
  queues: ['/queues'],
  ...tabs('queue', '/queues/mailer', ['jobs', 'dead-letters', 'partitions', 'workers', 'settings']),
  'queue-send-back': ['/queues/mailer/dead-letters', 'Retry all', 'Preview'],
  streams: ['/streams'],
  ...tabs('stream', '/streams/sales', ['topology', 'lag', 'instances', 'stores']),
  'stream-missing': ['/streams/sale'],
  pipelines: ['/pipelines'],
  'pipeline-source': ['/pipelines/catalogue'],
  'pipeline-sink': ['/pipelines/archive'],
  mqtt: ['/mqtt'],
  'mqtt-client': ['/mqtt/gate%2F<b>'],
  ...tabs('operations', '/operations', ['brokers', 'moves', 'settings']),
  ...tabs('security', '/security', ['users', 'roles', 'rights', 'audit-log']),
  failed: ['/topics/order'],
});

const tabs = (name: string, path: string, all: string[]) =>
  Object.fromEntries(all.map((tab) => [`${name}-${tab}`, [`${path}/${tab}`]]));

/** Returns the views that are wider than their window. */
export async function takeScreenshots(
  browser: Browser,
  folder: string,
  only: RegExp,
): Promise<string[]> {
  const site = await startSite({
    isSecure: true,
    hasMqtt: true,
    settings: { 'cluster.id': 'shop', 'group.stall.ms': 10_000, 'leader.handback.delay.ms': 1_000 },
  });
  const closing = new AbortController();
  try {
    await openShop(site, closing.signal);
    const { page } = await openPage(browser, { baseURL: site.url(), viewport: WIDE });
    await page.goto('/');
    const problems = only.test('login') ? await shoot(page, join(folder, 'login')) : [];
    await logIn(page, ADMIN);
    // This picture is published, so it is taken before there are real logs.
    if (only.test('failover')) await shootFailover(page, site, join(folder, 'failover.png'));
    await addInvoices(site);
    await addDevices(site, 8);
    for (const [name, [path, ...buttons]] of Object.entries(viewsOf(await addLogs(site)))) {
      if (!only.test(name)) continue;
      if (name === 'security-roles') await addRights(page);
      await page.goto(path);
      for (const button of buttons) await press(page, button);
      problems.push(...(await shoot(page, join(folder, name))));
    }
    console.log(`the screenshots are in ${folder}`);
    return problems;
  } finally {
    closing.abort();
    await site.stop();
  }
}

async function shoot(page: Page, name: string): Promise<string[]> {
  const problems: string[] = [];
  await untilLoaded(page);
  for (const size of [NARROW, WIDE]) {
    await page.setViewportSize(size);
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      await page.locator(`[data-theme=${colorScheme}]`).waitFor();
      await page.screenshot({ path: `${name}-${colorScheme}-${size.width}.png`, caret: 'initial' });
    }
    if (await page.evaluate('document.documentElement.scrollWidth > innerWidth'))
      problems.push(`${name} is wider than ${size.width} px`);
  }
  return problems;
}

async function addRights(page: Page): Promise<void> {
  await page.goto('/security/roles');
  await press(page, 'Give a role');
  await submit(page, { User: 'billing', Role: 'readers' }, 'Give');
  await see(page, 'has the role');
  await page.goto('/security/rights');
  await press(page, 'Add an ACL');
  await submit(page, { Who: 'Role:readers', Name: 'orders' }, 'Add');
  await see(page, 'Added');
}

async function shootFailover(page: Page, { cluster }: Site, path: string): Promise<void> {
  await page.goto('/');
  await pause(TRAFFIC_MS);
  await cluster.broker(2).kill();
  await pause(TRAFFIC_MS / 2);
  await page.screenshot({ path });
  cluster.broker(2).start();
  await see(page, 'Healthy');
}
