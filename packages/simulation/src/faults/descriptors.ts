/** Makes a node's opens fail with EMFILE. That destroys nothing, so it may hit any number of nodes. */
import type { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';

/** The share of the calls that fail. With 1, not even a descriptor that is given up helps. */
const SHARES = [0.1, 0.4, 1, 1];

/** Begins a shortage of descriptors, and returns a function that ends it. A restart ends it too. */
export function beginFileDescriptorShortage(
  cluster: SimulatedCluster,
  id: number,
  prng: Prng,
): () => void {
  const { disk } = cluster.process(id);
  const node = cluster.node(id);
  const share = prng.pick(SHARES);
  const calls = prng.split(`calls of ${id} at ${cluster.world.nowMs}`);
  cluster.world.note('fault', cluster.hostOf(id), `${100 * share}% of the opens fail with EMFILE`);
  disk.lacksDescriptor = () =>
    node !== undefined && cluster.node(id) === node && calls.chance(share);
  return () => {
    disk.lacksDescriptor = undefined;
  };
}
