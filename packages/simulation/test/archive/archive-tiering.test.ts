/** Tiered storage. The numbers in brackets are the reports of these bugs in other systems. */
import { KAFKA_PRODUCER_RULES } from '@relevo/kafka-server/producer-rules';
import { NO_OBJECT_STORE_FAULTS } from '@relevo/simulation/simulated-store';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const readAt = (stage: Stage, offset: number) => {
  const { at, io } = stage.led('t');
  return io.read(at, { offset, leaderEpoch: -1, maxBytes: 1, atLeastOne: true });
};

test('an idle partition is tiered whole, with the offsets that Kafka lists', () =>
  staged({}, async (stage) => {
    await stage.create('t');
    expect(await stage.read('t')).toEqual([]);
    expect(await stage.offset('t', 'latestTiered')).toBe(-1);
    const receipts = await stage.write('t', 0, 372);
    await stage.untilRemote('t');
    const specs = ['earliest', 'earliestLocal', 'latestTiered', 'earliestPending'];
    expect(await Promise.all(specs.map((spec) => stage.offset('t', spec)))).toEqual([
      0, 372, 371, 372,
    ]);
    await stage.restart();
    expect(await stage.read('t')).toEqual(numbers(0, 372));
    expect(await stage.admin.verifyReceipts([receipts[7]])).toMatchObject([
      { verdict: 'verified' },
    ]);
  }));

test.each(historySeeds(3))(
  'deletions and lookups agree with a topic that is not tiered, seed %i',
  (seed) =>
    staged(
      { 'archive.range.bytes': '1024', 'archive.cache.bytes': '65536' },
      async (stage) => {
        let state = seed;
        const below = (limit: number) => (state = (state * 48_271) % 2_147_483_647) % limit;
        await stage.create('t', { ...TIERED, 'retention.ms': -1 });
        await stage.create('plain', { 'retention.ms': -1 });
        const both = (run: (topic: string) => Promise<unknown>) =>
          Promise.all(['t', 'plain'].map(run));
        for (let end = 0, before = 0; end < 700;) {
          const times = numbers(0, 1 + below(90)).map(() => 1 + end + below(900));
          const from = end;
          end += times.length;
          await both((topic) =>
            stage.write(topic, from, end, (at) => ({ timestamp: times[at - from] })),
          );
          before = Math.min(end, before + below(25));
          await both((topic) => stage.admin.deleteRecords({ topic, before }));
          await stage.world.sleep(below(1500));
          for (const spec of ['earliest', 'latestTimestamp', 0, below(end + 900), end + 850]) {
            const [found, expected] = await both((topic) => stage.offset(topic, spec));
            expect([spec, found]).toEqual([spec, expected]);
          }
        }
        await stage.untilRemote('t');
        expect(await stage.read('t')).toEqual(await stage.read('plain'));
      },
      seed,
    ),
);

test('a new leader counts no byte twice for retention.bytes (kafka#22661)', () =>
  staged({}, async (stage) => {
    await stage.create('t', { 'remote.storage.enable': true, 'retention.bytes': 100_000 });
    await stage.write('t', 0, 400);
    await stage.world.sleep(2000);
    expect(await stage.offset('t', 'latestTiered')).toBeGreaterThan(370);
    await stage.cluster.process(0).kill({ unsynced: 'lose' });
    await stage.world.sleep(5000);
    expect(await stage.read('t')).toEqual(numbers(0, 400));
    await stage.write('t', 400, 800);
    await stage.world.sleep(3000);
    const kept = (await stage.read('t')).length * 221;
    expect(kept).toBeGreaterThanOrEqual(100_000);
    expect(kept).toBeLessThan(112_000);
  }));

test('uploads of two leaders overlap, and all is deleted in the end (kafka#15817)', () =>
  staged({}, async (stage) => {
    const { store, world, cluster, admin } = stage;
    await stage.create('t');
    store.intercept(({ host, key }) =>
      host === cluster.hostOf(0) && key.includes('/ranges/')
        ? { answerMs: 3000, effectMs: 100 }
        : undefined,
    );
    await stage.write('t', 0, 100);
    await world.sleep(1000);
    await cluster.stop(0);
    await stage.untilRemote('t');
    expect(store.keys('/0/0-')).toHaveLength(2);
    expect(await stage.read('t')).toEqual(numbers(0, 100));
    await admin.alterTopicConfig({ topic: 't', set: { 'retention.ms': 1 } });
    await world.until('all is deleted', () => store.keys('/ranges/').length === 0, 20_000);
    expect(await stage.offset('t', 'earliest')).toBe(100);
  }));

test('aborted records stay hidden (redpanda#7819), and nothing is loaded twice (kafka#17668)', () =>
  staged({ 'archive.gc.interval.ms': '3600000' }, async (stage) => {
    await stage.create('t');
    const producer = stage.relevo.producer({ transactionalId: 'x' });
    for (const from of [0, 100, 200]) {
      const aborted = producer.transaction(async (tx) => {
        await tx.send({ topic: 't', value: '-1' });
        await stage.write('t', from, from + 100);
        await stage.world.sleep(1500);
        throw new Error('aborted');
      });
      await expect(aborted).rejects.toThrow('aborted');
    }
    await stage.untilRemote('t');
    await stage.restart();
    const before = stage.store.requests.get;
    expect(await stage.read('t')).toEqual(numbers(0, 300));
    // The root, a page for each range, and at most a block for each batch.
    expect(stage.store.requests.get - before).toBeLessThanOrEqual(
      1 + stage.store.keys('/ranges/').length + 66,
    );
  }));

test('a fetch loads all partitions at once (kafka#19336), and lookups hold up no producer (kafka#16602)', () =>
  staged({}, async (stage) => {
    const { world, store } = stage;
    await stage.create('t', TIERED, 20);
    await stage.write('t', 0, 20, (partition) => ({ partition }));
    for (const partition of numbers(0, 20)) await stage.untilRemote('t', partition);
    store.intercept(() => ({ answerMs: 1000, effectMs: 1 }));
    const lookup = stage.admin.listOffsets({ topic: 't', partitions: [0], at: 1 });
    await world.sleep(50);
    await world.within('a write', 300, stage.write('t', 20, 21));
    expect(await lookup).toMatchObject([{ offset: 0 }]);
    expect(await world.within('three requests in a row', 4500, stage.read('t'))).toHaveLength(21);
  }));

test('uploads begin in a log that starts inside a batch (redpanda#26052)', () =>
  staged({}, async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 100);
    await stage.admin.deleteRecords({ topic: 't', before: 13 });
    await stage.admin.alterTopicConfig({ topic: 't', set: TIERED });
    await stage.untilRemote('t');
    expect(await stage.read('t')).toEqual(numbers(13, 100));
  }));

test('while the store is down, writes go on, the disk keeps them, and readers wait', () =>
  staged({}, async (stage) => {
    await stage.create('t');
    await stage.write('t', 0, 50);
    await stage.untilRemote('t');
    const end = stage.store.outage();
    await stage.write('t', 50, 150);
    const reading = stage.read('t');
    await stage.world.sleep(20_000);
    expect(await stage.offset('t', 'earliestLocal')).toBe(50);
    expect(await readAt(stage, 0)).toMatchObject({ code: 'STORAGE_ERROR' });
    expect(await readAt(stage, 50)).toMatchObject({ kind: 'records' });
    expect((await stage.backups.status()).problems.join()).toContain('t-0 cannot be archived');
    end();
    stage.store.faults = { ...NO_OBJECT_STORE_FAULTS, failureChance: 0.2 };
    expect(await reading).toEqual(numbers(0, 150));
  }));

test('a damaged or missing object is named and never served', () =>
  staged({}, async (stage) => {
    const { store, world } = stage;
    await stage.create('t');
    await stage.write('t', 0, 100);
    await stage.untilRemote('t');
    const [key] = store.keys('/0/0-');
    const intact = store.objects.get(key)?.slice() ?? new Uint8Array();
    // The base offset, which the CRC of a batch does not cover.
    for (const harm of [() => store.damage(key, 7), () => store.objects.delete(key)]) {
      harm();
      expect(await readAt(stage, 0)).toMatchObject({
        code: 'STORAGE_ERROR',
        message: expect.stringContaining(key),
      });
      await world.sleep(1000);
    }
    store.objects.set(key, intact);
    expect(await stage.read('t')).toEqual(numbers(0, 100));
  }));

test('after an unclean election the store wins over the shorter log', () =>
  staged({}, async (stage) => {
    const { cluster, admin, world } = stage;
    const config = { ...TIERED, 'unclean.leader.election.enable': true, 'min.insync.replicas': 1 };
    await admin.createTopic({ topic: 't', config, assignment: [[0, 1]] });
    await stage.write('t', 0, 10);
    await cluster.stop(1);
    await stage.write('t', 10, 100);
    await stage.untilRemote('t');
    await cluster.process(0).kill({ unsynced: 'lose' });
    await cluster.start([1]);
    await stage.write('t', 100, 110);
    await cluster.start([0]);
    await world.sleep(8000);
    expect([stage.led('t').id, await stage.read('t')]).toEqual([0, numbers(0, 110)]);
  }));

test('retention in the store waits for a group', () =>
  staged({}, async (stage) => {
    const { admin, world } = stage;
    await stage.create('t', { ...TIERED, 'group.protects.retention': true, 'retention.ms': 8000 });
    await stage.write('t', 0, 200);
    for (const offset of [100, 200]) {
      const offsets = [{ topic: 't', partition: 0, offset }];
      await admin.resetGroupOffsets({ group: 'g', to: { offsets }, execute: true });
      await world.sleep(20_000);
      expect(numbers(offset - 20, offset + 1)).toContain(await stage.offset('t', 'earliest'));
    }
  }));

test("settings follow Kafka's rules, and switching off deletes only on request", () =>
  staged({}, async (stage) => {
    const alter = (set: object) => stage.admin.alterTopicConfig({ topic: 't', set: { ...set } });
    await stage.create('t');
    await stage.write('t', 0, 50);
    await stage.untilRemote('t');
    for (const set of [
      { 'local.retention.ms': -1 },
      { 'retention.bytes': 5, 'local.retention.bytes': 6 },
      { 'remote.storage.enable': false },
      { 'remote.log.copy.disable': true },
      { 'cleanup.policy': 'compact' },
    ])
      await expect(alter(set)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    await expect(stage.backups.reset()).rejects.toThrow('only in the present store');
    await alter({ 'remote.log.copy.disable': true, 'local.retention.ms': -2 });
    await stage.write('t', 50, 100);
    await stage.world.sleep(3000);
    expect(await stage.read('t')).toEqual(numbers(0, 100));
    await alter({ 'remote.storage.enable': false, 'remote.log.delete.on.disable': true });
    await stage.world.until(
      'all is deleted',
      () => stage.store.keys('/ranges/').length === 0,
      20_000,
    );
    expect(await stage.read('t')).toEqual(numbers(50, 100));
  }));

test('a restored topic knows the repeat of a batch that has left the disk', () =>
  staged({}, async (stage) => {
    await stage.create('t');
    await stage.write('t', 0, 5);
    await stage.admin.deleteTopic('t');
    await stage.admin.restoreTopic('t');
    await stage.write('t', 5, 10);
    await stage.untilRemote('t');
    const { batches } = (await readAt(stage, 5)) as { batches: Uint8Array };
    const { at, io } = stage.led('t');
    const options = {
      origin: 'client',
      acks: -1,
      leaderEpoch: -1,
      timeoutMs: 1000,
      producerRules: KAFKA_PRODUCER_RULES,
    } as const;
    const outcome = await new Promise((done) => io.append(at, batches, options, done));
    expect(outcome).toMatchObject({ kind: 'appended', baseOffset: 5 });
  }));

test('uploads and reads keep to their rates', () =>
  staged(
    {
      'remote.log.manager.copy.max.bytes.per.second': '65536',
      'remote.log.manager.fetch.max.bytes.per.second': '65536',
    },
    async (stage) => {
      await stage.create('t');
      await stage.write('t', 0, 100, () => ({ key: 'x'.repeat(4096) }));
      for (const work of [() => stage.untilRemote('t'), () => stage.read('t')]) {
        const working = work();
        await expect(stage.world.within('400 KiB', 4500, working as Promise<void>)).rejects.toThrow(
          'timed out',
        );
        await stage.world.within('the rest', 5000, working as Promise<void>);
      }
    },
  ));

test('a topic that no point holds is erased too', () =>
  staged({ 'archive.gc.interval.ms': '3600000' }, async (stage) => {
    await stage.create('t');
    await stage.write('t', 0, 50);
    await stage.untilRemote('t');
    await stage.admin.deleteTopic('t', { purge: true });
    await stage.backups.eraseTopic('t');
    expect(stage.store.keys('/ranges/')).toEqual([]);
  }));
