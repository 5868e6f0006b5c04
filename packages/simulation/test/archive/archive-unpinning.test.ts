/** A restored cluster erases one topic, and still reads another from the old cluster's folder. */
import { expect, test } from 'vitest';
import { numbers, staged, type Stage } from '../stages/archive-stage.ts';

const SETTINGS = { 'archive.heartbeat.interval.ms': '1000' };
const THREE_ROUNDS_MS = 10_000;

/** The kinds of objects that have a record of the topic "people". */
const privateIn = ({ store }: Stage, folder = '') =>
  new Set(
    store
      .keys(folder)
      .filter((key) => Buffer.from(store.objects.get(key) ?? []).includes('of people'))
      .map((key) => key.split('/')[1]),
  );

async function restored(old: Stage, name: string, id: string) {
  const fresh = await old.another(name, 1);
  await fresh.backups.restoreCluster(id);
  return fresh;
}

/** Both topics have ranges of their own, and tails in an object that they share. */
async function twoTopics(old: Stage) {
  const write = (topic, from, to) => old.write(topic, from, to, () => ({ key: `of ${topic}` }));
  for (const topic of ['orders', 'people']) {
    await old.create(topic, {});
    await write(topic, 0, 50);
  }
  await old.backups.create();
  await old.world.sleep(2000);
  for (const topic of ['orders', 'people']) await write(topic, 50, 52);
  const { id, generation } = await old.backups.create();
  expect(privateIn(old)).toEqual(new Set(['ranges', 'tails']));
  const release = async (by: Stage) => {
    for (const id of old.cluster.ids) await old.cluster.process(id).kill({ unsynced: 'lose' });
    await old.world.sleep(3500);
    await by.backups.release(generation);
  };
  return { id, generation, release, fresh: await restored(old, 'second', id) };
}

async function erase({ admin, backups }: Stage, topic = 'people') {
  await admin.deleteTopic(topic, { purge: true });
  return (await backups.eraseTopic(topic)).warnings.join();
}

async function expectWhole(stage: Stage, topic: string) {
  await stage.world.sleep(THREE_ROUNDS_MS);
  await stage.restart();
  expect(await stage.read(topic)).toEqual(numbers(0, 52));
  expect((await stage.backups.status()).problems).toEqual([]);
}

test.each(['before', 'after'])('a topic that is erased %s the release leaves the folder', (when) =>
  staged(SETTINGS, async (old) => {
    const { fresh, release } = await twoTopics(old);
    const { id } = await fresh.backups.create();
    if (when === 'before') await erase(fresh);
    await release(fresh);
    if (when === 'after') expect(await erase(fresh)).not.toContain('uses them');
    expect(privateIn(old)).toEqual(new Set());
    await expectWhole(fresh, 'orders');
    await expectWhole(await restored(old, 'third', id), 'orders');
  }),
);

test('an old cluster that still runs keeps the topic, until it erases it too', () =>
  staged(SETTINGS, async (old) => {
    const { fresh, id } = await twoTopics(old);
    await erase(fresh);
    await old.world.sleep(THREE_ROUNDS_MS);
    expect((await old.backups.verify(id)).problems).toEqual([]);
    expect(await erase(old)).toBe('');
    expect(privateIn(old)).toEqual(new Set());
    await expectWhole(fresh, 'orders');
  }));

test.each(['the same point', 'a point of the restored cluster'])(
  'a cluster from %s keeps the topic, until it erases it too',
  (source) =>
    staged(SETTINGS, async (old) => {
      const { fresh, release, id, generation } = await twoTopics(old);
      const later = await fresh.backups.create();
      const third = await restored(old, 'third', source === 'the same point' ? id : later.id);
      await release(fresh);
      expect(await erase(fresh)).toContain('uses them');
      await expectWhole(third, 'people');
      await erase(third);
      expect(privateIn(old, generation)).toEqual(new Set());
      await expectWhole(third, 'orders');
    }),
);

test('a copy under another name keeps the records, also when another cluster collects', () =>
  staged(SETTINGS, async (old) => {
    const { fresh, release, generation } = await twoTopics(old);
    await fresh.backups.create();
    await fresh.backups.restoreTopic('latest', { topic: 'people', as: 'copy' });
    await erase(fresh);
    await release(await old.another('third', 1));
    await expectWhole(fresh, 'copy');
    await erase(fresh, 'copy');
    expect(privateIn(old, generation)).toEqual(new Set());
  }));
