/** Faults of the object store. Half of them hit one node, and the others all. */
import { drawObjectStoreFaults } from '../../world/simulated-store.ts';
import type { SimulatedObjectStore } from '../../world/simulated-store.ts';
import type { ObjectStoreFault } from '../swarm-plan.ts';
import type { Prng } from '../../world/prng.ts';
import type { SwarmStepAction } from './step-context.ts';

const storeFault =
  (
    begin: (store: SimulatedObjectStore, host: string | undefined, prng: Prng) => () => void,
  ): SwarmStepAction =>
  async ({ cluster, id, prng, wait }) => {
    if (cluster.store === undefined) return 'skipped';
    const end = begin(cluster.store, prng.chance(0.5) ? cluster.hostOf(id) : undefined, prng);
    return wait().then(end);
  };

export const OBJECT_STORE_FAULT_ACTIONS: Readonly<Record<ObjectStoreFault, SwarmStepAction>> = {
  storeOutage: storeFault((store, host, prng) =>
    store.outage({
      host,
      answerMs: prng.pick([1, 50, 1_500]),
      error: prng.pick(['UNAVAILABLE', 'UNAVAILABLE', 'REFUSED']),
    }),
  ),
  garbledReads: storeFault((store, host, prng) =>
    store.degrade(
      { ...store.faults, garbleChance: prng.pick([0.05, 0.5]) },
      (request) => (host ?? request.host) === request.host,
    ),
  ),
  flakyStore: storeFault((store, host, prng) =>
    store.degrade(
      drawObjectStoreFaults(prng),
      (request) => (host ?? request.host) === request.host,
    ),
  ),
};
