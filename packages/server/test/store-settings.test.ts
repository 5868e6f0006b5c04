import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readConfig } from '#compiled/config/config-file';
import { openStore, readSecrets } from '#compiled/machine-setup';
import { afterAll, expect, test } from 'vitest';

const root = mkdtempSync(join(tmpdir(), 'relevo-store-'));
afterAll(() => rmSync(root, { recursive: true }));
mkdirSync(join(root, 'data'));
symlinkSync('data', join(root, 'link'));

function configWith(settings: object) {
  const file = join(root, 'relevo.yaml');
  const node = {
    'cluster.id': 'test',
    'node.id': 1,
    'controller.quorum.voters': '1@127.0.0.1:9093',
  };
  writeFileSync(file, JSON.stringify({ ...node, 'log.dir': 'data', ...settings }));
  return readConfig(file, { environment: { HOME: '/home/ann' } });
}

const locationOf = (store: string, endpoint = 'http://127.0.0.1:9000') =>
  openStore(configWith({ 'archive.store': store, 'archive.s3.endpoint': endpoint }))?.location;

test('a store is a bucket, or a path as for log.dir', () => {
  expect(locationOf(' S3://logs//a/b/ ')).toBe('s3://logs/a/b');
  expect(locationOf('data-archive')).toBe(join(root, 'data-archive'));
  expect(locationOf('~/store')).toBe('/home/ann/store');
  expect(locationOf('file:///mnt/my%20store')).toBe('/mnt/my store');
});

test.each([
  's3://',
  's3:/logs',
  's3//logs',
  '"s3://logs"',
  's3://logs/../a',
  'gs://logs',
  'arn:aws:s3:::logs',
  'none',
])('%s does not become a directory', (store) =>
  expect(() => locationOf(store)).toThrow('s3://BUCKET/PREFIX'),
);

test.each(['data', 'data/a/b', 'link/store'])('%s is refused as part of log.dir', (store) =>
  expect(() => locationOf(store)).toThrow('is inside log.dir'),
);

test('a login in a URL is refused, and not repeated', () => {
  for (const open of [
    () => locationOf('s3://id:hunter/2@logs'),
    () => locationOf('s3://logs', 'http://id:hunter2@127.0.0.1'),
  ]) {
    expect(open).toThrow('must be');
    expect(open).not.toThrow('hunter');
  }
});

test('a secret fits however its file was saved', () => {
  const cipherOf = (text: string, encoding: BufferEncoding = 'utf8') => {
    writeFileSync(join(root, 'secret'), text, { encoding, mode: 0o600 });
    return readSecrets(configWith({ 'archive.secret.file': 'secret' }), () => {}).archiveCipher;
  };
  const [secret, other] = ['café'.repeat(8), 'x'.repeat(32)];
  const message = cipherOf(secret).encrypt(Uint8Array.of(7));
  for (const cipher of [
    cipherOf(`\uFEFF${secret} \r\n`, 'utf16le'),
    cipherOf(`# new\r${other}\r${other}\r\r${secret.normalize('NFD')}`),
  ])
    expect(cipher.decrypt(message)).toEqual(Uint8Array.of(7));
  expect(() => cipherOf(secret, 'latin1')).toThrow('is not UTF-8');
  expect(() => cipherOf('short')).toThrow('relevo secret create');
});
