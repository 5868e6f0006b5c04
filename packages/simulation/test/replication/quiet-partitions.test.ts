/** What users and operators do with quiet partitions. Many cases have gone wrong in other systems. */
import { openReplicasOnBroker } from '#compiled/checkers/quiet-checker';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, TIERED, numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

const QUIET = { 'replica.quiet.ms': '500', 'log.scrub.interval.ms': '0' };
/** The check at waking reads batches of five such values off the event loop. */
const VALUE_BYTES = 5000;
const NO_STORE = { 'archive.store': '', 'replica.lag.time.max.ms': '2000' };

const replicas = ({ cluster }: Stage, ids = cluster.ids) =>
  ids.flatMap((id) => openReplicasOnBroker(cluster, id)).filter(({ name }) => name === 't-0');
const isr = (stage: Stage) => replicas(stage).find(({ leader }) => leader)?.leader.replica.isr;
const until = ({ world }: Stage, what: string, holds: () => boolean) =>
  world.until(what, holds, 15_000);
const quiet = (stage: Stage) =>
  until(stage, 'the replicas are quiet', () =>
    replicas(stage).every(({ isAwake, log }) => !isAwake && log.needsCheck),
  );
const emptied = (stage: Stage) =>
  until(stage, 'the records are gone', () =>
    replicas(stage).every((one) => one.logStartOffset === 10 && one.log.sizeBytes === 0),
  );

async function staysQuiet(stage: Stage, forMs: number) {
  await quiet(stage);
  for (let ms = 0; ms < forMs; ms += 250) {
    await stage.world.sleep(250);
    expect(replicas(stage).filter(({ isAwake }) => isAwake).length).toBe(0);
  }
}

/** Runs `run` when the topic `t` has ten records and is quiet. Broker 0 leads it. */
function withQuiet(
  run: (stage: Stage) => Promise<unknown>,
  { settings = NO_STORE as object, config = {}, brokers = 3 } = {},
) {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  const stage = new Stage(
    world,
    new SimulatedObjectStore(world),
    { ...QUIET, ...settings },
    'a',
    brokers,
  );
  return world.run(async () => {
    await stage.start();
    const assignment = [stage.cluster.ids.slice(0, 3)];
    await stage.admin.createTopic({ topic: 't', config, assignment });
    await stage.write('t', 0, 10, (at) => ({ key: 'k', value: `${at}`.padEnd(VALUE_BYTES) }));
    await quiet(stage);
    await run(stage);
  });
}

async function takesRecords(stage: Stage) {
  await stage.world.within('records are acknowledged', 15_000, stage.write('t', 10, 15));
  expect(await stage.read('t')).toEqual(numbers(0, 15));
}

// TiKV 18916.
test('a quiet leader whose disk hangs is replaced', () =>
  withQuiet(async (stage) => {
    stage.cluster.process(0).disk.hang(/t-0|journal/);
    await takesRecords(stage);
  }));

test('a quiet follower whose disk hangs does not keep a leadership that it gets', () =>
  withQuiet(
    async (stage) => {
      stage.cluster.process(1).disk.hang(/t-0|journal/);
      await stage.cluster.stop(0);
      await takesRecords(stage);
    },
    { config: { 'min.insync.replicas': 1 } },
  ));

test('a marker meets a quiet log that cannot be read', () =>
  withQuiet(async (stage) => {
    const { io, at } = stage.led('t');
    const [{ log }] = replicas(stage);
    stage.cluster.process(0).disk.fail({ operation: 'read', path: /t-0.*log$/, times: 1 });
    const marker = {
      producerId: 1,
      producerEpoch: 0,
      coordinatorEpoch: 0,
      result: 'abort',
      transactionVersion: 1,
    };
    io.appendMarker(at, marker, 1000, () => undefined);
    expect(log.damage).toBeDefined();
  }));

// TiKV 16429.
test('a quiet leader that is cut off from one follower, and later from the other, is replaced', () =>
  withQuiet(
    async (stage) => {
      const [leader, one, other] = stage.cluster.hosts;
      stage.world.cut(leader, [one]);
      await takesRecords(stage);
      await until(stage, 'the leader is quiet', () => !replicas(stage, [0])[0]?.isAwake);
      stage.world.cut(leader, [other]);
      await stage.world.within('records are acknowledged', 20_000, stage.write('t', 15, 20));
    },
    { config: { 'min.insync.replicas': 1 } },
  ));

// TiKV 10017, CockroachDB 104212 and TiKV 12166.
test('silent followers stay in sync, and take over in a rolling restart', () =>
  withQuiet(async (stage) => {
    await staysQuiet(stage, 3000);
    for (const id of stage.cluster.ids) {
      expect(isr(stage)).toHaveLength(3);
      await stage.cluster.stop(id);
      await stage.world.until('another leads', () => isr(stage) !== undefined, 500);
      await stage.cluster.start([id]);
      await until(stage, 'all are in sync', () => isr(stage)?.length === 3);
      await quiet(stage);
    }
    await takesRecords(stage);
  }));

// CockroachDB 9446 and TiFlash 1218.
test('a partition is quiet while a broker is dead, and that broker catches up without a write', () =>
  withQuiet(async (stage) => {
    await stage.cluster.process(2).kill({ unsynced: 'lose' });
    await takesRecords(stage);
    await quiet(stage);
    await stage.cluster.start([2]);
    await until(stage, 'all are in sync', () => isr(stage)?.length === 3);
  }));

// TiKV 9681.
test('a quiet partition moves at once', () =>
  withQuiet(
    async (stage) => {
      await stage.admin.moves.start({
        partitions: [{ topic: 't', partition: 0, replicas: [3, 1, 2] }],
      });
      await stage.world.until('it has moved', () => replicas(stage, [0]).length === 0, 3000);
      await takesRecords(stage);
    },
    { brokers: 4 },
  ));

// Pulsar 21848.
test('a quiet partition whose records have expired knows its end after a restart', () =>
  withQuiet(
    async (stage) => {
      await emptied(stage);
      await stage.restart();
      await quiet(stage);
      expect(await stage.offset('t', 'latest')).toBe(10);
      expect((await stage.write('t', 10, 11))[0].offset).toBe(10);
    },
    { brokers: 1, config: { 'retention.ms': 6000 } },
  ));

// NATS 3734.
test('retention goes on although the file of a quiet log was emptied', () =>
  withQuiet(
    async (stage) => {
      const path = `${replicas(stage)[0].log.directory}/${'0'.repeat(20)}.log`;
      stage.cluster.process(0).disk.shorten(path, 0);
      await emptied(stage);
    },
    { config: { 'retention.ms': 6000 } },
  ));

// TiKV 17101: waking all replicas at once holds up the busy ones.
test('restore points and collections of garbage wake no replica', () =>
  withQuiet(
    async (stage) => {
      await stage.world.sleep(3000);
      await staysQuiet(stage, 7000);
    },
    { brokers: 1, settings: { 'backup.interval.ms': '2000' } },
  ));

test('a quiet tiered partition is uploaded, leaves the disk, and expires in the store', () =>
  withQuiet(
    async (stage) => {
      await stage.untilRemote('t');
      expect(await stage.read('t')).toEqual(numbers(0, 10));
      await emptied(stage);
      await quiet(stage);
    },
    { settings: {}, config: { ...TIERED, 'local.retention.ms': 6000, 'retention.ms': 12_000 } },
  ));

test('a deleted topic stays quiet although its records expire, and loses them after the undo', () =>
  withQuiet(
    async (stage) => {
      await stage.admin.deleteTopic('t');
      await stage.world.sleep(500);
      await staysQuiet(stage, 5000);
      await stage.admin.restoreTopic('t');
      await emptied(stage);
    },
    { brokers: 1, config: { 'retention.ms': 7000 } },
  ));

test('a quiet log is compacted in time, and its gaps do not count as damage', () =>
  withQuiet(
    async (stage) => {
      await stage.producer.send({ topic: 't', key: 'k', value: null });
      await stage.world.sleep(15_000);
      await quiet(stage);
      await stage.write('t', 11, 12, () => ({ key: 'other' }));
      expect(replicas(stage)[0].log.damage).toBeUndefined();
      expect(await stage.read('t')).toEqual([11]);
    },
    {
      brokers: 1,
      config: {
        'cleanup.policy': 'compact',
        'max.compaction.lag.ms': 8000,
        'delete.retention.ms': 4000,
      },
    },
  ));

test('a mirrored topic with expired records is quiet, and loses them after its promotion', () =>
  mirrored(
    async (stage) => {
      const { source, target } = stage;
      await source.create('t', { 'retention.ms': 1000 });
      await source.write('t', 0, 10);
      await stage.create();
      await stage.untilCopied('t');
      await stage.untilMoment();
      await staysQuiet(target, 3000);
      await stage.mirrors.promote('old', { execute: true, quietMs: 1 });
      await emptied(target);
    },
    { source: { 'log.retention.check.interval.ms': '3600000' }, target: QUIET },
  ));

/** Collects the topic ids in the reports of minimum committed offsets that broker 0 sends itself. */
function reportedTopics(stage: Stage): string[] {
  const { io } = stage.led('t');
  const receive = io.reportMinCommittedOffsets.bind(io);
  const ids: string[] = [];
  io.reportMinCommittedOffsets = (report) => {
    ids.push(...report.topics.map(({ topicId }) => topicId));
    return receive(report);
  };
  return ids;
}

test('the coordinators of queues report on a quiet partition only when its retention comes due', () =>
  withQuiet(
    async (stage) => {
      const [{ topicId }] = replicas(stage);
      const reported = reportedTopics(stage);
      await stage.create('jobs', {});
      void stage.relevo.queue({ group: 'q', topics: ['jobs'] }).run({ handler: () => undefined });
      await staysQuiet(stage, 16_000);
      expect(reported).not.toContain(topicId);
      await emptied(stage);
      expect(reported).toContain(topicId);
    },
    { config: { 'retention.ms': 24_000 } },
  ));

test('a group that is reset while its partition is quiet keeps its unread records', () =>
  withQuiet(
    async (stage) => {
      const reset = (offset: number) =>
        stage.admin.resetGroupOffsets({
          group: 'g',
          to: { offsets: [{ topic: 't', partition: 0, offset }] },
          execute: true,
        });
      await reset(10);
      const [leader] = replicas(stage);
      for (let ms = 0; ms < 6000; ms += 250) {
        leader.wake();
        await stage.world.sleep(250);
      }
      await quiet(stage);
      await reset(0);
      await stage.world.sleep(20_000);
      expect(await stage.read('t')).toEqual(numbers(0, 10));
      await reset(10);
      await emptied(stage);
    },
    { config: { 'retention.ms': 21_000, 'group.protects.retention': true } },
  ));
