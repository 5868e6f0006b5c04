import { readFile } from 'node:fs/promises';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import {
  barriersIn,
  confirm,
  launchBrowser,
  openPage,
  press,
  see,
  submit,
  visit,
} from './browser.ts';
import { addInvoices } from './shop.ts';
import { startSite, type Site } from './site.ts';

let browser: Browser, site: Site, page: Page, errors: string[];

beforeAll(async () => {
  browser = await launchBrowser();
  site = await startSite();
});
afterAll(() => Promise.all([browser?.close(), site?.stop()]));
beforeEach(async () => {
  ({ page, errors } = await openPage(browser, { baseURL: site.url(), timezoneId: 'Asia/Tokyo' }));
});
afterEach(async () => {
  await page.close();
  expect(errors).toEqual([]);
});

const expectColumn = (column: number, texts: string[]) =>
  expect
    .poll(() => page.locator(`.records summary > :nth-child(${column})`).allTextContents(), {
      timeout: 30_000,
    })
    .toEqual(texts);
const expectKeys = (...keys: string[]) => expectColumn(3, keys);

async function exported(format: string) {
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    press(page, `Export ${format}`),
  ]);
  return readFile(await download.path(), 'utf8');
}

test('a search finds escaped text and long ids, and calculates', async () => {
  await site.fill('people', [
    { key: 'a', value: String.raw`{"name":"M\u00fcller","id":1234567890123456000,"qty":1}` },
    { key: 'b', value: '{"name":"Meier","id":1234567890123456002,"qty":2}' },
  ]);
  await page.goto('/topics/people/search');
  await submit(page, { Text: 'Müller' }, 'Search');
  await expectKeys('a');
  await submit(page, { Text: '', 'CEL expression': 'value.id == 1234567890123456002' }, 'Search');
  await expectKeys('b');
  await submit(page, { 'CEL expression': 'value.qty + 1 == 2' }, 'Search');
  await expectKeys('a');
});

test('what an open transaction hides is named in each list', async () => {
  await site.fill('ledger', [{ value: 'paid' }]);
  await site.relevo.producer().transaction(async (tx) => {
    await tx.send({ topic: 'ledger', value: 'paid' });
    for (const view of ['', '?from=earliest', '?live=on', '/search?text=paid']) {
      await page.goto(`/topics/ledger${view}`);
      await see(page, 'Partition 0, offsets 1 to 1: a transaction is open');
    }
    await see(page, '50% covered');
    await see(page, 'ended with gaps');
  });
  expect(await barriersIn(page)).toEqual([]);
});

test('an export keeps text and digits, and has no formulas', async () => {
  const values = ['{"id":1234567890123456789}', '=1+1', '-12', 'ü,\n', '', null];
  const timestamp = Date.now();
  await site.fill(
    'export',
    values.map((value) => ({ key: '007', value, timestamp })),
  );
  await page.goto('/topics/export/search?key=007');
  await see(page, /^6 records found$/);
  expect(JSON.parse(await exported('JSON'))).toMatchObject(
    values.map((value) => ({ key: '007', value })),
  );
  const cells = ['"{""id"":1234567890123456789}"', `"'=1+1"`, '"-12"', '"ü,\n"', '""', ''];
  expect((await exported('CSV')).split('\r\n')).toEqual([
    '\ufefftopic,partition,offset,timestamp,key,keyEncoding,value,valueEncoding,headers',
    ...cells.map(
      (cell, at) => `"export",0,${at},"${new Date(timestamp).toISOString()}","007",,${cell},,"[]"`,
    ),
    '',
  ]);
});

test('pages go back from the newest record or from an end time', async () => {
  const minute = (Math.floor(Date.now() / 60_000) - 200) * 60_000;
  const keys = Array.from({ length: 103 }, (_, n) => `k${n}`);
  await site.fill(
    'minutes',
    keys.map((key, n) => ({ key, value: 'v', timestamp: minute + n * 60_000 })),
    3,
  );
  await page.goto('/topics/minutes');
  await expectKeys(...keys.slice(3).reverse());
  await visit(page, 'Older records');
  await expectKeys('k2', 'k1', 'k0');
  const inTokyo = (n: number) =>
    new Date(minute + (9 * 60 + n) * 60_000).toISOString().slice(0, 16);
  await submit(page, { 'End time (Asia/Tokyo)': inTokyo(2) }, 'Show');
  await expectKeys('k1', 'k0');
  await page.getByLabel('From').selectOption('A time');
  await submit(page, { 'Local time (Asia/Tokyo)': inTokyo(1) }, 'Show');
  await expectKeys('k1');
  await visit(page, 'Search');
  await see(page, 'Fill in at least one filter');
  await submit(page, { Text: 'k', 'End time (Asia/Tokyo)': inTokyo(1) }, 'Search');
  await expectKeys('k0');
});

test('integer and UUID keys are shown and found', async () => {
  const uuid = '123e4567-e89b-12d3-a456-426614174000';
  const keys = ['0000002a', '0020000000000001', uuid.replaceAll('-', ''), '61626364'];
  await site.fill(
    'keyed',
    keys.map((key) => ({ key: Buffer.from(key, 'hex'), value: 'v' })),
  );
  await page.goto('/topics/keyed?from=earliest');
  await expectKeys('int32 42', 'int64 9007199254740993', `uuid ${uuid}`, 'abcd');
  expect(await exported('CSV')).toContain('"9007199254740993","int64"');
  await page.getByLabel('Show keys as').selectOption('Integer or UUID');
  await see(page, 'int32 1633837924');
  await visit(page, 'Search');
  await submit(page, { Key: uuid }, 'Search');
  await expectKeys(`uuid ${uuid}`);
});

test('a topic is emptied after its name is typed', async () => {
  await site.fill(
    'scratch',
    [0, 1, 2].map((partition) => ({ partition, value: 'v' })),
    3,
  );
  await page.goto('/topics/scratch');
  await see(page, /^3 records/);
  await press(page, 'Empty');
  await confirm(page, 'scratch', 'Empty');
  await see(page, 'No records here');
});

test('records with a schema are written, shown and found with all digits', async () => {
  await addInvoices(site);
  const json = '{"id":9007199254740995,"total":"19.90","paid":false}';
  await page.goto('/topics/invoices');
  await see(page, 'not decoded');
  await press(page, 'Write a record');
  await see(page, 'Encode with invoices-value');
  await submit(page, { Key: 'whole', Value: json }, 'Write');
  await expectKeys('whole', 'null', 'null');
  await page.getByLabel('Do not decode').check();
  await see(page, '86 80 80 80 80 80 80 20 04 07 c6');

  await page.getByLabel('Tabs').getByText('Schemas').click();
  await page.getByLabel('Producers', { exact: true }).getByText('id: ').waitFor();

  await visit(page, 'Search');
  await submit(page, { Field: 'id=9007199254740995' }, 'Search');
  await expectColumn(4, [json]);
  await see(page, '1 record could not be decoded');
  await page.getByText(json).click();
  await visit(page, 'invoices-value, version 2');
  await see(page, '"long"');
  const changed = async (tag: string) =>
    (await page.locator(tag).allTextContents()).join('').replaceAll(' ', '');
  expect(await changed('del')).toBe('"type":"int"');
  expect(await changed('ins')).toBe(
    '"type":"long"{"name":"paid","type":"boolean","default":false}',
  );
  expect(await barriersIn(page)).toEqual([]);
});
