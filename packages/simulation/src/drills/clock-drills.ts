/** Scripted wrong clocks, one drill for each rule of the cluster's time (invariant N3). Dates are judged by the client's clock. */
import { defined } from '@relevo/base/assert';
import { assertInSimulation } from '../cluster/run.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

/** Less than a day, so that no pause of deletion hides a mistake. */
const ERROR_MS = 7_200_000;
/** Shorter than a node waits for a majority. */
const LATE_MS = 3_000;
/** Longer than that. */
const LONG_MS = 8_000;

const settings = {
  'log.retention.check.interval.ms': '200',
  'log.retention.ms': String(ERROR_MS / 2),
};
const THREE = { settings };
const ONE_VOTER = { settings, hasOneVoter: true };
const FIVE = { settings, hasFiveNodes: true };

export const CLOCK_DRILLS: Readonly<Record<string, DrillScript>> = {
  'clock-two-of-five': { ...FIVE, run: twoOfFive },
  'clock-holdover': { ...ONE_VOTER, run: holdover },
  'clock-cut-controller': { ...ONE_VOTER, run: cutController },
  'clock-sleeping-controller': { ...ONE_VOTER, run: sleepingController },
  'clock-starting-controller': { ...ONE_VOTER, run: startingController },
  'clock-starting-broker': { ...ONE_VOTER, run: startingBroker },
  'clock-lonely-start': { ...THREE, run: lonelyStart },
  'clock-one-by-one': { ...THREE, run: oneByOne },
};

function shift({ world }: FailureDrillFixture, ...hosts: (number | 'client')[]): void {
  for (const each of hosts) {
    const host = each === 'client' ? each : simulatedBrokerHost(each);
    world.note('fault', host, 'the clock jumps ahead');
    world.process(host).clock.wallOffsetMs += ERROR_MS;
  }
}

/** A starting broker waits to hear of queues. That wait ends with retention here, or it would hide a wrong deletion. */
const createOn = (drill: FailureDrillFixture, id: number): Promise<void> =>
  drill.createTopic([id], {
    'message.timestamp.type': 'LogAppendTime',
    'group.protects.retention.ms': ERROR_MS / 2,
  });

function checkDate({ world }: FailureDrillFixture, what: string, dateMs: number): void {
  const offMs =
    dateMs -
    (SIMULATION_START_WALL_CLOCK_MS + world.nowMs + world.process('client').clock.wallOffsetMs);
  assertInSimulation(
    Math.abs(offMs) < ERROR_MS / 2,
    `N3: the date of ${what} is off by ${Math.round(offMs)} ms`,
  );
}

async function checkAppend(drill: FailureDrillFixture): Promise<void> {
  const sent = drill.client
    .producer({ lingerMs: 0 })
    .send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'v' });
  checkDate(drill, 'a record', (await drill.within('a record is written', sent)).timestamp);
  const [start] = await drill.client.admin.listOffsets({
    topic: DEFAULT_WORKLOAD_TOPIC,
    at: 'earliest',
  });
  assertInSimulation(start?.offset === 0, 'N3: fresh records were deleted');
}

async function checkDeletion(drill: FailureDrillFixture): Promise<void> {
  await drill.within(
    'the topic is deleted',
    drill.client.admin.deleteTopic(DEFAULT_WORKLOAD_TOPIC),
  );
  const [topic] = drill.cluster.image.hiddenTopics.values();
  checkDate(drill, 'a deletion', defined(topic, 'a deleted topic').deletion.deletedMs);
}

const bootLate = (drill: FailureDrillFixture, ...ids: number[]): Promise<void> =>
  drill.world.sleep(LATE_MS).then(() => drill.boot(...ids));

/** Two of the three controllers agree on a wrong time, but they are not most of the nodes, also while the others start. */
async function twoOfFive(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 1);
  shift(drill, 0, 1);
  await checkAppend(drill);
  for (const id of drill.cluster.ids) await drill.kill(id);
  await Promise.all([drill.boot(0, 1, 2), bootLate(drill, 3, 4), checkAppend(drill)]);
}

/** A broker starts with a wrong clock while another is down. The third has the time that the majority had. */
async function holdover(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 1);
  for (const id of [2, 1]) await drill.kill(id);
  shift(drill, 1);
  await drill.boot(1);
  await checkAppend(drill);
}

/** The controller's clock jumps while one node is silent, so that its round takes long. */
async function cutController(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 0);
  drill.cut(0, 2);
  shift(drill, 0);
  await checkDeletion(drill);
}

/** The controller sleeps while the brokers are down, so that it waits for a majority afterwards. */
async function sleepingController(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 0);
  for (const id of [1, 2]) await drill.kill(id);
  shift(drill, 0, 'client');
  await checkDeletion(drill);
}

/** The controller starts with a wrong clock, and the node that outvotes it comes late. */
async function startingController(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 1);
  for (const id of drill.cluster.ids) await drill.kill(id);
  shift(drill, 0);
  await Promise.all([drill.boot(0, 1), bootLate(drill, 2), checkDeletion(drill)]);
}

/** The same for a broker, which can register at once because the controller has given up on a majority. */
async function startingBroker(drill: FailureDrillFixture): Promise<void> {
  await createOn(drill, 1);
  for (const id of drill.cluster.ids) await drill.kill(id);
  await drill.boot(0);
  shift(drill, 1);
  await Promise.all([drill.boot(1), bootLate(drill, 2), checkAppend(drill)]);
}

/** A node starts with a wrong clock and reaches nobody. When it joins, a cut link makes its first round slow. */
async function lonelyStart(drill: FailureDrillFixture): Promise<void> {
  const [, wrong, other] = drill.roles();
  await createOn(drill, wrong);
  await drill.kill(wrong);
  shift(drill, wrong);
  const heal = drill.cluster.isolate(wrong, { out: true, into: true });
  drill.cluster.boot(wrong);
  await drill.world.sleep(LONG_MS);
  heal();
  drill.cut(wrong, other);
  await checkAppend(drill);
}

/** All clocks are corrected, one after the other. The first is outvoted until the second follows. */
async function oneByOne(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1], { 'message.timestamp.type': 'LogAppendTime', 'retention.ms': -1 });
  for (const id of [1, 0, 2]) {
    shift(drill, id);
    await drill.world.sleep(1_000);
  }
  shift(drill, 'client');
  await checkAppend(drill);
}
