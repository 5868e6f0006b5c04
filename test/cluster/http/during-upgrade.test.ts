import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';
import { ONE_BROKER } from '../security/callers.ts';

test('no partition is emptied while some leaders may be too old for it', async () => {
  const settings = { ...API, ...LONG_TIMEOUTS, ...ONE_BROKER, 'metadata.version.max': 11 };
  const cluster = await TestCluster.start({ brokers: 1, settings });
  onTestFinished(() => cluster.destroy());
  const api = clientOf(cluster);
  await api.ok('POST /v1/topics', { name: 'orders', partitions: 1 });
  await api.ok('POST /v1/topics/orders/records', { records: [{ value: 'kept' }] });
  await expect(api.ok('DELETE /v1/topics/orders/records')).rejects.toThrow('finish the upgrade');
  expect(await readAll(api, 'orders')).toMatchObject([{ value: 'kept' }]);
});
