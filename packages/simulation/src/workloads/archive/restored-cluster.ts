/** An empty cluster that restores a backup under faults, while the original cluster keeps running. */
import { defined } from '@relevo/base/assert';
import type { ArchiveChecker, ExpectedRestorePoint } from '../../checkers/archive-checker.ts';
import { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import type { SimulatedClusterOptions } from '../../cluster/simulated-cluster.ts';
import type { Prng } from '../../world/prng.ts';
import { drawObjectStoreFaults } from '../../world/simulated-store.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { bootSimulatedClient } from '../workload.ts';
import {
  checkRestoredPartition,
  checkRestoredTransactions,
  retryUntilClusterAnswers,
} from './check-restored.ts';

export interface RestoredCluster extends SimulatedClusterFixture {
  readonly point: ExpectedRestorePoint;
}

/** Picks a complete restore point. It prefers those taken during a transaction's commit, because they are rare. */
export function pickRestorePoint(
  { cluster }: SimulatedClusterFixture,
  checker: ArchiveChecker,
  prng: Prng,
): ExpectedRestorePoint | undefined {
  const listed = [...cluster.image.points.keys()].flatMap((id) => checker.points.get(id) ?? []);
  return prng
    .shuffled(listed.filter(({ isPartial }) => !isPartial))
    .sort((one, other) => other.decided.size - one.decided.size)[0];
}

export async function restoreSimulatedCluster(
  old: SimulatedClusterFixture,
  checker: ArchiveChecker,
  options: SimulatedClusterOptions,
): Promise<RestoredCluster> {
  const { world } = old;
  const prng = world.prng.split(`restore/${options.name}`);
  const cluster = new InvariantCheckedCluster(world, {
    ...options,
    store: checker.store,
    isRecorded: (name) => name.startsWith('__'),
  });
  checker.watch(cluster);
  await cluster.start();
  const client = await bootSimulatedClient(world, `${options.name}-client`, cluster.addresses);
  await cluster.until(() =>
    cluster.image.archive &&
    [...old.cluster.image.points.keys()].some((id) => checker.points.get(id)?.isPartial === false)
      ? []
      : ['no point can be restored'],
  );
  const faults = Promise.all(
    Array.from({ length: prng.integer(0, 3) }, (_, at) =>
      disturb(cluster, checker, prng.split(`fault/${at}`)),
    ),
  );
  // Before each retry, check whether the failed call took effect, and pick a point that still
  // exists.
  const id = await retryUntilClusterAnswers(world, 'a cluster is restored', async () => {
    const restoredFrom = (): string | undefined => cluster.image.archive?.restoredFrom || undefined;
    if (restoredFrom() === undefined)
      await client.admin.backups.restoreCluster(
        defined(pickRestorePoint(old, checker, prng), 'the last point stays').id,
        { wait: false },
      );
    return restoredFrom();
  });
  const point = defined(checker.points.get(id), 'the point was listed');
  const restored = { world, cluster, client, point };
  await Promise.all([faults, checkRestoredCluster(restored)]);
  await cluster.untilFullyHealthy();
  await checkRestoredTransactions(old, restored, point);
  world.count('archive: clusters restored');
  world.count('archive: clusters restored during a commit', Math.sign(point.decided.size));
  return restored;
}

export async function checkRestoredCluster(restored: RestoredCluster): Promise<void> {
  const { point } = restored;
  const ofUsers = point.partitions.filter(({ topic }) => !topic.startsWith('__'));
  await Promise.all(ofUsers.map((model) => checkRestoredPartition(restored, point, model)));
}

async function disturb(
  cluster: InvariantCheckedCluster,
  { store }: ArchiveChecker,
  prng: Prng,
): Promise<void> {
  const { world } = cluster;
  const id = prng.pick(cluster.ids);
  const crash = (ids: readonly number[], unsynced: 'keep' | 'lose'): (() => void) => {
    for (const each of ids) void cluster.process(each).kill({ unsynced });
    return () => {
      for (const each of ids) if (!cluster.process(each).alive) cluster.boot(each);
    };
  };
  const faults = {
    kill: () => crash([id], 'keep'),
    powerCut: () => crash([id], 'lose'),
    powerCutAll: () => crash(cluster.ids, 'lose'),
    isolate: () => cluster.isolate(id, { out: true, into: true }, []),
    storeOutage: () => store.outage({ host: cluster.hostOf(id) }),
    flakyStore: () =>
      store.degrade(drawObjectStoreFaults(prng), ({ host }) => cluster.hosts.includes(host)),
  };
  // Most faults hit the leaders while they load their partitions.
  if (prng.chance(0.7))
    await world.until(
      'the metadata is restored',
      () => cluster.image.archive?.restoredFrom !== '',
      Infinity,
    );
  await world.sleep(prng.exponential(5 * store.faults.latencyMs));
  const [kind, begin] = prng.pick(Object.entries(faults));
  world.note('fault', cluster.hostOf(id), kind);
  world.count(`fault during a restore: ${kind}`);
  const end = begin();
  await world.sleep(prng.pick([50, 400, 1_500]));
  end();
}
