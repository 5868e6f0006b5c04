/** The slips of a tired operator: a change does what its dialog said, to the cluster that was meant. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { API, clientOf } from '../lib/http.ts';
import { barriersIn, confirm, launchBrowser, openPage, press, see, submit } from './browser.ts';

let cluster: TestCluster, browser: Browser, page: Page, api: ReturnType<typeof clientOf>;
/** The bodies of the page's requests that change something. */
let changes: string[];

const startCluster = (name: string) =>
  TestCluster.start({
    brokers: 1,
    settings: {
      ...API,
      ...LONG_TIMEOUTS,
      'cluster.id': name,
      'balancer.mode': 'off',
      'default.replication.factor': 1,
      'offsets.topic.replication.factor': 1,
      'transaction.state.log.replication.factor': 1,
      'transaction.state.log.num.partitions': 1,
    },
  });

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startCluster('staging'), launchBrowser()]);
  api = clientOf(cluster);
});
afterAll(() => Promise.all([browser?.close(), cluster?.destroy()]));
beforeEach(async () => {
  const baseURL = `http://${cluster.broker(1).httpAddress}`;
  ({ page } = await openPage(browser, { baseURL, timezoneId: 'Asia/Kolkata' }));
  changes = [];
  page.on('request', (request) => {
    const body = request.postData() ?? '';
    if (/"(execute":true|records"|set")/.test(body)) changes.push(body);
  });
});
afterEach(() => page.close());

const dialog = () => page.getByRole('dialog');
const numbered = (length: number) => Array.from({ length }, (_, value) => ({ value }));
const write = (topic: string, records: object[]) =>
  api.ok(`POST /v1/topics/${topic}/records`, { records });

async function create(name: string, records: object[], partitions = 1) {
  await api.ok('POST /v1/topics', { name, partitions });
  await write(name, records);
}

const commit = (name: string, offset: number) =>
  api.ok(`POST /v1/groups/${name}/reset`, {
    topics: [{ topic: name }],
    to: { offset },
    execute: true,
  });
const committed = async (name: string) =>
  (await api.ok(`GET /v1/groups/${name}`)).partitions[0].committedOffset;

/** Opens the dialog for a new group that stands at offset 3 of 5, in a topic of the same name. */
async function openReset(name: string, target: string) {
  await create(name, numbered(5));
  await commit(name, 3);
  await page.goto(`/groups/${name}`);
  await press(page, 'Reset offsets');
  await page.getByLabel('Move to').selectOption(target);
}

const deadLetters = (length: number, origin = 'jobs', partition = 0) =>
  numbered(length).map((record) => ({
    ...record,
    partition,
    headers: [
      { key: DEAD_LETTER_HEADERS.group, value: 'mailer' },
      { key: DEAD_LETTER_HEADERS.topic, value: origin },
      { key: DEAD_LETTER_HEADERS.partition, value: '0' },
      { key: DEAD_LETTER_HEADERS.lastError, value: 'timeout' },
    ],
  }));
const waiting = async (topic: string) =>
  (await api.ok(`GET /v1/topics/${topic}/dead-letters`)).groups[0]?.count;

async function edit(path: string, setting: string) {
  await page.goto(`${path}/settings?q=${setting}`);
  await page
    .getByRole('row', { name: new RegExp(`^${setting} `) })
    .getByRole('button')
    .click();
}

test('a reset skips what its preview said, although more records have arrived', async () => {
  await openReset('busy', 'latest');
  await press(page, 'Preview');
  await see(page, 'and skip 2.');
  await write('busy', numbered(500));
  await confirm(page, 'busy', 'Reset');
  await see(page, 'Moved 1 offset');
  expect(await committed('busy')).toBe(5);
});

test('a reset is previewed again if the group has moved meanwhile', async () => {
  await openReset('moving', 'latest');
  await press(page, 'Preview');
  await see(page, 'and skip 2.');
  await commit('moving', 1);
  await confirm(page, 'moving', 'Reset');
  await see(page, /Nothing was changed|Moved 1 offset/);
  expect(await committed('moving')).toBe(1);
  await see(page, 'and skip 4.');
  expect(await dialog().getByRole('button', { name: 'Reset' }).isDisabled()).toBe(true);
  expect(await barriersIn(page)).toEqual([]);
  await confirm(page, 'moving', 'Reset');
  await see(page, 'Moved 1 offset');
  expect(await committed('moving')).toBe(5);
});

test('an offset that is a time is refused, and a list without a number is not all partitions', async () => {
  await openReset('timed', 'offset');
  await submit(page, { Offset: String(Date.now() - 3_600_000) }, 'Preview');
  await see(page, /looks like|Counted by offsets/);
  expect.soft(await dialog().innerText()).toMatch(/looks like the time .* UTC\+5:30.*"A time"/);

  await dialog().getByLabel('Topic').selectOption('timed');
  await dialog().getByLabel('Partitions').fill(', ');
  expect(await dialog().locator('input:invalid').count()).toBe(1);
});

test('a reset to a time reads it in the zone that its field names', async () => {
  await openReset('hourly', 'timestamp');
  const hour = Math.floor(Date.now() / 3_600_000) * 3_600_000;
  await api.ok('DELETE /v1/topics/hourly/records');
  await write(
    'hourly',
    [3, 2, 1].map((ago) => ({ value: ago, timestamp: hour - ago * 3_600_000 })),
  );
  const inIndia = new Date(hour + (5.5 - 2) * 3_600_000).toISOString().slice(0, 16);
  await page.getByLabel(/^Local time \(Asia\//).fill(inIndia);
  await press(page, 'Preview');
  await confirm(page, 'hourly', 'Reset');
  await see(page, 'Moved 1 offset');
  expect(await committed('hourly')).toBe(6);
});

test('a reset that one partition refuses counts nothing for it, and moves no other', async () => {
  await openReset('partly', 'shiftBy');
  await dialog().getByLabel('Topic').selectOption('partly');
  await submit(page, { Partitions: '0, 7', Offsets: '-1' }, 'Preview');
  await see(page, 'Counted by offsets');
  expect(await dialog().innerText()).toContain('1 partition cannot be reset');
  await confirm(page, 'partly', 'Reset');
  await see(page, 'No offset was moved');
  expect(await committed('partly')).toBe(3);
});

test('dead letters that arrive after the preview keep waiting', async () => {
  await create('late', deadLetters(600), 2);
  await write('late', deadLetters(600));
  await page.goto('/topics/late/dead-letters');
  await press(page, 'Discard all');
  await press(page, 'Preview');
  await dialog().getByRole('row', { name: 'jobs 1,200' }).waitFor();
  await write('late', [...deadLetters(3), ...deadLetters(4, 'jobs', 1)]);
  await dialog().getByRole('button', { name: 'Discard' }).click();
  await see(page, /^Discarded [\d,]+ dead/);
  expect(await waiting('late')).toBe(7);
});

test('a retry that fails halfway says what it has sent', async () => {
  await create('kept', numbered(1));
  await create('halfway', [...deadLetters(2, 'kept'), ...deadLetters(1, 'gone', 1)], 2);
  await page.goto('/topics/halfway/dead-letters');
  await press(page, 'Retry all');
  await press(page, 'Preview');
  await dialog().getByRole('button', { name: 'Retry' }).click();
  expect(await dialog().getByRole('alert').innerText()).toContain('2 dead letters were sent back');
  expect(await waiting('halfway')).toBe(1);
});

test('a repeated key or click confirms nothing', async () => {
  await create('twice', deadLetters(2));
  await page.goto('/topics/twice/dead-letters');
  await press(page, 'Discard all');
  await dialog().getByRole('button', { name: 'Preview' }).press('Enter');
  await dialog().getByRole('row', { name: 'jobs 2' }).waitFor();
  await page.keyboard.press('Enter');
  await page.keyboard.press('Space');
  // The second click of a double click, in case the button has not moved away from the pointer.
  await dialog().getByRole('button', { name: 'Discard' }).hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await press(page, 'Cancel');

  await page.getByRole('button', { name: 'Write a record' }).press('Enter');
  await dialog().waitFor();
  await page.keyboard.press('Enter');
  await page.keyboard.type('k');
  await page.keyboard.press('Enter');
  await see(page, 'Written to partition 0');
  expect(changes).toEqual([expect.stringContaining('"key":"k"')]);
});

test('a setting takes a duration or a size, and shows what it has understood', async () => {
  await page.goto('/topics');
  await press(page, 'Create topic');
  await submit(page, { Name: 'units', Settings: 'retention.ms=2d\nsegment.bytes=64MiB' }, 'Create');
  await see(page, /^Created units|retention.ms.*2d/);
  expect(await dialog().count()).toBe(0);
  await edit('/topics/units', 'retention.ms');
  expect(await page.getByLabel('Value').inputValue()).toBe('172800000');
  await submit(page, { Value: '1.500' }, 'Save');
  await see(page, '1.500 is ambiguous');
  await page.getByLabel('Value').fill('7d');
  await see(page, '604800000 (7 d)');
  await press(page, 'Save');
  await see(page, 'Changed retention.ms');
  await edit('/topics/units', 'retention.ms');
  await submit(page, { Value: '' }, 'Save');
  await dialog().getByRole('alert').waitFor();
  const { settings } = await api.ok('GET /v1/topics/units');
  expect(settings.filter(({ isDefault }) => !isDefault).map(({ value }) => value)).toEqual([
    '604800000',
    '67108864',
  ]);
});

test.each([
  ['/topics/short', 'retention.ms', 'keeps records for 7 ms instead of for 7 d'],
  ['/operations', 'deleted.topic.retention.ms', 'keeps deleted topics for 7 ms'],
])('%s asks before %s keeps less', async (path, setting, warning) => {
  if (path === '/topics/short') await create('short', numbered(1));
  await edit(path, setting);
  await page.getByLabel('Value').fill('7');
  expect(await dialog().innerText()).toContain(warning);
  await page.keyboard.press('Enter');
  expect(await barriersIn(page)).toEqual([]);
  expect(changes).toEqual([]);
  await confirm(page, setting, 'Save');
  await see(page, `Changed ${setting}`);
});

test('pages, titles, dialogs and commands name the cluster, and times their zone', async () => {
  await create('zoned', [{ value: 1, timestamp: Date.UTC(2026, 0, 1, 23) }]);
  await api.ok('PATCH /v1/topics/zoned/settings', { set: { 'retention.ms': '-1' } });
  await page.goto('/topics/zoned');
  expect.soft(await page.locator('summary').innerText()).toContain('01-02 04:30:00.000 UTC+5:30');
  expect.soft(await page.title()).toBe('zoned · staging · Relevo');
  expect.soft(await page.locator('.sidebar').innerText()).toContain('staging');
  expect.soft(await page.getByLabel('End time (Asia/').count()).toBe(1);
  await press(page, 'Delete');
  expect.soft(await dialog().innerText()).toContain('Cluster staging');

  await page.goto('/transactions');
  expect(await page.locator('main code').innerText()).toBe(
    `relevo transaction find-hanging --bootstrap ${cluster.bootstrap.join()}`,
  );
  await page.goto('/topics/unknown');
  await see(page, new RegExp(`relevo topic \\w+ --bootstrap ${cluster.bootstrap.join()}`));
});

test('without an answer the page shows its age, and no dialog passes on to the next cluster', async () => {
  const other = await startCluster('production');
  onTestFinished(() => other.destroy());
  let target = other;
  const tunnel = createServer((socket) => {
    const [host, port] = target.broker(1).httpAddress.split(':');
    const broker = connect(Number(port), host).on('error', () => socket.destroy());
    socket.on('error', () => broker.destroy());
    socket.pipe(broker).pipe(socket);
  });
  onTestFinished(() => void tunnel.close());
  await once(tunnel.listen(0, '127.0.0.1'), 'listening');
  await page.goto(`http://127.0.0.1:${(tunnel.address() as AddressInfo).port}/`);
  await see(page, 'Healthy');

  await other.broker(1).kill();
  await see(page, 'No connection');
  expect.soft(await page.locator('.page-head').innerText()).toMatch(/Last known state, \d+.* old/);
  expect.soft(await page.getByText('Healthy').count()).toBe(0);
  expect(await barriersIn(page)).toEqual([]);

  await page.getByRole('link', { name: 'Topics' }).click();
  await press(page, 'Create topic');
  target = cluster;
  await see(page, 'Via broker');
  expect(await dialog().count()).toBe(0);
  await expect.poll(() => page.title()).toContain('staging');
});

test('a rebalance is previewed again if it would make other moves', async () => {
  await create('spread', numbered(1), 4);
  await page.goto('/operations/moves');
  await press(page, 'Rebalance');
  await press(page, 'Preview');
  await see(page, 'Nothing needs to move');
  await cluster.addBroker();
  await press(page, 'Start');
  await see(page, /Nothing was changed|^Started/);
  expect(changes).toEqual([]);
  await see(page, 'This copies');
  await press(page, 'Start');
  await see(page, /^Started \d+ reassignment/);
});
