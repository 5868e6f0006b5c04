/** Where a command finds its login, and where it does not show it. */
import { chmodSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectionSecurityFrom } from '#compiled/security/credentials';
import { beforeEach, expect, test } from 'vitest';
import { relevo } from './host.ts';

const ADDRESS = '127.0.0.1:1';
let home: string;
const run = (line: string, stdin = '', tty = false) =>
  relevo(line.split(' '), { env: { HOME: home }, stdin, tty });
const loginOf = async (given = {}, env = {}, addresses = [ADDRESS]) => {
  const host = { env: { HOME: home, ...env }, stdin: process.stdin, stderr: process.stderr };
  return (await connectionSecurityFrom(host, given, { addresses, mayAsk: false })).sasl;
};
const profiles = () => join(home, '.config/relevo/profiles.json');

beforeEach(async () => {
  home = mkdtempSync(join(tmpdir(), 'relevo-login-'));
  await run(`profile set prod bootstrap=${ADDRESS} user=anna password=-`, 'sesame\n');
  await run('profile use prod');
  return () => rmSync(home, { recursive: true });
});

test('the password of a profile is only for its addresses and its user', async () => {
  expect(await loginOf()).toMatchObject({ username: 'anna', password: 'sesame' });
  expect(await loginOf({ profile: 'prod' }, {}, [ADDRESS, '127.0.0.1:2'])).toBeUndefined();
  await expect(loginOf({ user: 'ben' })).rejects.toThrow('"ben" needs a password');
});

test('variables win over the profile in use, but not over --profile', async () => {
  const env = { RELEVO_USER: 'ben', RELEVO_PASSWORD: 'other', RELEVO_TOKEN: '' };
  expect(await loginOf({}, env)).toMatchObject({ username: 'ben', password: 'other' });
  expect(await loginOf({ profile: 'prod' }, env)).toMatchObject({
    username: 'anna',
    password: 'sesame',
  });
});

test('a password is not printed, also not from a broken file', async () => {
  const lines = [
    'list',
    'list --json',
    'set prod --json',
    'set prod password=sesame',
    'list --password=sesame',
  ];
  const outcomes = [await run('profile set prod password=-', 'sesame\rsesame\r', true)];
  for (const line of lines) outcomes.push(await run(`profile ${line}`));
  writeFileSync(profiles(), '{"profiles":{"prod":{"password":sesame}}}');
  outcomes.push(await run('profile list'));
  expect(outcomes.map(({ exitCode }) => exitCode)).toEqual([0, 0, 0, 0, 2, 2, 78]);
  expect(JSON.stringify(outcomes)).not.toContain('sesame');
});

test.skipIf(process.platform === 'win32')(
  'only the owner and the group may read a password',
  async () => {
    expect(statSync(profiles()).mode & 0o777).toBe(0o600);
    chmodSync(profiles(), 0o440);
    await expect(loginOf()).resolves.toBeDefined();
    chmodSync(profiles(), 0o644);
    await expect(loginOf()).rejects.toThrow('chmod 600');
  },
);

test('a token file is read again, also as PowerShell writes it', async () => {
  writeFileSync(join(home, 'token'), 'first\n');
  const login = await loginOf({ tls: 'true', 'token-file': '~/token' });
  writeFileSync(join(home, 'token'), '\uFEFFsecond\r\n', 'utf16le');
  expect(login?.mechanism === 'oauthbearer' && (await login.oauthBearerProvider())).toEqual({
    value: 'second',
  });
});

test.each([
  ['topic list --user=', '--user must not be empty'],
  ['topic list --mechanism plain', 'add --tls or --ca'],
  ['topic list --mechanism gssapi', 'use one of'],
  ['topic list --tls-key key.pem', 'needs --tls-cert'],
  ['topic list --ca ~/none', 'cannot read the certificate'],
  ['topic list --ca ~/.config/relevo/profiles.json', 'not a whole PEM file'],
  ['topic list --password-file ~/.config/relevo/profiles.json', 'must have one line'],
  ['acl allow ben --right read:topic', 'read:topic:NAME'],
  ['quota set --bytes-in 1MB', 'whom'],
  ['quota set ben --bytes-in 0', 'above 0'],
  ['audit --kind denial', 'use one of'],
])('%s is refused before it connects', async (line, message) => {
  const { exitCode, stderr } = await run(line);
  expect(stderr).toContain(message);
  expect(exitCode).toBe(2);
});

test('the group in a profile grants nothing', async () => {
  await run('profile set prod group=billing');
  expect((await run('acl allow ben')).stderr).toContain('name a task');
});
