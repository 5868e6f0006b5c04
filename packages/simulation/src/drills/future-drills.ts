/** Scripted clocks that nobody outvotes: a follower's is ahead, or all are wrong for a moment and leave dates in the future. */
import { defined } from '@relevo/base/assert';
import { storedReplicaBatches } from '../checkers/log-recorder.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

/** Less than a day, so that deletion does not pause. */
const ERROR_MS = 12 * 3_600_000;
/** Long enough for the nodes to take a new time, and for each deleter to run several times. */
const WATCH_MS = 6_000;
const LIFETIME_MS = 20_000;

const settings = {
  'default.replication.factor': '1',
  'min.insync.replicas': '1',
  'offsets.topic.replication.factor': '1',
  'offsets.topic.num.partitions': '1',
  'share.coordinator.state.topic.replication.factor': '1',
  'share.coordinator.state.topic.num.partitions': '1',
  'log.retention.check.interval.ms': '200',
  'log.cleaner.backoff.ms': '200',
  'log.cleaner.dedupe.buffer.size': '65536',
  // A new controller deletes nothing in the store for two of these.
  'archive.heartbeat.interval.ms': '1000',
  'backup.interval.ms': '0',
  'backup.retention.ms': String(LIFETIME_MS),
  'deleted.topic.retention.ms': String(LIFETIME_MS),
};
const ALONE = { hasOneVoter: true, booted: [0], settings };
const PAIR = { ...ALONE, booted: [0, 1] };
const TIERED = { 'remote.storage.enable': true, 'local.retention.ms': 100, 'segment.ms': 1_000 };

export const FUTURE_TIMESTAMP_DRILLS: Readonly<Record<string, DrillScript>> = {
  'follower-ahead': { ...PAIR, run: followerAhead },
  'future-point': { ...ALONE, hasStore: true, run: futurePoint },
  'future-deletion': { ...ALONE, run: futureDeletion },
  'future-records': { ...PAIR, run: (drill) => futureRecords(drill, {}) },
  'future-tiered-records': {
    ...PAIR,
    hasStore: true,
    run: (drill) => futureRecords(drill, TIERED),
  },
  'future-back-off': { ...ALONE, run: futureBackoff },
  'future-tick': { ...ALONE, run: futureTick },
};

async function setClock(
  { world, cluster }: FailureDrillFixture,
  id: number,
  aheadMs: number,
): Promise<void> {
  world.note('fault', `broker ${id}`, `the clock is ${aheadMs} ms ahead`);
  cluster.process(id).clock.wallOffsetMs = aheadMs;
  await world.sleep(WATCH_MS);
}

async function restart(drill: FailureDrillFixture): Promise<void> {
  await drill.kill(0);
  await drill.boot(0);
}

async function followerAhead(drill: FailureDrillFixture): Promise<void> {
  const { cluster, client } = drill;
  await drill.createTopic([0, 1], { 'retention.ms': ERROR_MS / 2 });
  const config = {
    'cleanup.policy': 'compact',
    'max.compaction.lag.ms': 100,
    'delete.retention.ms': ERROR_MS / 2,
  };
  await client.admin.createTopic({ topic: 'table', assignment: [[0, 1]], config });
  const producer = client.producer({ lingerMs: 0 });
  for (const [key, value] of [
    ['deleted', 'v'],
    ['deleted', null],
    ['kept', 'v'],
  ] as const)
    await producer.send({ topic: 'table', key, value });
  const count = (topic: string): number =>
    storedReplicaBatches(cluster.replica(1), `${topic}-0`).flatMap(({ records }) => records).length;
  await drill.until('the follower has compacted', () => count('table') === 2);

  await setClock(drill, 1, ERROR_MS);
  assertInSimulation(
    count(DEFAULT_WORKLOAD_TOPIC) === drill.acknowledged,
    'the follower has deleted records by its own clock',
  );
  assertInSimulation(count('table') === 2, 'the follower has dropped a tombstone by its own clock');
  await setClock(drill, 0, ERROR_MS);
  await drill.until(
    'the follower deletes too',
    () => count(DEFAULT_WORKLOAD_TOPIC) === 0 && count('table') === 1,
  );
}

/** The controller never runs for as long as the point lives. */
async function futurePoint(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster, client } = drill;
  const { backups } = client.admin;
  await drill.createTopic([0]);
  await setClock(drill, 0, ERROR_MS);
  const { id } = await backups.create();
  await setClock(drill, 0, 0);
  await restart(drill);
  const last = await backups.create();
  const { points } = await backups.list();
  assertInSimulation(points.at(-1)?.id === last.id, 'the latest point is not the last one made');
  assertInSimulation(cluster.image.points.has(id), 'the point has expired early');
  for (let round = 0; round < 3; round++) {
    await world.sleep(LIFETIME_MS / 2);
    await restart(drill);
  }
  assertInSimulation(!cluster.image.points.has(id), 'the point from the future does not expire');
}

/** To a clock that is behind, a right date lies in the future too. */
async function futureDeletion(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster, client } = drill;
  await drill.createTopic([0]);
  for (const topic of ['right', 'ahead']) await client.admin.createTopic({ topic, partitions: 1 });
  await client.admin.deleteTopic('right');
  await setClock(drill, 0, -ERROR_MS);
  await setClock(drill, 0, 0);
  assertInSimulation(
    cluster.image.hiddenTopics.size === 1,
    'a clock that was behind has purged a topic early',
  );
  await setClock(drill, 0, ERROR_MS);
  await client.admin.deleteTopic('ahead');
  await setClock(drill, 0, 0);
  await world.sleep(LIFETIME_MS);
  assertInSimulation(
    cluster.image.hiddenTopics.size === 0,
    'the topic from the future is not purged',
  );
}

/** The log starts with records that its leader has stamped while its clock was ahead. */
async function futureRecords(
  drill: FailureDrillFixture,
  config: Partial<typeof TIERED>,
): Promise<void> {
  const { world, cluster, client } = drill;
  const start = async (): Promise<number | undefined> =>
    (await client.admin.listOffsets({ topic: DEFAULT_WORKLOAD_TOPIC, at: 'earliest' }))[0]?.offset;
  const setClocks = (aheadMs: number): Promise<unknown> =>
    Promise.all([0, 1].map((id) => setClock(drill, id, aheadMs)));
  await setClocks(ERROR_MS);
  await drill.createTopic([0, 1], {
    ...config,
    'retention.ms': LIFETIME_MS,
    'message.timestamp.type': 'LogAppendTime',
    'message.timestamp.after.max.ms': 1_000,
  });
  await world.sleep(WATCH_MS);
  const dated = drill.acknowledged;
  await setClocks(0);
  await drill.send();
  await world.sleep(LIFETIME_MS - 2 * WATCH_MS);
  assertInSimulation((await start()) === 0, 'records from the future have expired early');
  await world.sleep(2 * WATCH_MS);
  assertInSimulation(
    (await start()) === dated,
    'retention does not delete just the records from the future',
  );
  await world.sleep(2 * LIFETIME_MS);
  assertInSimulation(
    (await start()) === dated + 1,
    'retention has stopped behind records from the future',
  );
  const kept = storedReplicaBatches(cluster.replica(1), `${DEFAULT_WORKLOAD_TOPIC}-0`);
  assertInSimulation(kept.length === 0, 'the follower keeps the records from the future');
}

/** The broker that began the back-off is gone when the clock is back. */
async function futureBackoff(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster, client } = drill;
  await client.admin.createTopic({ topic: 'jobs', partitions: 1 });
  await client.producer().send({ topic: 'jobs', value: 'v' });
  const jobs = client.queue({ group: 'workers', topics: ['jobs'] })[Symbol.asyncIterator]();
  const first = await drill.within('the job comes', jobs.next());
  await setClock(drill, 0, ERROR_MS);
  const releasedMs = world.nowMs;
  await defined(first.done === true ? undefined : first.value, 'a job').release({
    delayMs: WATCH_MS,
  });
  await drill.kill(0);
  cluster.process(0).clock.wallOffsetMs = 0;
  await drill.boot(0);
  await drill.within('the back-off from the future ends', jobs.next());
  assertInSimulation(world.nowMs - releasedMs >= WATCH_MS, 'the back-off has ended early');
}

async function futureTick(drill: FailureDrillFixture): Promise<void> {
  const { admin } = drill.client;
  await admin.createTopic({ topic: 'ticks', partitions: 1 });
  await drill.client
    .producer()
    .schedule({ topic: 'ticks', value: 'v' }, { name: 's', everyMs: 1_000 });
  const written = async (): Promise<number | undefined> =>
    (await admin.listOffsets({ topic: 'ticks' }))[0]?.offset;
  await setClock(drill, 0, ERROR_MS);
  await setClock(drill, 0, 0);
  const before = await written();
  await drill.world.sleep(WATCH_MS);
  assertInSimulation((await written()) === before, 'the schedule repeats ticks');
  const [schedule] = await admin.schedules.list();
  assertInSimulation(schedule?.problem !== undefined, 'the schedule waits in silence');
}
