/** What other users of the machine can read of the files that Relevo's processes write. */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { freePorts } from '../../../packages/cli/test/started-cluster.ts';
import { until } from '../../lib/wait.ts';
import { PROGRAM, cannotRun, loneBroker, run, scratchDirectory, untilReady } from './machine.ts';

const find = (directory, ...test) =>
  execFileSync('find', [directory, '-mindepth', '1', ...test], { encoding: 'utf8' });
const openIn = (directory) => find(directory, '-perm', '/007');
const withUmask = (umask, command) => ['sh', '-c', `umask ${umask}; exec "$@"`, 'sh', ...command];

async function ok(line, env) {
  const { exitCode, stdout, stderr } = await relevo(line.split(' '), { env, stdin: 'paid\n' });
  expect(exitCode, stdout + stderr).toBe(0);
  return stdout;
}

test('start --secure leaves nothing open to others, and the group can read the backups', async (context) => {
  const home = scratchDirectory();
  chmodSync(home, 0o755);
  const [data, store, port] = [join(home, 'data'), join(home, 'store'), await freePorts(1)];
  const options = ['--brokers', '1', '--data', data, '--archive', store, '--port', `${port}`];
  const started = run(
    withUmask('022', [process.execPath, PROGRAM, 'start', '--secure', ...options]),
  );
  await until('it runs', () => started.output().includes('Ctrl-C stops'), {
    state: started.output,
  });
  const admin = {
    RELEVO_BOOTSTRAP: `localhost:${port}`,
    RELEVO_CA: join(data, 'secure/ca.pem'),
    RELEVO_USER: 'admin',
    RELEVO_PASSWORD_FILE: join(data, 'secure/admin-password'),
  };
  for (const line of ['topic create orders', 'produce orders', 'backup create'])
    await ok(line, admin);
  started.child.kill('SIGTERM');
  expect(await started.ended()).toBe(0);
  expect(openIn(home)).toBe('');

  if (process.getuid?.() !== 0) cannotRun(context, 'root, to read as another user');
  const search = (gid) => spawnSync('grep', ['-rq', 'paid', store], { uid: 65534, gid }).status;
  expect([search(65534), search(process.getgid?.())]).toEqual([2, 0]);
});

test('a broker keeps a stricter umask', async () => {
  const { broker, command } = await loneBroker();
  const running = run(withUmask('077', command));
  await untilReady(broker);
  running.child.kill('SIGTERM');
  await running.ended();
  expect(find(broker.directory, '-perm', '/077')).toBe('');
});

test('doctor names older files until they are closed, but not an open folder with closed files', async () => {
  const store = scratchDirectory();
  const { cluster, broker, command } = await loneBroker({ 'archive.store': store });
  const env = { RELEVO_BOOTSTRAP: broker.address };
  mkdirSync(broker.directory);
  for (const path of [cluster.directory, broker.directory, store]) chmodSync(path, 0o755);
  const findings = async () => {
    const { stdout } = await relevo(['doctor', '--json'], { env });
    return JSON.parse(stdout).checks.filter(({ check }) => check === 'files');
  };
  const first = run(withUmask('000', command));
  await untilReady(broker);
  await ok('backup create', env);
  expect(await findings()).toEqual([]);
  first.child.kill('SIGTERM');
  await first.ended();
  expect(openIn(broker.directory) + openIn(store)).toBe('');

  execFileSync('chmod', ['-R', 'o+rX', broker.directory, store]);
  run(command);
  await untilReady(broker);
  await expect.poll(findings, { timeout: 20_000 }).toMatchObject(
    [broker.directory, store].map((directory) => ({
      status: 'warn',
      found: expect.stringContaining(`${directory}/`),
      change: expect.stringContaining(`chmod -R o= ${directory}`),
    })),
  );
  execFileSync('chmod', ['-R', 'o=', store]);
  chmodSync(cluster.directory, 0o750);
  await expect.poll(findings, { timeout: 20_000 }).toEqual([]);
});

test("startCluster closes its brokers' files without changing the umask", async () => {
  const before = process.umask(0o022);
  onTestFinished(() => void process.umask(before));
  const home = scratchDirectory();
  const cluster = await startCluster({ brokers: 1, directory: home });
  await cluster.stop();
  expect(find(home, '-type', 'd', '-perm', '/007')).toBe('');
  expect(process.umask(0o022)).toBe(0o022);
});
