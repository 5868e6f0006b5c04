/** Faults that take one node away for a while, and destroy no durable data. */
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import type { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';

export type NodeOutageKind =
  /** SIGKILL. The page cache stays. */
  | 'kill'
  /** Unsynced data is kept, lost or torn. Peers get connection resets. */
  | 'powerCut'
  /** A power cut after which peers get no connection resets: the host is silent until it is back. */
  | 'silentPowerCut'
  /** SIGTERM. */
  | 'stop'
  /** SIGSTOP. */
  | 'pause'
  /** The process is paused, and its host also stops answering on the network. */
  | 'freeze'
  /** Network cuts: `isolate` blocks both directions, `deaf` incoming traffic, and `mute` outgoing traffic. */
  | 'isolate'
  | 'deaf'
  | 'mute';

/** Crashes, a pause and a clean stop. */
const PROCESS_OUTAGES: readonly NodeOutageKind[] = ['kill', 'powerCut', 'pause', 'stop'];

/** Starts an outage of a node, and returns a function that ends it. Network cuts also block the `outsiders` hosts. */
export async function beginOutage(
  cluster: SimulatedCluster,
  id: number,
  kind: NodeOutageKind,
  outsiders?: readonly string[],
): Promise<() => void> {
  const process = cluster.process(id);
  cluster.world.note('fault', simulatedBrokerHost(id), kind);
  cluster.world.count(`fault of a broker: ${kind}`);
  switch (kind) {
    case 'pause':
      process.pause();
      return () => process.resume();
    case 'freeze':
      process.freeze();
      return () => process.thaw();
    case 'isolate':
    case 'deaf':
    case 'mute':
      return cluster.isolate(id, { out: kind !== 'deaf', into: kind !== 'mute' }, outsiders);
    case 'stop':
      await cluster.world.within(`broker ${id} has stopped`, LIVENESS_TIMEOUT_MS, cluster.stop(id));
      break;
    case 'kill':
    case 'powerCut':
    case 'silentPowerCut':
      await process.kill({
        unsynced: kind === 'kill' ? 'keep' : 'lose',
        silent: kind === 'silentPowerCut',
      });
  }
  // The node may be running again already, if an overlapping outage has restarted it.
  return () => {
    if (!process.alive) cluster.boot(id);
  };
}

/** Takes a node out for `forMs`, and waits until all nodes are ready. Network cuts do not affect clients. */
export async function runOutage(
  cluster: SimulatedCluster,
  id: number,
  kind: NodeOutageKind,
  forMs: number,
): Promise<void> {
  const end = await beginOutage(cluster, id, kind, []);
  await cluster.world.sleep(forMs);
  cluster.world.note('undo', simulatedBrokerHost(id), kind);
  end();
  await cluster.untilReady();
}

/** Crashes, pauses or stops a random node for up to `forMsMax`. */
export const runRandomOutage = (
  cluster: SimulatedCluster,
  prng: Prng,
  forMsMax: number,
): Promise<void> =>
  runOutage(cluster, prng.pick(cluster.ids), prng.pick(PROCESS_OUTAGES), prng.integer(0, forMsMax));

/** Kills these nodes in the same moment. */
export async function killNodesAtOnce(
  cluster: SimulatedCluster,
  ids: readonly number[],
  unsynced: 'keep' | 'lose',
): Promise<void> {
  await Promise.all(ids.map((id) => cluster.process(id).kill({ unsynced })));
}
