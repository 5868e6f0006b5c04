/**
 * All brokers crash, and one loses synced data at the end of its logs or journal. That is hard to
 * detect: zeroed sectors look like a torn write, and missing whole batches leave no trace. The
 * brokers restart in any order. A replica that lacks records must not lead or make others truncate,
 * and no acknowledged record may be lost.
 */
import { partitionName } from '@relevo/base/ids';
import { journalNumber } from '@relevo/log/journal/journal-reader';
import { storedBatchesInFile, replicaDirectoryOf } from '../checkers/replica-checker.ts';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import type { Scenario } from '../cluster/run.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { killNodesAtOnce } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import { SECTOR_BYTES } from '../world/simulated-file-tree.ts';
import type { Prng } from '../world/prng.ts';

const PARTITIONS = 4;
/** Long enough for a checkpoint to be written, which lets a broker notice if earlier records go missing. */
const PAST_CHECKPOINT_MS = 6_000;

export const lostDiskSectorsScenario: Scenario = scriptedScenario(
  'lost-sectors',
  async ({ world, prng, start }) => {
    const settings = prng.chance(0.5) ? {} : { 'log.young.bytes.max': '0' };
    // With five brokers, the controllers keep their quorum while two of a partition's replicas are
    // down.
    const brokers = world.prng.split('brokers').chance(0.5) ? 3 : 5;
    const rig = await start({ brokers, settings: () => settings });
    const { cluster } = rig;
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: PARTITIONS,
      replicationFactor: 3,
    });
    const write = (): Promise<void> =>
      topic.writeSome(prng, prng.integer(5, 40), prng.pick([0, 50, 600]));
    await cluster.untilFullyHealthy();
    for (let round = prng.integer(1, 3); round > 0; round--) {
      await write();
      if (prng.chance(0.3)) await world.sleep(PAST_CHECKPOINT_MS);
      if (prng.chance(0.5)) await write();
      await restartAll(cluster, prng);
      await cluster.untilFullyHealthy();
      await topic.untilCopied();
    }
    await write();
    await topic.untilCopied();
  },
);

async function restartAll(cluster: InvariantCheckedCluster, prng: Prng): Promise<void> {
  const ids = [...cluster.ids];
  await killNodesAtOnce(cluster, ids, prng.pick(['keep', 'lose']));
  const victim = prng.pick(ids);
  loseEnds(cluster, victim, prng);
  // Often start the victim first, when no other replica can take over yet.
  if (prng.chance(0.5)) ids.sort((a, b) => Number(b === victim) - Number(a === victim));
  // Sometimes start a partition's other replicas late, so that the damaged one is alone at first.
  const held = cluster
    .partitions(DEFAULT_WORKLOAD_TOPIC)
    .filter(({ replicas }) => replicas.some((id) => id === victim));
  const isAlone = ids.length > 3 && !prng.chance(0.3) && held.length > 0;
  const late: readonly number[] = isAlone
    ? prng.pick(held).replicas.filter((id) => id !== victim)
    : [];
  const boot = async (id: number): Promise<void> => {
    const afterMs = late.includes(id)
      ? prng.between(2_000, 5_000)
      : prng.pick([0, prng.integer(0, 300), prng.integer(0, 4_000)]);
    await cluster.world.sleep(id === victim && prng.chance(0.5) ? 0 : afterMs);
    cluster.boot(id);
  };
  await Promise.all(ids.map(boot));
}

function loseEnds(cluster: InvariantCheckedCluster, victim: number, prng: Prng): void {
  const { disk, dataDir } = cluster.replica(victim);
  const note = (kind: string, what: string): void => {
    cluster.damage.markCorrupted(victim);
    cluster.world.count(kind);
    cluster.world.note('injury', simulatedBrokerHost(victim), what);
  };
  /** Zeroes some sectors from a random position, most often up to the end of the file. */
  const loseSectors = (kind: string, path: string): void => {
    const size = disk.contents(path).length;
    if (size === 0) return;
    const sectors = Math.ceil(size / SECTOR_BYTES);
    const from = prng.integer(0, sectors - 1) * SECTOR_BYTES;
    const lost = prng.chance(0.7) ? sectors : prng.integer(1, 3);
    const bytes = Math.min(lost * SECTOR_BYTES, size - from);
    disk.overwrite(path, new Uint8Array(bytes), from);
    note(kind, `lost bytes ${from} to ${from + bytes} of ${path}`);
  };
  /** Cuts a file at a batch boundary, so that what is left looks complete. */
  const loseBatches = (path: string): void => {
    const starts = storedBatchesInFile(disk.contents(path), path).map(({ position }) => position);
    if (starts.length === 0) return;
    const size = prng.pick(starts);
    disk.shorten(path, size);
    note('wholeBatches', `lost the batches from byte ${size} on in ${path}`);
  };
  for (const { name } of disk.list(dataDir))
    if (journalNumber(name) !== undefined) loseSectors('journals', `${dataDir}/${name}`);
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const directory = replicaDirectoryOf(dataDir, partitionName(DEFAULT_WORKLOAD_TOPIC, partition));
    if (disk.lookup(directory) === undefined || prng.chance(0.3)) continue;
    const last = disk.list(directory).findLast(({ name }) => name.endsWith('.log'));
    if (last === undefined) continue;
    if (prng.chance(0.4)) loseBatches(`${directory}/${last.name}`);
    else loseSectors('segments', `${directory}/${last.name}`);
  }
}
