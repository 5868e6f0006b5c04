/** Amazon's libraries in the bundle of `startCluster`. The environment names a local server. */
const { Relevo } = require('@relevo/client');
const { startCluster } = require('@relevo/testing');

test('a restore point is stored in a bucket', async () => {
  const cluster = await startCluster({ brokers: 1, settings: { 'archive.store': 's3://archive' } });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  try {
    await relevo.admin.createTopic({ topic: 'orders' });
    await relevo.producer().send({ topic: 'orders', value: 'paid' });
    const { id } = await relevo.admin.backups.create();
    expect(await relevo.admin.backups.verify(id)).toMatchObject({
      point: { topics: 1 },
      problems: [],
    });
  } finally {
    await relevo.close();
    await cluster.stop();
  }
}, 60_000);
