import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readNodeConfig } from '@relevo/node/config/config-file';
import { openArchiveObjectStore, probeObjectStore, readSecrets } from '#compiled/machine-setup';
import { afterAll, expect, test } from 'vitest';
import { LOCKS, fakeBucket } from '../../../test/lib/servers/fake-bucket.ts';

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
  return readNodeConfig(file, { environment: { HOME: '/home/ann' } });
}

const locationOf = (store: string, endpoint = 'http://127.0.0.1:9000') =>
  openArchiveObjectStore(configWith({ 'archive.store': store, 'archive.s3.endpoint': endpoint }))
    ?.location;

test('a store is a bucket, or a path as for log.dir', () => {
  expect(locationOf(' S3://logs//a/b/ ')).toBe('s3://logs/a/b');
  expect(locationOf('Azure://logs//a/B.1/')).toBe('azure://logs/a/B.1');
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
  'azure//logs',
  'azure://logs/../a',
  'azure://company.blob.core.windows.net/logs',
  'AccountName=company;AccountKey=a2V5',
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
    () => locationOf('azure://logs?sv=1&sig=hunter2'),
    () => locationOf('s3://logs', 'http://id:hunter2@127.0.0.1'),
  ]) {
    expect(open).toThrow('must be');
    expect(open).not.toThrow('hunter');
  }
});

function probe(endpoint: string, settings = {}) {
  const config = configWith({
    'archive.store': 's3://logs',
    'archive.s3.endpoint': endpoint,
    ...settings,
  });
  return probeObjectStore(openArchiveObjectStore(config), config);
}

test.each(LOCKS)('the probe passes under the lock of %s, but needs its rights', async (_, lock) => {
  const bucket = await fakeBucket();
  bucket.fault = (method, key) => method !== 'GET' && bucket.objects.has(key) && lock;
  await probe(bucket.endpoint);
  await probe(bucket.endpoint);
  expect(bucket.objects.size).toBe(1);
  for (const denied of ['PUT', 'DELETE']) {
    bucket.fault = (method) => method === denied && [403, 'AccessDenied'];
    await expect(probe(bucket.endpoint)).rejects.toThrow('allow s3:');
  }
});

test('only writes name the KMS key', async () => {
  const { endpoint, requests } = await fakeBucket();
  await probe(endpoint, { 'archive.s3.kms.key.id': 'alias/logs' });
  const keys = requests.map(
    ({ headers }) => headers['x-amz-server-side-encryption-aws-kms-key-id'],
  );
  expect(keys).toEqual(['alias/logs', undefined, undefined, undefined]);
});

test('a secret fits however its file was saved', () => {
  const cipherOf = (text: string, encoding: BufferEncoding = 'utf8') => {
    writeFileSync(join(root, 'secret'), text, { encoding, mode: 0o600 });
    return readSecrets(configWith({ 'archive.secret.file': 'secret' }), () => {}).archiveCipher;
  };
  const [secret, other] = ['café'.repeat(8), 'x'.repeat(32)];
  const message = cipherOf(secret).encrypt(Uint8Array.of(7));
  expect(cipherOf(`\uFEFF${secret} \r\n`, 'utf16le').decrypt(message)).toEqual(Uint8Array.of(7));
  const cipher = cipherOf(`# new\r${other}\r${other}\r\r${secret.normalize('NFD')}`);
  expect(cipher.decrypt(message)).toEqual(Uint8Array.of(7));
  expect(() => cipherOf(secret, 'latin1')).toThrow('is not UTF-8');
  expect(() => cipherOf('short')).toThrow('relevo secret create');
  expect(() => cipher.encrypt(message)).toThrow(
    expect.objectContaining({ code: 'INVALID_CONFIG' }),
  );
});

test('a secret from a pipe is read once', () => {
  const pipe = join(root, 'pipe');
  execFileSync('mkfifo', ['-m', '600', pipe]);
  spawn('sh', ['-c', `echo ${'x'.repeat(32)} > pipe`], { cwd: root });
  const cipher = readSecrets(configWith({ 'archive.secret.file': pipe }), () => {}).archiveCipher;
  rmSync(pipe);
  expect(cipher.decrypt(cipher.encrypt(Uint8Array.of(7)))).toEqual(Uint8Array.of(7));
});
