/** Restore points. The swarm's profile `archive` makes and restores them under faults. */
import { producerIdCounterOf } from '@relevo/controller/cluster/producer-id-commands';
import { expect, test } from 'vitest';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const COMPACTED = {
  'cleanup.policy': 'compact',
  'max.compaction.lag.ms': 100,
  'delete.retention.ms': 1,
};

const tableOf = async (stage: Stage, topic: string) => {
  const table = new Map<string, number>();
  for (const { key, value } of await stage.records(topic)) {
    if (value === null) table.delete(String(key));
    else table.set(String(key), Number(String(value)));
  }
  return Object.fromEntries(table);
};

test.each([1, 4])(
  '%i broker(s) start from the store, and both clusters go their own ways',
  (brokers) =>
    staged({ 'backup.retention.ms': '5000' }, async (old) => {
      const { world, store } = old;
      const topics = { tiered: TIERED, plain: {}, table: COMPACTED, empty: {} };
      for (const [topic, config] of Object.entries(topics)) await old.create(topic, config);
      for (const topic of ['tiered', 'plain', 'table'])
        await old.write(topic, 0, 113, (value) => ({ key: `${value % 2}` }));
      await old.admin.deleteRecords({ topic: 'plain', before: 3 });
      const offsets = [{ topic: 'plain', partition: 0, offset: 7 }];
      await old.admin.resetGroupOffsets({ group: 'g', to: { offsets }, execute: true });
      await world.sleep(7000);
      const point = await old.backups.create();
      await old.write('plain', 113, 120);

      const fresh = await old.another('second', brokers);
      expect((await fresh.backups.verify(point.id)).problems).toEqual([]);
      await fresh.backups.restoreCluster('latest');
      for (const topic of Object.keys(topics)) await old.admin.deleteTopic(topic, { purge: true });
      await old.backups.create();
      await world.sleep(20_000);
      await fresh.restart();
      await fresh.write('plain', 113, 115);
      expect(await fresh.read('tiered')).toEqual(numbers(0, 113));
      expect(await fresh.read('plain')).toEqual(numbers(3, 115));
      expect(await tableOf(fresh, 'table')).toEqual({ 0: 112, 1: 111 });
      expect((await fresh.admin.describeGroup('g')).partitions).toMatchObject([{ offset: 7 }]);

      for (const topic of Object.keys(topics))
        await fresh.admin.deleteTopic(topic, { purge: true });
      const left = () => [...store.keys('/ranges/'), ...store.keys('pins/')];
      await world.until('nothing is left', () => left().length === 0, 30_000);
    }),
);

test('a restore raises the next producer id (redpanda#15054), and takes settings that it would refuse (redpanda#13727)', () =>
  staged({ 'archive.store': '' }, async (old) => {
    const config = { ...TIERED, 'cleanup.policy': 'compact' };
    await old.create('t', config);
    await old.write('t', 0, 10, (key) => ({ key: `${key}` }));
    delete old.settings['archive.store'];
    for (const id of old.cluster.ids) old.cluster.reconfigure(id);
    await old.restart();
    await expect(old.create('u', config)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    await old.backups.create();

    const fresh = await old.another('second', 1);
    const nextSerial = async ({ cluster }: Stage) =>
      producerIdCounterOf((await cluster.parts(0)?.producerIds.take())?.id ?? 0);
    await nextSerial(fresh);
    await fresh.backups.restoreCluster('latest');
    expect(await nextSerial(fresh)).toBeGreaterThan(await nextSerial(old));
    expect(await fresh.read('t')).toEqual(numbers(0, 10));
  }));

test("a restore into fewer racks lowers min.insync.racks, but not below the new cluster's own value", () =>
  staged({}, async (old) => {
    for (const id of old.cluster.ids) {
      old.settings['broker.rack'] = `rack-${id}`;
      old.cluster.reconfigure(id);
    }
    await old.restart();
    await old.create('t', { 'min.insync.racks': 2 });
    await old.admin.alterBrokerSettings({ set: { 'min.insync.racks': '2' } });
    await old.write('t', 0, 5);
    await old.backups.create();
    const minRacks = ({ cluster }: Stage, topic: string) =>
      cluster.parts(0)?.image().topicsByName.get(topic)?.config.get('min.insync.racks');
    await old.backups.restoreTopic('latest', { topic: 't', as: 'copy' });
    expect(await old.read('copy')).toEqual(numbers(0, 5));
    expect(minRacks(old, 'copy')).toBe('2');

    const fresh = await old.another('second', 1);
    const { warnings } = await fresh.backups.restoreCluster('latest', { validateOnly: true });
    expect(warnings.join()).toContain('min.insync.racks of the cluster, "t" is lowered to 1');
    await fresh.backups.restoreCluster('latest');
    await fresh.write('t', 5, 10);
    expect(await fresh.read('t')).toEqual(numbers(0, 10));
    await fresh.create('new', {});

    const strict = await old.another('third', 1, { 'min.insync.racks': '2' });
    await expect(strict.backups.restoreCluster('latest')).rejects.toThrow(
      /"t" would be restored to 1 rack.*lower that setting/,
    );
    await strict.admin.alterBrokerSettings({ set: { 'min.insync.racks': '1' } });
    await strict.backups.restoreCluster('latest');
    expect(await strict.read('t')).toEqual(numbers(0, 5));
  }));

test('points are made while distant brokers answer later than usual', () =>
  staged({ 'cluster.round.trip.ms': '400' }, async (stage) => {
    const { world, cluster } = stage;
    await stage.admin.createTopic({ topic: 't', partitions: 3, replicationFactor: 3 });
    await stage.write('t', 0, 5);
    for (const from of cluster.hosts)
      for (const to of cluster.hosts) if (from !== to) world.network.setDistance(from, to, 260);
    expect(await stage.backups.create()).toMatchObject({ partitions: 3 });
  }));

test('a topic comes back beside the live one, and its retention waits', () =>
  staged({ 'backup.restore.pause.ms': '10000' }, async (stage) => {
    const { backups, world } = stage;
    await stage.create('t', { 'retention.ms': 3000 });
    await stage.write('t', 0, 53);
    const { id } = await backups.create();
    await world.sleep(15_000);
    expect(await stage.offset('t', 'earliest')).toBe(53);
    await expect(backups.restoreTopic(id, { topic: 't' })).rejects.toThrow('already exists');
    await expect(backups.restoreCluster(id)).rejects.toThrow('overwrites nothing');
    await backups.restoreTopic(id, { topic: 't', as: 'copy' });
    // The log knows this producer, which starts at sequence 0 here.
    await stage.write('copy', 53, 58);
    await world.sleep(5000);
    expect(await stage.read('copy')).toEqual(numbers(0, 58));
    await world.sleep(10_000);
    expect(await stage.offset('copy', 'earliest')).toBe(58);
  }));

test('no point tears a transaction, or lacks one whose commit was acknowledged', () =>
  staged({}, async (stage) => {
    const { backups, admin, relevo } = stage;
    await admin.createTopic({ topic: 't', partitions: 3 });
    const producer = relevo.producer({ transactionalId: 'x' });
    const points: { id: string; committed: number }[] = [];
    let committed = 0;
    const writing = (async () => {
      for (; points.length < 25; committed++) {
        await producer.transaction(async (tx) => {
          await Promise.all(
            numbers(0, 3).map((partition) =>
              tx.send({ topic: 't', partition, value: `${committed}` }),
            ),
          );
        });
      }
    })();
    await stage.world.until('a commit', () => committed > 0, 10_000);
    while (points.length < 25) points.push({ committed, id: (await backups.create()).id });
    await writing;
    for (const point of points) {
      await backups.restoreTopic(point.id, { topic: 't', as: point.id });
      await stage.write(point.id, -1, 0);
      const values = (await stage.read(point.id)).sort((a, b) => a - b);
      const count = Math.max(point.committed, (values.at(-1) ?? 0) + 1);
      expect(values).toEqual([-1, ...numbers(0, count).flatMap((one) => [one, one, one])]);
    }
  }));

test('a key does not come back whose tombstone was removed between two points', () =>
  staged({}, async (stage) => {
    await stage.create('t', COMPACTED);
    await stage.write('t', 0, 60, (key) => ({ key: `${key}` }));
    await stage.backups.create();
    await stage.producer.send({ topic: 't', key: '1', value: null });
    while ((await stage.records('t')).length > 59) await stage.world.sleep(2000);
    await stage.backups.create();
    await stage.backups.restoreTopic('latest', { topic: 't', as: 'copy' });
    expect(await tableOf(stage, 'copy')).toEqual(await tableOf(stage, 't'));
  }));

test('a point uploads only what is new, in one object for all partitions', () =>
  staged(
    { 'archive.range.bytes': '1000000', 'archive.gc.interval.ms': '3600000' },
    async (stage) => {
      const { store } = stage;
      await stage.create('t', {}, 5);
      for (let point = 0; point < 64; point++) {
        await stage.write('t', 20 * point, 20 * point + 20, (value) => ({ partition: value % 5 }));
        await stage.backups.create();
      }
      const sizes = store.keys('/tails/').map((key) => store.objects.get(key)?.length ?? 0);
      expect(sizes).toHaveLength(64);
      // Whole tails would be 32 times the records.
      expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(7 * 1280 * 270);
      await stage.backups.restoreTopic('latest', { topic: 't', as: 'copy' });
      expect((await stage.read('copy')).sort((a, b) => a - b)).toEqual(numbers(0, 1280));
    },
  ));

test('an erased topic leaves no byte in the store, and its neighbours stay whole', () =>
  staged({ 'archive.gc.interval.ms': '3600000' }, async (stage) => {
    const { backups, store } = stage;
    const leaks = (folder = '') =>
      store
        .keys(folder)
        .filter((key) => Buffer.from(store.objects.get(key) ?? []).includes('private'));
    for (const topic of ['gone', 'kept']) await stage.create(topic, {});
    await stage.write('gone', 0, 53, () => ({ key: 'private' }));
    await stage.write('kept', 0, 53);
    const { id } = await backups.create();
    expect(Math.min(leaks('/ranges/').length, leaks('/tails/').length)).toBeGreaterThan(0);
    await stage.admin.deleteTopic('gone', { purge: true });
    expect(await backups.eraseTopic('gone')).toMatchObject({ points: [{ id }], warnings: [] });
    expect(leaks()).toEqual([]);
    expect((await backups.verify(id)).problems).toEqual([]);
    await expect(backups.restoreTopic(id, { topic: 'gone' })).rejects.toThrow(
      'is not in the point',
    );
    const fresh = await stage.another('second', 3);
    expect((await fresh.backups.restoreCluster(id)).warnings.join()).toContain('was erased');
    expect(await fresh.read('kept')).toEqual(numbers(0, 53));
  }));

test('verify names each object of a point that is missing, and the next point does without them', () =>
  staged({ 'archive.gc.interval.ms': '3600000' }, async (stage) => {
    const { backups, store } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 1403);
    const { id, bytes } = await backups.create();
    expect(await backups.verify(id)).toMatchObject({ problems: [], checkedBytes: bytes });
    const ranges = store.keys('/ranges/').filter((_, at) => at % 10 === 0);
    for (const key of [...ranges, ...store.keys('/tails/'), ...store.keys('/metadata/')]) {
      const intact = store.objects.get(key) ?? new Uint8Array();
      store.objects.delete(key);
      expect((await backups.verify(id)).problems.join()).toContain(key);
      store.objects.set(key, intact);
    }
    for (const key of [ranges[0], ...store.keys('/tails/')]) store.objects.delete(key);
    expect((await backups.verify((await backups.create()).id)).problems).toEqual([]);
  }));

test('a store that was emptied is named, and a reset starts over', () =>
  staged({ 'backup.interval.ms': '1000' }, async (stage) => {
    const { backups, store, world } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 53);
    await world.sleep(3000);
    store.objects.clear();
    await expect(backups.create()).rejects.toThrow('relevo backup reset');
    await backups.reset();
    await backups.restoreTopic((await backups.create()).id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 53));
  }));

test('while a manifest cannot be read, the ranges that it took over from another topic stay', () =>
  staged({ 'backup.retention.ms': '1000' }, async (stage) => {
    const { backups, store, world } = stage;
    await stage.create('t');
    await stage.write('t', 0, 50);
    await stage.untilRemote('t');
    await backups.restoreTopic((await backups.create()).id, { topic: 't', as: 'copy' });
    await stage.write('copy', 50, 55);
    await stage.untilRemote('copy');
    const flipRoots = () => store.keys('/0/50-').forEach((key) => store.damage(key, -1));
    flipRoots();
    await stage.admin.deleteTopic('t', { purge: true });
    await backups.create();
    await world.sleep(12_000);
    const { problems } = await backups.status();
    flipRoots();
    expect(await stage.read('copy')).toEqual(numbers(0, 55));
    expect(problems.join()).toContain('has left garbage');
  }));

test('without a leader for one partition, points go on as partial ones, and the last whole one stays', () =>
  staged({ 'backup.interval.ms': '1000', 'backup.retention.ms': '3000' }, async (stage) => {
    const { backups, cluster, world } = stage;
    await stage.create('t', {});
    await stage.admin.createTopic({ topic: 'lonely', assignment: [[2]] });
    for (const topic of ['t', 'lonely']) await stage.write(topic, 0, 5);
    await backups.create();
    await cluster.stop(2);
    await stage.write('t', 5, 10);
    await expect(backups.create()).rejects.toThrow('lonely-0 has no leader');
    await world.sleep(15_000);
    await stage.admin.alterBrokerSettings({ set: { 'backup.interval.ms': 0 } });
    for (const id of [0, 1]) await cluster.process(id).kill({ unsynced: 'lose' });
    await cluster.start([0, 1]);
    await world.sleep(8000);
    const { points } = await backups.list();
    expect(points.map(({ stalePartitions }) => stalePartitions)).toEqual([[], ['lonely-0']]);
    expect((await backups.status()).problems.join()).toContain('is partial: lonely-0');
    expect(await backups.verify('latest')).toMatchObject({ point: points[0], problems: [] });

    const fresh = await stage.another('second', 1);
    expect((await fresh.backups.restoreCluster('latest', { validateOnly: true })).point).toEqual(
      points[0],
    );
    expect((await fresh.backups.restoreCluster(points[1].id)).warnings.join()).toContain(
      'lonely-0',
    );
    expect([await fresh.read('t'), await fresh.read('lonely')]).toEqual([
      numbers(0, 10),
      numbers(0, 5),
    ]);
  }));
