/**
 * A cluster of broker containers on its own network. Each broker has a name, a volume, and one
 * client port published on the loopback. testcontainers creates and removes them. Faults use the
 * container engine's commands, as an operator would.
 */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { promisify } from 'node:util';
import { Network, getContainerRuntimeClient, type StartedNetwork } from 'testcontainers';
import { atExit } from '../../../lib/at-exit.ts';
import { freePorts } from '../../../lib/ports.ts';
import { pause, until } from '../../../lib/wait.ts';
import {
  BrokerContainer,
  CLOCK_FILE,
  IMAGE,
  OUTSIDE_PORT,
  SECRET_FILE,
} from './broker-container.ts';

const run = promisify(execFile);

export interface ContainerClusterOptions {
  /** Default: 3. The first three are also controllers. */
  readonly brokers?: number;
  readonly image?: string;
  /** Added to every broker's configuration, by configuration names. */
  readonly settings?: Readonly<Record<string, string>>;
  /**
   * Puts the data directory in memory with this size, so that it can be filled. Default: a volume.
   */
  readonly dataBytes?: number;
  /**
   * The directory of libfaketime on this host. Brokers then get a clock that `setClock` can change.
   */
  readonly fakeClock?: string;
}

/** A fault had no effect. */
export class FaultMissed extends Error {
  override readonly name = 'FaultMissed';
}

/** The port of a proxy that replaces the broker's own port. */
export const PROXY_PORT = '29093';
const TO_BROKER = ['--protocol', 'tcp', '--destination-port', '9093'];
const WITH_RESET = ['--reject-with', 'tcp-reset'];

export class ContainerBroker {
  readonly id: number;
  /** As seen from this host. */
  readonly address: string;
  readonly name: string;
  readonly hostPort: number;
  readonly volume: string | undefined;
  readonly #cluster: ContainerCluster;
  container = '';

  constructor(
    cluster: ContainerCluster,
    facts: { id: number; hostPort: number; volume: string | undefined },
  ) {
    this.#cluster = cluster;
    this.id = facts.id;
    this.name = `broker-${facts.id}`;
    this.hostPort = facts.hostPort;
    this.address = `127.0.0.1:${facts.hostPort}`;
    this.volume = facts.volume;
  }

  kill(): Promise<void> {
    return this.#engine('kill', '--signal', 'KILL', this.container);
  }

  /** Sends SIGTERM, and SIGKILL if the broker still runs after 30 seconds. */
  stop(): Promise<void> {
    return this.#engine('stop', '--time', '30', this.container);
  }

  start(): Promise<void> {
    return this.#engine('start', this.container);
  }

  /**
   * Pauses the container. The kernel cannot freeze a process while it waits for the disk, so the
   * engine may give up and thaw it again. This method then retries, for up to 30 seconds.
   */
  async freeze(): Promise<void> {
    const end = Date.now() + 30_000;
    for (;;) {
      try {
        return await this.#engine('pause', this.container);
      } catch (error) {
        if (!String(error).includes('unable to freeze') || Date.now() > end) throw error;
        await pause(50);
      }
    }
  }

  thaw(): Promise<void> {
    return this.#engine('unpause', this.container);
  }

  disconnect(): Promise<void> {
    return this.#engine('network', 'disconnect', this.#cluster.network, this.container);
  }

  connect(): Promise<void> {
    const { network } = this.#cluster;
    return this.#engine('network', 'connect', '--alias', this.name, network, this.container);
  }

  /** Stops the broker and starts another image on its volume. */
  async upgrade(image: string): Promise<void> {
    await this.stop();
    const old = this.container;
    await this.#engine('rm', old);
    await this.#cluster.launch(this, image);
  }

  /** Removes everything in the data directory. The broker must not be running. */
  async wipe(): Promise<void> {
    if (this.volume === undefined) throw new Error(`${this.name} has no volume to wipe`);
    await run('docker', [
      ...['run', '--rm', '--user', '0', '--entrypoint', 'sh', '--volume', `${this.volume}:/data`],
      ...[IMAGE, '-c', 'rm -rf /data/* /data/.[!.]*'],
    ]);
  }

  /** Runs a command in the container. */
  async exec(...command: string[]): Promise<string> {
    return (await run('docker', ['exec', this.container, ...command])).stdout;
  }

  /**
   * Adds iptables rules in the container's network. Returns a function that removes them. It throws
   * a `FaultMissed` if one of the rules matched no packet, because then the fault tested nothing.
   */
  async filter(...rules: readonly (readonly string[])[]): Promise<() => Promise<void>> {
    const { pid } = await this.state();
    const iptables = async (...command: string[]): Promise<string> => {
      const inside = ['--target', String(pid), '--net', 'iptables', '--wait'];
      return (await run('nsenter', [...inside, ...command])).stdout;
    };
    const change = async (how: '--append' | '--delete'): Promise<void> => {
      for (const [chain = '', ...rest] of rules) await iptables(how, chain, ...rest);
    };
    await change('--append');
    return async () => {
      const counted = await iptables('--list', '--numeric', '--verbose', '--exact');
      await change('--delete');
      const dropped = [...counted.matchAll(/^\s*(\d+)\s+\d+\s+DROP\s/gm)];
      if (dropped.length > 0 && dropped.every(([, packets]) => Number(packets) > 0)) return;
      throw new FaultMissed(`a rule matched no packet of ${this.name}:\n${counted}`);
    };
  }

  /**
   * Sends other brokers' connections to this one through a proxy, which `command` starts on
   * PROXY_PORT in the container's network. Returns a function that removes the proxy. It throws a
   * `FaultMissed` if there was no connection.
   */
  async intercept(command: string, ...args: string[]): Promise<() => Promise<void>> {
    const { pid } = await this.state();
    const inside = ['--target', String(pid), '--net'];
    const proxy = spawn('nsenter', [...inside, command, ...args], { stdio: 'ignore' });
    const ended = new Promise<void>((resolve) => proxy.once('exit', () => resolve()));
    // New connections go to the proxy. Existing ones are reset, so that they reconnect.
    const rules = [
      [
        'PREROUTING',
        '--table',
        'nat',
        ...TO_BROKER,
        '--jump',
        'REDIRECT',
        '--to-ports',
        PROXY_PORT,
      ],
      ['INPUT', '!', '--in-interface', 'lo', ...TO_BROKER, '--jump', 'REJECT', ...WITH_RESET],
    ];
    const change = async (how: '--append' | '--delete'): Promise<void> => {
      for (const [chain = '', ...rest] of rules)
        await run('nsenter', [...inside, 'iptables', '--wait', how, chain, ...rest]);
    };
    await change('--append');
    return async () => {
      const list = ['--table', 'nat', '--list', 'PREROUTING', '--verbose', '--exact'];
      const { stdout: counted } = await run('nsenter', [...inside, 'iptables', '--wait', ...list]);
      await change('--delete');
      proxy.kill('SIGKILL');
      await ended;
      if (/^\s*[1-9]\d*\s+\d+\s+REDIRECT\s/m.test(counted)) return;
      throw new FaultMissed(`no connection to ${this.name} went through the proxy:\n${counted}`);
    };
  }

  /**
   * Sets the clock of a broker in a cluster with `fakeClock` to this offset from the true time, in
   * seconds.
   */
  async setClock(offsetSeconds: number): Promise<void> {
    const sign = offsetSeconds < 0 ? '-' : '+';
    const text = `${sign}${Math.abs(offsetSeconds)}s`;
    await this.exec('sh', '-c', `echo '${text}' >${CLOCK_FILE}`);
  }

  async state(): Promise<{ running: boolean; pid: number; exitCode: number; restarts: number }> {
    const { container } = await getContainerRuntimeClient();
    const facts = await container.getById(this.container).inspect();
    const { Running: running, Pid: pid, ExitCode: exitCode } = facts.State;
    return { running, pid, exitCode, restarts: facts.RestartCount };
  }

  async imageId(): Promise<string> {
    const { container } = await getContainerRuntimeClient();
    return (await container.getById(this.container).inspect()).Image;
  }

  /** The broker's address in the cluster's network. */
  async ip(): Promise<string> {
    const { container } = await getContainerRuntimeClient();
    const { NetworkSettings } = await container.getById(this.container).inspect();
    const [network] = Object.values(NetworkSettings.Networks);
    if (network === undefined || network.NetworkID !== this.#cluster.network)
      throw new Error(`${this.name} is not on the cluster's network`);
    return network.IPAddress;
  }

  async logs(): Promise<string> {
    const { stdout, stderr } = await run('docker', ['logs', this.container], {
      maxBuffer: 256 * 1024 * 1024,
    });
    return `${stdout}${stderr}`;
  }

  /** Resident memory of the broker's process. */
  async memoryBytes(): Promise<number> {
    const text = await this.exec('cat', '/proc/1/task/1/children');
    const child = text.trim().split(' ')[0] ?? '1';
    const status = await this.exec('cat', `/proc/${child === '' ? '1' : child}/status`);
    const [, kib] = /VmRSS:\s+(\d+)/.exec(status) ?? [];
    if (kib === undefined) throw new Error(`${this.name} does not report its memory:\n${status}`);
    return Number(kib) * 1024;
  }

  async #engine(...command: string[]): Promise<void> {
    await run('docker', command);
  }
}

export class ContainerCluster {
  readonly brokers: ContainerBroker[] = [];
  readonly #network: StartedNetwork;
  readonly #options: ContainerClusterOptions;
  readonly #cancelCleanUp: () => void;
  readonly #volumes: string[] = [];
  /** The secret that all its brokers share. */
  readonly secret: string = randomUUID();

  private constructor(network: StartedNetwork, options: ContainerClusterOptions) {
    this.#network = network;
    this.#options = options;
    // If the reaper of testcontainers is off, nobody else cleans up after an interrupted run.
    this.#cancelCleanUp = atExit(() => {
      this.#removeBrokers();
      spawnSync('docker', ['network', 'rm', network.getId()]);
    });
  }

  static async start(options: ContainerClusterOptions = {}): Promise<ContainerCluster> {
    const cluster = new ContainerCluster(await new Network().start(), options);
    try {
      await cluster.#start();
    } catch (error) {
      await cluster.destroy();
      throw error;
    }
    return cluster;
  }

  async #start(): Promise<void> {
    const { brokers: count = 3, dataBytes, image = IMAGE } = this.#options;
    const run = randomUUID().slice(0, 8);
    const ports = await freePorts(count);
    for (const [index, hostPort] of ports.entries()) {
      const id = index + 1;
      const volume = dataBytes === undefined ? `relevo-test-${run}-${id}` : undefined;
      if (volume !== undefined) this.#volumes.push(volume);
      this.brokers.push(new ContainerBroker(this, { id, hostPort, volume }));
    }
    await Promise.all(this.brokers.map((broker) => this.launch(broker, image)));
  }

  /** Creates a container for a broker that has none, with its existing volume. */
  async launch(broker: ContainerBroker, image: string): Promise<void> {
    const { settings = {}, dataBytes, fakeClock } = this.#options;
    const voters = this.brokers.slice(0, 3).map(({ id, name }) => `${id}@${name}:9093`);
    const { id, name, address, hostPort, volume } = broker;
    const { network } = this;
    const options = { network, name, hostPort, volume, dataBytes, fakeClock };
    const container = new BrokerContainer(image, options).withEnvironment({
      RELEVO_CLUSTER_ID: 'containers',
      RELEVO_NODE_ID: String(id),
      RELEVO_PROCESS_ROLES: id <= 3 ? 'broker,controller' : 'broker',
      RELEVO_CONTROLLER_QUORUM_VOTERS: voters.join(','),
      RELEVO_LISTENER_GRPC: `inside://0.0.0.0:9093,outside://0.0.0.0:${OUTSIDE_PORT}`,
      RELEVO_ADVERTISED_GRPC: `inside://${name}:9093,outside://${address}`,
      RELEVO_LOG_DISK_RESERVE_BYTES: '0',
      RELEVO_INTER_BROKER_LISTENER_NAME: 'inside',
      RELEVO_CLUSTER_SECRET_FILE: SECRET_FILE,
      CLUSTER_SECRET: this.secret,
      ...environmentOf(settings),
    });
    broker.container = (await container.start()).getId();
  }

  get network(): string {
    return this.#network.getId();
  }

  get bootstrap(): string[] {
    return this.brokers.map(({ address }) => address);
  }

  broker(id: number): ContainerBroker {
    const found = this.brokers.find((broker) => broker.id === id);
    if (found === undefined) throw new Error(`there is no broker ${id}`);
    return found;
  }

  /** Stops and removes everything. Continues if a step fails. */
  async destroy(): Promise<void> {
    this.#cancelCleanUp();
    this.#removeBrokers();
    // The engine releases a network's endpoints shortly after their containers.
    await until('the network to be removed', async () => {
      await this.#network.stop();
      return true;
    });
  }

  /** Synchronous, so that it also works while the process exits. */
  #removeBrokers(): void {
    const containers = this.brokers.map(({ container }) => container).filter((id) => id !== '');
    spawnSync('docker', ['rm', '--force', '--volumes', ...containers]);
    spawnSync('docker', ['volume', 'rm', '--force', ...this.#volumes]);
  }
}

const environmentOf = (settings: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(settings).map(([key, value]) => [
      `RELEVO_${key.toUpperCase().replaceAll('.', '_')}`,
      value,
    ]),
  );
