/** Rewinds of replicated logs (X4 to X6). The model is the list of acknowledged values, by offset. */
import { expect, test } from 'vitest';
import { Prng } from '@relevo/simulation/prng';
import { isIdleWithClosedFiles, openReplicasOnBroker } from '#compiled/checkers/quiet-checker';
import { compareReplicas, readReplicaBatchesFromDisk } from '#compiled/checkers/replica-checker';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { TIERED, numbers } from '../stages/archive-stage.ts';
import { rewinding } from '../stages/rewinds-stage.ts';
import type { RewindStage } from '../stages/rewinds-stage.ts';

const COMPACTED = { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 300 };
const SLOW = { timeout: 120_000 };
const sameKey = () => ({ key: 'k' });

test.each(historySeeds(3))('history %i', SLOW, (seed) => {
  const kind = ['plain', 'tiered', 'backed up'][seed % 3];
  const run = async (stage: RewindStage) => {
    const { cluster, world } = stage;
    const random = new Prng(seed);
    const kill = (id: number) =>
      cluster.process(id).kill({ unsynced: random.pick(['keep', 'lose']) });
    const config = kind === 'tiered' ? TIERED : {};
    await stage.create('t', { ...config, 'min.insync.replicas': 2, 'segment.ms': 1000 });
    const model: number[] = [];
    let [start, next] = [0, 0];
    const write = async () => {
      for (let left = random.integer(5, 40); left > 0; left--) {
        const [{ offset }] = await stage.write('t', next, next + 1);
        expect(offset).toBe(model.push(next++) - 1);
      }
    };
    await write();
    const point = { id: (await stage.backups.create()).id, values: [...model] };
    for (let round = 0; round < 4; round++) {
      await write();
      if (random.chance(0.3)) {
        start = random.pick([model.length, random.integer(start, model.length)]);
        await stage.admin.deleteRecords({ topic: 't', before: start });
      }
      await world.sleep(random.pick([0, 1500, 6000]));
      if (cluster.notReadyReasons(cluster.ids).length === 0 && random.chance(0.6)) {
        await stage.untilInSync();
        await kill(random.pick(cluster.ids));
      }
      const end = random.chance(0.15) ? 0 : random.integer(0, model.length);
      expect(await stage.rewind(end)).toBe(end);
      [model.length, start] = [end, Math.min(start, end)];
      if (random.chance(0.6)) {
        await world.sleep(random.integer(0, 25));
        const victims = cluster.ids.filter((id) => cluster.process(id).alive && random.chance(0.8));
        await Promise.all(victims.map(kill));
        await cluster.start(cluster.ids.filter((id) => !cluster.process(id).alive));
      }
      await stage.reopen();
      await write();
      expect(await stage.read('t')).toEqual(model.slice(start));
    }
    await cluster.start(cluster.ids.filter((id) => !cluster.process(id).alive));
    await stage.untilInSync();
    await stage.restart();
    expect(await stage.read('t')).toEqual(model.slice(start));
    if (kind !== 'tiered')
      expect(compareReplicas(cluster.replicas(), 't', 0, model.length, start)).toEqual([]);
    const last = {
      id: (await stage.insist(() => stage.backups.create())).id,
      values: model.slice(start),
    };
    for (const [as, { id, values }] of Object.entries({ point, last })) {
      await stage.backups.restoreTopic(id, { topic: 't', as });
      expect(await stage.read(as)).toEqual(values);
    }
  };
  return rewinding(run, seed, kind === 'backed up' ? { 'backup.interval.ms': '60000' } : {});
});

test('a reader beyond the rewind is told where its records diverge', SLOW, () =>
  rewinding(async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 30);
    await stage.rewind(10);
    await stage.reopen();
    await stage.write('t', 100, 140);
    const { io, at } = stage.led('t');
    const read = (offset) =>
      io.read(at, { offset, lastEpoch: 0, leaderEpoch: -1, maxBytes: 1, atLeastOne: true });
    expect(await read(30)).toMatchObject({ kind: 'diverging', from: { endOffset: 10 } });
    expect(await read(10)).toMatchObject({ kind: 'records' });
  }),
);

test('a leader serves no read from the moment that its broker knows of the rewind', SLOW, () =>
  rewinding(async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 30);
    const { io, at } = stage.led('t');
    const applyImage = io.applyImage.bind(io);
    const reads = [];
    io.applyImage = (delta, image) => {
      applyImage(delta, image);
      if (image.topicsByName.get('t').history.rewinds.length > 0)
        reads.push(io.read(at, { offset: 20, leaderEpoch: -1, maxBytes: 1, atLeastOne: true }));
    };
    await stage.rewind(10);
    await stage.reopen();
    expect(await reads[0]).toMatchObject({ kind: 'refused', code: 'NOT_LEADER_OR_FOLLOWER' });
  }),
);

test.each([
  ['is open again, and is aborted', { 'archive.store': '' }, 6],
  ['is removed if uploads may know its outcome', {}, 5],
])('a transaction whose marker is cut %s', SLOW, (_, settings, offset) =>
  rewinding(
    async (stage) => {
      await stage.create('t', {});
      await stage.write('t', 0, 5);
      await stage.relevo
        .producer({ transactionalId: 'a' })
        .transaction((tx) => tx.send({ topic: 't', value: '5' }));
      await stage.world.sleep(6000);
      expect(await stage.read('t')).toEqual(numbers(0, 6));
      expect(await stage.rewind(6, 5)).toBe(offset);
      await stage.reopen();
      await stage.write('t', 9, 10);
      expect(await stage.read('t')).toEqual([...numbers(0, 5), 9]);
    },
    1,
    settings,
  ),
);

test('a compacted topic is rewound to 0 only if its cleaner has passed the fork', SLOW, () =>
  rewinding(async (stage) => {
    await stage.create('t', COMPACTED);
    await stage.write('t', 0, 30, sameKey);
    await stage.world.sleep(7000);
    expect(await stage.rewind(20)).toBe(0);
    await stage.reopen();
    await stage.write('t', 100, 110, sameKey);
    await stage.world.sleep(7000);
    await stage.write('t', 110, 120, sameKey);
    expect(await stage.rewind(15)).toBe(15);
    await stage.reopen();
    expect((await stage.read('t')).at(-1)).toBe(114);
  }),
);

test.each([
  ['compaction', COMPACTED],
  ['the upload', TIERED],
])('%s waits at the moment of a mirror', SLOW, (_, config) =>
  rewinding(async (stage) => {
    const { world, cluster, admin } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 60, sameKey);
    await admin.alterTopicConfig({ topic: 't', set: config });
    await stage.rewind(-1);
    const version = (cluster.image.mirrorMoments.get('old')?.version ?? 0) + 1;
    await stage.change('moment', {
      moment: {
        mirror: 'old',
        version,
        timeMs: 1,
        committed: [],
        stateId: '',
        stateChunks: 0,
        hasAllTopics: false,
      },
      // The offset lies inside a batch, as it may in an empty one.
      topics: [
        {
          topicId: stage.topicId,
          moment: { starts: [0], stables: [32], ends: [35], isReached: false },
        },
      ],
    });
    await world.sleep(8000);
    const counts = () =>
      cluster
        .replicas()
        .map(({ disk, dataDir }) => readReplicaBatchesFromDisk(disk, dataDir, 't-0').length);
    expect(await stage.read('t')).toEqual(numbers(0, 60));
    expect([stage.pointer.endOffset, counts()]).toEqual([config === TIERED ? 30 : 0, [12, 12, 12]]);
    await stage.reopen();
    await world.until('the work goes on', () => Math.max(...counts()) < 12, 20_000);
  }),
);

test('a replica that a move adds copies only what the rewind has kept', SLOW, () =>
  rewinding(async (stage) => {
    const { admin, cluster } = stage;
    await admin.createTopic({ topic: 't', assignment: [[0, 1]] });
    await stage.write('t', 0, 30);
    await admin.moves.start({ partitions: [{ topic: 't', partition: 0, replicas: [0, 1, 2] }] });
    await stage.rewind(10);
    await stage.reopen();
    await stage.write('t', 100, 105);
    await stage.untilInSync();
    expect(compareReplicas(cluster.replicas(), 't', 0, 15)).toEqual([]);
  }),
);

test('a dead replica that has compacted beyond the fork blocks nothing, and is rebuilt', SLOW, () =>
  rewinding(async (stage) => {
    const { cluster, world, admin } = stage;
    for (const id of [0, 1]) {
      stage.settings['log.cleaner.backoff.ms'] = '600000';
      await cluster.stop(id);
      cluster.reconfigure(id);
      await cluster.start([id]);
    }
    await admin.createTopic({ topic: 't', config: COMPACTED, assignment: [[0, 1, 2]] });
    await stage.write('t', 0, 30, sameKey);
    await world.sleep(7000);
    await cluster.stop(2);
    expect(await stage.rewind(20)).toBe(20);
    // The broker will rightly report its log as damaged.
    cluster.damage.add(2);
    await cluster.start([2]);
    await stage.untilInSync();
    expect(compareReplicas(cluster.replicas(), 't', 0, 20)).toEqual([]);
    expect([...cluster.monitor.lines.kept]).toEqual([expect.stringContaining('site-2 ')]);
  }),
);

test.each([
  ['intact', 0, 10],
  ['intact', 0, 0],
  ['cut', 0, 10],
  ['cut', 1, 10],
  ['lost', 0, 10],
] as const)(
  'quiet replicas, with a file that is %s on broker %i, are rewound to %i',
  SLOW,
  (file, id, end) =>
    rewinding(
      async (stage) => {
        const { cluster, world } = stage;
        const replicas = () =>
          cluster.ids
            .flatMap((one) => openReplicasOnBroker(cluster, one))
            .filter(({ name }) => name === 't-0');
        const quiet = () =>
          world.until(
            'the replicas are quiet',
            () => replicas().every(isIdleWithClosedFiles),
            30_000,
          );
        await stage.create('t', { 'min.insync.replicas': 2 });
        await stage.write('t', 0, 30);
        await quiet();
        const { disk } = cluster.process(id);
        const path = `${replicas()[id].log.directory}/${'0'.repeat(20)}.log`;
        if (file !== 'intact') cluster.damage.markCorrupted(id);
        if (file === 'cut') disk.shorten(path, 100);
        if (file === 'lost') disk.port().remove(path);
        expect(await stage.rewind(end)).toBe(end);
        await stage.reopen();
        await stage.write('t', 100, 105);
        await stage.untilInSync();
        await quiet();
        await stage.restart();
        expect(await stage.read('t')).toEqual([...numbers(0, end), ...numbers(100, 105)]);
        expect(compareReplicas(cluster.replicas(), 't', 0, end + 5, 0)).toEqual([]);
      },
      1,
      { 'replica.quiet.ms': '500', 'log.scrub.interval.ms': '0' },
    ),
);
