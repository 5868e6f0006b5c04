/**
 * A partition leader that cannot reach a controller may keep serving, and several safeguards stop
 * it if it gets replaced (invariants P9, G4). Each script here tests one safeguard alone. Node 3 is
 * the only controller. `--profile` chooses the script; without it, the seed does.
 */
import { defined } from '@relevo/base/assert';
import { HeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { assertInRun } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, addressOf, hostOf } from '../cluster/simulated-cluster.ts';
import { beginOutage } from '../faults/outages.ts';
import { KAFKA_SETTINGS, KafkaClients } from '../workloads/kafka/kafka-clients.ts';
import { KafkaGroup } from '../workloads/kafka/kafka-group.ts';
import { probeLeases } from '../workloads/lease-probes.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { ClusterFixture } from '../workloads/rig.ts';
import { TOPIC, connectClient } from '../workloads/workload.ts';
import { WrittenTopic } from '../workloads/written-topic.ts';

const [LEADER, FOLLOWER, SUCCESSOR, CONTROLLER] = [0, 1, 2, 3];
/** Long enough for a leader's lease to expire, even if it was extended. */
const WAIT_MS = 3_500;
const OFFSETS = '__consumer_offsets';
const UNCLEAN = { 'unclean.leader.election.enable': true };

export const REPLACEMENTS: Readonly<Record<string, (rig: ClusterFixture) => Promise<void>>> = {
  'followers-move-on': (rig) => replaceAfterOutage(rig, [CONTROLLER]),
  'followers-fall-silent': (rig) => replaceAfterOutage(rig, rig.cluster.ids),
  'one-follower-stays': async (rig) => {
    await createTopic(rig);
    split(rig);
  },
  'eligible-successor': async (rig) => {
    await createTopic(rig, { 'min.insync.replicas': 3 });
    await dropSuccessor(rig);
    split(rig);
  },
  'joining-successor': async (rig) => {
    await createTopic(rig);
    await dropSuccessor(rig);
    const { monitor } = rig.cluster;
    // Split the network once the future leader has joined the ISR, before the current one hears of
    // it.
    monitor.imageListeners.add(function splitOnJoin(): void {
      if (!isInSync(rig, SUCCESSOR)) return;
      monitor.imageListeners.delete(splitOnJoin);
      split(rig);
    });
  },
  'unclean-successor': async (rig) => {
    await createTopic(rig, UNCLEAN);
    await dropSuccessor(rig);
    split(rig);
  },
  'forced-successor': async (rig) => {
    await createTopic(rig);
    await dropSuccessor(rig);
    split(rig, [CONTROLLER]);
    await forceElection(rig);
  },
  'lone-leader': async (rig) => {
    await createTopic(rig, { 'min.insync.replicas': 1 }, [LEADER, SUCCESSOR]);
    await dropSuccessor(rig);
    split(rig);
    await forceElection(rig);
  },
  'replaced-coordinator': replaceCoordinator,
};

export const replacedLeadersRun: Scenario = (seed, options) =>
  scriptedScenario('replaced-leaders', async ({ world, prng, start }) => {
    const name = options?.profile ?? prng.pick(Object.keys(REPLACEMENTS));
    const rig = await start({
      brokers: 4,
      voters: [CONTROLLER],
      settings: (id) => ({
        ...KAFKA_SETTINGS,
        'process.roles': id === CONTROLLER ? 'controller' : 'broker',
        'offsets.topic.num.partitions': '1',
        'group.initial.rebalance.delay.ms': '0',
      }),
    });
    const stop = probeLeases(rig.cluster);
    await defined(REPLACEMENTS[name], `the profile ${name}`)(rig);
    const isProbed = (): boolean => 'checked: replaced leaders' in world.coverage;
    await world.until('a leader is replaced', isProbed, LIVENESS_TIMEOUT_MS);
    await world.sleep(WAIT_MS);
    await stop();
    world.network.heal();
    await rig.cluster.until(() => rig.cluster.healthProblems());
  })(seed, options);

async function createTopic(
  rig: ClusterFixture,
  config: Readonly<Record<string, number | boolean>> = {},
  replicas: readonly number[] = [LEADER, FOLLOWER, SUCCESSOR],
): Promise<WrittenTopic> {
  const topic = await WrittenTopic.create(rig, { topic: TOPIC, assignment: [replicas], config });
  await topic.write(0);
  return topic;
}

const isInSync = ({ cluster }: ClusterFixture, id: number): boolean =>
  cluster.partitions(TOPIC)[0]?.isr.some((member) => member === id) === true;

/** Cuts the leader and its follower off from `others`. */
function split(
  { world }: ClusterFixture,
  others: readonly number[] = [SUCCESSOR, CONTROLLER],
): void {
  world.network.partition([LEADER, FOLLOWER].map(hostOf), others.map(hostOf));
}

/** Isolates the future leader until it has left the ISR, and the current leader knows that. */
async function dropSuccessor(rig: ClusterFixture): Promise<void> {
  const end = await beginOutage(rig.cluster, SUCCESSOR, 'isolate', []);
  const isKnown = (): boolean =>
    !isInSync(rig, SUCCESSOR) && rig.cluster.monitor.images.isCurrent(LEADER);
  await rig.world.until('a replica is out of sync', isKnown, LIVENESS_TIMEOUT_MS);
  end();
}

/** An operator allows an unclean election, of which the leader does not hear. */
async function forceElection({ world }: ClusterFixture): Promise<void> {
  await world.sleep(WAIT_MS);
  const { admin } = await connectClient(world, 'operator', [addressOf(SUCCESSOR)]);
  await admin.alterTopicConfig({ topic: TOPIC, set: UNCLEAN });
}

/**
 * Checks that a leader keeps serving while the controller is down. Then it cuts the leader off from
 * the nodes `others` and restarts the controller, which elects a new leader.
 */
async function replaceAfterOutage(rig: ClusterFixture, others: readonly number[]): Promise<void> {
  const { world, cluster, client } = rig;
  const topic = await createTopic(rig);
  const restart = await beginOutage(cluster, CONTROLLER, 'kill');
  await world.sleep(WAIT_MS);
  await topic.write(0);
  await topic.read(0);
  const hasty = client.producer({ acks: 'leader', idempotent: false, deliveryTimeoutMs: 1_000 });
  const [{ status }] = await Promise.allSettled([hasty.send({ topic: TOPIC, value: 'hasty' })]);
  assertInRun(
    status === 'rejected',
    'P7: a write with acks=1 was acknowledged without a controller',
  );
  world.cut(hostOf(LEADER), others.map(hostOf));
  restart();
  await world.sleep(WAIT_MS);
  await topic.write(0);
}

/** A coordinator must accept heartbeats while the controller is down, but refuse them once it is replaced. */
async function replaceCoordinator(rig: ClusterFixture): Promise<void> {
  const { world, cluster } = rig;
  await createTopic(rig);
  const client = (await KafkaClients.start(world)).connect('member');
  const timeouts = { sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 30_000 };
  const member = new KafkaGroup(client, { group: 'billing', topic: TOPIC, ...timeouts });
  const join = async (): Promise<void> => {
    while ((await member.join()) === undefined) await world.sleep(10);
  };
  await world.within('the member joins', LIVENESS_TIMEOUT_MS, join());
  const coordinator = (): number | undefined => cluster.leaderOf(`${OFFSETS}-0`)?.broker;
  const old = defined(coordinator(), 'the coordinator');
  const isRenewed = async (): Promise<boolean> =>
    (await client.call(old, HeartbeatApi, heartbeatRequest(member.identity()))).errorCode === 0;
  const restart = await beginOutage(cluster, CONTROLLER, 'kill');
  await world.sleep(WAIT_MS);
  assertInRun(await isRenewed(), 'liveness: a heartbeat is refused without a controller');
  const committed = await member.commit(new Map([[0, 1]]));
  assertInRun(committed.length === 1, 'liveness: a commit is refused without a controller');
  assertInRun(
    (await member.committed([0])) === undefined,
    'P7: offsets are read without a controller',
  );
  world.cut(hostOf(old), [hostOf(CONTROLLER)]);
  restart();
  await world.until(
    'another broker coordinates',
    () => (coordinator() ?? old) !== old,
    LIVENESS_TIMEOUT_MS,
  );
  assertInRun(!(await isRenewed()), 'G4: a replaced coordinator has renewed the lease of a member');
}
