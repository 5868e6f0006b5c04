/** Scripted gaps: all clocks jump together, and deletion by age must pause, end and catch up. */
import { defined } from '@relevo/base/assert';
import type { TopicConfig } from '@relevo/client';
import { storedReplicaBatches } from '../checkers/log-recorder.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const YEAR_MS = 365 * DAY_MS;
/** Long enough for the nodes to agree on a new time, and for each deleter to run several times. */
const WATCH_MS = 8_000;
const PAUSE = 'backup.restore.pause.ms';
const GROUP = 'readers';
const RESERVE_BYTES = 2 ** 20;

const STAGE = {
  hasOneVoter: true,
  settings: {
    'replica.quiet.ms': '500',
    'log.retention.ms': String(3 * DAY_MS),
    'log.retention.check.interval.ms': '200',
  },
};
const ALL_DELETERS = {
  hasOneVoter: true,
  hasStore: true,
  settings: {
    ...STAGE.settings,
    'log.cleaner.backoff.ms': '200',
    'log.cleaner.dedupe.buffer.size': '65536',
    'offsets.topic.num.partitions': '1',
    'offsets.retention.check.interval.ms': '1000',
    'archive.range.ms': '100',
    // A new controller deletes nothing in the store for two of these.
    'archive.heartbeat.interval.ms': '1000',
    'backup.interval.ms': '0',
  },
};
const withSettings = (settings: Record<string, string>): Omit<DrillScript, 'run'> => ({
  ...STAGE,
  settings: { ...STAGE.settings, ...settings },
});

export const EXPIRY_DRILLS: Readonly<Record<string, DrillScript>> = {
  'gap-keeps-all': { ...ALL_DELETERS, run: keepsAll },
  'gap-and-back': { ...STAGE, run: aheadAndBack },
  'gap-without-controller': { ...STAGE, run: withoutController },
  'gap-extended': { ...STAGE, run: extended },
  'gap-each-week': { ...STAGE, run: eachWeek },
  'gap-full-disk': {
    ...withSettings({ 'log.disk.reserve.bytes': String(RESERVE_BYTES) }),
    run: fullDisk,
  },
  'gap-runs-out': { ...withSettings({ [PAUSE]: '20000' }), run: runsOut },
  'gap-erasure': { ...withSettings({ 'erasure.deadline.ms': '400000' }), run: runsOut },
};

/** Moves all wall clocks, also the client's. */
function shift({ world, cluster }: FailureDrillFixture, byMs: number): void {
  world.note('fault', 'all', `the clocks jump by ${byMs / HOUR_MS} hours`);
  for (const host of [...cluster.hosts, 'client']) world.process(host).clock.wallOffsetMs += byMs;
}

async function jump(drill: FailureDrillFixture, byMs: number): Promise<void> {
  shift(drill, byMs);
  await drill.world.sleep(WATCH_MS);
}

async function stopFor(drill: FailureDrillFixture, stoppedMs: number): Promise<void> {
  for (const id of drill.cluster.ids) await drill.kill(id);
  shift(drill, stoppedMs);
  await drill.boot(...drill.cluster.ids);
  await drill.world.sleep(WATCH_MS);
}

/** Creates the topic on broker 1, and waits until its replica is idle. */
async function fill(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1]);
  await drill.world.sleep(2_000);
}

const stored = ({ cluster }: FailureDrillFixture): number =>
  storedReplicaBatches(cluster.replica(1), `${DEFAULT_WORKLOAD_TOPIC}-0`).length;

function checkKept(drill: FailureDrillFixture, count = drill.acknowledged): void {
  assertInSimulation(
    stored(drill) >= count,
    `deleted during the pause: ${stored(drill)} of ${count} are left`,
  );
}

const untilLeft = (drill: FailureDrillFixture, count: number): Promise<void> =>
  drill.until(`retention goes on, and leaves ${count} records`, () => stored(drill) === count);

async function endPause({ client: { admin } }: FailureDrillFixture): Promise<void> {
  await admin.alterBrokerSettings({ set: { [PAUSE]: 0 } });
  await admin.alterBrokerSettings({ unset: [PAUSE] });
}

/** A year ahead, running and across a restart, nothing goes. When the operator ends the pause, all does. */
async function keepsAll(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster, client } = drill;
  const { admin } = client;
  const producer = client.producer({ lingerMs: 0 });
  const create = async (topic: string, config: TopicConfig): Promise<void> => {
    await admin.createTopic({ topic, assignment: [[1]], config });
    await producer.send({ topic, key: 'first', value: 'v' });
  };
  await fill(drill);
  await create('tiered', { 'remote.storage.enable': true, 'local.retention.ms': 1 });
  for (const topic of ['deleted', 'undone']) {
    await create(topic, {});
    await admin.deleteTopic(topic);
  }
  const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0 };
  await create('table', { ...compacted, 'max.compaction.lag.ms': 100 });
  await producer.send({ topic: 'table', key: 'first', value: null });
  await admin.resetGroupOffsets({
    group: GROUP,
    topics: [{ topic: DEFAULT_WORKLOAD_TOPIC }],
    to: 'earliest',
    temporary: true,
    execute: true,
  });
  const { id: point } = await admin.backups.create();
  const table = (): { key: string | null }[] =>
    storedReplicaBatches(cluster.replica(1), 'table-0').flatMap(({ records }) => records);
  await producer.send({ topic: 'table', key: 'second', value: 'v' });
  await drill.until('the table is compacted', () => table().length === 2);
  await admin.backups.create();
  const kept = async (): Promise<Record<string, boolean>> => ({
    records: stored(drill) > 0,
    'tiered records':
      (await admin.listOffsets({ topic: 'tiered', at: 'earliest' }))[0]?.offset === 0,
    tombstone: table().some(({ key }) => key === 'first'),
    'deleted topic': cluster.image.hiddenTopics.size > 0,
    'restore point': cluster.image.points.has(point),
    offsets: (await admin.listGroups()).groups.some(({ group }) => group === GROUP),
  });
  const checkAll = async (isKept: boolean, what: string): Promise<void> => {
    const wrong = Object.entries(await kept()).filter(([, is]) => is !== isKept);
    assertInSimulation(wrong.length === 0, `${what}: ${wrong.map(([name]) => name).join(', ')}`);
  };
  /** Makes compaction run although no tombstone is due. */
  const dirty = async (): Promise<void> => {
    await producer.send({ topic: 'table', key: 'second', value: 'v', timestamp: 0 });
    await producer.send({ topic: 'table', key: 'second', value: 'v' });
    await world.sleep(WATCH_MS);
  };
  await checkAll(true, 'missing before the gap');
  await jump(drill, YEAR_MS);
  await dirty();
  await checkAll(true, 'deleted during the pause');
  await stopFor(drill, 0);
  await checkAll(true, 'deleted during the pause, after a restart');
  await admin.restoreTopic('undone');
  await endPause(drill);
  await dirty();
  await checkAll(false, 'kept after the pause');
}

/** When the clocks are right again, the pause ends, and the next gap counts from the right time. */
async function aheadAndBack(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await jump(drill, YEAR_MS);
  await jump(drill, -YEAR_MS);
  checkKept(drill);
  for (let day = 0; day < 4; day++) await jump(drill, 23 * HOUR_MS);
  await untilLeft(drill, 0);
  await jump(drill, -YEAR_MS);
  await stopFor(drill, 10 * DAY_MS);
  const { pausedMs } = defined(drill.cluster.image.lastRun, 'the last run');
  assertInSimulation(pausedMs > 0, 'the last run was left in the future, so a gap went unnoticed');
}

/** The only controller is down when the clocks jump. */
async function withoutController(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await drill.kill(0);
  await jump(drill, YEAR_MS);
  checkKept(drill);
  await drill.boot(0);
  await drill.world.sleep(WATCH_MS);
  checkKept(drill);
}

/** An extended pause outlasts a further gap. That gap gets its own pause afterwards. */
async function extended(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await stopFor(drill, 10 * DAY_MS);
  await drill.client.admin.alterBrokerSettings({ set: { [PAUSE]: 6 * DAY_MS } });
  await drill.send();
  await jump(drill, 5.5 * DAY_MS);
  checkKept(drill);
  await jump(drill, 0.75 * DAY_MS);
  checkKept(drill, 1);
  await untilLeft(drill, 1);
}

/** A laptop is opened once a week. Each time, the records of two weeks before go. */
async function eachWeek(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await stopFor(drill, 7 * DAY_MS);
  checkKept(drill);
  for (let week = 0; week < 2; week++) {
    await drill.send();
    await (week === 0 ? jump : stopFor)(drill, 7 * DAY_MS);
    checkKept(drill, 1);
    await untilLeft(drill, 1);
  }
  await jump(drill, 13 * HOUR_MS);
  checkKept(drill, 1);
  await jump(drill, 13 * HOUR_MS);
  await untilLeft(drill, 0);
}

async function fullDisk(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await jump(drill, YEAR_MS);
  checkKept(drill);
  const { disk } = drill.cluster.process(1);
  disk.capacityBytes = disk.usedBytes + 1.25 * RESERVE_BYTES;
  await untilLeft(drill, 0);
}

/** The pause ends by itself after 20 s, which is its setting, or the cap of the deadline for erasure. */
async function runsOut(drill: FailureDrillFixture): Promise<void> {
  await fill(drill);
  await jump(drill, YEAR_MS);
  await drill.world.sleep(WATCH_MS);
  checkKept(drill);
  await untilLeft(drill, 0);
}
