/** Checks that a replaced leader soon stops serving, even if it cannot reach a controller (invariant P9). */
import { partitionName } from '@relevo/base/ids';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { repeatUntilStopped } from './rig.ts';

const PROBE_EVERY_MS = 100;
const ONE_BYTE = { leaderEpoch: -1, maxBytes: 1, atLeastOne: true };

/** Keeps reading from replaced leaders, to check that they refuse. The returned function stops that. */
export function probeReplacedLeaderReads(cluster: InvariantCheckedCluster): () => Promise<void> {
  const { world } = cluster;
  const allowedMs = cluster.config(0)['broker.session.timeout.ms'] + PROBE_EVERY_MS;
  /** When each old leader was first seen still leading after its replacement, by partition and leader epoch. */
  const replacedMs = new Map<string, number>();

  async function probe(topicId: string, partition: number, name: string): Promise<void> {
    const at = { topicId, partition };
    const leaders = cluster.ids.flatMap((id) => {
      const io = cluster.process(id).alive ? cluster.parts(id)?.partitions : undefined;
      const led = io?.led(at);
      return io && led ? [{ id, io, ...led }] : [];
    });
    for (const { id, io, leaderEpoch, highWatermark: offset } of leaders) {
      if (io.hasLease() || leaders.every((other) => other.leaderEpoch <= leaderEpoch)) continue;
      const key = `${name} in epoch ${leaderEpoch}`;
      const sinceMs = replacedMs.getOrInsertComputed(key, () => world.nowMs);
      if (world.nowMs - sinceMs < allowedMs) continue;
      world.count('checked: replaced leaders');
      const { kind } = await io.read(at, { ...ONE_BYTE, offset });
      assertInSimulation(
        kind === 'refused',
        `P9: broker ${id} serves ${key}, ${allowedMs} ms after it was replaced`,
      );
    }
  }

  return repeatUntilStopped(async () => {
    for (const { id, name, partitions } of cluster.image.topicsById.values())
      for (const number of partitions.keys()) await probe(id, number, partitionName(name, number));
    await world.sleep(PROBE_EVERY_MS);
  });
}
