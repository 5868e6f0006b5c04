/** A cluster of production nodes on simulated hosts. */
import { assert } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { DiskError } from '@relevo/base/ports';
import type { Ports } from '@relevo/base/ports';
import { resolveConfig } from '@relevo/server/config/node-config';
import type { NodeConfig } from '@relevo/server/config/node-config';
import { createNode } from '@relevo/server/node';
import type { Component } from '@relevo/server/component';
import type { BrokerParts, Node, StartOptions } from '@relevo/server/node-types';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { SimulatedProcess } from '../world/simulated-process.ts';
import type { World } from '../world/world.ts';

const DATA_DIR = '/var/lib/relevo';
const GRPC_PORT = 9093;

export interface ClusterOptions {
  /** Default: 3. */
  readonly brokers?: number;
  /** A broker's settings that differ from the defaults, by their configuration names. */
  readonly settings?: (id: number) => Readonly<Record<string, string>>;
  /**
   * A broker's secrets, read at each start. It uses the first for its own proofs. Default: none.
   */
  readonly secrets?: (id: number) => readonly string[];
  /** Entries between two metadata snapshots. Default: the production value. */
  readonly snapshotEntries?: number | undefined;
  /**
   * How many first leaders of a large topic go into one metadata entry. Default: the production
   * value.
   */
  readonly firstElectionsPerEntry?: number;
  /** Further options of a node, read at each start. */
  readonly startOptions?: (id: number) => StartOptions;
  /** Further components of each broker. */
  readonly components?: (id: number, ports: Ports, parts: BrokerParts) => readonly Component[];
  /** Called where a broker cannot start or go on; default: the run has failed. */
  readonly onEnded?: (id: number, reason: unknown) => void;
}

/** For brokers that share one secret. */
export const CLUSTER_SECRET = 'the secret of the simulated cluster';

interface Broker {
  readonly id: number;
  readonly process: SimulatedProcess;
  config: NodeConfig;
  node: Node | undefined;
  stopping: boolean;
}

export class SimulatedCluster {
  readonly #brokers: readonly Broker[];
  readonly #configOf: (id: number) => NodeConfig;
  readonly #secrets: (id: number) => readonly string[];
  readonly #network: World['network'];
  readonly #onEnded: (id: number, reason: unknown) => void;
  readonly #startOptions: (id: number) => StartOptions;
  readonly #components: ClusterOptions['components'];

  constructor(world: World, options: ClusterOptions = {}) {
    this.#network = world.network;
    this.#secrets = options.secrets ?? (() => []);
    const { snapshotEntries, firstElectionsPerEntry } = options;
    this.#startOptions = (id) => ({
      ...(snapshotEntries !== undefined && { snapshotEntries }),
      ...(firstElectionsPerEntry !== undefined && { defaults: { firstElectionsPerEntry } }),
      ...options.startOptions?.(id),
    });
    this.#components = options.components;
    this.#onEnded = options.onEnded ?? ((_, reason): void => world.fail(reason));
    const ids = Array.from({ length: options.brokers ?? 3 }, (_, id) => id);
    const voters = ids.map((id) => `${id}@${addressOf(id)}`).join(',');
    this.#configOf = (id) =>
      resolveConfig({
        flags: {
          'cluster.id': 'simulated',
          'node.id': String(id),
          'log.dir': DATA_DIR,
          'listener.grpc': addressOf(id),
          'listener.http': 'none',
          'controller.quorum.voters': voters,
          'cluster.secret.file': 'given',
          ...options.settings?.(id),
        },
      });
    this.#brokers = ids.map((id) => ({
      id,
      process: world.process(hostOf(id)),
      config: this.#configOf(id),
      node: undefined,
      stopping: false,
    }));
  }

  get ids(): readonly number[] {
    return this.#brokers.map((broker) => broker.id);
  }

  get addresses(): readonly string[] {
    return this.ids.map(addressOf);
  }

  get hosts(): readonly string[] {
    return this.ids.map(hostOf);
  }

  process(id: number): SimulatedProcess {
    return this.#broker(id).process;
  }

  node(id: number): Node | undefined {
    return this.#broker(id).node;
  }

  replicas(): ReplicaOnDisk[] {
    return this.#brokers.map(({ id, process: { disk } }) => ({
      broker: id,
      disk,
      dataDir: DATA_DIR,
    }));
  }

  /** Reads the option `settings` again, for the next start of the broker. */
  reconfigure(id: number): void {
    this.#broker(id).config = this.#configOf(id);
  }

  /** Starts a broker that is not running, on its existing disk. */
  boot(id: number): void {
    const broker = this.#broker(id);
    broker.stopping = false;
    broker.node = undefined;
    broker.process.boot((ports: Ports) => {
      const clusterSecrets = this.#secrets(id).map(utf8Encode);
      const nodePorts = { ...ports, codecs: simulatedCodecs, clusterSecrets };
      const components = this.#components;
      const node = createNode(broker.config, nodePorts, {
        ...this.#startOptions(id),
        ...(components && { components: (parts) => components(id, ports, parts) }),
      });
      node.onFatal((reason) => this.#onEnded(id, reason));
      broker.node = node;
      node.start().catch((error: unknown) => {
        // A real process would exit here with an error code. Plans without damage never make a start
        // fail.
        if (!broker.stopping) this.#onEnded(id, error);
      });
    });
  }

  bootAll(): void {
    for (const id of this.ids) this.boot(id);
  }

  /** SIGTERM. Resolves when the node has stopped. */
  async stop(id: number): Promise<void> {
    const broker = this.#broker(id);
    assert(broker.node !== undefined, 'only a running broker can be stopped', { id });
    broker.stopping = true;
    try {
      await broker.node.stop();
    } catch (error) {
      // The real process logs this and exits. Its next start recovers the logs.
      if (!(error instanceof DiskError)) throw error;
    }
    broker.node = undefined;
    await broker.process.kill({ unsynced: 'keep' });
  }

  /**
   * Blocks a broker's links to the other brokers and to `outsiders`: those `out` of it, `into` it,
   * or both. Returns a function that unblocks them.
   */
  cut(
    id: number,
    { out, into }: { readonly out: boolean; readonly into: boolean },
    outsiders: readonly string[] = ['client', 'kafka', 'watcher'],
  ): () => void {
    const host = hostOf(id);
    const set = (blocked: boolean): void => {
      for (const other of [...this.hosts, ...outsiders]) {
        if (other === host) continue;
        if (out) this.#network.setBlocked(host, other, blocked);
        if (into) this.#network.setBlocked(other, host, blocked);
      }
    };
    set(true);
    return () => set(false);
  }

  #broker(id: number): Broker {
    const broker = this.#brokers[id];
    assert(broker !== undefined, 'the broker belongs to the cluster', { id });
    return broker;
  }
}

export const hostOf = (id: number): string => `broker-${id}`;
export const addressOf = (id: number): string => `${hostOf(id)}:${GRPC_PORT}`;
