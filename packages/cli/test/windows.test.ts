/** `relevo start` with a stand-in for the ways in which Windows differs. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

const STAND_IN = fileURLToPath(new URL('windows-stand-in.cjs', import.meta.url));

test('a broker starts, compacts and deletes logs, stops cleanly, and starts again', async () => {
  vi.stubEnv('NODE_OPTIONS', `--require ${JSON.stringify(STAND_IN)}`);
  vi.stubEnv('RELEVO_LOG_CLEANER_BACKOFF_MS', '10');
  onTestFinished(() => void vi.unstubAllEnvs());
  const cluster = await StartedCluster.start(1);
  onTestFinished(() => cluster.destroy());
  const data = join(cluster.data, 'broker-1');
  const has = (topic: string): boolean => readdirSync(data).some((name) => name.startsWith(topic));
  const log = (): string => readFileSync(`${data}.log`, 'utf8');
  const until = (what: string, holds: () => boolean | Promise<boolean>): Promise<unknown> =>
    vi.waitUntil(holds, 60_000).catch(() => expect.fail(`waited for ${what}:\n${log()}`));

  const client = await Relevo.connect({ bootstrap: cluster.bootstrap });
  const producer = client.producer({ lingerMs: 0, compression: 'none' });
  const config = { 'cleanup.policy': 'compact', 'segment.bytes': 65_536 };
  await client.admin.createTopic({ topic: 'kept', partitions: 1, config });
  await client.admin.createTopic({ topic: 'gone', partitions: 1 });
  for (const topic of ['kept', 'gone']) await producer.send({ topic, key: 'k', value: 'first' });
  await until('both have directories', () => has('kept') && existsSync(join(data, 'gone-0')));
  for (let at = 0; at < 3; at++)
    await producer.send({ topic: 'kept', key: 'k', value: 'x'.repeat(40_000) });
  await client.admin.deleteTopic('gone', { purge: true });
  await client.close();
  await until('the deletion', () => !has('gone'));
  // A clean stop writes the recovery point, below which the next run compacts.
  expect(await cluster.signal('SIGINT')).toBe(0);
  expect(existsSync(join(data, '.kafka_cleanshutdown'))).toBe(true);

  await cluster.start();
  const read = ['consume', 'kept', '--from', 'earliest', '--bootstrap', cluster.bootstrap];
  await until('the compaction', async () => (await relevo(read)).stdout.startsWith('xxx'));
  expect(log()).not.toMatch(/"level":"error"|EPERM/);
});
