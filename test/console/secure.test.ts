import { OAuth2Server } from 'oauth2-mock-server';
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ADMIN } from '../lib/secure-files.ts';
import {
  barriersIn,
  launchBrowser,
  logIn,
  openPage,
  press,
  see,
  submit,
  untilLoaded,
  visit,
} from './browser.ts';
import { startSite, type Site } from './site.ts';

const READER = { username: 'reader', password: 'the pässword: of the reader' };
const provider = new OAuth2Server();
let site: Site, browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
  await provider.issuer.keys.generate('ES256');
  await provider.start(0, '127.0.0.1');
  const settings = {
    'sasl.oauthbearer.jwks.endpoint.url': `http://127.0.0.1:${provider.address().port}/jwks`,
    'sasl.oauthbearer.expected.issuer': String(provider.issuer.url),
    'sasl.oauthbearer.expected.audience': 'relevo',
  };
  site = await startSite({ isSecure: true, settings });
});
afterAll(() => Promise.all([browser?.close(), site?.stop(), provider.stop()]));

test('a user who may only read one topic sees it, and causes no refusals', async () => {
  await site.fill('orders', [{ value: 'the first order' }]);
  await site.fill('salaries', []);
  const { page, errors } = await openPage(browser, { baseURL: site.url() });
  await page.goto('/security');
  expect(await barriersIn(page)).toEqual([]);
  await logIn(page, ADMIN);
  await press(page, 'Create user');
  await submit(page, { Name: READER.username, Password: READER.password }, 'Create');
  await visit(page, 'Roles');
  await press(page, 'Give a role');
  await submit(page, { User: READER.username, Role: 'support' }, 'Give');
  await visit(page, 'support');
  await press(page, 'Add an ACL');
  await submit(page, { Who: 'Role:support', Name: 'orders' }, 'Add');
  await visit(page, 'Audit log');
  await page.getByRole('row', { name: /change admin .*Role:support/ }).waitFor();
  expect(await barriersIn(page)).toEqual([]);
  await press(page, 'Log out');

  await logIn(page, READER);
  await see(page, 'You may not see this');
  expect(await page.evaluate('JSON.stringify([sessionStorage, localStorage])')).not.toContain(
    READER.password,
  );
  await page.goto('/');
  await untilLoaded(page);
  expect(await page.locator('nav a, tbody a').allTextContents()).toEqual([
    'Topics',
    'Schemas',
    'Groups',
    'Queues',
    'Streams',
    'Pipelines',
    'Transactions',
    'orders',
  ]);
  for (const link of [
    'Groups',
    'Queues',
    'Streams',
    'Pipelines',
    'Topics',
    'orders',
    'Partitions',
    'Dead letters',
    'Settings',
    'Records',
  ]) {
    await visit(page, link);
    await untilLoaded(page);
  }
  expect(await page.locator('button:disabled').allTextContents()).toEqual([
    'Empty',
    'Delete',
    'Write a record',
  ]);
  await page.getByText('the first order').click();
  await visit(page, 'What became of this record?');
  await see(page, 'without a transaction');
  await page.goto('/topics/salaries');
  await see(page, 'the right "describe" on the topic "salaries"');
  expect(errors).toEqual([]);
  await page.close();
});

test('a wrong password is refused, and a pasted token logs in', async () => {
  const { page } = await openPage(browser, {});
  await page.goto(site.url());
  await submit(page, { User: 'nobody', Password: 'wrong' }, 'Log in');
  await page.getByRole('alert').waitFor();
  await press(page, 'Use a token instead');
  const Token = await provider.issuer.buildToken({
    scopesOrTransform: (_, claims) =>
      Object.assign(claims, { sub: 'from-the-provider', aud: 'relevo' }),
  });
  await submit(page, { Token }, 'Log in');
  await see(page, 'from-the-provider');
  await visit(page, 'Transactions');
  await see(page, /^relevo transaction find-hanging --bootstrap \S+ --tls$/);
  await page.close();
});

test('when its broker hangs, the page moves on and stays logged in', async () => {
  const { page, errors } = await openPage(browser, {});
  await page.goto(`${site.url(2)}/security`);
  await logIn(page, ADMIN);
  site.cluster.broker(2).signal('SIGSTOP');
  await see(page, /Via broker [13]/).finally(() => site.cluster.broker(2).signal('SIGCONT'));
  expect(errors).toEqual([]);
});
