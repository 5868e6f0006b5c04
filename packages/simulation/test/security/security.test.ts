import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('changes of rights, made one by one, do not wait for the next heartbeat', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  const cluster = new SimulatedCluster(world, {});
  return world.run(async () => {
    await cluster.start();
    const { admin } = await bootSimulatedClient(world, 'sdk', cluster.addresses);
    await admin.security.allow({ user: 'ann', consume: 'orders' });
    const startMs = world.nowMs;
    for (let at = 0; at < 20; at++) {
      await admin.security.allow({ user: 'ann', consume: `orders-${at}` });
      await admin.security.revoke({ user: 'ann', consume: `orders-${at}` });
    }
    expect((world.nowMs - startMs) / 40).toBeLessThan(100);
  });
});

test('a subnet is refused while a node that would not enforce it may run', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  let level = '22';
  const settings = () => ({ 'metadata.version.max': level });
  const cluster = new SimulatedCluster(world, { settings });
  return world.run(async () => {
    await cluster.start();
    const { admin } = await bootSimulatedClient(world, 'sdk', cluster.addresses);
    const deny = (host: string) => admin.security.deny({ user: 'ann', consume: 'orders', host });
    await expect(deny('10.0.0.0/8')).rejects.toThrow('need metadata.version 23');
    await deny('10.0.0.1');
    level = '23';
    for (const id of cluster.ids) {
      await cluster.stop(id);
      cluster.reconfigure(id);
      await cluster.start([id]);
    }
    while ((await admin.describeCluster()).features[0].level < 23) await world.sleep(100);
    await deny('10.0.0.0/8');
    expect(await admin.security.acls()).toHaveLength(2);
  });
});
