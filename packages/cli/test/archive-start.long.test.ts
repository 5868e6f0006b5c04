/** `relevo start --archive`. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

test('the store is kept by later starts and added brokers, and outlasts --fresh', async () => {
  const cluster = await StartedCluster.start(1, undefined, 2);
  onTestFinished(() => cluster.destroy());
  const run = (line: string) =>
    relevo(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap }, stdin: 'kept\n' });
  const ok = async (line: string) => {
    const { exitCode, stdout, stderr } = await run(line);
    expect(exitCode, stdout + stderr).toBe(0);
    return stdout;
  };
  const start = `start --data ${cluster.data} --port ${cluster.port}`;
  const refusal = async (options: string) => (await run(`${start} ${options}`)).stderr;
  await ok('topic create orders');
  await ok('produce orders');
  expect(await refusal('--brokers 2 --archive')).toContain('stop it, and start it with --archive');
  await cluster.signal('SIGINT');

  const file = join(cluster.directory, 'file');
  writeFileSync(file, '');
  const fresh = '--brokers 1 --fresh --archive';
  expect(await refusal(`${fresh} ${file}`)).toContain('set archive.store to a directory');
  expect(await refusal(`${fresh} s3:/logs`)).toContain('s3://BUCKET/PREFIX');
  expect(await refusal(`${fresh} ${cluster.data}/store`)).toContain('choose a store outside');
  expect(existsSync(join(cluster.data, 'broker-1'))).toBe(true);

  await cluster.start(1, ['--archive']);
  await cluster.signal('SIGINT');
  expect(await refusal(`--archive ${file}`)).toContain('already has the store');
  await cluster.start();
  expect(cluster.output).toContain(`Restore points are kept in ${cluster.data}-archive`);
  await ok('backup create');
  await ok(`${start} --brokers 2`);
  expect(readFileSync(join(cluster.data, 'broker-2.yaml'), 'utf8')).toContain(
    'archive.store: "../data-archive"',
  );
  await cluster.signal('SIGINT');

  await cluster.start(1, ['--fresh', '--archive']);
  await ok('backup restore latest --execute');
  expect(await ok('consume orders')).toBe('kept\n');
}, 240_000);
