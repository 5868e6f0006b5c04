/** A client runs on while its cluster is restored from a copy of its directories. */
import { connectClient } from '@relevo/simulation/workload';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { startCluster } from './mirrors-stage.ts';

const REASON = 'restored from an older copy';

test('a client whose cluster has gone back in time stops, and says why', () => {
  const world = new World({ seed: 1, limitMs: 300_000 });
  return world.run(async () => {
    const stage = await startCluster(world, 'only', 1);
    const { cluster, relevo, admin } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 1);
    const topics = ['t'];
    const loops = [
      relevo.consumer({ topics }),
      relevo.consumer({ topics, group: 'billing' }),
      relevo.queue({ topics, group: 'mailer' }),
    ].map(async (reader) => {
      for await (const one of reader) if ('accept' in one) await one.accept();
    });
    const processor = relevo.processor({ topics, group: 'copier', handler: () => undefined });
    const ends = Promise.allSettled([...loops, processor.run()]);
    const transactional = relevo.producer({ transactionalId: 'ledger' });
    const transact = () => transactional.transaction((tx) => tx.send({ topic: 't', value: '0' }));
    await transact();
    await world.sleep(4000);
    await cluster.stop(0);
    const directories = cluster.process(0).disk.snapshot();
    for (const value of [1, 2]) {
      await cluster.start();
      await stage.write('t', value, value + 1);
      await world.sleep(4000);
      await cluster.stop(0);
    }
    cluster.process(0).disk.restore(directories);
    await cluster.start();

    for (const value of [3, 4])
      await expect(stage.write('t', value, value + 1)).rejects.toThrow(REASON);
    expect(relevo.status.reason).toContain(REASON);
    await expect(transact()).rejects.toThrow(REASON);
    await expect(admin.listOffsets({ topic: 't', at: 'latest' })).rejects.toThrow(REASON);
    await expect(admin.describeTopic('t')).rejects.toThrow(REASON);
    for (const { reason } of await ends) expect(reason.message).toContain(REASON);
    await relevo.close();

    stage.relevo = await connectClient(world, 'restarted', cluster.addresses);
    expect(await stage.read('t')).toEqual([0, 0]);
  });
});
