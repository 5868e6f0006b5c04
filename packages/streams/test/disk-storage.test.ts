import {
  chmodSync,
  cpSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { expect, onTestFinished, test } from 'vitest';
import { openLevelDbStateStorage } from '../src/state/disk-storage.ts';
import { findCorruptLevelDbFile } from '../src/state/leveldb-check.ts';

const AT = { offset: 7, currentMs: 1 };

const open = (path, ids, warn = (_, { why }): unknown => expect.fail(why)) =>
  openLevelDbStateStorage(path, ids, { crc32c, codecs: compressionCodecs, logger: { warn } });

function directory() {
  const path = mkdtempSync(join(tmpdir(), 'relevo-state-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

test('keys of any characters and lengths are found, in the order of JavaScript', async () => {
  const storage = await open(directory(), ['a']);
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

test('the folder is closed to other users, also one that an earlier version has left open', async () => {
  const [added, older] = [join(directory(), 'app'), directory()];
  chmodSync(older, 0o2775);
  for (const path of [added, older]) await (await open(path, ['a'])).close();
  expect([statSync(added).mode & 0o007, statSync(older).mode & 0o7777]).toEqual([0, 0o2770]);
});

test('instances share a directory, find their stores again, and drop those of deleted changelogs', async () => {
  const path = directory();
  const first = await open(path, ['a', 'b']);
  const second = await open(path, ['a', 'b']);
  for (const id of ['a', 'b']) await first.open(id, 0).write([{ key: 'k', value: 'v' }], AT);
  expect(second.open('a', 0).position()).toBeUndefined();
  await first.close();
  const again = await open(path, ['a']);
  expect([again.id, again.open('a', 0).position(), again.open('b', 0).get('k')]).toEqual([
    first.id,
    AT,
    undefined,
  ]);
  await Promise.all([second.close(), again.close()]);
});

const ROWS = Array.from({ length: 300 }, (_, index) => ({
  key: `k${index}`,
  value: `${index},`.repeat(200),
}));

/** Each start turns the log into a table. The position of the store is the number of its rows. */
async function filled() {
  const path = directory();
  for (let offset = 0; offset < ROWS.length;) {
    const storage = await open(path, ['a']);
    for (let writes = 0; writes < 4; writes++)
      await storage.open('a', 0).write(ROWS.slice(offset, (offset += 25)), { ...AT, offset });
    await storage.close();
  }
  return path;
}

const flipped = (bytes: Buffer, at: number) => bytes.with(at, bytes[at] ^ (1 << (at % 8)));

test('after any file is changed, cut or lost, a store has all rows up to its position', async () => {
  const original = await filled();
  for (const name of readdirSync(join(original, '0')).filter((each) => !each.startsWith('LO'))) {
    const bytes = readFileSync(join(original, '0', name));
    const places = [0, 5, bytes.length >> 1, bytes.length - 1];
    for (const damaged of [
      null,
      ...places.flatMap((at) => [flipped(bytes, at), bytes.subarray(0, at)]),
    ]) {
      const path = directory();
      cpSync(original, path, { recursive: true });
      if (damaged === null) rmSync(join(path, '0', name));
      else writeFileSync(join(path, '0', name), damaged);
      let isReported = false;
      const storage = await open(path, ['a'], () => (isReported = true));
      const store = storage.open('a', 0);
      const count = store.position()?.offset ?? 0;
      expect(isReported, name).toBe(count === 0);
      expect(
        ROWS.map(({ key }) => store.get(key)),
        name,
      ).toEqual(ROWS.map(({ value }, index) => (index < count ? value : undefined)));
      await storage.close();
    }
  }
});

test('compactions and unfinished tables are no damage, but a gap between two logs is', async () => {
  const path = directory();
  const folder = join(path, '0');
  const storage = await open(path, ['a']);
  for (let round = 0; round < 130; round++) await storage.open('a', 0).write(ROWS, AT);
  await storage.close();
  writeFileSync(join(folder, '000999.ldb'), 'unfinished');
  expect(
    await findCorruptLevelDbFile(folder, { crc32c, codecs: compressionCodecs }),
  ).toBeUndefined();
  const log = join(
    folder,
    readdirSync(folder).findLast((name) => name.endsWith('.log')),
  );
  cpSync(log, join(folder, '001000.log'));
  for (const name of readdirSync(folder).filter((each) => /^000.*log$/.test(each)))
    writeFileSync(join(folder, name), '');
  expect(await findCorruptLevelDbFile(folder, { crc32c, codecs: compressionCodecs })).toMatch(
    /writes are missing/,
  );
});

test('the folder of a running instance is left alone, even if it looks damaged', async () => {
  const path = directory();
  const first = await open(path, ['a']);
  rmSync(join(path, '0', 'CURRENT'));
  const files = readdirSync(join(path, '0'));
  const second = await open(path, ['a']);
  expect(readdirSync(join(path, '0'))).toEqual(files);
  await Promise.all([first.close(), second.close()]);
});
