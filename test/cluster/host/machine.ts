/** What these tests borrow from the machine: a small disk, a cgroup, a terminal. Each is given back after the test. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import type { ChildProcess, StdioOptions } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished } from 'vitest';
import type { TestContext } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import type { BrokerProcess, ClusterOptions } from '../../lib/cluster.ts';
import { CLI } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';

/** The command line under test. Point `HOST_CLI` at another version's to compare. */
export const PROGRAM: string = process.env['HOST_CLI'] ?? CLI;

/** Skips the test, and says so where no reporter hides it. */
export function cannotRun(context: TestContext, lack: string): never {
  process.stderr.write(`NOT RUN: "${context.task.name}" needs ${lack}\n`);
  return context.skip(`needs ${lack}`);
}

export function scratchDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-host-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Mounts a tmpfs, which another program can fill to the last byte. */
export function smallDisk(context: TestContext, mib: number) {
  const path = scratchDirectory();
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${mib}m`, 'tmpfs', path]).status !== 0)
    cannotRun(context, 'root, to mount a tmpfs');
  onTestFinished(() => void execFileSync('umount', ['--lazy', path]));
  const filler = join(path, 'filler');
  return {
    path,
    fill: () => expect(() => writeFileSync(filler, Buffer.alloc(mib << 20))).toThrow('ENOSPC'),
    free: () => rmSync(filler),
  };
}

/**
 * Makes a cgroup with a memory limit inside this process's own. Returns the words that run a command in it, or in a
 * cgroup below it that has no limit of its own, as a container of a pod.
 */
export function memoryCgroup(context: TestContext, mib: number, where: 'own' | 'above'): string[] {
  const own = existsSync('/proc/self/cgroup') ? readFileSync('/proc/self/cgroup', 'utf8') : '';
  const v1 = /:memory:(.*)/.exec(own)?.[1];
  const parent = v1 === undefined ? /^0::(.*)/m.exec(own)?.[1] : `/memory${v1}`;
  const limited = `/sys/fs/cgroup${parent}/relevo-test-${process.pid}`;
  const inner = where === 'own' ? limited : `${limited}/inner`;
  try {
    for (const path of new Set([limited, inner])) {
      mkdirSync(path);
      onTestFinished(() =>
        until('the cgroup is empty', () => (rmdirSync(path), true)).then(() => {}),
      );
    }
    const file = v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes';
    writeFileSync(`${limited}/${file}`, `${mib}M`, { flag: 'r+' });
  } catch (error) {
    cannotRun(context, `a cgroup of its own with a memory limit (${String(error)})`);
  }
  return ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', inner];
}

/** The files of a cluster of one broker, which the test starts in its own way. */
export async function loneBroker(settings: ClusterOptions['settings'] = {}) {
  const cluster = await TestCluster.create({
    brokers: 1,
    onePort: true,
    settings: { ...LONG_TIMEOUTS, 'default.replication.factor': 1, ...settings },
  });
  onTestFinished(() => cluster.destroy());
  const broker = cluster.broker(1);
  const args = [PROGRAM, 'broker', '--config', broker.configFile];
  return { cluster, broker, args, command: [process.execPath, ...args] };
}

export interface Running {
  readonly child: ChildProcess;
  /** What the process has written to the streams that are pipes. */
  readonly output: () => string;
  /** Waits for the end, and returns the exit code or the signal. */
  ended(): Promise<number | string>;
}

export function run(
  [file = '', ...args]: readonly string[],
  stdio: StdioOptions = 'pipe',
): Running {
  const child = spawn(file, args, { stdio });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (text) => (output += text));
  const ended = () =>
    until('the process ends', () => child.exitCode ?? child.signalCode ?? undefined, {
      state: () => output.slice(-2_000),
    });
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await ended();
  });
  return { child, output: () => output, ended };
}

/** Runs a shell command in a terminal. Killing the returned process closes the terminal, and its stdin types into it. */
export function inTerminal(context: TestContext, line: string): Running {
  if (process.platform !== 'linux' || spawnSync('script', ['--version']).status !== 0)
    cannotRun(context, "util-linux's script, for a terminal");
  return run(['env', 'SHELL=/bin/sh', 'script', '--quiet', '--command', line, '/dev/null']);
}

export const isAlive = (pid: number): boolean =>
  existsSync(`/proc/${pid}`) && !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));

/** Reads a process id from the start of a file. That process is killed after the test. */
export function pidIn(file: string): number {
  const pid = Number.parseInt(readFileSync(file, 'utf8'), 10);
  onTestFinished(() => {
    if (isAlive(pid)) process.kill(pid, 'SIGKILL');
  });
  return pid;
}

type Reachable = Pick<BrokerProcess, 'httpAddress'>;

const get = ({ httpAddress }: Reachable, path: string): Promise<Response> =>
  fetch(`http://${httpAddress}${path}`, { signal: AbortSignal.timeout(5_000) });

export const untilReady = (broker: Reachable): Promise<boolean> =>
  until('the broker is ready', async () => (await get(broker, '/readyz')).ok);

/** The sum of a metric's series. */
export async function metric(broker: Reachable, name: string): Promise<number> {
  const text = await (await get(broker, '/metrics')).text();
  const series = [...text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm'))];
  return series.reduce((sum, [, value]) => sum + Number(value), 0);
}

export async function connect(address: string): Promise<Relevo> {
  const relevo = await Relevo.connect({ brokers: [address], logLevel: 'silent' });
  onTestFinished(() => relevo.close({ timeoutMs: 1_000 }).catch(() => {}));
  return relevo;
}
