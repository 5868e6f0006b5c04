/** How a session of the console begins and ends. */
import { Relevo } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { OAuth2Server } from 'oauth2-mock-server';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { ShiftedClocks } from '../cluster/clocks/shifted-clocks.ts';
import { ONE_BROKER } from '../cluster/security/callers.ts';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { basicLogin, httpClient } from '../lib/http.ts';
import { ADMIN, secureFiles } from '../lib/secure-files.ts';
import { launchBrowser, logIn, openPage, press, see, submit } from './browser.ts';

const HOUR_MS = 3_600_000;
const files = await secureFiles();
const provider = new OAuth2Server();
let browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
  await provider.issuer.keys.generate('ES256');
  await provider.start(0, '127.0.0.1');
});
afterAll(() => Promise.all([browser?.close(), provider.stop()]));

/** One broker with the topics "orders" and "salaries", and a clock that the test can shift. */
async function start(settings = {}) {
  const clocks = new ShiftedClocks();
  const cluster = await TestCluster.create({
    brokers: 1,
    environment: clocks.environment,
    settings: {
      ...files.settings,
      ...LONG_TIMEOUTS,
      ...ONE_BROKER,
      'http.api': true,
      'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL',
      'sasl.oauthbearer.jwks.endpoint.url': `http://127.0.0.1:${provider.address().port}/jwks`,
      'sasl.oauthbearer.expected.issuer': String(provider.issuer.url),
      'sasl.oauthbearer.expected.audience': 'relevo',
      'sasl.oauthbearer.roles.claim.name': 'roles',
      ...settings,
    },
  });
  onTestFinished(() => cluster.destroy());
  cluster.broker(1).start();
  const { admin } = await connect(cluster);
  for (const topic of ['orders', 'salaries']) await admin.createTopic({ topic, partitions: 1 });
  const address = cluster.broker(1).httpAddress;
  const open = async (path: string, options = {}) => {
    const { page } = await openPage(browser, options);
    onTestFinished(() => page.close());
    await page.goto(`https://${address}${path}`);
    return page;
  };
  const status = async (headers) =>
    (await httpClient([address], { ...files.tls, headers }).send('GET /v1/topics')).status;
  return { clocks, security: admin.security, origin: `https://${address}`, open, status };
}

async function connect({ bootstrap }: TestCluster) {
  const waiting = { waitForBrokers: true, connectTimeoutMs: 60_000 };
  const relevo = await Relevo.connect({ bootstrap, ...files.admin, ...waiting });
  onTestFinished(() => relevo.close());
  return relevo;
}

const jwt = (claims = {}) =>
  provider.issuer.buildToken({
    expiresIn: 3600,
    scopesOrTransform: (_, all) =>
      Object.assign(all, { sub: 'ann', aud: 'relevo', roles: ['support'] }, claims),
  });
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const topicsIn = async (page: Page) => {
  await page.getByRole('link', { name: 'orders' }).waitFor();
  return page.locator('tbody a').allTextContents();
};

async function paste(page: Page, Token: string) {
  await press(page, 'Use a token instead');
  await submit(page, { Token }, 'Log in');
}

test('a JWT has the rights of its roles, until its user logs out or it expires', async () => {
  const { clocks, security, open, status } = await start();
  await security.allow({ role: 'support', consume: 'orders' });
  const page = await open('/topics');
  await paste(page, await jwt({ aud: 'another service' }));
  await page.getByRole('alert').waitFor();
  const [first, second] = [await jwt({ jti: '1' }), await jwt({ jti: '2' })];
  await submit(page, { Token: `Bearer ${first}\n` }, 'Log in');
  expect(await topicsIn(page)).toEqual(['orders']);

  await press(page, 'Log out');
  await expect.poll(() => status(bearer(first)), { timeout: 15_000 }).toBe(401);
  await paste(page, second);
  expect(await topicsIn(page)).toEqual(['orders']);

  clocks.setAll(2 * HOUR_MS);
  await see(page, 'Log in to Relevo');
  expect(await status(bearer(second))).toBe(401);
});

test('a client certificate logs in, unless it is from another CA', async () => {
  const { security, origin, open } = await start({
    'listener.security.protocol.map': 'default:SASL_SSL,http:SSL',
    'ssl.client.auth': 'required',
  });
  await security.allow({ user: 'CN=ann', consume: 'orders' });
  const from = async (authority) => {
    const { cert, key } = await createCertificate({ subject: 'CN=ann' }, authority);
    const clientCertificates = [{ origin, cert: Buffer.from(cert), key: Buffer.from(key) }];
    return open('/topics', { clientCertificates });
  };
  const page = await from(files.authority);
  expect(await topicsIn(page)).toEqual(['orders']);
  await see(page, 'CN=ann');
  expect(await page.getByRole('button', { name: 'Log out' }).count()).toBe(0);
  const stranger = await from(await createCertificate({ subject: 'CN=Other CA' }));
  await see(stranger, 'certificate is not accepted');
  await see(await open('/topics'), 'Install your client certificate');
});

test('"Log out" ends a second tab and the token, and another session lasts 12 hours', async () => {
  const { clocks, open, status } = await start();
  const [page, other] = [await open('/topics'), await open('/topics')];
  for (const one of [page, other]) await logIn(one, ADMIN);
  const token = await page.evaluate<string>(`sessionStorage.getItem('relevo.token')`);
  const opened = page.waitForEvent('popup');
  await page.evaluate('void window.open(location.href)');
  const tab = await opened;
  await see(tab, 'Via broker');

  await press(page, 'Log out');
  await see(tab, 'Log in to Relevo');
  await see(page, 'You are logged out');
  expect(await status(bearer(token))).toBe(401);

  clocks.setAll(11 * HOUR_MS);
  await other.reload();
  await see(other, 'Via broker');
  clocks.setAll(13 * HOUR_MS);
  await see(other, 'Log in to Relevo');
});

test('a log-out that reaches no broker says so, and can be repeated', async () => {
  const { open, status } = await start();
  const page = await open('/topics');
  await logIn(page, ADMIN);
  const token = await page.evaluate<string>(`sessionStorage.getItem('relevo.token')`);
  await page.route('**/v1/session', (route) =>
    route.request().method() === 'DELETE' ? route.abort() : route.continue(),
  );
  await press(page, 'Log out');
  await see(page, 'Only this tab is logged out');
  expect(await status(bearer(token))).toBe(200);
  await page.unrouteAll();
  await press(page, 'Try again');
  await see(page, 'You are logged out');
  expect(await status(bearer(token))).toBe(401);
});

test('"Create user" does not overwrite a user that was created while the dialog was open', async () => {
  const { security, open, status } = await start();
  const page = await open('/security');
  await logIn(page, ADMIN);
  await press(page, 'Create user');
  await security.setPassword({ user: 'ann', password: 'first' });
  await submit(page, { Name: 'ann', Password: 'second' }, 'Create');
  await see(page, /exists already|Created ann/);
  expect(await status(basicLogin('ann', 'first'))).toBe(200);
});
