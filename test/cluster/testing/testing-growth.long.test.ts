/** `@relevo/testing` with a kept directory whose brokers change. */
import { cpSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';

test('a cluster whose dead broker was replaced continues, also from a copy of its directory', async () => {
  const top = mkdtempSync(join(tmpdir(), 'relevo-kept-'));
  onTestFinished(() => rmSync(top, { recursive: true }));
  const [directory, copy] = [join(top, 'data'), join(top, 'copy')];
  const run = async (
    brokers: number,
    use: (relevo: Relevo, cluster: TestCluster) => Promise<void>,
  ): Promise<void> => {
    const cluster = await startCluster({ brokers, directory });
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    try {
      await use(relevo, cluster);
    } finally {
      await relevo.close();
      await cluster.stop();
    }
  };
  const writesSecond = async (relevo: Relevo): Promise<void> =>
    expect(await relevo.producer().send({ topic: 'orders', value: 'second' })).toMatchObject({
      offset: 1,
    });

  await run(3, async (relevo, cluster) => {
    await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
    await relevo.producer().send({ topic: 'orders', value: 'first' });
    await cluster.addBroker();
    await cluster.kill(3);
    await relevo.admin.brokers.decommission(3);
    await relevo.admin.brokers.waitUntilRemoved(3);
  });
  cpSync(directory, copy, { recursive: true });
  await run(4, writesSecond);
  rmSync(directory, { recursive: true });
  renameSync(copy, directory);
  await run(4, writesSecond);
});
