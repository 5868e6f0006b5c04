/** Faults of the object store. Half of them hit one node, and the others all. */
import { drawStoreFaults } from '../../world/simulated-store.ts';
import type { SimulatedStore } from '../../world/simulated-store.ts';
import type { StoreFault } from '../swarm-plan.ts';
import type { Prng } from '../../world/prng.ts';
import type { StepAction } from './step-context.ts';

const storeFault =
  (
    begin: (store: SimulatedStore, host: string | undefined, prng: Prng) => () => void,
  ): StepAction =>
  async ({ cluster, id, prng, wait }) => {
    if (cluster.store === undefined) return 'skipped';
    const end = begin(cluster.store, prng.chance(0.5) ? cluster.hostOf(id) : undefined, prng);
    return wait().then(end);
  };

export const STORE_ACTIONS: Readonly<Record<StoreFault, StepAction>> = {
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
    store.degrade(drawStoreFaults(prng), (request) => (host ?? request.host) === request.host),
  ),
};
