/** Sets up the simulated network and the cluster for the scenarios `transactions` and `queues`. */
import { CoordinatorsService } from '@relevo/rpc/gen/cluster/coordinators';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { simulate } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import type { SimulatedClusterOptions } from '../cluster/simulated-cluster.ts';
import { drawFastBrokerSettings } from '../workloads/workload-context.ts';
import { Prng } from '../world/prng.ts';
import { formatTranscriptFields } from '../world/simulation-world.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

export const scenarioWithRandomNetwork =
  (run: (world: SimulationWorld) => Promise<void>): Scenario =>
  (seed, { onLog } = {}) => {
    const prng = new Prng(seed).split('world');
    const profile = {
      minMs: 0.02,
      meanMs: prng.pick([0.2, 1]),
      tailChance: prng.pick([0.005, 0.05]),
      tailMs: 10,
      // Delay some calls to coordinators, so that their replies can arrive after transaction
      // markers.
      hiccups: {
        path: CoordinatorsService.calls.path,
        chance: prng.pick([0, 0.3, 0.3, 0.3]),
        maxMs: 50,
      },
      breakChance: 0,
      bytesPerMs: 100_000,
    };
    const network = { profile, lanes: prng.pick([1, 4]) };
    return simulate({ seed, onLog, network }, run);
  };

/** Boots a cluster with short timeouts. The run fails if a broker with an intact disk logs an error. */
export function bootCluster(
  world: SimulationWorld,
  settingsOf?: SimulatedClusterOptions['settings'],
): InvariantCheckedCluster {
  const short = drawFastBrokerSettings(world);
  const cluster = new InvariantCheckedCluster(world, {
    settings: (id) => ({ ...short, ...settingsOf?.(id) }),
    isRecorded: () => true,
  });
  world.logListeners.add(({ level, process, event, fields }) => {
    if (level === 'error' && !cluster.damage.has(cluster.hosts.indexOf(process)))
      world.fail(
        new Error(`${process} logged an error: ${event} ${formatTranscriptFields(fields)}`),
      );
  });
  cluster.bootAll();
  return cluster;
}
