/** The MQTT servers that are compared. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromGoProxy, installed } from '../../interop/install.ts';
import { PATIENT, TestCluster } from '../../lib/cluster.ts';
import { mqttPorts, WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { freePorts } from '../../lib/ports.ts';
import { startDaemon } from '../../lib/servers/daemon.ts';

export interface Servers {
  readonly ports: readonly number[];
  pids(): number[];
  /** SIGKILL for all at once. */
  kill(): Promise<unknown>;
  restart(): Promise<unknown>;
  stop(): Promise<unknown>;
}

/** `profiles`: a folder for the brokers' CPU profiles. */
export async function startRelevo(profiles?: string): Promise<Servers> {
  const cluster = await TestCluster.start({
    ...WITH_MQTT,
    settings: { ...PATIENT, 'max.connections': 20_000 },
    ownSessions: true,
    nodeArguments: (id) =>
      profiles === undefined
        ? []
        : ['--cpu-prof', `--cpu-prof-dir=${join(profiles, `broker-${id}`)}`],
  });
  const { brokers } = cluster;
  return {
    ports: mqttPorts(cluster),
    pids: () => brokers.flatMap(({ pid }) => pid ?? []),
    kill: () => Promise.all(brokers.map((broker) => broker.kill())),
    restart() {
      for (const broker of brokers) broker.start();
      return cluster.ready();
    },
    async stop() {
      if (profiles !== undefined) await Promise.all(brokers.map((broker) => broker.stop()));
      await cluster.destroy();
    },
  };
}

/** It saves at its shortest interval. As shipped, it saves every 30 minutes and queues 1,000 messages. */
export async function startPersistentMosquitto(): Promise<Servers> {
  const { startMosquitto } = await import('../../lib/servers/mosquitto.ts');
  const settings = ['persistence true', 'autosave_interval 1', 'max_queued_messages 0'];
  const daemon = await startMosquitto(...settings);
  return serversOf(daemon.ports, [daemon]);
}

export async function startNats(): Promise<Servers> {
  const nats = installed(
    'nats-server',
    fromGoProxy('github.com/nats-io/nats-server/v2', 'v2.12.1', []),
  );
  if ('missing' in nats) throw new Error(`NATS is missing: ${nats.missing}`);
  const [ports, clients, routes] = [await freePorts(3), await freePorts(3), await freePorts(3)];
  const daemons = ports.map((port, at) => {
    const home = mkdtempSync(join(tmpdir(), 'nats-'));
    const file = join(home, 'nats.conf');
    const settings = {
      server_name: `n${at}`,
      listen: `127.0.0.1:${clients[at]}`,
      jetstream: { store_dir: home },
      cluster: {
        name: 'bench',
        listen: `127.0.0.1:${routes[at]}`,
        routes: routes.map((route) => `nats://127.0.0.1:${route}`),
      },
      mqtt: { listen: `127.0.0.1:${port}`, stream_replicas: 3 },
    };
    writeFileSync(file, JSON.stringify(settings, null, 2));
    return startDaemon([...nats.command, '-c', file], 'metadata leader');
  });
  return serversOf(ports, await Promise.all(daemons));
}

function serversOf(ports: number[], daemons: Awaited<ReturnType<typeof startDaemon>>[]): Servers {
  const kill = () => Promise.all(daemons.map((daemon) => daemon.kill()));
  return {
    ports,
    pids: () => daemons.flatMap((daemon) => daemon.pid() ?? []),
    kill,
    restart: () => Promise.all(daemons.map((daemon) => daemon.start())),
    stop: kill,
  };
}
