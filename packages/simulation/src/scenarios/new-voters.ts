/**
 * Replaces all three voters by new nodes, during crashes and network cuts, without changing any
 * node's settings. The old voters must not become voters again, while a new one must, after its
 * disk is wiped. Finally the cluster must restart without the old voters, which the settings still
 * name.
 */
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerGrpcAddress,
} from '../cluster/simulated-cluster.ts';
import { beginOutage, killNodesAtOnce } from '../faults/outages.ts';
import type { NodeOutageKind } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';

const FIRST = [0, 1, 2];
const LATER = [3, 4, 5];
/** The id of the only node without the role `controller`. */
const BROKER = 6;
const OUTAGES: readonly NodeOutageKind[] = [
  'kill',
  'powerCut',
  'stop',
  'pause',
  'isolate',
  'deaf',
  'mute',
];
const ATTEMPTS = 20;
/** How new nodes find the quorum: node 3 by the original voter list, 4 via node 1, and 5 via a plain broker. */
const SETTINGS: Readonly<Record<number, Readonly<Record<string, string>>>> = {
  3: { 'process.roles': 'broker,controller' },
  4: {
    'process.roles': 'broker,controller',
    'controller.quorum.bootstrap.servers': simulatedBrokerGrpcAddress(1),
  },
  5: {
    'process.roles': 'broker,controller',
    'controller.quorum.bootstrap.servers': simulatedBrokerGrpcAddress(BROKER),
  },
};

export const newVotersScenario: Scenario = scriptedScenario(
  'new-voters',
  async ({ world, prng }) => {
    const cluster = new InvariantCheckedCluster(world, {
      brokers: 7,
      voters: FIRST,
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      snapshotEntries: prng.pick([5, 10_000]),
      settings: (id) => SETTINGS[id] ?? {},
    });
    // Start the future voters before the initial ones. They must not form a cluster of their own.
    for (const id of [...LATER, BROKER]) cluster.boot(id);
    await world.sleep(prng.between(0, 2000));
    await cluster.start(FIRST);
    await cluster.untilReady();
    const client = await bootSimulatedClient(
      world,
      'client',
      [...LATER, BROKER].map(simulatedBrokerGrpcAddress),
    );
    const assignment = [LATER, [BROKER, 4, 5]];
    const topic = await TopicUnderWriteLoad.create(
      { world, cluster, client },
      { topic: DEFAULT_WORKLOAD_TOPIC, assignment },
    );
    const votersOf = (id: number): number[] =>
      cluster
        .node(id)
        ?.quorum()
        ?.voters.map((voter) => voter.id) ?? [];
    const untilLaterVote = (): Promise<void> =>
      cluster.until(() =>
        LATER.filter((id) => votersOf(id).join() !== LATER.join()).map(
          (id) => `wrong-voters: node ${id} knows the voters ${votersOf(id).join()}`,
        ),
      );

    /** Retries `change` until it succeeds or fails with `doneCode`, which means that an earlier attempt has worked. */
    async function insist(change: () => Promise<void>, doneCode: string): Promise<void> {
      for (let left = ATTEMPTS; ; left--) {
        try {
          return await change();
        } catch (error) {
          if (error instanceof Error && 'code' in error && error.code === doneCode) return;
          if (left === 0) throw error;
        }
        await world.sleep(500);
      }
    }

    async function underFault(
      id: number,
      change: () => Promise<void>,
      done: string,
    ): Promise<void> {
      const victim = prng.pick([cluster.controller, id, prng.pick(cluster.ids)]);
      const fault = async (): Promise<void> => {
        await world.sleep(prng.exponential(8));
        const end = await beginOutage(cluster, victim, prng.pick(OUTAGES), []);
        await world.sleep(prng.between(0, 2500));
        end();
      };
      await Promise.all([insist(change, done), fault(), topic.writeSome(prng, 3)]);
      await cluster.untilReady();
    }

    const heirs = prng.shuffled(LATER);
    for (const [at, old] of prng.shuffled(FIRST).entries()) {
      const heir = heirs[at] ?? 0;
      await underFault(heir, () => client.admin.addVoter(heir), 'DUPLICATE_VOTER');
      await underFault(old, () => client.admin.removeVoter(old), 'VOTER_NOT_FOUND');
      await world.sleep(prng.between(0, 1000));
      assertInSimulation(
        !votersOf(cluster.controller).includes(old),
        `wrong-voters: node ${old} votes again`,
      );
    }
    await untilLaterVote();

    const { term } = cluster.monitor.quorum.latest;
    await killNodesAtOnce(cluster, FIRST, 'lose');
    await cluster.start(FIRST);
    await world.sleep(1000);
    assertInSimulation(
      cluster.monitor.quorum.latest.term === term,
      'needless-election: after removed voters restarted',
    );
    await untilLaterVote();

    const wiped = prng.pick(LATER);
    await killNodesAtOnce(cluster, [wiped], 'lose');
    cluster.wipe(wiped);
    await cluster.start([wiped]);
    await untilLaterVote();
    await cluster.until(() => cluster.healthProblems());

    const rest = [...LATER, BROKER];
    await killNodesAtOnce(cluster, cluster.ids, 'lose');
    await cluster.start(rest);
    await topic.writeSome(prng, 3);
    await topic.readAll();
    await world.within('the client is closed', LIVENESS_TIMEOUT_MS, client.close());
  },
);
