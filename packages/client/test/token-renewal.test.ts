/** The SDK asks for a new OAuth token in time, whatever its machine's clock does. */
import { createAuthorizationHeaderFactory } from '@relevo/client/internal';
import { expect, test } from 'vitest';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** A client whose provider issues tokens for 10 minutes, by the true time. */
function withTokens() {
  const time = { trueMs: 1_800_000_000_000, sleptMs: 0, aheadMs: 0 };
  const clock = {
    monotonicMs: () => time.trueMs - time.sleptMs,
    wallMs: () => time.trueMs + time.aheadMs,
  };
  let issued = 0;
  const oauthBearerProvider = async () => {
    issued++;
    const claims = { iat: time.trueMs / 1000, exp: time.trueMs / 1000 + 600 };
    return { value: `head.${Buffer.from(JSON.stringify(claims)).toString('base64url')}.signature` };
  };
  const header = createAuthorizationHeaderFactory(
    { mechanism: 'oauthbearer', oauthBearerProvider },
    { clock },
  )(undefined);
  const issuedAfter = async (minutes: number): Promise<number> => {
    time.trueMs += minutes * MINUTE_MS;
    await header('/any');
    return issued;
  };
  return { time, issuedAfter };
}

test('a token is renewed after the clock was set back', async () => {
  const { time, issuedAfter } = withTokens();
  await issuedAfter(0);
  time.aheadMs = -HOUR_MS;
  expect([await issuedAfter(7), await issuedAfter(2)]).toEqual([1, 2]);
});

test('a token is renewed although the clock is always behind', async () => {
  const { time, issuedAfter } = withTokens();
  time.aheadMs = -HOUR_MS;
  expect([await issuedAfter(0), await issuedAfter(7), await issuedAfter(2)]).toEqual([1, 1, 2]);
});

test('a token is renewed after the machine has slept', async () => {
  const { time, issuedAfter } = withTokens();
  await issuedAfter(0);
  time.sleptMs = HOUR_MS;
  expect(await issuedAfter(60)).toBe(2);
});
