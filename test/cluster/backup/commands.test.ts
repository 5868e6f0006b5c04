import { expect, test } from 'vitest';
import { storeDirectory } from '../../lib/store-directory.ts';
import { operate } from './operator.ts';

test('a point brings back a topic and a cluster, but not what was erased', async () => {
  const store = storeDirectory();
  const [old, fresh] = await Promise.all([operate(store), operate(store)]);
  for (const topic of ['orders', 'people']) {
    await old.ok(`topic create ${topic} -p 1`);
    await old.ok(`produce ${topic}`, { stdin: 'one\ntwo\n' });
  }
  const { id, timeMs } = await old.json('backup create');
  await old.ok('topic delete-records orders --before latest');
  await old.ok('backup create');
  expect(await old.ok('backup list')).toMatch(new RegExp(`${id} .* this one +2 `));
  expect(await old.ok('backup status')).toContain('2 restore points');
  expect(await old.ok('topic describe people')).toMatch(/archive: [1-9]\d* B local/);
  expect(await old.ok(`backup verify ${id}`, { tty: true })).toMatch(/intact[^]*█ 100%/);

  expect(await old.fails(`backup restore ${id} --topic orders`)).toContain('exists');
  expect(await old.fails(`backup verify @${timeMs - 1}`)).toContain('no point at or before');
  await old.ok(`backup restore @${timeMs} --topic orders --as copy`);
  expect(await old.ok('consume copy --from earliest')).toContain('one\ntwo\n');

  expect(await old.ok('topic delete people --purge')).toContain(`still in 2 restore points: ${id}`);
  expect(await old.ok('topic purge people --erase-backups')).toContain('erased it from 2');

  // Looking at the empty cluster must not create a topic there.
  expect(await fresh.ok('doctor')).toMatch(/ok +archive .*no restore point yet/);
  for (const line of ['cluster status', 'backup status', 'group list']) await fresh.ok(line);
  expect(await fresh.ok(`backup restore ${id}`)).toMatch(/"people" was erased[^]*would restore/);
  expect(await fresh.json('topic list')).toEqual([]);
  expect(await fresh.json(`backup restore ${id} --execute`)).toMatchObject({
    executed: true,
    topics: [{ topic: 'orders' }],
  });
  expect(await fresh.ok('consume orders --from earliest')).toContain('one\ntwo\n');
  expect(await fresh.ok('backup restore latest --execute')).toContain('nothing was changed');
});
