import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openDiskStorage } from '../src/state/disk-storage.ts';

const AT = { offset: 7, currentMs: 1 };

function directory() {
  const path = mkdtempSync(join(tmpdir(), 'relevo-state-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

test('keys of any characters and lengths are found, in the order of JavaScript', async () => {
  const storage = await openDiskStorage(directory(), ['a']);
  const keys = [
    '',
    '\0',
    '~',
    '~0041',
    '\uffff',
    '😀',
    ...Array.from({ length: 300 }, (_, length) => `x${'語'.repeat(length)}`),
  ];
  const store = storage.open('a', 1);
  await storage.open('a', 10).write([{ key: 'other', value: '' }], AT);
  await store.write(
    keys.map((key) => ({ key, value: key })),
    AT,
  );
  expect(keys.map((key) => store.get(key))).toEqual(keys);
  expect(await store.keys({}, 1_000)).toEqual(keys.sort());
  await storage.close();
});

test('instances share a directory, find their stores again, and drop those of deleted changelogs', async () => {
  const path = directory();
  const first = await openDiskStorage(path, ['a', 'b']);
  const second = await openDiskStorage(path, ['a', 'b']);
  for (const id of ['a', 'b']) await first.open(id, 0).write([{ key: 'k', value: 'v' }], AT);
  expect(second.open('a', 0).position()).toBeUndefined();
  await first.close();
  const again = await openDiskStorage(path, ['a']);
  expect([again.id, again.open('a', 0).position(), again.open('b', 0).get('k')]).toEqual([
    first.id,
    AT,
    undefined,
  ]);
  await Promise.all([second.close(), again.close()]);
});
