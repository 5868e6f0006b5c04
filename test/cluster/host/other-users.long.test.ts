/** Root has left files in the data directory of an ordinary user. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { TestContext } from 'vitest';
import { freePorts } from '../../../packages/cli/test/started-cluster.ts';
import { until } from '../../lib/wait.ts';
import {
  PROGRAM,
  cannotRun,
  isAlive,
  loneBroker,
  pidIn,
  run,
  scratchDirectory,
  untilReady,
} from './machine.ts';

const USER = '65534:65534';
const AS_USER = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups', process.execPath];

function giveToUser(context: TestContext, directory: string): void {
  if (spawnSync('env', [...AS_USER, PROGRAM, '--version']).status !== 0)
    cannotRun(context, 'root, setpriv, and a checkout that every user can read');
  execFileSync('chown', ['-R', USER, directory]);
}

test.for(['022', '077'])(
  'after a killed broker of root, the error names the owner (umask %s)',
  async (umask, context) => {
    const { cluster, broker, args, command } = await loneBroker();
    mkdirSync(broker.directory);
    giveToUser(context, cluster.directory);
    const ofRoot = run(['sh', '-c', `umask ${umask}; exec "$@"`, 'sh', ...command]);
    await untilReady(broker);
    ofRoot.child.kill('SIGKILL');
    await ofRoot.ended();
    const refused = run([...AS_USER, ...args]);
    expect(await refused.ended()).not.toBe(0);
    expect(refused.output()).toContain(
      `as after a start with sudo: change the owner (chown -R ${USER} ${broker.directory})`,
    );
    giveToUser(context, broker.directory);
    run([...AS_USER, ...args]);
    await untilReady(broker);
  },
);

test.for(['', 'new'])(
  'after a killed relevo start of root, the error names the owner (folder %j)',
  async (folder, context) => {
    const home = scratchDirectory();
    giveToUser(context, home);
    const data = join(home, folder);
    const start = [
      PROGRAM,
      'start',
      '--brokers',
      '1',
      '--data',
      data,
      '--port',
      `${await freePorts(1)}`,
    ];
    const ofRoot = run([process.execPath, ...start]);
    await until('it runs', () => ofRoot.output().includes('Ctrl-C stops'), {
      state: ofRoot.output,
    });
    const pid = pidIn(join(data, 'broker-1', '.lock'));
    ofRoot.child.kill('SIGKILL');
    await until('its broker ends', () => !isAlive(pid));
    const refused = run([...AS_USER, ...start]);
    expect(await refused.ended()).toBe(1);
    const cause = folder === '' ? 'as after a start with sudo' : 'belongs to 0:0';
    expect(refused.output()).toContain(`${cause}: change the owner (chown -R ${USER} ${data})`);
  },
);

test("root's lost+found is ignored by the broker and by log verify", async (context) => {
  const { cluster, broker, args } = await loneBroker();
  mkdirSync(broker.directory);
  giveToUser(context, cluster.directory);
  mkdirSync(join(broker.directory, 'lost+found'), { mode: 0o700 });
  const running = run([...AS_USER, ...args]);
  await untilReady(broker);
  running.child.kill('SIGTERM');
  expect(await running.ended()).toBe(0);
  const verify = run([...AS_USER, PROGRAM, 'log', 'verify', broker.directory]);
  expect(await verify.ended(), verify.output()).toBe(0);
  expect(running.output() + verify.output()).not.toContain('lost+found');
});

test("root's lost+found is ignored by relevo start --fresh", async (context) => {
  const data = scratchDirectory();
  giveToUser(context, data);
  mkdirSync(join(data, 'lost+found'), { mode: 0o700 });
  const start = [
    'start',
    '--fresh',
    '--brokers',
    '1',
    '--data',
    data,
    '--port',
    `${await freePorts(1)}`,
  ];
  const running = run([...AS_USER, PROGRAM, ...start]);
  await until(
    'it runs or ends',
    () => running.output().includes('Ctrl-C stops') || running.child.exitCode !== null,
  );
  running.child.kill('SIGTERM');
  expect(await running.ended(), running.output()).toBe(0);
  expect(existsSync(join(data, 'lost+found'))).toBe(true);
});
