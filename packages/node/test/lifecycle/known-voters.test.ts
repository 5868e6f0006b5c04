import type { InjectableIoPorts } from '@relevo/base/ports';
import { resolveConfig } from '#compiled/config/node-config';
import { KnownVoters } from '#compiled/metadata/known-voters';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const at = (...ids: number[]) => ids.map((id) => ({ id, address: `node-${id}:1` }));

/** A node that has the founder 1 in its settings, and no active controller. */
async function boot(world: SimulationWorld, id: number): Promise<KnownVoters> {
  const ports = await new Promise<InjectableIoPorts>((resolve) =>
    world.process(`node-${id}`).boot(resolve),
  );
  ports.disk.makeDirectory('/data');
  ports.disk.syncDirectoryNow('/');
  const flags = { 'cluster.id': 'test', 'node.id': `${id}`, 'log.dir': '/data' };
  const config = resolveConfig({ flags: { ...flags, 'controller.quorum.voters': '1@node-1:1' } });
  const dial = (address: string) => ports.transport.dial(address);
  const known = new KnownVoters(config, '/data', { ...ports, dial, isLost: () => true });
  await ports.transport.listen(`node-${id}:1`, known.routes());
  known.start();
  return known;
}

test('after a restart, a former observer tells the new voters; another founding is ignored', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const before = await boot(world, 9);
    before.learn({ voters: at(2), observers: at(3), history: 'ours', relocations: [] });
    await before.close();
    await world.process('node-9').kill({ unsynced: 'lose' });
    (await boot(world, 1)).learn({
      voters: at(1),
      observers: [],
      history: 'another',
      relocations: [],
    });
    (await boot(world, 3)).learn({
      voters: at(4),
      observers: at(3),
      history: 'ours',
      relocations: [],
    });

    const after = await boot(world, 9);
    expect(after.addresses()).toEqual(['node-2:1']);
    await world.sleep(5000);
    expect(after.addresses()).toEqual(['node-2:1', 'node-4:1']);
    expect(after.voters()).toEqual(at(2));
  });
});
