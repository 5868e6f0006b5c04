/** `archive.secret.file` changes under running brokers. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { storeDirectory } from '../../lib/store-directory.ts';
import { operate } from './operator.ts';

async function withSecret(store: string, secret: string) {
  const file = join(storeDirectory(), 'secret');
  const save = (...words: string[]) =>
    writeFileSync(file, words.map((word) => word.padEnd(40, '.')).join('\n'), { mode: 0o600 });
  save(secret);
  return { ...(await operate(store, { settings: { 'archive.secret.file': file } })), file, save };
}

test('points, verify and restores use the secrets that the file has now', async () => {
  const store = storeDirectory();
  const { ok, fails, json, save } = await withSecret(store, 'old');
  await ok('topic create orders -p 1');
  await ok('produce orders', { stdin: 'one\n' });
  const before = await json('backup create');
  save('new', 'old');
  const after = await json('backup create');
  await ok(`backup verify ${before.id}`);
  save('new');
  expect(await fails(`backup verify ${before.id}`)).toContain('with another secret');
  await ok(`backup verify ${after.id}`);

  const fresh = await withSecret(store, 'old');
  expect(await fresh.fails(`backup restore ${after.id}`)).toContain('with another secret');
  fresh.save('new');
  await fresh.ok(`backup restore ${after.id} --execute`);
  expect(await fresh.ok('consume orders --from earliest')).toContain('one\n');
});

test('while the file is empty or gone, no point is made or read', async () => {
  const { ok, fails, json, save, file } = await withSecret(storeDirectory(), 'only');
  await ok('topic create orders -p 1');
  await ok('backup create');
  const allFail = async (reason: string) => {
    for (const line of ['create', 'verify', 'restore latest --topic orders --as copy'])
      expect(await fails(`backup ${line}`)).toContain(reason);
  };
  save();
  await allFail(`${file} contains no secret`);
  rmSync(file);
  await allFail('archive.secret.file cannot be read');
  save('only');
  expect(await json('backup create')).toMatchObject({ isEncrypted: true });
  expect(await ok('backup status')).toContain('2 restore points');
});
