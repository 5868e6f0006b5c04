/**
 * A partition leader that cannot reach a controller may keep serving, and several safeguards stop
 * it if it gets replaced (invariants P9, G4). Each script here tests one safeguard alone. Node 3 is
 * the only controller. `--profile` chooses the script; without it, the seed does.
 */
import { defined } from '@relevo/base/assert';
import { HeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import {
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { beginOutage } from '../faults/outages.ts';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '../workloads/kafka/simulated-kafka-client-factory.ts';
import { SimulatedKafkaGroupMembership } from '../workloads/kafka/simulated-kafka-group-membership.ts';
import { probeReplacedLeaderReads } from '../workloads/lease-probes.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

const [LEADER, FOLLOWER, SUCCESSOR, CONTROLLER] = [0, 1, 2, 3];
/** Long enough for a leader's lease to expire, even if it was extended. */
const WAIT_MS = 3_500;
const OFFSETS = '__consumer_offsets';
const UNCLEAN = { 'unclean.leader.election.enable': true };

export const LEADER_REPLACEMENT_SCRIPTS: Readonly<
  Record<string, (rig: SimulatedClusterFixture) => Promise<void>>
> = {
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

export const replacedLeadersScenario: Scenario = (seed, options) =>
  scriptedScenario('replaced-leaders', async ({ world, prng, start }) => {
    const name = options?.profile ?? prng.pick(Object.keys(LEADER_REPLACEMENT_SCRIPTS));
    const rig = await start({
      brokers: 4,
      voters: [CONTROLLER],
      settings: (id) => ({
        ...SIMULATED_KAFKA_LISTENER_SETTINGS,
        'process.roles': id === CONTROLLER ? 'controller' : 'broker',
        'offsets.topic.num.partitions': '1',
        'group.initial.rebalance.delay.ms': '0',
      }),
    });
    const stop = probeReplacedLeaderReads(rig.cluster);
    await defined(LEADER_REPLACEMENT_SCRIPTS[name], `the profile ${name}`)(rig);
    const isProbed = (): boolean => 'checked: replaced leaders' in world.coverage;
    await world.until('a leader is replaced', isProbed, LIVENESS_TIMEOUT_MS);
    await world.sleep(WAIT_MS);
    await stop();
    world.network.heal();
    await rig.cluster.until(() => rig.cluster.healthProblems());
  })(seed, options);

async function createTopic(
  rig: SimulatedClusterFixture,
  config: Readonly<Record<string, number | boolean>> = {},
  replicas: readonly number[] = [LEADER, FOLLOWER, SUCCESSOR],
): Promise<TopicUnderWriteLoad> {
  const topic = await TopicUnderWriteLoad.create(rig, {
    topic: DEFAULT_WORKLOAD_TOPIC,
    assignment: [replicas],
    config,
  });
  await topic.write(0);
  return topic;
}

const isInSync = ({ cluster }: SimulatedClusterFixture, id: number): boolean =>
  cluster.partitions(DEFAULT_WORKLOAD_TOPIC)[0]?.isr.some((member) => member === id) === true;

/** Cuts the leader and its follower off from `others`. */
function split(
  { world }: SimulatedClusterFixture,
  others: readonly number[] = [SUCCESSOR, CONTROLLER],
): void {
  world.network.partition(
    [LEADER, FOLLOWER].map(simulatedBrokerHost),
    others.map(simulatedBrokerHost),
  );
}

/** Isolates the future leader until it has left the ISR, and the current leader knows that. */
async function dropSuccessor(rig: SimulatedClusterFixture): Promise<void> {
  const end = await beginOutage(rig.cluster, SUCCESSOR, 'isolate', []);
  const isKnown = (): boolean =>
    !isInSync(rig, SUCCESSOR) && rig.cluster.monitor.images.isCurrent(LEADER);
  await rig.world.until('a replica is out of sync', isKnown, LIVENESS_TIMEOUT_MS);
  end();
}

/** An operator allows an unclean election, of which the leader does not hear. */
async function forceElection({ world }: SimulatedClusterFixture): Promise<void> {
  await world.sleep(WAIT_MS);
  const { admin } = await bootSimulatedClient(world, 'operator', [
    simulatedBrokerGrpcAddress(SUCCESSOR),
  ]);
  await admin.alterTopicConfig({ topic: DEFAULT_WORKLOAD_TOPIC, set: UNCLEAN });
}

/**
 * Checks that a leader keeps serving while the controller is down. Then it cuts the leader off from
 * the nodes `others` and restarts the controller, which elects a new leader.
 */
async function replaceAfterOutage(
  rig: SimulatedClusterFixture,
  others: readonly number[],
): Promise<void> {
  const { world, cluster, client } = rig;
  const topic = await createTopic(rig);
  const restart = await beginOutage(cluster, CONTROLLER, 'kill');
  await world.sleep(WAIT_MS);
  await topic.write(0);
  await topic.read(0);
  const hasty = client.producer({ acks: 'leader', idempotent: false, deliveryTimeoutMs: 1_000 });
  const [{ status }] = await Promise.allSettled([
    hasty.send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'hasty' }),
  ]);
  assertInSimulation(
    status === 'rejected',
    'P7: a write with acks=1 was acknowledged without a controller',
  );
  world.cut(simulatedBrokerHost(LEADER), others.map(simulatedBrokerHost));
  restart();
  await world.sleep(WAIT_MS);
  await topic.write(0);
}

/** A coordinator must accept heartbeats while the controller is down, but refuse them once it is replaced. */
async function replaceCoordinator(rig: SimulatedClusterFixture): Promise<void> {
  const { world, cluster } = rig;
  await createTopic(rig);
  const client = (await SimulatedKafkaClientFactory.start(world)).connect('member');
  const timeouts = { sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 30_000 };
  const member = new SimulatedKafkaGroupMembership(client, {
    group: 'billing',
    topic: DEFAULT_WORKLOAD_TOPIC,
    ...timeouts,
  });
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
  assertInSimulation(await isRenewed(), 'liveness: a heartbeat is refused without a controller');
  const committed = await member.commit(new Map([[0, 1]]));
  assertInSimulation(committed.length === 1, 'liveness: a commit is refused without a controller');
  assertInSimulation(
    (await member.committed([0])) === undefined,
    'P7: offsets are read without a controller',
  );
  world.cut(simulatedBrokerHost(old), [simulatedBrokerHost(CONTROLLER)]);
  restart();
  await world.until(
    'another broker coordinates',
    () => (coordinator() ?? old) !== old,
    LIVENESS_TIMEOUT_MS,
  );
  assertInSimulation(
    !(await isRenewed()),
    'G4: a replaced coordinator has renewed the lease of a member',
  );
}
