import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { connectClient } from '@relevo/simulation/workload';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('users, rights, roles and quotas are refused until the last node supports level 9', () => {
  const world = new World({ seed: 1, limitMs: 600_000 });
  const old = new Set([0, 1, 2]);
  const settings = (id: number) => ({ 'metadata.version.max': old.has(id) ? '8' : '9' });
  const cluster = new SimulatedCluster(world, { settings });
  return world.run(async () => {
    await cluster.start();
    const { admin } = await connectClient(world, 'sdk', cluster.addresses);
    const { security } = admin;
    const changes = [
      () => security.setPassword({ user: 'ann', password: 'secret' }),
      () => security.allow({ user: 'ann', consume: 'orders' }),
      () => security.alterRole({ role: 'staff', add: ['ann'] }),
      () => security.setQuotas({ quotas: [{ user: 'ann', name: 'producer_byte_rate', rate: 1 }] }),
    ];
    for (const id of cluster.ids) {
      for (const change of changes)
        await expect(change()).rejects.toThrow('need metadata.version 9');
      await cluster.stop(id);
      old.delete(id);
      cluster.reconfigure(id);
      await cluster.start([id]);
    }
    while ((await admin.describeCluster()).features[0].level < 9) await world.sleep(100);
    for (const change of changes) await change();
    expect(await security.members()).toEqual([{ role: 'staff', user: 'ann' }]);
  });
});
