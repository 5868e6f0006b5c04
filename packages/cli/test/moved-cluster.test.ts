/** Moves a data directory of `relevo start` that has records. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

let cluster: StartedCluster;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
}, 60_000);
afterAll(() => cluster.destroy());

test('the records are moved, and nothing remains or is created at the old place', async () => {
  const at = ['--bootstrap', cluster.bootstrap];
  const replicas = ['--replication-factor', '1'];
  await relevo(['topic', 'create', 'orders', ...replicas, ...at]);
  expect((await relevo(['produce', 'orders', ...at], { stdin: 'a\nb\n' })).exitCode).toBe(0);
  await cluster.signal('SIGTERM');
  cluster.move('elsewhere');
  await cluster.start();
  const { stdout } = await relevo(['consume', 'orders', '--from', 'earliest', ...at]);
  expect(stdout).toBe('a\nb\n');
  expect(existsSync(join(cluster.directory, 'data'))).toBe(false);
}, 60_000);

test("the next start suggests a write to the example topic, not to an internal one or a connector's", async () => {
  const consume = ['consume', 'orders', '--group', 'mail', '--from', 'earliest', '--max', '1'];
  await relevo([...consume, '--bootstrap', cluster.bootstrap]);
  const positions = 'import.connect-positions';
  await relevo(['topic', 'create', positions, '--bootstrap', cluster.bootstrap]);
  await cluster.signal('SIGTERM');
  await cluster.start();
  expect(cluster.output).toContain(positions);
  expect(cluster.output).toContain('__consumer_offsets');
  expect(cluster.output).toContain('relevo produce orders');
}, 120_000);
