import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCipher } from '@relevo/runtime/stores/cipher';
import { DirectoryStore } from '@relevo/runtime/stores/directory-store';
import { bucketUrl } from '@relevo/runtime/stores/s3-store';
import { afterAll, describe, expect, test } from 'vitest';
import { keysIn, objectStoreContract } from '../../base/test/object-store-contract.ts';

const root = fs.mkdtempSync(join(tmpdir(), 'relevo-stores-'));
afterAll(() => fs.rmSync(root, { recursive: true }));
const newStore = () => new DirectoryStore(join(fs.mkdtempSync(join(root, 'test-')), 'store'));
const ONE = Uint8Array.of(1);

describe('a directory', () => {
  objectStoreContract((body) => body(newStore()));

  test('is closed to other users', async () => {
    const store = newStore();
    await store.put('a/b', [ONE]);
    for (const name of ['', '.tmp', 'a', 'a/b'])
      expect(fs.statSync(join(store.location, name)).mode & 0o007, name).toBe(0);
  });

  test('keeps neither empty folders nor the files of dead writers', async () => {
    const store = newStore();
    fs.mkdirSync(join(store.location, '.tmp'), { recursive: true });
    for (const name of ['dead', 'live']) fs.writeFileSync(join(store.location, '.tmp', name), '');
    fs.utimesSync(join(store.location, '.tmp/dead'), 0, 0);
    await store.put('a/b/c', [ONE]);
    await store.delete('a/b/c');
    expect(fs.readdirSync(store.location, { recursive: true })).toEqual(['.tmp', '.tmp/live']);
    expect(await keysIn(store, '')).toEqual([]);
  });

  test('is unavailable, and not empty, while its volume is unmounted', async () => {
    const store = newStore();
    await store.put('a/b', [ONE]);
    fs.renameSync(store.location, `${store.location}-away`);
    fs.mkdirSync(store.location);
    const calls = [
      store.get('a/b'),
      store.put('a/c', []),
      store.delete('a/b'),
      keysIn(store, 'a/'),
    ];
    for (const outcome of await Promise.allSettled(calls))
      expect(outcome).toMatchObject({ reason: { code: 'UNAVAILABLE' } });
    fs.renameSync(`${store.location}-away`, store.location);
    expect(await store.get('a/b')).toEqual(ONE);
  });

  test('times out while its volume hangs, and leaves threads for other files', async () => {
    const location = fs.mkdtempSync(join(root, 'test-'));
    const pipe = join(location, 'pipe');
    execFileSync('mkfifo', [pipe]);
    const store = new DirectoryStore(location, { timeoutMs: 300 });
    const calls = Array.from({ length: 40 }, () => store.get('pipe'));
    for (const outcome of await Promise.allSettled(calls))
      expect(outcome).toMatchObject({ reason: { code: 'UNAVAILABLE' } });
    expect((await stat(pipe)).isFIFO()).toBe(true);
    fs.closeSync(fs.openSync(pipe, 'w'));
    await expect(store.get('other')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });

  test('refuses a key that leads out of it, and a file in its place', async () => {
    const store = newStore();
    await expect(store.put('../a', [ONE])).rejects.toMatchObject({ code: 'REFUSED' });
    fs.writeFileSync(store.location, '');
    await expect(store.put('a/b', [ONE])).rejects.toThrow('set archive.store to a directory');
  });
});

test.each([
  ['logs', 'eu-west-1', '', 'https://logs.s3.eu-west-1.amazonaws.com/'],
  ['my.logs', 'cn-north-1', '', 'https://s3.cn-north-1.amazonaws.com.cn/my.logs/'],
  ['logs', 'auto', 'http://127.0.0.1:9000/s3/', 'http://127.0.0.1:9000/s3/logs/'],
  ['logs', 'a', 'https://oss-cn-a.aliyuncs.com', 'https://logs.oss-cn-a.aliyuncs.com/'],
  ['logs', 'b', 'https://cos.ap-b.myqcloud.com/', 'https://logs.cos.ap-b.myqcloud.com/'],
  ['logs', 'c', 'https://x.cos.ap-c.myqcloud.com', 'https://x.cos.ap-c.myqcloud.com/logs/'],
])('the URL of the bucket %s in %s', (bucket, region, endpoint, url) => {
  expect(bucketUrl(bucket, { region, endpoint })).toBe(url);
});

test.each([
  ['path', '', 'https://s3.r.amazonaws.com/logs/'],
  ['virtual', 'http://s3.test:9000/s3', 'http://logs.s3.test:9000/s3/'],
  ['virtual', 'http://[::1]:9000', 'http://[::1]:9000/logs/'],
  ['virtual', 'http://127.0.0.1', 'http://127.0.0.1/logs/'],
] as const)('the URL in the style %s at "%s"', (addressingStyle, endpoint, url) => {
  expect(bucketUrl('logs', { region: 'r', endpoint, addressingStyle })).toBe(url);
});

test('a message is decrypted only if it is intact and one of the secrets fits', () => {
  const [old, current] = [Buffer.from('old'), Buffer.from('current')];
  const cipher = createCipher(current, [old]);
  expect(cipher.decrypt(createCipher(old, []).encrypt(ONE))).toEqual(ONE);
  const message = cipher.encrypt(ONE);
  expect(message).not.toEqual(cipher.encrypt(ONE));
  expect(createCipher(current, []).decrypt(message)).toEqual(ONE);
  expect(createCipher(old, []).decrypt(message)).toBeUndefined();
  for (const [at, byte] of message.entries()) {
    expect(cipher.decrypt(message.with(at, byte ^ 1))).toBeUndefined();
    expect(cipher.decrypt(message.subarray(0, at))).toBeUndefined();
  }
});
