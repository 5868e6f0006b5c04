/** Objects that are damaged, lost, locked or no longer wanted. */
import { expect, test } from 'vitest';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const KEPT_LOCAL = { 'remote.storage.enable': true, 'local.retention.ms': 3_600_000 };

const offsetOf = (key: string) => Number.parseInt(key.split('/')[4]);
const rangesOf = ({ store }: Stage) =>
  store.keys('/ranges/').sort((a, b) => offsetOf(a) - offsetOf(b));
const holding = ({ store }: Stage, text: string) =>
  store.keys().filter((key) => Buffer.from(store.objects.get(key) ?? []).includes(text));
const problemsOf = async ({ backups }: Stage) => (await backups.status()).problems.join('\n');

async function leaveDisks(stage: Stage, topic: string) {
  await stage.admin.alterTopicConfig({ topic, set: TIERED });
  await stage.untilRemote(topic);
  await stage.restart();
}

test.each([
  ['the first range', 0],
  ['the range that ends a page', 63],
  ['the last range', -1],
])(
  '%s is lost unnoticed with its index, and is uploaded again before it leaves the disks',
  (_, at) =>
    staged({ 'archive.range.bytes': '1024' }, async (stage) => {
      await stage.create('t', KEPT_LOCAL);
      await stage.write('t', 0, 350);
      await stage.backups.create();
      const key = rangesOf(stage).at(at);
      stage.store.objects.delete(key);
      stage.store.objects.delete(key.replace('ranges', 'indexes'));
      await leaveDisks(stage, 't');
      expect(await stage.world.within('the read', 9000, stage.read('t'))).toEqual(numbers(0, 350));
    }),
);

test('until known damage is repaired, the status fails and nothing leaves the disks', () =>
  staged({}, async (stage) => {
    const { store, backups, world } = stage;
    await stage.create('t', KEPT_LOCAL);
    await stage.write('t', 0, 100);
    await backups.create();
    store.damage(rangesOf(stage)[1], 1500);
    const end = store.intercept(({ operation, key }) =>
      operation === 'put' && key.includes('/ranges/')
        ? { answerMs: 5, error: 'REFUSED' }
        : undefined,
    );
    expect((await backups.verify('latest')).problems).toHaveLength(1);
    await stage.admin.alterTopicConfig({ topic: 't', set: TIERED });
    await world.sleep(3000);
    expect(await problemsOf(stage)).toContain('t-0 is being repaired');
    expect(await stage.offset('t', 'earliestLocal')).toBe(0);
    end();
    await leaveDisks(stage, 't');
    expect(await problemsOf(stage)).toMatch(/^the last restore point.*is damaged/);
    expect((await backups.verify((await backups.create()).id)).problems).toEqual([]);
    expect([await problemsOf(stage), await stage.read('t')]).toEqual(['', numbers(0, 100)]);
  }));

test('scrubbing finds a lost only copy, which costs no other records, and stays known until it is back', () =>
  staged({}, async (stage) => {
    const { store, world, admin } = stage;
    await stage.create('t');
    await stage.write('t', 0, 100);
    await stage.untilRemote('t');
    const key = rangesOf(stage).at(-1);
    const intact = store.objects.get(key);
    store.objects.delete(key);
    await admin.alterBrokerSettings({ set: { 'archive.scrub.interval.ms': 1000 } });
    await world.sleep(5000);
    await admin.alterBrokerSettings({ set: { 'archive.scrub.interval.ms': 0 } });
    await stage.restart();
    expect(await problemsOf(stage)).toMatch(
      new RegExp(`^offsets ${offsetOf(key)} to 99 of t-0 have no intact copy.*--before 100$`),
    );
    await stage.write('t', 100, 110);
    await stage.untilRemote('t');
    store.objects.set(key, intact);
    await world.sleep(11_000);
    expect([await problemsOf(stage), await stage.read('t')]).toEqual(['', numbers(0, 110)]);
  }));

test.each(['/indexes/', '/ranges/'])(
  'scrubbing replaces the copy of an index in %s, so the other may be lost too',
  (first) =>
    staged({}, async (stage) => {
      const { store, world, admin } = stage;
      await stage.create('t');
      await stage.write('t', 0, 100);
      await stage.untilRemote('t');
      const key = rangesOf(stage).at(-1);
      store.objects.delete(key.replace('/ranges/', first));
      await admin.alterBrokerSettings({ set: { 'archive.scrub.interval.ms': 1000 } });
      await world.sleep(8000);
      for (const folder of ['/indexes/', '/ranges/'])
        store.objects.delete(key.replace('/ranges/', folder));
      await world.sleep(8000);
      expect(await problemsOf(stage)).toMatch(new RegExp(`^offsets ${offsetOf(key)} to 99 `));
      await admin.deleteRecords({ topic: 't', before: 100 });
      await world.sleep(15_000);
      expect([...store.objects.keys()].filter((one) => one.includes('-spare'))).toEqual([]);
    }),
);

test('compacted and deleted records leave the store, although their neighbours stay', () =>
  staged({ 'backup.retention.ms': '4000', 'backup.interval.ms': '1000' }, async (stage) => {
    const table = { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 100 };
    const topics = { table, plain: {}, tiered: TIERED, tail: {} };
    for (const [topic, config] of Object.entries(topics)) {
      await stage.create(topic, config);
      await stage.write(topic, 0, topic === 'tail' ? 10 : 100, (at) => ({
        key: `${at}`,
        ...(at === 1 && { value: 'private' }),
      }));
    }
    await stage.untilRemote('tiered');
    await stage.backups.create();
    expect(holding(stage, 'private').length).toBeGreaterThanOrEqual(4);
    await stage.producer.send({ topic: 'table', key: '1', value: null });
    for (const topic of ['plain', 'tiered', 'tail'])
      await stage.admin.deleteRecords({ topic, before: 5 });
    while ((await stage.records('table')).length > 100) await stage.world.sleep(500);
    // Twice the retention, the interval of points, and three collections.
    await stage.world.sleep(18_000);
    expect(holding(stage, 'private')).toEqual([]);
    await stage.backups.restoreTopic('latest', { topic: 'plain', as: 'copy' });
    for (const topic of ['copy', 'tiered'])
      expect(await stage.read(topic)).toEqual(numbers(5, 100));
  }));

test('a bucket that replaces nothing gets points from a new controller, and can erase a topic', () =>
  staged({}, async (stage) => {
    const { backups, store } = stage;
    store.refusesReplacing = true;
    for (const topic of ['one', 'two', 'kept']) {
      await stage.create(topic, {});
      await stage.write(topic, 0, 5, () => ({ key: `private-${topic}` }));
    }
    const { id } = await backups.create();
    await stage.restart();
    await backups.create();
    for (const topic of ['one', 'two']) {
      await stage.admin.deleteTopic(topic, { purge: true });
      await backups.eraseTopic(topic);
      await backups.eraseTopic(topic);
      expect(holding(stage, `private-${topic}`)).toEqual([]);
    }
    await backups.restoreTopic(id, { topic: 'kept', as: 'copy' });
    expect([await problemsOf(stage), await stage.read('copy')]).toEqual(['', numbers(0, 5)]);
  }));

test('an object that cannot be deleted is tried once per collection, and holds up no other', () =>
  staged({ 'backup.retention.ms': '1000' }, async (stage) => {
    const { store, world, backups } = stage;
    const { id } = await backups.create();
    await stage.create('t');
    await stage.write('t', 0, 100);
    await stage.untilRemote('t');
    const [locked] = rangesOf(stage);
    let tries = 0;
    store.intercept(({ operation, key }) => {
      if (operation !== 'delete' || !(key === locked || key.endsWith(id))) return undefined;
      tries++;
      return { answerMs: 5, error: 'REFUSED' };
    });
    await backups.create();
    await stage.admin.deleteTopic('t', { purge: true });
    await backups.create();
    await world.sleep(12_000);
    expect(rangesOf(stage)).toEqual([locked]);
    expect(tries).toBeLessThanOrEqual(10);
    expect(await problemsOf(stage)).toContain(locked);
  }));

test('a pinned point that lacks its list keeps what it may need, but no younger garbage', () =>
  staged({ 'backup.retention.ms': '1000' }, async (old) => {
    const { store, world } = old;
    await old.create('t');
    await old.write('t', 0, 50);
    await old.untilRemote('t');
    await old.backups.create();
    const needed = rangesOf(old);
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    for (const key of store.keys('/tails/')) store.objects.delete(key);
    await world.sleep(3000);
    await old.write('t', 50, 100);
    await old.untilRemote('t');
    await old.admin.deleteTopic('t', { purge: true });
    await old.backups.create();
    await world.sleep(12_000);
    expect(rangesOf(old)).toEqual(needed);
    expect(await fresh.read('t')).toEqual(numbers(0, 50));
  }));

test('a released folder keeps what a living cluster has pinned, until that needs it no more', () =>
  staged({ 'archive.heartbeat.interval.ms': '1000' }, async (old) => {
    const { store, world } = old;
    await old.create('t');
    await old.write('t', 0, 50);
    await old.untilRemote('t');
    const { generation } = await old.backups.create();
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    await old.write('t', 50, 60, () => ({ key: 'private' }));
    await old.backups.create();
    await expect(fresh.backups.release(generation)).rejects.toThrow(/shows life.*"t"/);
    for (const id of old.cluster.ids) await old.cluster.process(id).kill({ unsynced: 'lose' });
    await world.sleep(3500);
    const third = await old.another('third', 1);
    expect((await third.backups.release(generation)).warnings.join()).toContain('has pinned');
    await world.sleep(7000);
    expect([holding(old, 'private'), await fresh.read('t')]).toEqual([[], numbers(0, 50)]);
    await fresh.admin.deleteTopic('t', { purge: true });
    await world.until('the folder is gone', () => store.keys(generation).length === 0, 15_000);
  }));

test('a reset names the records that were only in the lost store, and keeps the others', () =>
  staged({}, async (stage) => {
    const { backups, store } = stage;
    await stage.create('t');
    await stage.create('whole', KEPT_LOCAL);
    for (const topic of ['whole', 't']) await stage.write(topic, 0, 50);
    await stage.untilRemote('t');
    store.objects.clear();
    await stage.write('t', 50, 100);
    await stage.world.sleep(3000);
    expect(await backups.planReset()).toEqual([
      { topic: 't', partition: 0, startOffset: 0, endOffset: 50 },
    ]);
    await expect(backups.reset()).rejects.toThrow('"t"');
    await backups.reset({ acceptLoss: true });
    await leaveDisks(stage, 't');
    expect([await stage.read('t'), await stage.read('whole')]).toEqual([
      numbers(50, 100),
      numbers(0, 50),
    ]);
    expect(await problemsOf(stage)).toBe('');
  }));

test('a repair uploads only the damaged ranges again', () =>
  staged({ 'archive.range.bytes': '1024', 'archive.gc.interval.ms': '60000' }, async (stage) => {
    await stage.create('t', KEPT_LOCAL);
    await stage.write('t', 0, 350);
    await stage.backups.create();
    const before = rangesOf(stage);
    for (const at of [3, 40, 66]) stage.store.objects.delete(before[at]);
    await leaveDisks(stage, 't');
    // Each repair writes its range and a new root.
    expect(rangesOf(stage).filter((key) => !before.includes(key))).toHaveLength(6);
    expect(await stage.read('t')).toEqual(numbers(0, 350));
  }));

test('a restored cluster outlives the loss of each copy of its pin', () =>
  staged({ 'backup.retention.ms': '1000' }, async (old) => {
    const { store, world } = old;
    await old.create('t');
    await old.write('t', 0, 50);
    await old.untilRemote('t');
    await old.backups.create();
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    await old.admin.deleteTopic('t', { purge: true });
    await old.backups.create();
    for (const key of store.keys('pins/')) {
      store.objects.delete(key);
      await world.sleep(10_000);
    }
    expect(await world.within('the read', 9000, fresh.read('t'))).toEqual(numbers(0, 50));
  }));

test('nothing leaves the disks while an empty store stands in for the real one', () =>
  staged({}, async (stage) => {
    const { objects } = stage.store;
    await stage.create('t');
    await stage.backups.create();
    const real = new Map(objects);
    objects.clear();
    await stage.write('t', 0, 50);
    await stage.world.sleep(3000);
    objects.clear();
    for (const [key, bytes] of real) objects.set(key, bytes);
    await leaveDisks(stage, 't');
    expect(await stage.world.within('the read', 9000, stage.read('t'))).toEqual(numbers(0, 50));
  }));

test('values that compaction has removed do not return when the topic becomes tiered', () =>
  staged({}, async (stage) => {
    await stage.create('t', { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 100 });
    await stage.write('t', 0, 50, (at) => ({ key: `${at}` }));
    await stage.backups.create();
    await stage.write('t', 50, 55, (at) => ({ key: `${at - 50}` }));
    while ((await stage.records('t')).length > 50) await stage.world.sleep(500);
    await stage.admin.alterTopicConfig({ topic: 't', set: { 'cleanup.policy': 'delete' } });
    await leaveDisks(stage, 't');
    expect(await stage.read('t')).toEqual(numbers(5, 55));
  }));

test('damage that keeps deleted records in the first range is repaired without anybody asking', () =>
  staged({ 'backup.retention.ms': '4000', 'backup.interval.ms': '1000' }, async (stage) => {
    await stage.create('t', KEPT_LOCAL);
    await stage.write('t', 0, 50, (at) => (at === 0 ? { key: 'private' } : {}));
    await stage.backups.create();
    stage.store.damage(rangesOf(stage)[0], 3000);
    await stage.admin.deleteRecords({ topic: 't', before: 5 });
    await stage.world.sleep(30_000);
    expect([holding(stage, 'private'), await stage.read('t')]).toEqual([[], numbers(5, 50)]);
  }));
