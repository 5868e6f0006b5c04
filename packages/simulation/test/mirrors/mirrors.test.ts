import { describe, expect, test } from 'vitest';
import { utf8Encode } from '@relevo/base/bytes';
import { KAFKA_PRODUCER_RULES } from '@relevo/kafka-server/producer-rules';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { MirrorDefinitionCodec, mirrorRegistry, mirrorTls } from '@relevo/rpc/gen/client/mirrors';
import { MirrorAppendBuilder } from '@relevo/mirrors/mirror-append-builder';
import { TIERED, numbers } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { MirrorStage, mirrored, recordsOf, startCluster } from '../stages/mirrors-stage.ts';

const NOW = { execute: true, quietMs: 200 };
const COMPACTED = { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 500 };
const WITH_STORE = { 'archive.store': 'file:///store' };

/** The topic "t" has 20 records on both sides. */
const copied = (
  run: (stage: MirrorStage) => Promise<void>,
  { config = {}, options = {}, ...clusters }: Record<string, unknown> = {},
) =>
  mirrored(async (stage) => {
    await stage.source.create('t', config);
    await stage.source.write('t', 0, 20, (value) => ({ key: `${value}` }));
    await stage.create(options);
    await stage.untilCopied('t');
    await run(stage);
  }, clusters);

async function whilePaused({ mirrors, world }: MirrorStage, change: () => Promise<unknown>) {
  await mirrors.pause('old');
  await world.sleep(100);
  await change();
  await mirrors.resume('old');
}

async function bytesOf(stage: Stage) {
  const { io, at } = stage.led('t');
  return (await io.read(at, { offset: 0, leaderEpoch: -1, maxBytes: 1e6, atLeastOne: true }))
    .batches;
}

describe('bugs of other systems (X1 to X3)', () => {
  test('redpanda#31659: a new producer with the id of a mirrored one loses nothing', () =>
    copied(async ({ mirrors, target, world }) => {
      await mirrors.failover('old', { force: true });
      const { io, at, id } = target.led('t');
      const [{ producerId, producerEpoch }] = io.producers(at);
      expect(target.cluster.parts(id).image().nextProducerId).toBeGreaterThan(producerId / 2 ** 21);
      const { crc32c, clock } = await world.boot('producer');
      const builder = new BatchBuilder(256);
      for (const value of numbers(20, 25))
        builder.append(null, utf8Encode(`${value}`), NO_HEADERS, clock.wallMs());
      const batch = builder.build({ producerId, producerEpoch, baseSequence: 0 }, crc32c);
      const options = {
        origin: 'client',
        acks: -1,
        leaderEpoch: -1,
        timeoutMs: 1000,
        producerRules: KAFKA_PRODUCER_RULES,
      };
      expect(await new Promise((done) => io.append(at, batch, options, done))).toMatchObject({
        kind: 'appended',
        baseOffset: 20,
      });
    }));

  test('KIP-1279: a chain of mirrors keeps producer ids and CRCs', () =>
    copied(async (stage) => {
      const chain = new MirrorStage(stage.target, await startCluster(stage.world, 'third', 1));
      await chain.create();
      await (
        await stage.openTransaction('t', 'x')
      )(false);
      await stage.world.sleep(2000);
      await chain.expectEqual('t');
      expect(await bytesOf(chain.target)).toEqual(await bytesOf(stage.source));
    }));

  test('redpanda#30996: the log start of an idle partition follows', () =>
    copied(async (stage) => {
      for (const before of [7, 20]) {
        await stage.source.admin.deleteRecords({ topic: 't', before });
        await stage.untilCopied('t');
        expect(await stage.target.read('t')).toEqual(numbers(before, 20));
      }
    }));

  test("redpanda#30785: no leader passes the source's log start, and retention begins with the promotion", () =>
    copied(
      async (stage) => {
        await stage.target.cluster.stop(stage.target.led('t').id);
        await stage.world.sleep(3000);
        expect(await stage.target.read('t')).toEqual(numbers(0, 20));
        await stage.mirrors.promote('old', NOW);
        await stage.world.sleep(3000);
        expect(await stage.target.read('t')).toEqual([]);
      },
      {
        config: { 'retention.ms': 500 },
        source: { 'log.retention.check.interval.ms': '600000' },
        targetBrokers: 3,
      },
    ));

  test('kafka#23091: a partition stops when retention has overtaken it', () =>
    copied(async (stage) => {
      const { source, target, mirrors } = stage;
      await whilePaused(stage, async () => {
        await source.write('t', 20, 40);
        await stage.until('t', ({ state, lag }) => state === 'paused' && lag === 20);
        await source.admin.deleteRecords({ topic: 't', before: 33 });
      });
      expect((await stage.untilStopped('t')).problem).toMatch(/deleted offsets 20 to 32.*resync/);
      await target.restart();
      expect([stage.metric('stopped_partitions'), await target.read('t')]).toEqual([
        1,
        numbers(0, 20),
      ]);
      await expect(mirrors.promote('old', NOW)).rejects.toThrow('deleted offsets');
      expect(await mirrors.resync('old')).toEqual(['t']);
      await stage.untilCopied('t');
      expect(await target.read('t')).toEqual(numbers(33, 40));
    }));

  test('kafka#23091: a deleted topic stays, and stops when it is created again', () =>
    copied(async (stage) => {
      await stage.source.admin.deleteTopic('t');
      await stage.until('t', ({ problem }) => problem.includes('does not show the topic'));
      await expect(stage.mirrors.resync('old', { topics: ['t'] })).rejects.toThrow(
        'does not have it',
      );
      await stage.source.create('t', {});
      await stage.source.write('t', 100, 140);
      expect((await stage.untilStopped('t')).problem).toContain('created again');
      expect(await stage.target.read('t')).toEqual(numbers(0, 20));
    }));

  test('kcp#371: writes are refused until the promotion has copied the rest, and it returns no sooner', () =>
    copied(
      async (stage) => {
        await stage.source.write('t', 20, 200);
        const promotion = stage.mirrors.promote('old', NOW);
        await stage.until('t', ({ state, lag }) => state === 'promoting' && lag > 50);
        await expect(stage.target.write('t', 0, 1)).rejects.toThrow('read-only');
        await promotion;
        await stage.target.write('t', 200, 205);
        expect(await stage.target.read('t')).toEqual(numbers(0, 205));
      },
      { options: { bytesPerSecond: 8000 } },
    ));
});

test.each([5, 10, 30])(
  'a later leader sees that the source has replaced 10 records with %i',
  (count) =>
    mirrored(
      async (stage) => {
        const { source, target, world } = stage;
        const config = { 'unclean.leader.election.enable': true, 'min.insync.replicas': 1 };
        await source.admin.createTopic({ topic: 't', config, assignment: [[0, 1]] });
        await source.write('t', 0, 10);
        await stage.create();
        await source.cluster.stop(1);
        await source.write('t', 10, 20);
        await stage.untilCopied('t');
        await whilePaused(stage, async () => {
          await source.cluster.process(0).kill({ unsynced: 'keep' });
          await source.cluster.start([1]);
          await target.restart();
          await source.write('t', 100, 100 + count);
          await world.sleep(500);
        });
        expect((await stage.untilStopped('t')).problem).toMatch(/diverged.*offset 10 /);
        expect(await target.read('t')).toEqual(numbers(0, 20));
      },
      { sourceBrokers: 3 },
    ),
);

test('it can follow the log start over a gap that had the marker of a transaction', () =>
  copied(
    async (stage) => {
      const end = await stage.openTransaction('t', 'x');
      await stage.untilCopied('t');
      await whilePaused(stage, async () => {
        await end(true);
        await stage.world.sleep(200);
        await stage.source.write('t', 22, 42);
        await stage.source.admin.deleteRecords({ topic: 't', before: 29 });
      });
      expect((await stage.untilCopied('t')).partitions).toMatchObject([{ skipped: 8 }]);
      expect(await stage.target.read('t')).toEqual(numbers(29, 42));
    },
    { options: { followLogStart: ['t'] } },
  ));

test('a partition that has stopped at a gap goes on once that is allowed', () =>
  copied(async (stage) => {
    await whilePaused(stage, async () => {
      await stage.source.write('t', 20, 40);
      await stage.source.admin.deleteRecords({ topic: 't', before: 30 });
    });
    await stage.untilStopped('t');
    await stage.mirrors.alter('old', stage.definition({ followLogStart: ['*'] }));
    expect((await stage.untilCopied('t')).partitions).toMatchObject([{ skipped: 10 }]);
  }));

test('a log may start at an offset of 50 billion, and its copy may be tiered', () =>
  mirrored(
    async (stage) => {
      const { source, target, world } = stage;
      await source.create('t', {});
      await world.sleep(200);
      const [{ io, at }, ports] = [source.led('t'), await world.boot('filler')];
      while (io.led(at).logEndOffset < 5e10) {
        const run = new MirrorAppendBuilder(io.led(at), ports);
        run.fillTo(5e10);
        await io.mirrored.append(at, run.bytes, { leaderEpoch: -1, timeoutMs: 5000 });
      }
      await source.write('t', 0, 100);
      await source.admin.deleteRecords({ topic: 't', before: 5e10 + 2 });
      await stage.create();
      await target.admin.alterTopicConfig({ topic: 't', set: TIERED });
      await stage.untilCopied('t');
      await target.untilRemote('t');
      await target.restart();
      expect(await target.read('t')).toEqual(numbers(2, 100));
      await stage.expectEqual('t');
    },
    { targetBrokers: 3, target: WITH_STORE },
  ));

test.each([
  [2000, 'stopped'],
  [600_000, 'mirroring'],
])('after a pause of 40 s, a compacted topic with tombstones for %i ms is %s', (ms, state) =>
  copied(
    async (stage) => {
      await whilePaused(stage, async () => {
        await stage.source.producer.send({ topic: 't', key: '3', value: null });
        for (const value of numbers(0, 4)) {
          await stage.source.write('t', value, value + 1, () => ({ key: 'other' }));
          await stage.world.sleep(10_000);
        }
        await stage.target.restart();
      });
      const { length } = await stage.source.records('t');
      expect(length).toBeLessThan(24);
      await stage.world.sleep(2000);
      expect((await stage.mirrors.status('old')).topics).toMatchObject([
        { state, lag: state === 'stopped' ? 5 : 0 },
      ]);
    },
    { config: { ...COMPACTED, 'delete.retention.ms': ms } },
  ),
);

test('new topics, partitions and settings follow, but no topic is adopted', () =>
  copied(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      const settings = async () => target.cluster.parts(0).image().topicsByName.get('t').config;
      await target.create('own', {});
      await source.create('own', {});
      await source.create('new', {});
      await source.admin.createPartitions('t', 3);
      await source.admin.alterTopicConfig({
        topic: 't',
        set: { 'retention.bytes': 1e9, 'min.insync.replicas': 1 },
        unset: ['segment.ms'],
      });
      expect((await settings()).get('segment.ms')).toBe('50000');
      await stage.untilCopied('t');
      await stage.untilCopied('new');
      await world.sleep(1500);
      const config = await settings();
      expect(
        ['retention.bytes', 'retention.ms', 'segment.ms', 'min.insync.replicas'].map((name) =>
          config.get(name),
        ),
      ).toEqual(['1000000000', '604800000', undefined, undefined]);
      expect((await mirrors.status('old')).problems).toEqual([
        expect.stringContaining('"own" exists here'),
      ]);
      await expect(mirrors.promote('old', NOW)).rejects.toThrow('never adopts');
      await expect(mirrors.create('other', stage.definition({ topics: ['own'] }))).rejects.toThrow(
        'never adopts',
      );

      await mirrors.promote('old', { ...NOW, topics: ['new'] });
      await target.admin.deleteTopic('new', { purge: true });
      await world.sleep(2500);
      expect((await mirrors.status('old')).topics.map(({ state }) => state)).toEqual([
        'deleted',
        'mirroring',
      ]);
    },
    { config: { 'segment.ms': 50_000 }, target: { 'log.retention.ms': '1000' } },
  ));

test('clients cannot change a mirrored topic', () =>
  copied(async (stage) => {
    const { admin, relevo } = stage.target;
    await stage.target.create('own', {});
    const producer = relevo.producer({ transactionalId: 'x' });
    for (const change of [
      () => stage.target.write('t', 0, 1),
      () => producer.transaction((tx) => tx.send({ topic: 't', value: '1' })),
      () => admin.deleteRecords({ topic: 't', before: 3 }),
      () => admin.createPartitions('t', 2),
      () => admin.alterTopicConfig({ topic: 't', set: { 'retention.ms': 1 } }),
    ])
      await expect(change()).rejects.toThrow('read-only');
    await producer.transaction((tx) => tx.send({ topic: 'own', value: '1' }));
    await stage.source.write('t', 20, 25);
    await stage.untilCopied('t');
    await stage.expectEqual('t');
  }));

test('a promotion is refused or cancelled while the source grows, and later growth is reported', () =>
  copied(
    async (stage) => {
      const { source, mirrors, world } = stage;
      const end = await stage.openTransaction('t', 'x');
      await expect(mirrors.promote('old', NOW)).rejects.toThrow('transaction is open');
      const plan = mirrors.promote('old');
      await world.sleep(1000);
      await end(true);
      expect((await plan).blockers).toEqual([expect.stringContaining('still grows')]);

      await source.write('t', 20, 200);
      const promotion = mirrors.promote('old', NOW).catch(String);
      await stage.until('t', ({ state }) => state === 'promoting');
      await source.write('t', 200, 201);
      expect(await promotion).toContain('cancelled');
      await mirrors.promote('old', NOW);
      await stage.expectEqual('t');

      await source.write('t', 0, 3);
      await source.create('late', {});
      await source.write('late', 0, 2);
      await world.sleep(2500);
      expect([
        stage.metric('stranded_offsets'),
        (await mirrors.status('old')).topics,
      ]).toMatchObject([5, [{ stranded: 3 }]]);
    },
    { options: { bytesPerSecond: 8000 } },
  ));

test('a failover aborts open transactions, and knows the last lag even after a restart', () =>
  copied(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      await stage.openTransaction('t', 'x');
      await expect(mirrors.failover('old')).rejects.toThrow('still answers');
      await source.write('t', 21, 400);
      await world.sleep(2000);
      await source.cluster.process(0).kill({ unsynced: 'keep' });
      await world.sleep(3000);
      expect(stage.metric('failing_partitions')).toBe(1);
      await target.restart();
      const [
        {
          partitions: [{ endOffset, lag, aborted }],
        },
      ] = await mirrors.failover('old', { asCopied: true });
      expect([endOffset + lag, lag > 0, aborted]).toMatchObject([400, true, [{ firstOffset: 20 }]]);
      expect(await target.read('t')).toEqual([...numbers(0, 20), ...numbers(21, endOffset)]);
    },
    { options: { bytesPerSecond: 8000 } },
  ));

test('the rate limit holds for all brokers together, and the status tells the time left', () =>
  mirrored(
    async (stage) => {
      await stage.source.create('t', {}, 3);
      await stage.source.write('t', 0, 1500, (value) => ({ partition: Math.floor(value / 500) }));
      await stage.create({ bytesPerSecond: 16_000 });
      await stage.world.sleep(10_000);
      const { lag, timeLeftMs, bytesPerSecond } = await stage.mirrors.status('old');
      for (const ratio of [lag / 750, timeLeftMs / 10_000, bytesPerSecond / 16_000])
        expect(Math.abs(ratio - 1)).toBeLessThan(0.25);
    },
    { targetBrokers: 3 },
  ));

test('a topic that was deleted with its mirror comes back as an ordinary one', () =>
  copied(async (stage) => {
    const { target, mirrors } = stage;
    await stage.openTransaction('t', 'x');
    await stage.untilCopied('t');
    await expect(mirrors.delete('old')).rejects.toThrow('not promoted');
    expect(await mirrors.delete('old', { deleteTopics: true })).toEqual(['t']);
    await target.admin.restoreTopic('t');
    await target.write('t', 20, 25);
    expect(await target.read('t')).toEqual(numbers(0, 25));
    expect(target.cluster.parts(0).image().mirroredTopics.size).toBe(0);
  }));

test('a restored mirror is paused, and then goes on within a transaction', () =>
  copied(
    async (stage) => {
      const end = await stage.openTransaction('t', 'x');
      await stage.untilCopied('t');
      const point = await stage.target.backups.create();
      await end(true);
      const restored = new MirrorStage(stage.source, await stage.target.another('fresh', 1));
      await restored.target.backups.restoreCluster(point.id);
      await stage.world.sleep(3000);
      expect(await restored.mirrors.status('old')).toMatchObject({ state: 'paused', lag: 1 });
      await restored.mirrors.resume('old');
      await restored.untilCopied('t');
      expect(await recordsOf(restored.target, 't', 'read_committed')).toHaveLength(21);
    },
    { target: WITH_STORE },
  ));

test.each([true, false])('a bucket gets credentials only if it is encrypted (%s)', (isEncrypted) =>
  copied(
    async ({ target }) => {
      const entryOf = ({ cluster }: Stage) => cluster.parts(0).image().mirrors.get('old');
      const { source, options } = MirrorDefinitionCodec.decode(entryOf(target).definition);
      const tls = mirrorTls({ key: 'hush', certificate: 'hush' });
      const definition = MirrorDefinitionCodec.encode({
        source: { ...source, tls, mechanism: 'PLAIN', username: 'u', password: 'hush' },
        registry: mirrorRegistry({ url: 'https://source-0', tls, authorization: 'hush' }),
        options,
      }).slice();
      const change = { case: 'update', value: { ...entryOf(target), definition, isPaused: true } };
      await target.cluster.parts(0).controller.alterMirror({
        name: 'old',
        basis: entryOf(target).changeId,
        id: 'next',
        change,
      });
      const point = await target.backups.create();
      expect(Buffer.concat([...target.store.objects.values()]).includes('hush')).toBe(false);

      const fresh = await target.another('fresh', 1);
      await fresh.backups.restoreCluster(point.id);
      expect(Buffer.from(entryOf(fresh).definition).includes('hush')).toBe(isEncrypted);
      expect(JSON.stringify(await fresh.admin.mirrors.list())).not.toContain('hush');
      if (!isEncrypted)
        await expect(fresh.admin.mirrors.resume('old')).rejects.toThrow('credentials are missing');
    },
    { target: { ...WITH_STORE, ...(isEncrypted && { 'archive.secret.file': 'given' }) } },
  ),
);

test('a new mirror shows no problem, and verify misses no copy that was deleted here', () =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    await stage.create();
    expect((await stage.mirrors.status('old')).topics).toMatchObject([{ problem: '' }]);
    await stage.target.admin.deleteTopic('t');
    expect(await stage.mirrors.verify('old')).toMatchObject([
      { difference: expect.stringContaining('deleted') },
    ]);
  }));
