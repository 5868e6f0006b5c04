/** Drills of truncation, in-sync sets, elections and disks. */
import { errorMessageOf } from '@relevo/base/errors';
import { assertInSimulation } from '../cluster/run.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const HAND_BACK_MS = 1_000;
const YOUNG_BYTES = 2 ** 16;
const RESERVE_BYTES = 2 ** 20;

export const REPLICATION_DRILLS: Readonly<Record<string, DrillScript>> = {
  'follower-restart': { hasOneVoter: true, run: followerRestart },
  'fast-elections': { hasOneVoter: true, run: fastElections },
  'unreplicated-tail': { hasOneVoter: true, run: unreplicatedTail },
  'pending-shrink': {
    hasOneVoter: true,
    settings: { 'replica.lag.time.max.ms': '300' },
    run: pendingShrink,
  },
  'late-proposal': {
    hasOneVoter: true,
    settings: { 'broker.session.timeout.ms': '20000' },
    run: lateProposal,
  },
  'all-replicas-down': { hasOneVoter: true, run: allReplicasDown },
  'gave-way': { hasOneVoter: true, run: gaveWay },
  'two-short-logs': { run: twoShortLogs },
  'longer-outsider': { run: (drill) => withOutsider(drill, { shortened: [1], awayMs: 15_000 }) },
  'outdated-outsider': {
    run: (drill) => withOutsider(drill, { shortened: [0, 1], awayMs: 4_000 }),
  },
  'reader-ahead': { run: readerAhead },
  'hand-back': {
    hasOneVoter: true,
    settings: { 'leader.handback.delay.ms': String(HAND_BACK_MS) },
    run: handBack,
  },
  // No cluster secret here: authenticating needs replies, and this leader can send but not receive.
  'deaf-leader': { hasOneVoter: true, secrets: [], run: deafLeader },
  'hung-disk': { hasOneVoter: true, run: hungDisk },
  'failed-journal-sync': {
    hasOneVoter: true,
    settings: { 'log.young.bytes.max': String(YOUNG_BYTES) },
    run: failedJournalSync,
  },
  'last-segment': {
    hasOneVoter: true,
    settings: { 'log.retention.check.interval.ms': '100' },
    run: lastSegment,
  },
  'full-disk': {
    hasOneVoter: true,
    settings: { 'log.disk.reserve.bytes': String(RESERVE_BYTES) },
    run: fullDisk,
  },
};

/** An in-sync follower restarts with an outdated high watermark. It must keep the records above it. */
async function followerRestart(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 0]);
  // The follower is also the controller, so nobody removes it from the in-sync set meanwhile.
  await drill.kill(0);
  await drill.boot(0);
  await drill.untilFullyReplicated();
}

/** After unclean elections, two replicas write different records at the same offsets. They must converge (KIP-279). */
async function fastElections(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2], {
    'unclean.leader.election.enable': true,
    'min.insync.replicas': 1,
  });
  await drill.kill(2);
  await drill.send(drill.prng.integer(2, 5));
  await drill.kill(1);
  await drill.boot(2);
  await drill.send(drill.prng.integer(1, 3));
  await drill.kill(2);
  await drill.boot(1);
  await drill.untilLedBy(1);
  await drill.boot(2);
  await drill.untilFullyReplicated();
}

/** A replaced leader comes back with a record that no other replica has. It must only truncate its log. */
async function unreplicatedTail(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  const repair = drill.cluster.isolate(1, { out: true, into: true }, []);
  await drill.send(2);
  repair();
  const { level, event } = await drill.world.untilLogged(
    (line) => line.level === 'error' || line.event === 'truncated to follow the leader',
    30_000,
  );
  assertInSimulation(level !== 'error', `P5: instead of a truncation, a broker logged: ${event}`);
  await drill.untilFullyReplicated();
}

/** A leader cannot reach the controller to remove a follower from the ISR. It must keep waiting for that follower. */
async function pendingShrink(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 0, 2]);
  const repair = drill.cut(1, 0);
  // Send the second record while the leader's request to shrink the ISR is still unanswered.
  await Promise.all([drill.send(), drill.world.sleep(900).then(() => drill.send())]);
  repair();
  await drill.untilFullyReplicated();
}

/** A follower loses its disk while the leader's request to add it to the ISR is delayed (KIP-903). */
async function lateProposal(drill: FailureDrillFixture): Promise<void> {
  const { world } = drill;
  await drill.createTopic([1, 2], { 'min.insync.replicas': 1 });
  let reconnectFollower = drill.cut(1, 2);
  await drill.send();
  const reconnectController = drill.cut(1, 0);
  reconnectFollower();
  await drill.until('the follower has caught up', () => drill.hasAllAcknowledged(2));
  await world.sleep(200);
  reconnectFollower = drill.cut(1, 2);
  await drill.kill(2);
  drill.wipeDisk(2);
  await drill.boot(2);
  reconnectController();
  await world.sleep(2_000);
  reconnectFollower();
  await drill.untilFullyReplicated();
}

/** The last in-sync replica dies while the eligible leader replica is dead too. */
async function allReplicasDown(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2]);
  await drill.kill(2);
  await drill.untilInSync(1);
  await drill.kill(1);
  await drill.untilLedBy(-1);
  await drill.boot(1, 2);
  await drill.untilFullyReplicated();
}

/** Broker 2 hands leadership to broker 1, which has a longer log but then loses its disk. Broker 2 must lead again. */
async function gaveWay(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([1, 2]);
  let repair = drill.cut(1, 2);
  const sent = drill.send();
  await world.sleep(200);
  await drill.kill(2);
  await drill.kill(1);
  repair();
  await drill.boot(2);
  await drill.untilInSync(1);
  await drill.untilLedBy(2);
  cluster.boot(1);
  await drill.until('the longer log leads', () => drill.leads(1));
  // Cut off from the controller, the leader cannot add the other replica to the in-sync set.
  repair = drill.cut(1, 0);
  await world.sleep(500);
  await drill.kill(1);
  repair();
  drill.wipeDisk(1);
  await drill.boot(1);
  assertInSimulation(
    drill.partition.leader !== -1,
    'liveness: the only intact replica does not lead',
  );
  await sent;
  await drill.untilFullyReplicated();
}

/** All brokers restart, and two that have lost records start first. The third one's records must survive. */
async function twoShortLogs(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([1, 2, 0]);
  await drill.send(3);
  const { acknowledged } = drill;
  for (const id of cluster.ids) await drill.kill(id);
  for (const id of [1, 2]) drill.shortenLog(id);
  // The producer is not idempotent, because the shortened logs would refuse its sequence number.
  const sent = drill.client
    .producer({ idempotent: false })
    .send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'new' });
  const outcome = sent.then(
    ({ offset }) => offset,
    () => Infinity,
  );
  await drill.boot(1, 2);
  await world.sleep(200);
  await drill.boot(0);
  const offset = await drill.within('the record has an outcome', outcome);
  await world.sleep(2_000);
  const isKept = offset >= acknowledged && cluster.ids.every((id) => drill.hasAllAcknowledged(id));
  assertInSimulation(isKept, 'lost-write: the intact replica has followed those with short logs');
  await drill.untilFullyReplicated();
}

/** Leader 1 restarts with records missing, while in-sync replica 2 is down. Replica 0 is up, but outside the ISR. */
async function withOutsider(
  drill: FailureDrillFixture,
  { shortened, awayMs }: { readonly shortened: readonly number[]; readonly awayMs: number },
): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([1, 2, 0]);
  await drill.send(3);
  await drill.kill(0);
  await drill.untilInSync(2);
  for (const id of [1, 2]) await drill.kill(id);
  for (const id of shortened) drill.shortenLog(id);
  await drill.boot(0, 1);
  await world.sleep(awayMs);
  await drill.boot(2);
  await drill.untilInSync(3);
  const isKept = cluster.ids.every((id) => drill.hasAllAcknowledged(id));
  assertInSimulation(
    isKept,
    'lost-write: the intact replicas have followed the one with a short log',
  );
  await drill.untilFullyReplicated();
}

/** A leader restarts with records missing that a consumer has read. It must not call them lost while a peer may have them. */
async function readerAhead(drill: FailureDrillFixture): Promise<void> {
  const { world, client } = drill;
  await drill.createTopic([1, 2]);
  await drill.send(3);
  const { acknowledged } = drill;
  const records = client
    .consumer({ topics: [DEFAULT_WORKLOAD_TOPIC], from: 'earliest' })
    [Symbol.asyncIterator]();
  for (let left = acknowledged; left > 0; left--)
    await drill.within('a record is read', records.next());
  const outcome = records.next().then(
    (next) => `offset ${next.done === true ? 'none' : next.value.offset}`,
    (error: unknown) => errorMessageOf(error),
  );
  await Promise.all([drill.kill(2), drill.kill(1)]);
  drill.shortenLog(1);
  await drill.boot(1);
  await world.sleep(3_000);
  await drill.boot(2);
  await drill.untilFullyReplicated();
  const got = await drill.within('the consumer goes on', outcome);
  assertInSimulation(
    got === `offset ${acknowledged}`,
    `instead of the next record, the consumer got ${got}`,
  );
}

/** The preferred replica comes back, and must keep up for a while before it leads again. */
async function handBack(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  await drill.kill(1);
  await drill.send(5);
  drill.cluster.boot(1);
  await drill.untilInSync(3);
  const joinedMs = drill.world.nowMs;
  await drill.untilLedBy(1);
  const afterMs = Math.round(drill.world.nowMs - joinedMs);
  assertInSimulation(
    afterMs > 0.9 * HAND_BACK_MS,
    `early-hand-back: it leads after ${afterMs} ms in sync`,
  );
  await drill.untilFullyReplicated();
}

/** The controller hears the leader, but the leader hears nobody. It must be replaced when its session ends. */
async function deafLeader(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  const repair = drill.cluster.isolate(1, { out: false, into: true });
  await drill.world.sleep(3_000);
  assertInSimulation(
    drill.partition.leader !== 1,
    'liveness: a broker that hears nobody still leads',
  );
  repair();
  await drill.untilFullyReplicated();
}

/** An idle leader's disk hangs, but its process is healthy. Another replica must take over. */
async function hungDisk(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  drill.hangDisk(1);
  await drill.until(
    'the broker with the hung disk is replaced',
    () => drill.partition.leader !== 1,
  );
  await drill.send();
  drill.cluster.process(1).disk.unhang();
  await drill.untilFullyReplicated();
}

/** A sync of the journal fails. Its records must be made durable in their segment before they are acknowledged. */
async function failedJournalSync(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1]);
  // A log gets segments of its own when it outgrows the limit for young ones.
  const value = 'x'.repeat(YOUNG_BYTES);
  await drill.client
    .producer({ compression: 'none' })
    .send({ topic: DEFAULT_WORKLOAD_TOPIC, value });
  await drill.send(3);
  drill.world.note('fault', 'broker-1', 'the next sync of the journal fails');
  drill.cluster.process(1).disk.fail({ operation: 'datasync', path: /journal/ });
  await drill.send();
  assertInSimulation(
    drill.hasAllAcknowledged(1),
    'P6: a record was acknowledged after its sync had failed',
  );
  await drill.untilFullyReplicated();
}

/** Retention wants to delete the only durable segment while the first sync of the next one hangs. Then the power fails. */
async function lastSegment(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([1], { 'retention.ms': 1_500, 'segment.ms': 500 });
  await world.sleep(700);
  world.note('fault', 'broker-1', 'the syncs of the log hang');
  cluster.process(1).disk.hang(new RegExp(DEFAULT_WORKLOAD_TOPIC));
  // Do not use `drill.send`, which checks the receipt: the record may have expired by then.
  const sent = drill.client
    .producer()
    .send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'begins a segment' });
  await world.sleep(1_200);
  await cluster.process(1).kill({ unsynced: 'lose' });
  cluster.process(1).disk.unhang();
  await drill.boot(1);
  await drill.within('the record is acknowledged', sent);
  await drill.send();
}

/** A producer tries to fill a disk. The broker must refuse records early enough to have room for a restart. */
async function fullDisk(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1]);
  const { disk } = drill.cluster.process(1);
  await drill.kill(1);
  disk.capacityBytes = disk.usedBytes + 1.25 * RESERVE_BYTES;
  await drill.boot(1);
  const producer = drill.client.producer({ deliveryTimeoutMs: 3_000, compression: 'none' });
  const record = { topic: DEFAULT_WORKLOAD_TOPIC, value: 'x'.repeat(RESERVE_BYTES / 16) };
  const [last] = (
    await Promise.allSettled(Array.from({ length: 24 }, () => producer.send(record)))
  ).slice(-1);
  assertInSimulation(
    last?.status === 'rejected',
    'no-reserve: more was acknowledged than the disk can hold',
  );
  const freeBytes = disk.capacityBytes - disk.usedBytes;
  assertInSimulation(
    freeBytes > 0.9 * RESERVE_BYTES,
    `no-reserve: only ${freeBytes} bytes are free`,
  );
  await drill.kill(1);
  await drill.boot(1);
  disk.capacityBytes *= 10;
  await drill.untilFullyReplicated();
}
