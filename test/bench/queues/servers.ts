/** The servers that queue-peers.ts and record-ids.ts compare, each with the program that makes its load. */
import { copyFileSync, existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fromConda, fromNpm, installed } from '../../interop/install.ts';
import { TestCluster, processCost } from '../../lib/cluster.ts';
import type { LineProcess } from '../../lib/line-process.ts';
import { freePorts } from '../../lib/ports.ts';
import { startDaemon } from '../../lib/servers/daemon.ts';
import { startNatsCluster } from '../../lib/servers/nats.ts';
import { until } from '../../lib/wait.ts';

export interface QueueServers {
  /** Arguments of node for the load. */
  readonly load: readonly string[];
  /** The CPU time of all servers since their start. */
  cpuMs(): number;
  /** SIGKILL for all servers at once. */
  kill(): Promise<unknown>;
  restart(): Promise<unknown>;
  /** Stores the CPU profiles of the servers and of `load` since the last call, under the name `step`. */
  profile?(step: string, load: LineProcess): Promise<void>;
}

const cpuMsOf = (pids: readonly (number | undefined)[]): number =>
  pids.reduce((sum: number, pid) => sum + (pid === undefined ? NaN : processCost(pid).cpuMs), 0);

const program = (name: string): string => join(import.meta.dirname, `${name}.mjs`);

function installedLoad(name: string, ...packages: string[]): string[] {
  const command = (folder: string): [string, string] => [program(name), folder];
  const client = installed(name, { ...fromNpm(name, ...packages), command });
  if ('missing' in client) throw new Error(`the client ${name} is missing: ${client.missing}`);
  return [...client.command];
}

/** Runs the brokers and the SDK of the workspace `root`. `profiles` is a folder for their CPU profiles. */
export async function startRelevo(
  root: string,
  brokers: number,
  profiles?: string,
): Promise<QueueServers> {
  const settings = { 'default.replication.factor': brokers };
  const profiler =
    profiles === undefined ? [] : ['--require', join(import.meta.dirname, '../wide/profiler.cjs')];
  const cluster = await TestCluster.start({
    brokers,
    settings,
    ownSessions: true,
    cli: join(root, 'packages/cli/bin/launch.cjs'),
    nodeArguments: () => profiler,
  });
  // The profiler names its file after the last argument of its process.
  const loadFile = join(cluster.directory, 'load');
  return {
    load: [...profiler, program('relevo'), root, cluster.bootstrap.join(','), loadFile],
    async profile(step, load) {
      if (profiles === undefined) return;
      mkdirSync(profiles, { recursive: true });
      for (const each of [load, ...cluster.brokers]) {
        const [name, path] =
          'id' in each ? [`broker-${each.id}`, each.configFile] : ['client', loadFile];
        const file = `${path}.cpuprofile`;
        each.signal('SIGUSR2');
        await until(`the profile of ${name}`, () => existsSync(file));
        copyFileSync(file, join(profiles, `${step}-${name}.cpuprofile`));
        rmSync(file);
      }
    },
    cpuMs: () => cpuMsOf(cluster.brokers.map(({ pid }) => pid)),
    kill: () => Promise.all(cluster.brokers.map((broker) => broker.kill())),
    restart: () => {
      for (const broker of cluster.brokers) broker.start();
      return cluster.ready();
    },
  };
}

/** Without `settings`, Redis only writes snapshots, as with Debian's configuration. */
export async function startRedis(directory: string, ...settings: string[]): Promise<QueueServers> {
  const redis = installed('redis', fromConda('redis-server=7.2', 'bin/redis-server'));
  if ('missing' in redis) throw new Error(`Redis is missing: ${redis.missing}`);
  mkdirSync(directory);
  const port = String((await freePorts(1))[0]);
  const options = ['--bind', '127.0.0.1', '--port', port, '--dir', directory];
  const server = await startDaemon([...redis.command, ...options, ...settings], 'Ready to accept');
  return {
    load: [...installedLoad('bullmq', 'bullmq@6', 'ioredis@5'), port],
    cpuMs: () => cpuMsOf([server.pid()]),
    kill: () => server.kill(),
    restart: () => server.start(),
  };
}

export async function startNats(): Promise<QueueServers> {
  const { ports, daemons } = await startNatsCluster();
  const urls = ports.map((port) => `nats://127.0.0.1:${port}`);
  return {
    load: [...installedLoad('nats', 'nats@2'), urls.join(',')],
    cpuMs: () => cpuMsOf(daemons.map((daemon) => daemon.pid())),
    kill: () => Promise.all(daemons.map((daemon) => daemon.kill())),
    restart: () => Promise.all(daemons.map((daemon) => daemon.start())),
  };
}
