import { RestorePointCatalog } from '#compiled/restore-point-catalog';
import { ArchiveObjectStoreClient } from '#compiled/archive-object-store-client';
import { restorePoint } from '@relevo/rpc/gen/client/backups';
import { pointHead } from '@relevo/rpc/gen/cluster/archive-objects';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('garbage collection does not go on without a pin that has just replaced another', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const store = new SimulatedObjectStore(world);
  await world.run(async () => {
    const ports = await world.boot('x');
    const catalog = new RestorePointCatalog(
      new ArchiveObjectStoreClient({ ...ports, objectStore: store.port('x') }),
    );
    const head = pointHead({ point: restorePoint({ generation: 'a', id: '1' }) });
    const pin = (generation: string) => catalog.pin({ generation, round: 0 }, head, ports.random);
    await pin('b');
    const [first] = store.keys('pins/');
    store.intercept(({ key }) => (key === first ? { effectMs: 900, answerMs: 1000 } : undefined));
    const pins = catalog.pins();
    await world.sleep(300);
    await pin('c');
    store.objects.delete(first);
    expect([...(await pins).keys()]).toEqual(store.keys('pins/'));
  });
});
