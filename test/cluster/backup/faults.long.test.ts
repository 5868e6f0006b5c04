/** The procedures of "Faults" and "Clusters that are gone" in docs/operating/archive.md, with real brokers. */
import { mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, test } from 'vitest';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

const FAST = {
  'archive.range.bytes': 1024,
  'archive.gc.interval.ms': 1000,
  'archive.heartbeat.interval.ms': 1000,
  'log.retention.check.interval.ms': 200,
  'log.cleaner.backoff.ms': 200,
};
const TIERED = 'topic create t -p 1 -c remote.storage.enable=true';

const objectsIn = (store: string, text: string): string[] =>
  readdirSync(store, { recursive: true, encoding: 'utf8' })
    .filter((key) => key.includes(text) && /-[\da-f]{12}$/.test(key))
    .map((key) => join(store, key));

/** The last command in a text, without the name of the program. */
const adviceIn = (text: string): string => [...text.matchAll(/: relevo ([\w .:,-]+\w)/g)].at(-1)[1];

async function started(settings = {}) {
  const store = storeDirectory();
  const operator = await operate(store, { settings: { ...FAST, ...settings } });
  const { ok, json } = operator;
  return {
    ...operator,
    store,
    /** Each record fills a range. */
    write: async (...words: string[]) => {
      for (const word of words) await ok('produce t', { stdin: `<${word}>${'.'.repeat(1100)}\n` });
    },
    read: async () => (await ok('consume t --from earliest')).match(/(?<=<)\w+/g),
    untilRemote: () =>
      until('the disk to be empty', () =>
        json('backup status').then(
          ({ topics }) => topics[0].localBytes === 0,
          () => false,
        ),
      ),
  };
}

test('a missing object is uploaded again, and a lost only copy is given up as the status says', async () => {
  const { store, ok, fails, write, read, untilRemote } = await started({
    'backup.retention.ms': 1000,
  });
  const loseFirst = () => objectsIn(store, '/0/0-').forEach((path) => rmSync(path));
  await ok(TIERED);
  await write('a', 'b', 'c');
  await ok('backup create');
  loseFirst();
  await fails('backup verify');
  await fails('backup status');
  await until('the repair', async () => !(await fails('backup status')).includes('t-0'));
  await ok('backup create');
  await ok('topic alter t --config local.retention.ms=1');
  await untilRemote();
  await ok('backup verify');

  loseFirst();
  await fails('backup verify');
  const status = await until('the verdict', async () => {
    const text = await fails('backup status');
    return text.includes('no intact copy') && text;
  });
  await ok(adviceIn(status));
  await ok('backup create');
  await ok('backup status');
  expect(await read()).toEqual(['b', 'c']);
});

test('a collection replaces what a lifecycle rule has removed, and no restore passes over it', async () => {
  const { store, ok, fails, json, write } = await started();
  await ok('topic create t -p 1');
  await write('a', 'b', 'c');
  const { id } = await json('backup create');
  for (const path of objectsIn(store, '/0/0-')) rmSync(path);
  await until('the warning', async () => /warn +archive.*is damaged/.test(await ok('doctor')));
  await ok(/"relevo (.*)"/.exec(await fails('backup status'))[1]);
  await ok('backup status');
  const read = async (cluster: { ok: typeof ok }, topic: string) =>
    (await cluster.ok(`consume ${topic} --from earliest`)).match(/(?<=<)\w+/g);
  await ok('backup restore latest --topic t --as whole');
  expect(await read({ ok }, 'whole')).toEqual(['a', 'b', 'c']);

  const loss = 't-0 begins at offset 1 instead of 0';
  expect(await fails(`backup restore ${id} --topic t --as rest`)).toContain(loss);
  expect(await ok(`backup restore ${id} --topic t --as rest --accept-loss`)).toContain(loss);
  expect(await read({ ok }, 'rest')).toEqual(['b', 'c']);
  const fresh = await operate(store);
  expect(await fresh.fails(`backup restore ${id} --execute`)).toContain(loss);
  await fresh.ok(adviceIn(await fresh.ok(`backup restore ${id} --accept-loss`)));
  expect(await read(fresh, 't')).toEqual(['b', 'c']);
});

test('a store that does not answer is not called damaged, and a lost one is reset as the plan says', async () => {
  const { store, ok, fails, write, read, untilRemote } = await started();
  await ok(`${TIERED} -c local.retention.ms=1`);
  await write('a', 'b');
  await untilRemote();
  await ok('backup create');
  renameSync(store, join(storeDirectory(), 'lost'));
  writeFileSync(store, 'not a directory');
  await fails('backup verify', 75);
  rmSync(store);
  await write('c');
  const [, folder] = /: (\S+) is gone: .* or create that folder/.exec(await fails('backup reset'));
  mkdirSync(folder, { recursive: true });
  const plan = await ok('backup reset');
  expect(plan).toMatch(/t +0 +0 to 1 +2/);
  await ok(adviceIn(plan));
  await untilRemote();
  expect(await read()).toEqual(['c']);
});

test('the pin of a scratch cluster is listed, and released once that is silent', async () => {
  const { store, ok, fails, json, write } = await started({ 'backup.retention.ms': 1000 });
  await ok(TIERED);
  await write('a');
  const { id } = await json('backup create');
  const scratch = await operate(store, { settings: { 'archive.heartbeat.interval.ms': 3000 } });
  await scratch.ok('backup restore latest --execute');
  const { generation } = await scratch.json('backup status');
  await ok('topic delete t --purge');
  await ok('backup create');
  expect(await ok('backup folders')).toMatch(new RegExp(`${generation} +${id}`));
  expect(await fails(`backup release ${generation} --execute`)).toMatch(/shows life.*"t"/);
  await scratch.cluster.broker(1).kill();
  await until('its silence', async () => (await ok('backup folders')).includes('silent'));
  const plan = await ok(`backup release ${generation}`);
  expect(readFileSync(objectsIn(store, '/ranges/')[0], 'utf8')).toContain('<a>');
  await ok(adviceIn(plan));
  expect([...objectsIn(store, '/ranges/'), ...objectsIn(store, generation)]).toEqual([]);
});

test('a value that compaction has removed leaves the store with the points that had it', async () => {
  const { store, ok, cluster } = await started({
    'backup.retention.ms': 1000,
    'backup.interval.ms': 500,
  });
  await ok('topic create t -p 1 -c cleanup.policy=compact -c max.compaction.lag.ms=100');
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const producer = relevo.producer({ compression: 'none' });
  const keys = Array.from({ length: 300 }, (_, at) => `${at}`);
  await Promise.all(keys.map((key) => producer.send({ topic: 't', key, value: `<${key}>...` })));
  await ok('backup create');
  // An object may be collected between the listing and the read.
  const isStored = async () =>
    (
      await Promise.all(
        objectsIn(store, '').map((path) => readFile(path, 'latin1').catch(() => '')),
      )
    ).some((text) => text.includes('<7>...'));
  expect(await isStored()).toBe(true);
  await producer.send({ topic: 't', key: '7', value: null });
  await until('the value to leave the store', async () => !(await isStored()));
  await ok('backup restore latest --topic t --as copy');
  const values = (await ok('consume copy --from earliest')).match(/(?<=<)\d+/g);
  expect(values).toEqual(keys.filter((key) => key !== '7'));
});

test('points are partial while a partition has no leader, and whole when its broker is back', async () => {
  const settings = { 'backup.interval.ms': 500, 'backup.retention.ms': 2000 };
  const { ok, fails, json, cluster } = await operate(storeDirectory(), { brokers: 3, settings });
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: 'lonely', assignment: [[3]] });
  await ok('topic create t -p 1');
  await ok('backup create');
  await cluster.broker(3).stop();
  await ok('produce t', { stdin: 'meanwhile\n' });
  const points = async () => (await relevo.admin.backups.list()).points;
  await until('a partial point', async () => (await points()).at(-1).stalePartitions?.length > 0);
  expect(await fails('backup status')).toContain('is partial: lonely-0');
  expect((await json('backup verify')).point.stalePartitions).toEqual([]);
  const { id } = JSON.parse(await fails('backup create --json'));
  await ok(`backup restore ${id} --topic t --as copy`);
  expect(await ok('consume copy --from earliest')).toContain('meanwhile');
  cluster.broker(3).start();
  await until('a whole point', async () => (await points()).at(-1).stalePartitions.length === 0);
});

test('while the store is down, writes go on, the status fails, and nothing leaves the disk', async () => {
  const { store, ok, fails, write, read, untilRemote } = await started();
  await ok(`${TIERED} -c local.retention.ms=1`);
  await ok('backup create');
  const away = join(storeDirectory(), 'away');
  renameSync(store, away);
  writeFileSync(store, 'not a directory');
  await write('a', 'b');
  await until('the status to fail', () =>
    fails('backup status').then(
      (text) => text.includes('t-0 cannot be archived'),
      () => false,
    ),
  );
  expect(await read()).toEqual(['a', 'b']);
  rmSync(store);
  renameSync(away, store);
  await untilRemote();
  expect(await read()).toEqual(['a', 'b']);
});
