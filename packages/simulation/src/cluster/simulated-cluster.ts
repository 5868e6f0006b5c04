/** Production nodes on simulated hosts. `checked-cluster.ts` adds the checkers. */
import { assert } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import type { ArchiveCipher } from '@relevo/base/object-store';
import { DiskError } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import { resolveConfig } from '@relevo/node/config/node-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { createNode } from '@relevo/server/node';
import type { BrokerParts, Node, NodeStartOptions } from '@relevo/server/node-types';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { SimulatedDnsChurnSettings } from '../world/simulated-dns.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { SimulatedProcess } from '../world/simulated-process.ts';
import { SIMULATED_BUCKET_URL } from '../world/simulated-store.ts';
import type { SimulatedObjectStore } from '../world/simulated-store.ts';
import type { NetworkCutDirections, SimulationWorld } from '../world/simulation-world.ts';
import { simulatedSchemaRegistryGet } from './simulated-registry.ts';

const DATA_DIR = '/var/lib/relevo';
const GRPC_PORT = 9093;
/** How long a run waits for something that must eventually happen, in virtual time. */
export const LIVENESS_TIMEOUT_MS = 60_000;

export interface SimulatedClusterOptions {
  /** The cluster's id and the prefix of its host names. Set it if a world has several clusters. */
  readonly name?: string;
  /**
   * The cluster whose id this one has, to run on copies of its disks. With `keepsHostNames`, that
   * cluster's names lead here, for these nodes and for the host `name`.
   */
  readonly copyOf?: { readonly cluster: SimulatedCluster; readonly keepsHostNames: boolean };
  /** The object store for the nodes' archive. Default: none. */
  readonly store?: SimulatedObjectStore | undefined;
  /** The cipher with which the nodes encrypt their archive. Default: none. */
  readonly cipher?: ArchiveCipher;
  /** The heap size that each node assumes when it limits the memory for clients' state, such as producer state. */
  readonly heapBytes?: number;
  /** How the nodes' IP addresses change at restarts. Sets `dns.cache.ms`. Default: they stay. */
  readonly addressChanges?: SimulatedDnsChurnSettings | undefined;
  /** The number of nodes. Default: 3. */
  readonly brokers?: number;
  /** The nodes that are controllers too. Default: all. */
  readonly voters?: readonly number[];
  /** A broker's settings that differ from the defaults, by their configuration names. */
  readonly settings?: (id: number) => Readonly<Record<string, string>>;
  /** A broker's cluster secrets, read at each start. It authenticates with the first. Default: none. */
  readonly secrets?: (id: number) => readonly string[];
  /** Entries between two metadata snapshots. Default: the production value. */
  readonly snapshotEntries?: number | undefined;
  /** Further options of a node, read at each start. */
  readonly startOptions?: (id: number) => NodeStartOptions;
  /** Further components of each broker. */
  readonly components?: (
    id: number,
    ports: InjectableIoPorts,
    parts: BrokerParts,
  ) => readonly NodeComponent[];
  /** Called when a broker fails to start, or exits with an error. Default: the run fails. */
  readonly onEnded?: (id: number, reason: unknown) => void;
}

/** The cluster secret for runs in which all brokers share one. */
export const SIMULATED_CLUSTER_SECRET = 'the secret of the simulated cluster';
/** The admin's password on brokers that set `sasl.admin.password.file`. */
export const SIMULATED_ADMIN_PASSWORD = 'the password of the simulated admin';

interface Broker {
  readonly id: number;
  readonly process: SimulatedProcess;
  config?: NodeConfig;
  node?: Node | undefined;
  parts?: BrokerParts;
  stopping?: boolean;
  /** The gRPC port, if it is no longer the one in `controller.quorum.voters`. */
  port?: number;
}

export class SimulatedCluster {
  readonly world: SimulationWorld;
  readonly name: string | undefined;
  readonly store: SimulatedObjectStore | undefined;
  readonly ids: readonly number[];
  /** The node ids for `controller.quorum.voters`. A change applies when a node next reads its settings. */
  voters: readonly number[];
  readonly #options: SimulatedClusterOptions;
  readonly #brokers: readonly Broker[];
  readonly #watchers = new Set<(parts: BrokerParts, id: number) => void>();

  constructor(world: SimulationWorld, options: SimulatedClusterOptions = {}) {
    this.world = world;
    this.name = options.name;
    this.store = options.store;
    this.#options = options;
    this.ids = Array.from({ length: options.brokers ?? 3 }, (_, id) => id);
    this.voters = options.voters ?? this.ids;
    this.#brokers = this.ids.map((id) => ({ id, process: world.process(this.hostOf(id)) }));
    if (options.addressChanges !== undefined)
      world.network.addresses.changeAtRestarts(this.hosts, options.addressChanges);
    const { copyOf, name = '' } = options;
    if (copyOf?.keepsHostNames === true) {
      const hosts = new Map(this.ids.map((id) => [copyOf.cluster.hostOf(id), this.hostOf(id)]));
      world.network.addresses.alias([name, ...this.hosts], hosts);
    }
  }

  get addresses(): readonly string[] {
    return this.ids.map((id) => this.addressOf(id));
  }

  get hosts(): readonly string[] {
    return this.ids.map((id) => this.hostOf(id));
  }

  hostOf(id: number): string {
    return this.name === undefined ? simulatedBrokerHost(id) : `${this.name}-${id}`;
  }

  addressOf(id: number): string {
    return `${this.#hostNameOf(id)}:${this.#brokers[id]?.port ?? GRPC_PORT}`;
  }

  /** Gives a node that is down another address. `controller.quorum.voters` keeps the first one, on all nodes. */
  relocate(id: number): void {
    const broker = this.#broker(id);
    broker.port = (broker.port ?? GRPC_PORT) + 100;
    this.reconfigure(id);
    this.world.note('fault', this.hostOf(id), `it will listen on ${this.addressOf(id)}`);
  }

  process(id: number): SimulatedProcess {
    return this.#broker(id).process;
  }

  node(id: number): Node | undefined {
    return this.#broker(id).node;
  }

  /** The internal components of a broker's latest start, or undefined if it has not started yet. */
  parts(id: number): BrokerParts | undefined {
    return this.#broker(id).parts;
  }

  /** Calls `watcher` for the brokers that have started, and at each later start. */
  watchBrokers(watcher: (parts: BrokerParts, id: number) => void): void {
    this.#watchers.add(watcher);
    for (const { parts, id } of this.#brokers) if (parts !== undefined) watcher(parts, id);
  }

  replica(id: number): ReplicaOnDisk {
    return { broker: id, disk: this.process(id).disk, dataDir: DATA_DIR };
  }

  replicas(): ReplicaOnDisk[] {
    return this.ids.map((id) => this.replica(id));
  }

  config(id: number): NodeConfig {
    return this.#broker(id).config ?? this.reconfigure(id);
  }

  /** Reads the settings again, for the next start of the broker. */
  reconfigure(id: number): NodeConfig {
    const settings = this.settingsOf(id) ?? {};
    const voters = this.voters
      .map((each) => `${each}@${this.#hostNameOf(each)}:${GRPC_PORT}`)
      .join();
    const { addressChanges, copyOf } = this.#options;
    const flags = {
      'cluster.id': (copyOf?.cluster ?? this).name ?? 'simulated',
      'node.id': String(id),
      'process.roles': this.voters.includes(id) ? 'broker,controller' : 'broker',
      'log.dir': DATA_DIR,
      'listener.grpc': this.addressOf(id),
      'listener.http': 'none',
      ...(!('controller.quorum.bootstrap.servers' in settings) && {
        'controller.quorum.voters': voters,
      }),
      'cluster.secret.file': 'given',
      ...(this.store !== undefined && { 'archive.store': SIMULATED_BUCKET_URL }),
      ...(addressChanges && { 'dns.cache.ms': String(addressChanges.ttlMs) }),
      ...settings,
    };
    if (flags['archive.store'] === '') delete flags['archive.store'];
    return (this.#broker(id).config = resolveConfig({ flags }));
  }

  /** Starts a broker that is not running, on its existing disk. */
  boot(id: number): void {
    const broker = this.#broker(id);
    const config = this.config(id);
    broker.stopping = false;
    broker.node = undefined;
    broker.process.boot((ports: InjectableIoPorts) => {
      const clusterSecrets = this.#options.secrets?.(id).map(utf8Encode) ?? [];
      const adminPassword =
        config['sasl.admin.password.file'] === '' ? undefined : SIMULATED_ADMIN_PASSWORD;
      const ip = this.#options.addressChanges && this.world.network.addresses.of(this.hostOf(id));
      const nodePorts = {
        ...ports,
        codecs: simulatedCodecs,
        clusterSecrets,
        adminPassword,
        ipAddresses: ip === undefined ? undefined : [ip],
        objectStore: config['archive.store'] === '' ? undefined : this.store?.port(this.hostOf(id)),
        registryGet: simulatedSchemaRegistryGet(ports),
        heapBytes: this.#options.heapBytes,
        archiveCipher: this.#options.cipher,
      };
      const node = createNode(config, nodePorts, {
        components: (parts) => {
          broker.parts = parts;
          for (const watcher of this.#watchers) watcher(parts, id);
          return this.#options.components?.(id, ports, parts) ?? [];
        },
        ...this.startOptionsOf(id),
      });
      node.onFatal((reason) => this.ended(id, reason));
      broker.node = node;
      node.start().catch((error: unknown) => {
        // Treat a failed start as the end of the process, unless the node was being stopped anyway.
        if (broker.stopping !== true) this.ended(id, error);
      });
    });
  }

  bootAll(): void {
    for (const id of this.ids) this.boot(id);
  }

  /** Boots these nodes, and resolves when they serve. */
  start(ids: readonly number[] = this.ids): Promise<void> {
    for (const id of ids) this.boot(id);
    return this.untilReady(ids);
  }

  untilReady(ids: readonly number[] = this.ids): Promise<void> {
    const areReady = (): boolean => this.notReadyReasons(ids).length === 0;
    return this.world.until('brokers are ready', areReady, LIVENESS_TIMEOUT_MS, () =>
      this.notReadyReasons(ids).join('; '),
    );
  }

  /** Returns a message with the reason for each of these nodes that is not ready. */
  notReadyReasons(ids: readonly number[]): string[] {
    return ids.flatMap((id) => {
      const node = this.process(id).alive ? this.node(id) : undefined;
      const why = node === undefined ? 'it is not running' : node.unready();
      return why === undefined ? [] : [`node ${id}: ${why}`];
    });
  }

  serves(id: number): boolean {
    return !this.process(id).paused && this.notReadyReasons([id]).length === 0;
  }

  /** Shuts a node down cleanly, as SIGTERM does. Resolves when it has stopped. */
  async stop(id: number): Promise<void> {
    const broker = this.#broker(id);
    assert(broker.node !== undefined, 'only a running broker can be stopped', { id });
    broker.stopping = true;
    try {
      await broker.node.stop();
    } catch (error) {
      // Tolerate a disk error during shutdown, as a real broker does: it recovers at its next
      // start.
      if (!(error instanceof DiskError)) throw error;
    }
    broker.node = undefined;
    await broker.process.kill({ unsynced: 'keep' });
  }

  /** Blocks a broker's links to the other brokers and to `outsiders`. Returns a function that unblocks them. */
  isolate(
    id: number,
    directions: NetworkCutDirections,
    outsiders: readonly string[] = ['client', 'kafka', 'watcher'],
  ): () => void {
    return this.world.cut(this.hostOf(id), [...this.hosts, ...outsiders], directions);
  }

  protected settingsOf(id: number): Readonly<Record<string, string>> | undefined {
    return this.#options.settings?.(id);
  }

  protected startOptionsOf(id: number): NodeStartOptions {
    const { snapshotEntries, startOptions } = this.#options;
    return { ...(snapshotEntries !== undefined && { snapshotEntries }), ...startOptions?.(id) };
  }

  protected ended(id: number, reason: unknown): void {
    if (this.#options.onEnded === undefined) this.world.fail(reason);
    else this.#options.onEnded(id, reason);
  }

  /** The name by which nodes and clients know a node's host. */
  #hostNameOf(id: number): string {
    const { copyOf } = this.#options;
    return (copyOf?.keepsHostNames === true ? copyOf.cluster : this).hostOf(id);
  }

  #broker(id: number): Broker {
    const broker = this.#brokers[id];
    assert(broker !== undefined, 'the broker belongs to the cluster', { id });
    return broker;
  }
}

export const simulatedBrokerHost = (id: number): string => `broker-${id}`;
export const simulatedBrokerGrpcAddress = (id: number): string =>
  `${simulatedBrokerHost(id)}:${GRPC_PORT}`;
