import type { Browser } from 'playwright-core';
import { nowMs } from '../lib/cluster.ts';
import { openPage, untilLoaded } from './browser.ts';
import { addDevices } from './devices.ts';
import { startSite, type Site } from './site.ts';

/** Each has 10 partitions with 3 replicas, and a group. */
const TOPICS = 1_000;
const DEVICES = 1_000;
const AT_ONCE = 25;
const ROUNDS = 3;
const USABLE_MAX_MS = 2_000;
const FIRST_LOAD_BYTES_MAX = 200_000;
const VIEWS = [
  '/',
  '/topics',
  '/topics/t0',
  '/topics/t0/search?text=record',
  '/topics/t0/partitions',
  '/topics/t0/records/0/0',
  '/groups',
  '/groups/g0',
  '/queues',
  '/queues/q0',
  '/queues/q0/dead-letters',
  '/mqtt',
  '/mqtt/sensor-000',
  '/operations/brokers',
  '/operations/moves',
  '/operations/settings',
  '/security',
  '/security/audit-log',
];

/** Each view is opened with an empty cache, and is usable when all its data is painted. Returns the missed targets. */
export async function measureScale(browser: Browser): Promise<string[]> {
  const site = await startSite({ hasMqtt: true });
  const problems: string[] = [];
  try {
    await populate(site);
    let firstLoadBytes = 0;
    const views = new Map(VIEWS.map((path): [string, number[]] => [path, []]));
    for (let round = 0; round < ROUNDS; round++) {
      for (const [path, timesMs] of views) {
        const { page, errors } = await openPage(browser, {});
        const startMs = nowMs();
        await page.goto(site.url(round + 1) + path);
        await untilLoaded(page);
        await page.evaluate(
          'new Promise((done) => requestAnimationFrame(() => setTimeout(() => requestAnimationFrame(done))))',
        );
        timesMs.push(Math.round(nowMs() - startMs));
        firstLoadBytes = await page.evaluate<number>(
          `performance.getEntries().filter(({ name }) => !name.includes('/v1/')).reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0)`,
        );
        problems.push(
          ...errors,
          ...(await page.locator('[role=alert], .notice:has-text("incomplete")').allTextContents()),
        );
        await page.close();
      }
    }
    for (const [path, timesMs] of views) {
      console.log(`${path.padEnd(32)} ${timesMs.join(', ')} ms`);
      if (Math.max(...timesMs) > USABLE_MAX_MS)
        problems.push(`${path} took more than ${USABLE_MAX_MS} ms`);
    }
    console.log(`first load: ${firstLoadBytes} bytes`);
    if (firstLoadBytes > FIRST_LOAD_BYTES_MAX) problems.push('the first load is too large');
    return problems;
  } finally {
    await site.stop();
  }
}

async function populate(site: Site): Promise<void> {
  for (let first = 0; first < TOPICS; first += AT_ONCE) {
    await Promise.all(
      Array.from({ length: AT_ONCE }, async (_, index) => {
        const id = first + index;
        const records = Array.from({ length: id === 0 ? 1_000 : 10 }, (_, n) => ({
          partition: n % 10,
          value: `record ${n}`,
        }));
        await site.fill(`t${id}`, records, 10);
        await site.commit(`g${id}`, `t${id}`, 0);
      }),
    );
  }
  await site.reject('q0', 't0', ['failed']);
  await addDevices(site, DEVICES);
}
