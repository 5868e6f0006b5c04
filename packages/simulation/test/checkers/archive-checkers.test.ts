/** States of the store that the archive's checker must reject, and that no mutation produces. */
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { ArchiveChecker } from '#compiled/checkers/archive-checker';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { expect, test } from 'vitest';

const SETTINGS = {
  'backup.interval.ms': '0',
  'archive.gc.interval.ms': '1000',
  'archive.range.bytes': '1024',
};

async function twoClusters(world: SimulationWorld) {
  const store = new SimulatedObjectStore(world);
  const checker = new ArchiveChecker(world, store);
  const start = async (name: string) => {
    const cluster = new InvariantCheckedCluster(world, {
      store,
      name,
      brokers: 1,
      settings: () => SETTINGS,
    });
    checker.watch(cluster);
    await cluster.start();
    await world.until('it has a folder', () => cluster.image.archive !== undefined, 5_000);
    return { cluster, client: await bootSimulatedClient(world, name, cluster.addresses) };
  };
  const [old, fresh] = [await start('old'), await start('fresh')];
  await old.client.admin.createTopic({ topic: 'orders', assignment: [[0]] });
  await old.client
    .producer({ compression: 'none' })
    .send({ topic: 'orders', value: 'x'.repeat(2_000) });
  return { world, store, checker, old, fresh, point: await old.client.admin.backups.create() };
}

function staged(run: (stage: Awaited<ReturnType<typeof twoClusters>>) => Promise<void>) {
  const world = new SimulationWorld({ seed: 1 });
  return world.run(async () => run(await twoClusters(world)));
}

test('a write into the folder of another cluster is found', async () => {
  const run = staged(({ store, point }) => store.port('fresh-0').put(`${point.generation}/x`, []));
  await expect(run).rejects.toThrow(/B3: fresh-0 of generation/);
});

test('only what no root reaches is garbage', () =>
  staged(async ({ store, checker, old, point }) => {
    const key = `${point.generation}/tails/x`;
    await store.port('old-0').put(key, []);
    expect(checker.uncollectedObjects(old.cluster)).toEqual([key]);
  }));

test('the pin of a failed restore is found, and the cluster removes it', () =>
  staged(async ({ world, store, checker, old, fresh, point }) => {
    const { backups } = fresh.client.admin;
    const end = store.intercept(({ operation }) =>
      operation === 'put' ? { effectMs: 1, answerMs: 2, error: 'UNAVAILABLE' } : undefined,
    );
    await expect(backups.restoreCluster(point.id)).rejects.toThrow('put failed');
    end();
    await backups.restoreCluster((await old.client.admin.backups.create()).id, { wait: false });
    expect(checker.leakedPins(fresh.cluster)).toHaveLength(2);
    await world.until('it is gone', () => checker.leakedPins(fresh.cluster).length === 0, 5_000);
    expect(store.keys('pins/')).toHaveLength(2);
  }));
