import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, httpClient } from '../../lib/http.ts';

test('a topic or partition that lacks a restarting broker is retriable; too many replicas are not', async () => {
  const cluster = await TestCluster.start({ settings: { ...API, ...LONG_TIMEOUTS } });
  onTestFinished(() => cluster.destroy());
  const api = httpClient([cluster.broker(1).httpAddress]);
  await api.ok('POST /v1/topics', { name: 'old' });
  const attempt = () =>
    Promise.all([
      api.send('POST /v1/topics', { name: 'new' }),
      api.send('POST /v1/topics/old/partitions', { partitions: 2 }),
      api.send('POST /v1/topics', { name: 'wide', replicationFactor: 4 }),
    ]);
  const code = 'INVALID_REPLICATION_FACTOR';
  const later = { status: 503, headers: { 'retry-after': '1' }, json: { code, retriable: true } };
  const never = { status: 400, json: { code, retriable: false } };

  await cluster.broker(3).stop();
  expect(await attempt()).toMatchObject([later, later, never]);
  cluster.broker(3).start();
  await cluster.ready();
  expect(await attempt()).toMatchObject([{ status: 200 }, { status: 200 }, never]);
});
