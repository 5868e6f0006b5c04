/**
 * Repeatedly takes the controller quorum away from three busy brokers, and also partitions the
 * network. While only the quorum is missing, partitions must accept writes and a consumer group
 * must keep working. A leader that gets replaced must stop serving its clients (invariant P9).
 */
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import type { Scenario } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { beginOutage } from '../faults/outages.ts';
import { GroupWorkload } from '../workloads/group-workload.ts';
import { SIMULATED_KAFKA_LISTENER_SETTINGS } from '../workloads/kafka/simulated-kafka-client-factory.ts';
import { probeReplacedLeaderReads } from '../workloads/lease-probes.ts';
import { repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { Prng } from '../world/prng.ts';

const BROKERS = [0, 1, 2];
const PARTITIONS = 3;
const SETTINGS = {
  ...SIMULATED_KAFKA_LISTENER_SETTINGS,
  'offsets.topic.num.partitions': '1',
  'group.initial.rebalance.delay.ms': '0',
  'group.consumer.session.timeout.ms': '3000',
  'group.consumer.heartbeat.interval.ms': '500',
  'group.consumer.disconnect.grace.ms': '1500',
  'replica.lag.time.max.ms': '1500',
  'leader.handback.delay.ms': '200',
};
/** A controller outage this long outlasts the normal leases of partition leaders and group members. */
const LEASES_END_MS = 4_500;
const SERVED_WITHIN_MS = 3_000;

export const lostQuorumScenario: Scenario = scriptedScenario(
  'lost-quorum',
  async ({ world, prng, start }) => {
    const voters = prng.chance(0.3) ? [3, 4, 5] : [3];
    const rig = await start({
      brokers: BROKERS.length + voters.length,
      voters,
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      settings: (id) =>
        voters.includes(id) ? { ...SETTINGS, 'process.roles': 'controller' } : SETTINGS,
    });
    const { cluster } = rig;
    const brokers = BROKERS.map(simulatedBrokerGrpcAddress);
    const client = await bootSimulatedClient(world, 'canary', brokers);
    const group = new GroupWorkload(world, prng, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      group: 'billing',
      brokers,
      keys: 1,
      partitions: 2,
      isGentle: false,
      speaksKafka: prng.chance(0.4),
      workMs: 1,
    });
    await group.start(client);
    const flood = await TopicUnderWriteLoad.create(
      { ...rig, client: await bootSimulatedClient(world, 'greedy', brokers) },
      { topic: 'flood', partitions: PARTITIONS },
    );
    await flood.write(0);
    await cluster.until(() => (group.ledger.deliveredCount > 0 ? [] : ['the group has no record']));
    await cluster.untilFullyHealthy();
    const stops = [
      probeReplacedLeaderReads(cluster),
      await beGreedy(rig, flood, prng.split('greed')),
    ];

    let restoreQuorum = await loseQuorum(rig, prng);
    await world.sleep(LEASES_END_MS);
    const writes = Promise.all(flood.partitions.map((partition) => flood.write(partition)));
    await world.within('writes go on without a controller', SERVED_WITHIN_MS, writes);
    const { ledger, sent } = group;
    const hasProcessed = (): boolean => ledger.deliveredCount - ledger.redeliveredCount > sent;
    await world.until('the group goes on without a controller', hasProcessed, SERVED_WITHIN_MS);

    // A second member competes for the partitions as soon as any coordinator lets it join.
    group.members[1]?.boot();
    for (let round = prng.integer(1, 2); round > 0; round--) {
      splitNetwork(rig, prng);
      await world.sleep(prng.between(0, 1_000));
      restoreQuorum();
      await world.sleep(prng.between(500, 5_000));
      restoreQuorum = await loseQuorum(rig, prng);
      await world.sleep(prng.between(0, 1_000));
      world.network.heal();
      await world.sleep(prng.between(0, 2_000));
    }
    restoreQuorum();
    await Promise.all([group.stopSending(), ...stops.map((stop) => stop())]);
    await cluster.untilFullyHealthy();
    await group.finish(client);
    await flood.untilCopied();
    await flood.readAll();
  },
  { clockDrift: 0.005 },
);

/** Stops a majority of the controllers, or cuts all off from the brokers. Returns a function that undoes this. */
async function loseQuorum(
  { world, cluster }: SimulatedClusterFixture,
  prng: Prng,
): Promise<() => void> {
  const kind = prng.pick(['kill', 'silentPowerCut', 'pause', 'unreachable'] as const);
  const { voters } = cluster;
  const spared = voters.length > 1 && prng.chance(0.5) ? prng.pick(voters) : undefined;
  const ends: (() => void)[] = [];
  for (const id of voters) {
    if (kind === 'unreachable')
      ends.push(world.cut(simulatedBrokerHost(id), BROKERS.map(simulatedBrokerHost)));
    else if (id !== spared) ends.push(await beginOutage(cluster, id, kind));
  }
  return () => ends.forEach((end) => end());
}

/** Cuts one or two brokers off from the controllers, from the other brokers, or from both. Clients reach all. */
function splitNetwork({ world, cluster }: SimulatedClusterFixture, prng: Prng): void {
  const first = prng.pick(BROKERS);
  const side = prng.chance(0.5) ? [first] : BROKERS.filter((id) => id !== first);
  const others = prng.pick([cluster.voters, BROKERS, cluster.ids, cluster.ids]);
  const hosts = others.filter((id) => !side.includes(id)).map(simulatedBrokerHost);
  const way = prng.pick(['both', 'both', 'out', 'into']);
  for (const id of side)
    world.cut(simulatedBrokerHost(id), hosts, { out: way !== 'into', into: way !== 'out' });
}

/** Sends bursts of records and of requests for all metadata, each of which keeps a broker's thread busy. */
async function beGreedy(
  { world, cluster }: SimulatedClusterFixture,
  flood: TopicUnderWriteLoad,
  prng: Prng,
): Promise<() => Promise<void>> {
  const cpuNsPerByte = prng.pick([200, 1_000, 3_000]);
  for (const id of BROKERS) cluster.process(id).cpuNsPerByte = cpuNsPerByte;
  const { transport } = await world.boot('asker');
  const channels = BROKERS.map((id) => transport.dial(simulatedBrokerGrpcAddress(id)));
  const bursts: Promise<unknown>[] = [];
  const stop = repeatUntilStopped(() => {
    const channel = prng.pick(channels);
    for (let left = prng.integer(5, 30); left > 0; left--) {
      const asked = channel.call(
        MetadataService.getMetadata,
        { topics: [] },
        { deadlineMs: 10_000 },
      );
      bursts.push(flood.write(prng.pick(flood.partitions), 1_000), Promise.allSettled([asked]));
    }
    return world.sleep(prng.exponential(1_000));
  });
  return async () => {
    await stop();
    await Promise.all(bursts);
  };
}
