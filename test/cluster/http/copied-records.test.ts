/** Records that were read over HTTP are posted to another topic. */
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf } from '../../lib/http.ts';

test('a copied record neither splits nor deletes its key', async () => {
  const cluster = await TestCluster.start({ brokers: 1, settings: { ...API, ...LONG_TIMEOUTS } });
  onTestFinished(() => cluster.destroy());
  const api = clientOf(cluster);
  const post = (topic: string, records: unknown[]) =>
    api.send(`POST /v1/topics/${topic}/records`, { records });
  for (const [name, partitions] of Object.entries({ three: 3, same: 3, four: 4 }))
    await api.ok('POST /v1/topics', { name, partitions, replicationFactor: 1 });
  await post(
    'three',
    Array.from({ length: 12 }, (_, n) => ({ key: `k${n}`, value: 'a' })),
  );
  const { records } = await api.ok('GET /v1/topics/three/records?from=earliest');
  expect(records).toHaveLength(12);

  expect((await post('same', records)).status).toBe(200);
  expect((await post('four', records)).json.detail).toContain('its key belongs in partition');
  expect((await post('four', [{ key: 'k0' }])).json.detail).toContain('"value" is missing');
  expect((await api.ok('GET /v1/topics/four/records?from=earliest')).records).toEqual([]);
  for (const without of [{ offset: undefined }, { partition: undefined }]) {
    const changed = records.map((record) => ({ ...record, ...without }));
    expect((await post('four', changed)).status).toBe(200);
  }
});
