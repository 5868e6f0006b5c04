/** `startCluster({ secure: true })`. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { startCluster, type ClusterOptions, type TestCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { basicLogin, httpClient } from '../../lib/http.ts';

const BILLING = { username: 'billing', password: 'the password of billing' };
const ORDER = { topic: 'orders', value: 'paid' };

async function started(options: ClusterOptions): Promise<TestCluster> {
  const cluster = await startCluster({ secure: true, ...options });
  onTestFinished(() => cluster.stop());
  return cluster;
}

async function connected({ bootstrap, credentials }: TestCluster, other = {}): Promise<Relevo> {
  const relevo = await Relevo.connect({ bootstrap, logLevel: 'silent', ...credentials, ...other });
  onTestFinished(() => relevo.close());
  return relevo;
}

test('logins and rights hold through a kill, a restart, growth and a new start', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-kept-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const cluster = await started({ directory });
  expect(readFileSync(cluster.caFile ?? '', 'utf8')).toBe(cluster.credentials.ssl?.ca);
  await expect(connected(cluster, { sasl: undefined })).rejects.toThrow(/log ?in/);

  const { admin } = await connected(cluster);
  await admin.createTopic({ topic: 'orders', partitions: 1 });
  await admin.security.setPassword({ user: 'billing', password: BILLING.password });
  const billing = await connected(cluster, { sasl: BILLING });
  await expect(billing.producer().send(ORDER)).rejects.toMatchObject({
    code: expect.stringMatching(/AUTHORIZATION_FAILED/) as string,
  });
  await admin.security.allow({ user: 'billing', produce: 'orders' });

  const leader = await cluster.partitionLeader('orders', 0);
  await cluster.kill(leader);
  expect(await billing.producer().send(ORDER)).toMatchObject({ offset: 0 });
  await cluster.restart(leader);
  await cluster.addBroker();
  const atAdded = await connected(cluster, { bootstrap: cluster.bootstrap[3], sasl: BILLING });
  expect(await atAdded.producer().send(ORDER)).toMatchObject({ offset: 1 });
  const api = httpClient([new URL(cluster.httpUrls[3]).host], cluster.credentials.ssl);
  expect(cluster.httpUrl).toMatch(/^https:/);
  expect(await api.send('GET /v1/topics')).toMatchObject({ status: 401 });
  await api.ok('GET /v1/topics', undefined, basicLogin('billing', BILLING.password));

  await cluster.stop();
  const later = await connected(await started({ directory, brokers: 4 }), { sasl: BILLING });
  expect(await later.producer().send(ORDER)).toMatchObject({ offset: 2 });
});

test.each([
  [{ secure: 'yes' }, "secure must be true or false, not 'yes'"],
  [{ settings: { 'ssl.ca.location': 'ca.pem' } }, 'ssl.ca.location cannot be set with secure'],
])('%j is refused', async (options, message) => {
  await expect(started(options as ClusterOptions)).rejects.toThrow(message);
});
