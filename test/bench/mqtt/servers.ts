/** The MQTT servers that are compared. */
import { join } from 'node:path';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { mqttPorts, WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { freePorts } from '../../lib/ports.ts';
import type { Daemon } from '../../lib/servers/daemon.ts';
import { startNatsCluster } from '../../lib/servers/nats.ts';

export interface Servers {
  readonly ports: readonly number[];
  /** They must keep each acknowledged message. */
  readonly isDurable: boolean;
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
    settings: { ...LONG_TIMEOUTS, 'max.connections': 20_000 },
    ownSessions: true,
    nodeArguments: (id) =>
      profiles === undefined
        ? []
        : ['--cpu-prof', `--cpu-prof-dir=${join(profiles, `broker-${id}`)}`],
  });
  const { brokers } = cluster;
  return {
    ports: mqttPorts(cluster),
    isDurable: true,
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
  const ports = await freePorts(3);
  const { daemons } = await startNatsCluster((at) => ({
    mqtt: { listen: `127.0.0.1:${ports[at]}`, stream_replicas: 3 },
  }));
  return serversOf(ports, daemons);
}

function serversOf(ports: number[], daemons: Daemon[]): Servers {
  const kill = () => Promise.all(daemons.map((daemon) => daemon.kill()));
  return {
    ports,
    isDurable: false,
    pids: () => daemons.flatMap((daemon) => daemon.pid() ?? []),
    kill,
    restart: () => Promise.all(daemons.map((daemon) => daemon.start())),
    stop: kill,
  };
}
