import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { SignJWT, exportJWK, generateKeyPair } from 'jose';
import { test } from 'vitest';
import { JwtVerifier } from '../src/jwt-verifier.ts';

async function signer(kid: string | undefined) {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const sign = (claims = {}) =>
    new SignJWT({ sub: 'ben', iss: 'login', aud: 'relevo', exp: 2 ** 32, ...claims })
      .setProtectedHeader({ alg: 'ES256', kid })
      .sign(privateKey);
  return { key: { ...(await exportJWK(publicKey)), kid }, sign };
}

test.concurrent.for([
  { how: 'have the same id', kid: 'main' },
  { how: 'have no id', kid: undefined },
])('a provider can rotate keys that $how', async ({ kid }, { expect, onTestFinished }) => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-keys-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'keys.json');
  const publish = (...keys: object[]) => writeFileSync(file, JSON.stringify({ keys }));
  const options = {
    jwksUrl: pathToFileURL(file).href,
    caFile: '',
    issuer: 'login',
    audience: ['relevo'],
    audienceClaim: 'aud',
    refreshMs: 3_600_000,
  };
  const verifier = new JwtVerifier(options, console);
  const userOf = async (token: Promise<string>) =>
    verifier.verify(await token).then(({ sub }) => sub, String);
  const [first, second, third] = await Promise.all([kid, kid, kid].map(signer));

  publish(first.key);
  expect(await userOf(first.sign())).toBe('ben');
  publish(second.key, third.key);
  expect(await userOf(third.sign())).toBe('ben');
  expect(await userOf(second.sign())).toBe('ben');
  expect(await userOf(third.sign({ exp: 1 }))).toMatch('has expired');
  expect(await userOf(third.sign({ iss: 'other' }))).toMatch('another issuer');
  expect(await userOf(first.sign())).toMatch('not signed with a key of the identity provider');
});
