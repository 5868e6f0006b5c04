/** Drills of the controllers' quorum. */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { assertInSimulation } from '../cluster/run.ts';
import { simulatedBrokerGrpcAddress } from '../cluster/simulated-cluster.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

/** How long a voter stays cut off: several election timeouts. */
const CUT_MS = 4_000;

export const QUORUM_DRILLS: Readonly<Record<string, DrillScript>> = {
  'vacant-vote': { run: vacantVote },
  'deaf-controller': { run: deafController },
  'deaf-voter': { run: deafVoter },
  'frozen-controller': { run: frozenController },
  'slow-first-commit': { run: slowFirstCommit },
  'unaware-voter': { run: unawareVoter },
  'unlisted-leader': { run: unlistedLeader },
  'replaced-machines': { run: replacedMachines },
  'unsynced-majority': { run: unsyncedMajority },
  'snapshot-restart': { snapshotEntries: 4, run: snapshotRestart },
  'early-internal-topic': { hasOneVoter: true, booted: [0, 1], run: earlyInternalTopic },
};

const untilElected = (drill: FailureDrillFixture, ids: readonly number[]): Promise<void> =>
  drill.until('another controller is elected', () =>
    ids.some((id) => drill.cluster.node(id)?.quorum()?.controllerId === id),
  );

/** The leader's heartbeats arrive, but it hears no answers. It must step down. */
async function deafController(drill: FailureDrillFixture): Promise<void> {
  const [leader, ...others] = drill.roles();
  drill.cluster.isolate(leader, { out: false, into: true });
  await drill.world.sleep(CUT_MS);
  assertInSimulation(
    drill.quorum(leader).controllerId !== leader,
    `no-majority: node ${leader} still leads`,
  );
  await untilElected(drill, others);
}

/** A voter hears nobody, but is heard. It must not depose the leader, neither then nor afterwards. */
async function deafVoter(drill: FailureDrillFixture): Promise<void> {
  const [leader, deaf] = drill.roles();
  const { term } = drill.quorum(leader);
  const repair = drill.cluster.isolate(deaf, { out: false, into: true });
  await drill.world.sleep(CUT_MS);
  repair();
  await drill.world.sleep(CUT_MS);
  assertInSimulation(
    drill.quorum(leader).term === term,
    `needless-election: node ${deaf} ended term ${term}`,
  );
}

/** Two voters restart without the quorum's leader in `controller.quorum.voters`. The cluster must keep working. */
async function unlistedLeader(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([0, 1, 2]);
  const [leader, ...others] = drill.roles();
  const voters = others.map((id) => `${id}@${simulatedBrokerGrpcAddress(id)}`).join();
  for (const id of others) {
    drill.reconfigure(id, { 'controller.quorum.voters': voters });
    await drill.kill(id);
    await drill.boot(id);
  }
  drill.world.note('phase', 'scenario', `node ${leader} is not listed any more`);
  await drill.untilFullyReplicated();
}

/**
 * Two voters in turn return with an empty disk at another address, and the third moves with its disk. No list of
 * voters is edited. Then all restart, and must find each other although every address in their settings is outdated.
 */
async function replacedMachines(drill: FailureDrillFixture): Promise<void> {
  const { cluster, prng } = drill;
  await drill.createTopic([0, 1, 2]);
  for (const [turn, id] of prng.shuffled(cluster.ids).entries()) {
    await drill.kill(id);
    if (turn < 2) drill.wipeDisk(id);
    cluster.relocate(id);
    await drill.send();
    await drill.boot(id);
    await cluster.until(() => cluster.healthProblems());
  }
  for (const id of cluster.ids) await drill.kill(id);
  await drill.boot(...cluster.ids);
  await drill.untilFullyReplicated();
}

/** The active controller's process is paused. The other voters must elect a new one. */
async function frozenController(drill: FailureDrillFixture): Promise<void> {
  const [leader, ...others] = drill.roles();
  drill.cluster.process(leader).pause();
  await untilElected(drill, others);
}

/** A controller is replaced right after committing a topic. Its successor must not claim that the topic is missing. */
async function slowFirstCommit(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  const [old, one, other] = drill.roles();
  const create = (id: number, validateOnly: boolean): Promise<unknown> =>
    drill.parts(id).controller.createTopic({
      name: 'late',
      internal: false,
      topicId: uuidFromBytes(drill.prng.bytes(16)),
      validateOnly,
      partitions: 1,
      replicationFactor: 1,
      assignment: [],
      config: new Map(),
    });
  void Promise.allSettled([create(old, false)]);
  await drill.until('the topic is committed', () =>
    drill.parts(old).image().topicsByName.has('late'),
  );
  cluster.isolate(old, { out: true, into: true });
  const { fields } = await world.untilLogged(
    ({ event }) => event === 'leader of the quorum elected',
    30_000,
  );
  const [leader, follower] = fields['leader'] === one ? [one, other] : [other, one];
  drill.hangDisk(follower);
  const answers = Promise.allSettled([create(leader, true)]);
  await world.sleep(1_000);
  cluster.process(follower).disk.unhang();
  const [{ status }] = await drill.within('the new controller answers', answers);
  assertInSimulation(
    status === 'rejected',
    'K3: the new controller does not know a committed topic',
  );
}

/** The leader dies, and the election needs the vote of a learner that has not heard of its promotion. */
async function unawareVoter(drill: FailureDrillFixture): Promise<void> {
  const [leader, other, learner] = drill.roles();
  const untilVoters = (id: number, count: number): Promise<void> =>
    drill.until(`node ${id} knows ${count} voters`, () => drill.quorum(id).voters.length === count);
  await drill.kill(learner);
  drill.wipeDisk(learner);
  drill.cluster.boot(learner);
  await untilVoters(leader, 2);
  await untilVoters(leader, 3);
  await drill.kill(learner);
  await untilVoters(other, 3);
  await drill.kill(leader);
  drill.cluster.boot(learner);
  await untilElected(drill, [other, learner]);
}

/** The disks of the quorum's leader and one follower hang. With one working disk of three, nothing may be committed. */
async function unsyncedMajority(drill: FailureDrillFixture): Promise<void> {
  const [leader, follower] = drill.roles();
  await drill.world.sleep(500);
  const { committedIndex } = drill.quorum(leader);
  for (const id of [leader, follower]) drill.hangDisk(id);
  const created = drill.createTopic([0, 1, 2]);
  await drill.world.sleep(300);
  assertInSimulation(
    drill.quorum(leader).committedIndex === committedIndex,
    'K2: an entry is committed, but is on one disk only',
  );
  for (const id of [leader, follower]) drill.cluster.process(id).disk.unhang();
  await created;
}

/** A voter restarts from a metadata snapshot plus later entries. It must get the same metadata as the others. */
async function snapshotRestart(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([0, 1, 2]);
  const id = drill.prng.pick(drill.cluster.ids);
  await drill.kill(id);
  await drill.boot(id);
  await drill.untilFullyReplicated();
}

/** An internal topic is needed before all brokers are up. It must not be created with too few replicas (KIP-115). */
async function earlyInternalTopic(drill: FailureDrillFixture): Promise<void> {
  const { internalTopics } = drill.parts(0);
  const topic = { name: '__relevo_drill', partitions: 1, replicationFactor: 3, config: new Map() };
  await drill.world.sleep(500);
  await internalTopics.ensure(topic).catch((error: unknown) => {
    if (!(error instanceof ApiError) || error.code !== 'INVALID_REPLICATION_FACTOR') throw error;
  });
  await drill.boot(2);
  await internalTopics.ensure(topic);
  const count = internalTopics.find(topic.name)?.partitions[0]?.replicas.length;
  assertInSimulation(count === 3, `too-few-replicas: the topic has ${count} of 3`);
}

/** Decommissioning a node removes it from the quorum. Cancelling that must make it a voter again. */
async function vacantVote(drill: FailureDrillFixture): Promise<void> {
  const [leader, leaving] = drill.roles();
  const { brokers } = drill.client.admin;
  await drill.createTopic([leader]);
  await brokers.decommission(leaving);
  await drill.until('the vote is taken', () => drill.quorum(leader).voters.length === 2);
  await brokers.cancelDecommission(leaving);
  await drill.until('the vote returns', () => drill.quorum(leader).voters.length === 3);
}
