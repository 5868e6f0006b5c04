/**
 * One node, built on the ports: `main.ts` runs it on a machine, `simulation` in a seeded world.
 * This file creates the parts and puts them in order; their folders say what they do.
 */
import { defined } from '@relevo/base/assert';
import type { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { Origin } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { DecompressionBudget } from '@relevo/record/decompression-budget';
import { clientServices } from './client-services.ts';
import type { Component } from './component.ts';
import { followDefaults } from './config/defaults.ts';
import type { NodeConfig } from './config/node-config.ts';
import { NodeSettings } from './config/node-settings.ts';
import { ControllerAdminClient } from './lifecycle/admin-client.ts';
import {
  controllerComponent,
  createController,
  quorumLeadership,
} from './controller/create-controller.ts';
import { openDirectory } from './data-directory.ts';
import { metadataOverGrpc } from './doors/grpc/grpc-door.ts';
import { ControllerClient } from './lifecycle/controller-client.ts';
import { createLifecycle, lifecycleComponent } from './lifecycle/create-lifecycle.ts';
import { DiskProof } from './lifecycle/disk-proof.ts';
import { retire, retirementOf } from './lifecycle/retirement.ts';
import { Standing } from './lifecycle/standing.ts';
import { Listeners } from './listeners.ts';
import { LocalHealth } from './local-health.ts';
import type { QuorumView } from './metadata/cluster-description.ts';
import { KnownVoters } from './metadata/known-voters.ts';
import { createFollower } from './metadata/metadata-follower.ts';
import { MetadataPublisher } from './metadata/metadata-publisher.ts';
import { featuresComponent, supportedFeatures } from './metadata/supported-features.ts';
import { NodeHealth } from './node-health.ts';
import type { Node, NodeDeps, StartOptions } from './node-types.ts';
import {
  createPartitions,
  loadReportsComponent,
  partitionsComponent,
} from './partitions/create-partitions.ts';
import { BrokerCalls } from './peers/broker-calls.ts';
import { createQuorumNames } from './quorum/quorum-names.ts';
import { quorumView } from './quorum/quorum-view.ts';
import { createMembers } from './security/create-members.ts';
import { createClusterServices } from './services/cluster-services.ts';
import { createSecurity } from './services/security/create-security.ts';
import { StartError, startError } from './start-error.ts';

export const createNode = (config: NodeConfig, deps: NodeDeps, options: StartOptions = {}): Node =>
  new RelevoNode(config, deps, options);

/** A node whose data directory is open. */
interface Assembled {
  readonly components: readonly Component[];
  readonly health: NodeHealth;
  readonly admitMonitor: Node['admitMonitor'];
  readonly quorum: () => QuorumView | undefined;
}

class RelevoNode implements Node {
  readonly settings: NodeSettings;
  readonly #config: NodeConfig;
  readonly #deps: NodeDeps;
  readonly #options: StartOptions;
  #node: Assembled | undefined;
  #starting = false;
  #stopping: Promise<void> | undefined;
  #fatal: StartError | undefined;
  readonly #fatalListeners: ((reason: StartError) => void)[] = [];

  constructor(config: NodeConfig, deps: NodeDeps, options: StartOptions) {
    this.#config = config;
    this.#options = options;
    const logger = deps.logger.child({ node: config['node.id'] });
    this.#deps = { ...deps, logger, codecs: new DecompressionBudget(deps.codecs) };
    this.settings = new NodeSettings(config, { logger });
  }

  async start(): Promise<void> {
    this.#starting = true;
    try {
      const retirement = retirementOf(this.#config, this.#deps);
      if (retirement !== undefined) return this.#failed(retirement);
      const directory = openDirectory(this.#config, this.#deps);
      try {
        this.#node = this.#assemble(directory);
      } catch (error) {
        await directory.close(new Map());
        throw error;
      }
      for (const component of this.#node.components) await component.start?.();
    } catch (error) {
      throw startError(error);
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const isAbrupt = this.#fatal !== undefined;
    for (const component of this.#node?.components.toReversed() ?? []) {
      await component.stop?.(isAbrupt);
    }
  }

  unready(): string | undefined {
    if (this.#stopping !== undefined) return 'the node is stopping';
    if (this.#node === undefined) return this.#starting ? 'the node is starting' : 'not started';
    return this.#node.health.unready;
  }

  unhealthy(): string | undefined {
    return this.#fatal?.message;
  }

  quorum(): QuorumView | undefined {
    return this.#node?.quorum();
  }

  warnings(): readonly string[] {
    const offline = this.#node?.health.offline ?? [];
    return offline.map(({ partition, reason }) => `${partition} is offline here: ${reason}`);
  }

  admitMonitor(origin: Origin, authorization: string | undefined): Promise<void> {
    return defined(this.#node, 'a started node').admitMonitor(origin, authorization);
  }

  onFatal(listener: (reason: StartError) => void): void {
    this.#fatalListeners.push(listener);
  }

  #failed(reason: StartError): void {
    if (this.#fatal !== undefined) return;
    this.#fatal = reason;
    for (const listener of this.#fatalListeners) listener(reason);
  }

  #assemble(directory: LogDirectory): Assembled {
    const config = this.#config;
    const { settings } = this;
    const defaults = followDefaults(settings, this.#options.defaults);
    const topicDefaults = defaults.topic;
    const publisher = new MetadataPublisher(this.#deps);
    publisher.subscribe((_, changed) => this.#options.onImage?.(changed));
    publisher.subscribe((_, changed) => settings.imageChanged(changed));
    const image = (): ClusterImage => publisher.image();
    const onFatal = (reason: StartError): void => this.#failed(reason);
    const known: KnownVoters = new KnownVoters(config, directory.root, {
      ...this.#deps,
      dial: (address) => transport.dial(address),
      isLost: () => publisher.controller() === undefined || follower?.knowsLeader === false,
    });
    const members = createMembers(config, this.#deps, publisher, known);
    const transport = members?.transport ?? this.#deps.transport;
    const supported = supportedFeatures(config, this.#options.features);
    const ports = { ...this.#deps, transport, localHealth: new LocalHealth(this.#deps) };
    const deps = {
      ...ports,
      publisher,
      image,
      settings,
      directory,
      onFatal,
      supported,
      known,
    };
    const measured = { ...deps, timers: deps.localHealth.timers };

    // Cluster metadata and membership.
    const sessionTimeoutMs = config['broker.session.timeout.ms'];
    const controllers = (): readonly string[] => known.addresses();
    const client = new ControllerClient(deps, { controllers, sessionTimeoutMs });
    const diskProof = new DiskProof(deps, { directory: directory.root });
    const controller = config['process.roles'].includes('controller')
      ? createController(config, measured, defaults, this.#options)
      : undefined;
    const follower = controller === undefined ? createFollower(config, deps) : undefined;
    const names = createQuorumNames(config, deps, () => known.voters());
    const refused = (error: ApiError): void => {
      if (error.code === 'BROKER_DECOMMISSIONED') void retire(config, deps).then(onFatal);
      else onFatal(new StartError('configuration', error.message));
    };
    const lifecycle = config['process.roles'].includes('broker')
      ? createLifecycle(config, { ...measured, client, diskProof, onFatal: refused })
      : undefined;
    const controllerAdmin = new ControllerAdminClient(client);
    const standing = new Standing({ ...deps, controller: controllerAdmin, lifecycle });

    // Services for clients.
    const partitions =
      lifecycle &&
      createPartitions(config, { ...deps, client, lifecycle, standing, diskProof }, topicDefaults);
    const health = new NodeHealth({ standing, directory, partitions, members });
    const unready = (): string | undefined => this.unready();
    const brokerCalls = new BrokerCalls(brokerId(config['node.id']), deps);
    const below = {
      ...deps,
      controller: controllerAdmin,
      client,
      standing,
      topicDefaults,
      brokerCalls,
    };
    const { revocations, auditLog, admitMonitor, ...security } = createSecurity(
      config,
      { ...below, partitions },
      this.#options.authorizer,
    );
    const node = { ...below, ...security };
    const { component: clusterServices, ...cluster } = createClusterServices(config, {
      ...node,
      ...{ defaults, partitions, lifecycle, health, unready },
    });
    const services =
      lifecycle &&
      partitions &&
      clientServices(config, { ...node, ...cluster, partitions, lifecycle }, this.#options);
    const listeners = new Listeners(config, { ...node, members, components: () => components });

    // Started first to last, stopped last to first. Image changes reach the partitions before any
    // client sees them.
    const components: readonly Component[] = [
      {
        name: 'data directory',
        stop: () =>
          directory.close(partitions?.highWatermarks() ?? new Map(), partitions?.cleanEnds()),
      },
      featuresComponent(supported, deps),
      {
        name: 'known voters',
        routes: () => known.routes(),
        start: () => known.start(),
        stop: () => known.close(),
      },
      { name: 'disk proof', stop: () => diskProof.close() },
      { name: 'controller client', stop: () => client.close() },
      revocations,
      // The listeners open before the quorum starts, because the voters must reach each other, and
      // close before it stops.
      { name: 'listeners, opened', start: () => listeners.open() },
      ...(controller === undefined ? [] : [controllerComponent(controller)]),
      { name: 'listeners, closed', stop: () => listeners.close() },
      { name: 'metadata follower', start: () => follower?.start(), stop: () => follower?.close() },
      ...(partitions === undefined ? [] : [partitionsComponent(partitions)]),
      ...(lifecycle && partitions
        ? [loadReportsComponent(config, partitions, { ...deps, client, lifecycle })]
        : []),
      brokerCalls,
      auditLog,
      ...(services ?? []),
      clusterServices,
      metadataOverGrpc(config, { ...node, ...cluster }),
      quorumLeadership(controller?.quorum, deps),
      { name: 'quorum names', start: () => names.start(), stop: () => names.close() },
      ...(lifecycle === undefined ? [] : [lifecycleComponent(lifecycle, config, deps)]),
    ];
    publisher.subscribe((delta, changed) => {
      for (const component of components) component.imageChanged?.(delta, changed);
    });
    return {
      components,
      health,
      admitMonitor,
      quorum: () => controller && quorumView(controller.quorum),
    };
  }
}
