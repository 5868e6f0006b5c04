/** Invalid environment variables end both services with one line and exit code 78. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { readExampleAppSettings } from '@relevo/examples/settings';

test('every setting has a default', () => {
  expect(readExampleAppSettings({})).toEqual({
    RELEVO_BOOTSTRAP: ['localhost:9093'],
    TOPIC: 'messages',
    PARTITIONS: 6,
    REPLICATION_FACTOR: 3,
    HOST: '127.0.0.1',
    PORT: 8080,
    DELIVERY_TIMEOUT_MS: 5_000,
  });
});

test('valid settings are used', () => {
  const settings = readExampleAppSettings({
    RELEVO_BOOTSTRAP: 'a:1, [::1]:65535',
    PORT: '0',
    HOST: '::',
  });
  expect(settings).toMatchObject({ RELEVO_BOOTSTRAP: ['a:1', '[::1]:65535'], PORT: 0, HOST: '::' });
});

test.each(Object.keys(readExampleAppSettings({})))('%s must not be empty', (name) => {
  expect(() => readExampleAppSettings({ [name]: '' })).toThrow(
    new RegExp(`^invalid environment: ${name} must be [^\\n]+, not ""$`),
  );
});

test.each([
  ['RELEVO_BOOTSTRAP', 'nope'],
  ['RELEVO_BOOTSTRAP', 'a:1,'],
  ['RELEVO_BOOTSTRAP', 'a:65536'],
  ['RELEVO_BOOTSTRAP', 'http://a:1'],
  ['TOPIC', 'bad/name'],
  ['TOPIC', '..'],
  ['TOPIC', 'x'.repeat(250)],
  ['PARTITIONS', '0'],
  ['PARTITIONS', '1.5'],
  ['REPLICATION_FACTOR', 'three'],
  ['REPLICATION_FACTOR', '-1'],
  ['HOST', ' '],
  ['PORT', '65536'],
  ['PORT', ' '],
  ['PORT', '0x50'],
  ['DELIVERY_TIMEOUT_MS', '99'],
])('%s=%s is invalid', (name, value) => {
  expect(() => readExampleAppSettings({ [name]: value })).toThrow(
    new RegExp(`^invalid environment: ${name} must be [^\\n;]+$`),
  );
});

test('all errors are reported at once', () => {
  expect(() => readExampleAppSettings({ PORT: '', TOPIC: 'a b' })).toThrow(/TOPIC .+; PORT /);
});

test.each(['producer', 'consumer'])('the %s ends with 78 and one line', (program) => {
  const file = fileURLToPath(new URL(`../dist/${program}.js`, import.meta.url));
  const { status, stdout, stderr } = spawnSync(process.execPath, [file], {
    env: { PATH: process.env['PATH'], RELEVO_BOOTSTRAP: 'nope' },
    encoding: 'utf8',
  });
  expect(stderr).toMatch(/^invalid environment: RELEVO_BOOTSTRAP [^\n]+, not "nope"\n$/);
  expect(stdout).toBe('');
  expect(status).toBe(78);
});
