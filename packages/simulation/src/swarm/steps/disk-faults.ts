/** Slow, hung and full disks, failing opens, and the faults that destroy data. */
import { partitionName } from '@relevo/base/ids';
import { replicaDirectoryOf, segmentBatches } from '../../checkers/replica-checker.ts';
import { beginFileDescriptorShortage } from '../../faults/descriptors.ts';
import {
  drawFsyncFault,
  damageFile,
  deleteRandomDataSubdirectory,
} from '../../faults/file-damage.ts';
import type { FileDamage } from '../../faults/file-damage.ts';
import type { SimulatedDisk } from '../../world/simulated-disk.ts';
import { damageIdleReplicaStep } from '../quiet.ts';
import type { DiskFault } from '../swarm-plan.ts';
import { crashAndRestart } from './process-faults.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext } from './step-context.ts';

const REGISTRATION_MS = 1_500;
/** The time that a node gets to close its files and exit after a disk error. */
const EXIT_MS = 500;

export const DISK_FAULT_ACTIONS: Readonly<Record<DiskFault, SwarmStepAction>> = {
  slowDisk: skipFaultIfResourceLocked(
    'latency',
    'node',
    async ({ cluster, plan, id, prng, wait }) => {
      const { disk } = cluster.replica(id);
      const slow = { meanMs: prng.pick([20, 100]), tailChance: 0.05, tailMs: 500 };
      disk.latency = { sync: slow, read: slow };
      disk.delaysWrites = true;
      await wait();
      disk.delaysWrites = false;
      disk.latency = plan.diskLatency;
    },
  ),
  hungDisk: skipFaultIfResourceLocked('latency', 'node', async ({ cluster, id, wait }) => {
    const { disk } = cluster.replica(id);
    disk.hang();
    await wait();
    disk.unhang();
  }),
  fullDisk: skipFaultIfResourceLocked('disk', 'node', async (context) => {
    const { disk } = context.cluster.replica(context.id);
    const { capacityBytes } = disk;
    disk.capacityBytes = disk.usedBytes + context.prng.pick([0, 100, 20_000]);
    await whileFailing(context);
    disk.capacityBytes = capacityBytes;
  }),
  failingOpens: skipFaultIfResourceLocked(
    'descriptors',
    'node',
    async ({ cluster, id, prng, wait }) => {
      const end = beginFileDescriptorShortage(cluster, id, prng);
      await wait();
      end();
    },
  ),
  bitFlip: injury('bitFlip'),
  zeroedSector: injury('zeroedSector'),
  lostTail: injury('lostTail'),
  vanishedFile: injury('vanishedFile'),
  misdirectedWrite: injury('misdirectedWrite'),
  vanishedDirectory: damage((context) =>
    atRest(context, () => {
      const { disk, dataDir } = context.cluster.replica(context.id);
      injured(
        context,
        `lost the directory ${deleteRandomDataSubdirectory(disk, dataDir, context.prng)}`,
      );
    }),
  ),
  // The quorum removes a wiped voter, and adds it again with its new identity. Where addresses
  // change, the whole machine is replaced, so the settings of all nodes name an outdated address.
  wipedDisk: damage((context) =>
    atRest(context, () => {
      const { cluster, plan, id } = context;
      cluster.wipe(id);
      if (plan.addresses !== undefined) cluster.relocate(id);
    }),
  ),
  olderDisk: damage(restoreOlderDisk),
  damagedRestart: skipFaultIfResourceLocked('restart', 'cluster', damagedRestart),
  quietDamage: damage(damageIdleReplicaStep),
  failingSync: errors((disk, { prng }) =>
    disk.fail({ operation: 'datasync', ...drawFsyncFault(prng) }),
  ),
  failingReads: errors((disk, { prng }) => (disk.errorRates.read = prng.pick([0.02, 0.5]))),
  failingWrites: errors((disk, { prng }) => (disk.errorRates.write = prng.pick([0.02, 0.5]))),
};

function damage(action: SwarmStepAction): SwarmStepAction {
  return skipFaultIfResourceLocked('disk', 'node', async (context) => {
    if (context.cluster.damage.olderCopies.has(context.id)) return 'skipped';
    context.cluster.damage.add(context.id);
    return action(context);
  });
}

function injured({ world, cluster, id }: SwarmStepContext, what: string): void {
  cluster.damage.markCorrupted(id);
  world.note('injury', cluster.hostOf(id), what);
}

/** Changes the disk while the node is down. */
function atRest(context: SwarmStepContext, change: () => void): Promise<void> {
  const wait = (): Promise<void> => context.wait().then(change);
  return crashAndRestart({ ...context, wait }, { unsynced: context.prng.pick(['keep', 'lose']) });
}

/** Damages one file of a node, which may be running. */
function injury(kind: FileDamage): SwarmStepAction {
  return damage(async (context) => {
    const { cluster, id, prng } = context;
    const { disk, dataDir } = cluster.replica(id);
    const change = (): void => {
      const file = damageFile(disk, dataDir, kind, prng);
      if (file !== undefined) injured(context, `${kind}: ${file.what} of ${file.path}`);
    };
    if (prng.chance(0.5)) await atRest(context, change);
    else change();
  });
}

/** Makes a fault in which a disk returns errors for a while. Afterwards, the node is killed and restarted. */
function errors(
  begin: (disk: SimulatedDisk, context: SwarmStepContext) => unknown,
): SwarmStepAction {
  return damage(async (context) => {
    const { disk } = context.cluster.replica(context.id);
    injured(context, 'the disk returns errors');
    begin(disk, context);
    await whileFailing(context);
    disk.clearFaults();
    await crashAndRestart(
      { ...context, wait: () => Promise.resolve() },
      { unsynced: context.prng.pick(['keep', 'lose']) },
    );
  });
}

async function whileFailing({ world, cluster, id, wait }: SwarmStepContext): Promise<void> {
  cluster.failingUntilMs.set(id, Infinity);
  await wait();
  cluster.failingUntilMs.set(id, world.nowMs + EXIT_MS);
}

/** Cuts the power of all nodes, and removes the tail of one partition's log on its preferred replicas. */
async function damagedRestart(context: SwarmStepContext): Promise<'skipped' | void> {
  const { world, cluster, plan, topics, prng } = context;
  if (topics.live.length === 0) return 'skipped';
  const { name: topic } = prng.pick(topics.live);
  const name = partitionName(topic, 0);
  const { damage: damaged } = cluster;
  const replicas = cluster.partitions(topic)[0]?.replicas ?? [];
  const victims = replicas.slice(0, plan.damagedMax ?? 1).map((wanted) => {
    const id = damaged.pickNode(wanted, plan.damagedMax);
    damaged.add(id);
    return id;
  });
  const shorten = (id: number): void => {
    const { disk, dataDir } = cluster.replica(id);
    if (disk.lookup(replicaDirectoryOf(dataDir, name)) === undefined) return;
    const batches = segmentBatches(disk, dataDir, name);
    const last = batches.filter(({ file }) => file === batches.at(-1)?.file);
    if (last.length === 0) return;
    const { file, position, baseOffset } = prng.pick(last);
    // Mostly cut exactly between two batches, so that the file still looks intact.
    disk.shorten(`${replicaDirectoryOf(dataDir, name)}/${file}`, position + prng.pick([0, 0, 20]));
    injured({ ...context, id }, `${name} has lost the offsets from ${baseOffset} on`);
  };
  const restart = (id: number): Promise<void> => {
    const wait = async (): Promise<void> => {
      await context.wait();
      if (victims.includes(id)) shorten(id);
      await world.sleep(prng.exponential(victims.includes(id) ? 30 : 300));
    };
    return crashAndRestart({ cluster, id, wait }, { unsynced: 'lose' });
  };
  await Promise.all(cluster.members.map(restart));
}

/**
 * Copies a broker's disk, restarts the broker, and then puts the copy back. The restart is needed
 * because the cluster recognises an outdated disk only by its lower count of starts.
 */
async function restoreOlderDisk(context: SwarmStepContext): Promise<'skipped' | void> {
  const { world, cluster, plan, id } = context;
  const { disk } = cluster.replica(id);
  if (id >= plan.brokers || !cluster.serves(id) || cluster.damage.corruptedNodes.has(id))
    return 'skipped';
  const older = disk.snapshot();
  await crashAndRestart(context, { unsynced: 'keep' });
  await world.sleep(REGISTRATION_MS);
  if (!cluster.serves(id)) return 'skipped';
  return atRest(context, () => {
    disk.restore(older);
    injured(context, 'the disk was replaced by an older copy');
    cluster.damage.olderCopies.add(id);
  });
}
