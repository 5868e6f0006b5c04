/**
 * `npm run suite -- addresses [--restarts N]`
 *
 * Restarts the brokers of docker-compose.yml at other IP addresses, under a light load. The clients
 * must resolve names as a container does. So this program creates a network with an idle container,
 * and runs itself again in that container's network namespace, with its resolv.conf.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from '../../../interop/clients.ts';
import { fromPypi, required } from '../../../interop/install.ts';
import { atExit } from '../../../lib/at-exit.ts';
import { refuse } from '../../../lib/command.ts';
import { IMAGE } from '../lib/broker-container.ts';
import { assertEngine } from '../lib/engine.ts';
import { MovingCluster } from './moving-cluster.ts';
import { runRestarts } from './restarts.ts';

/** Each restart takes an address, and the subnet may have only 256. */
const RESTARTS_MAX = 200;

const { values } = parseArgs({
  options: { restarts: { type: 'string', default: '3' }, inside: { type: 'string' } },
});
const restarts = Number(values.restarts);
if (!(restarts >= 1 && restarts <= RESTARTS_MAX))
  refuse(`--restarts must be from 1 to ${RESTARTS_MAX}, got "${values.restarts}"`);
await assertEngine();
const program = join(import.meta.dirname, 'writer.py');
const writer = required(CONFLUENT_KAFKA.name, fromPypi(program, CONFLUENT_KAFKA_PACKAGE));
const folder = values.inside ?? mkdtempSync(join(tmpdir(), 'relevo-addresses-'));
const project = basename(folder).toLowerCase();

if (values.inside === undefined) process.exit(await runInside());
await runRestarts(new MovingCluster(project, folder), { restarts, subnet: subnet(), writer });
process.exit(0);

/** Returns the exit code. */
async function runInside(): Promise<number> {
  // Fixed addresses need an explicit subnet. The first network shows which one is free.
  docker(`network create ${project}`);
  const free = subnet();
  docker(`network rm ${project}`);
  docker(`network create --subnet ${free} ${project}`);
  let hasPassed = false;
  atExit(() => cleanUp(hasPassed));
  const idle = docker(
    `run --detach --no-healthcheck --name ${project}-clients --network ${project} --entrypoint sleep ${IMAGE} 86400`,
  );
  const inspect = (field: string): string => docker(`inspect --format {{.${field}}} ${idle}`);
  const enter = ['--target', inspect('State.Pid'), '--net', 'unshare', '--mount'];
  const mount = ['sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"'];
  const self = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const args = [...enter, ...mount, inspect('ResolvConfPath'), ...self, '--inside', folder];
  const child = spawn('nsenter', args, { stdio: 'inherit' });
  atExit(() => child.kill());
  hasPassed = (await once(child, 'exit'))[0] === 0;
  return hasPassed ? 0 : 1;
}

function cleanUp(hasPassed: boolean): void {
  const own = (list: string): string[] =>
    docker(`${list} --filter name=${project}`).match(/\S+/g) ?? [];
  for (const name of own('ps --all --format {{.Names}}')) {
    const log = openSync(join(folder, `${name}.log`), 'a');
    spawnSync('docker', ['logs', name], { stdio: ['ignore', log, log] });
    docker(`rm --force --volumes ${name}`);
  }
  spawnSync('docker', ['volume', 'rm', ...own('volume ls --quiet')]);
  docker(`network rm ${project}`);
  if (hasPassed) rmSync(folder, { recursive: true });
  else console.log(`the brokers' logs are in ${folder}`);
}

function subnet(): string {
  return JSON.parse(docker(`network inspect ${project}`))[0].IPAM.Config[0].Subnet;
}

function docker(line: string): string {
  return execFileSync('docker', line.split(' '), { encoding: 'utf8' }).trim();
}
