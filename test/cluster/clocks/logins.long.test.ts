/** The token of `POST /v1/session`, which the console uses, is issued and checked by the cluster's time. */
import { expect, test } from 'vitest';
import { API, basicLogin, httpClient } from '../../lib/http.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { DAY_MS, YEAR_MS, startWithClocks } from './shifted-clocks.ts';

const LIFE_HOURS = 12;

test('a wrong clock neither lengthens nor ends a login', { timeout: 240_000 }, async () => {
  const files = await secureFiles();
  const settings = {
    ...API,
    'listener.security.protocol.map': 'default:SASL_PLAINTEXT',
    'sasl.admin.password.file': files.settings['sasl.admin.password.file'],
    'sasl.plaintext.secrets.allowed': true,
  };
  const { cluster, clocks } = await startWithClocks({ brokers: 3, settings });
  const at = (id: number, headers: object) =>
    httpClient([cluster.broker(id).httpAddress], { headers });
  const logIn = (id: number) =>
    at(id, basicLogin(ADMIN.username, ADMIN.password)).ok('POST /v1/session');
  const status = async (id: number, token: string) =>
    (await at(id, { authorization: `Bearer ${token}` }).send('GET /v1/topics')).status;

  for (const aheadMs of [YEAR_MS, -YEAR_MS]) {
    clocks.set(2, aheadMs);
    await cluster.ready();
    const [ofRight, ofWrong] = [await logIn(1), await logIn(2)];
    const lifeHours = Math.round((ofWrong.expiresMs - Date.now()) / 3_600_000);
    const statuses = [await status(2, ofRight.token), await status(1, ofWrong.token)];
    expect.soft([lifeHours, ...statuses]).toEqual([LIFE_HOURS, 200, 200]);
  }

  const { token } = await logIn(1);
  for (const id of [1, 3]) clocks.set(id, DAY_MS);
  await until(
    'the token to expire on the slow node',
    async () => (await status(2, token)) === 401,
    {
      deadlineMs: 45_000,
    },
  );
});
