/** Starts and stops the components that `node.ts` lists, and reports the node's health. */
import { defined } from '@relevo/base/assert';
import type { ConnectionPeer } from '@relevo/base/ports';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import { decommissionedReason } from '@relevo/node/lifecycle/decommission-marker';
import type { QuorumView } from '@relevo/node/metadata/cluster-description';
import type { NodeDeps } from '@relevo/node/node-deps';
import { toStartError } from '@relevo/node/start-error';
import type { StartError } from '@relevo/node/start-error';
import { ClusterClock } from '@relevo/node/time/cluster-clock';
import { MemoryLimitedCodecs } from '@relevo/record/memory-limited-codecs';
import { isFromOlderVersion, lockDataDirectory, refuseOlderControllers } from './data-directory.ts';
import type { NodeHealth } from './node-health.ts';
import type { Node } from './node-types.ts';
import { DescriptorReservingDisk } from '@relevo/log/files/descriptor-reserve';

/** The parts of a node, which are built once its data directory is open. */
export interface NodeParts {
  readonly components: readonly NodeComponent[];
  readonly health: NodeHealth;
  readonly admitMonitor: Node['admitMonitor'];
  readonly quorum: () => QuorumView | undefined;
}

type Assemble = (opened: NodeDepsWithOpenDataDirectory) => NodeParts;

export interface NodeDepsWithOpenDataDirectory extends NodeDeps {
  readonly clock: ClusterClock;
  readonly settings: LiveNodeSettings;
  readonly directory: LogDirectory;
  readonly onFatal: (reason: StartError) => void;
  readonly unready: Node['unready'];
}

export class RunningNode implements Node {
  readonly settings: LiveNodeSettings;
  readonly #config: NodeConfig;
  readonly #deps: NodeDeps;
  readonly #disk: DescriptorReservingDisk;
  readonly #assemble: Assemble;
  #node: NodeParts | undefined;
  #starting = false;
  #stopping: Promise<void> | undefined;
  #fatal: StartError | undefined;
  readonly #fatalListeners: ((reason: StartError) => void)[] = [];

  constructor(config: NodeConfig, deps: NodeDeps, assemble: Assemble) {
    this.#config = config;
    this.#assemble = assemble;
    const logger = deps.logger.child({ node: config['node.id'] });
    this.#disk = new DescriptorReservingDisk({ ...deps, logger });
    this.#deps = {
      ...deps,
      logger,
      disk: this.#disk,
      codecs: new MemoryLimitedCodecs(deps.codecs),
    };
    this.settings = new LiveNodeSettings(config, { logger });
  }

  async start(): Promise<void> {
    this.#starting = true;
    this.#disk.start();
    try {
      const retirement = decommissionedReason(this.#config, this.#deps);
      if (retirement !== undefined) return this.#failed(retirement);
      if (isFromOlderVersion(this.#config, this.#deps)) {
        await refuseOlderControllers(this.#config, this.#deps);
        if (this.#stopping !== undefined) return;
      }
      const directory = lockDataDirectory(this.#config, this.#deps);
      const clock = new ClusterClock(this.#deps.clock);
      try {
        this.#node = this.#assemble({
          ...this.#deps,
          clock,
          settings: this.settings,
          directory,
          onFatal: (reason) => this.#failed(reason),
          unready: () => this.unready(),
        });
      } catch (error) {
        await directory.close(new Map());
        throw error;
      }
      for (const component of this.#node.components) await component.start?.();
    } catch (error) {
      throw toStartError(error);
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop().finally(() => this.#disk.stop());
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const isAbrupt = this.#fatal !== undefined;
    for (const component of this.#node?.components.toReversed() ?? []) {
      await component.stop?.(isAbrupt);
    }
  }

  unready(excluded?: 'disk'): string | undefined {
    if (this.#stopping !== undefined) return 'the node is stopping';
    if (this.#node === undefined) return this.#starting ? 'the node is starting' : 'not started';
    return this.#node.health.unready(excluded);
  }

  unhealthy(): string | undefined {
    return this.#fatal?.message;
  }

  quorum(): QuorumView | undefined {
    return this.#node?.quorum();
  }

  warnings(): readonly string[] {
    const offline = this.#node?.health.offline ?? [];
    const refusal = this.#deps.tlsRefusal?.();
    return [
      ...(refusal === undefined ? [] : [`the changed TLS files are not used: ${refusal}`]),
      ...offline.map(({ partition, reason }) => `${partition} is offline here: ${reason}`),
    ];
  }

  admitMonitor(origin: ConnectionPeer, authorization: string | undefined): Promise<void> {
    return defined(this.#node, 'a started node').admitMonitor(origin, authorization);
  }

  httpDoor(): NodeComponent['http'] {
    return this.#node?.components.find(({ http }) => http !== undefined)?.http;
  }

  onFatal(listener: (reason: StartError) => void): void {
    this.#fatalListeners.push(listener);
  }

  #failed(reason: StartError): void {
    if (this.#fatal !== undefined) return;
    this.#fatal = reason;
    for (const listener of this.#fatalListeners) listener(reason);
  }
}
