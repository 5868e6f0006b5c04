/**
 * Starts a run on the data directories that an earlier version has written. Nodes 1 to 3 get them, and node 0 is a new
 * broker. The power may fail during the first start, which converts the files.
 */
import { Buffer } from 'node:buffer';
import { parentDirectoryOf } from '@relevo/log/files/checkpoint-file';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type { OldReleaseClusterData, OldReleaseRecording } from './recording-format.ts';
import { keepRemovingThrottles } from './steps/moves.ts';
import { crashAndRestart } from './steps/process-faults.ts';
import type { SwarmContext } from './steps/step-context.ts';
import type { SwarmCluster } from './swarm-cluster.ts';

const GROUP = 'readers';

/** Gives the nodes the data of an earlier release, and tells the checkers. */
export function unpackOldReleaseData(
  world: SimulationWorld,
  recording: OldReleaseRecording,
  cluster: SwarmCluster,
): void {
  const { commit, hasDelivery } = recording;
  world.note('phase', 'scenario', `the data directories are from commit ${commit}`);
  if (hasDelivery === true) cluster.outdated.clear();
  writeOldReleaseData(recording, cluster);
  cluster.monitor.partitions.inherit();
}

/** Writes the saved data directories to the nodes' simulated disks, and syncs them. */
export function writeOldReleaseData(
  { files }: OldReleaseRecording,
  cluster: SimulatedCluster,
): void {
  for (const [name, content] of Object.entries(files)) {
    const [node = '', ...below] = name.split('/');
    const { disk, dataDir } = cluster.replica(Number(node.replace('broker-', '')));
    const path = [dataDir, ...below].join('/');
    const bytes = Buffer.from(content, 'base64');
    const port = disk.port();
    port.makeDirectory(parentDirectoryOf(path));
    const file = port.open(path, 'create');
    file.write(bytes, 0);
    file.datasyncNow();
    file.close();
    for (let at = path; at !== ''; at = parentDirectoryOf(at))
      port.syncDirectoryNow(parentDirectoryOf(at) || '/');
  }
}

/** Cuts the power of some nodes, up to twice, in the first moments after their start. */
export async function cutPowerDuringFirstStart(
  world: SimulationWorld,
  cluster: SwarmCluster,
): Promise<void> {
  const cuts = cluster.voters.map(async (id) => {
    const prng = world.prng.split(`first start/${id}`);
    const wait = (): Promise<void> => world.sleep(prng.exponential(50));
    for (let left = prng.integer(0, 2); left > 0; left--) {
      await world.sleep(prng.exponential(prng.pick([1, 20, 300])));
      await crashAndRestart({ cluster, id, wait }, { unsynced: 'lose' });
    }
  });
  await Promise.all(cuts);
  await cluster.untilReady(cluster.members);
}

/** Lets any throttled reassignment in an earlier release's saved data finish, by removing its throttle. */
export async function finishOldReleaseReassignments(swarm: SwarmContext): Promise<void> {
  const stopLifting = keepRemovingThrottles(swarm);
  await swarm.cluster.untilFullyHealthy();
  await stopLifting();
}

/** Rejects unless the cluster returns the recorded records and offsets. */
export async function checkOldReleaseDataReadable(
  { world, client }: Pick<SwarmContext, 'world' | 'client'>,
  recording: OldReleaseRecording,
): Promise<void> {
  const missing = new Map(recording.records.map((record) => [placeOf(record), record.value]));
  const topics = [...new Set(recording.records.map(({ topic }) => topic))];
  const read = async (): Promise<void> => {
    for await (const record of client.consumer({ topics, from: 'earliest' })) {
      const place = placeOf(record);
      if (missing.get(place) !== (record.value?.toString() ?? null))
        throw new Error(`upgrade: ${place} is not the recorded record`);
      missing.delete(place);
      if (missing.size === 0) return;
    }
  };
  await world.within('upgrade: all recorded records are read', LIVENESS_TIMEOUT_MS, read());
  if (recording.committed === undefined) return;
  const found = (await client.admin.describeGroup(GROUP)).partitions.map(placeOf);
  if (found.join() !== recording.committed.map(placeOf).join())
    throw new Error(`upgrade: the group ${GROUP} has other offsets now: ${found.join(', ')}`);
}

const placeOf = ({ topic, partition, offset }: OldReleaseClusterData): string =>
  `${topic}-${partition}@${offset}`;
